//! Checks a snapshot against the genesis, in one pass.

use super::error::{SnapshotError, invalid};
use super::format::{self, RECORD_BYTES_MAX, Records};
use crate::blocks::{BLOCK_BYTES_MAX, Chain, StoredBlock};
use crate::staging::table::ExpectedHash;
use conclave_crypto::digest::{Digest, Hasher};
use conclave_protocol::epoch_chain::{ChainError, EpochChain, EpochLink};
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{BatchChange, EpochEnd};
use conclave_protocol::state_trie::{Node, Position, leaf_digest, value_digest};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::Sequence;
use conclave_protocol::version::ClusterVersion;
use std::io::Read;

/// A part of a snapshot, as [`read`] passes it on.
#[derive(Clone, Copy, Debug)]
pub enum SnapshotPart<'a> {
    /// The proven end of an epoch.
    EpochEnd(&'a EpochEnd),
    /// The block after which the ledger has the state; only where replicas sign nothing.
    Block(&'a StoredBlock),
    /// The proven number of rows. It comes before the first node.
    Rows(u64),
    /// A proven node of the trie, in its stored form.
    Node(&'a Position, &'a [u8]),
    /// The table, key and value of a row. It is proven only once [`read`] has succeeded.
    Row(Table, &'a [u8], &'a [u8]),
}

/// The description of a snapshot that was found right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The header and the certificate of the state.
    pub target: TransferTarget,
    /// The cluster's version at that height.
    pub version: ClusterVersion,
    /// The number of keys in the store.
    pub keys: u64,
    /// The length of the file.
    pub bytes: u64,
}

type Sink<'a> = &'a mut dyn FnMut(SnapshotPart<'_>) -> Result<(), StorageError>;

/// Reads a snapshot to its end, checks it, and passes each part to `sink`. `input` should be buffered.
///
/// `secret` must be random and unknown to the author of the file, who could otherwise forge rows.
///
/// `known` has later members than those of the genesis, if the caller knows any. A snapshot that former members signed
/// after they had left is then refused.
///
/// Memory: one record, and the siblings along one path of the trie.
///
/// # Errors
/// The first fault of the file, or the first error of `sink`.
pub fn read(
    input: impl Read,
    genesis: &Genesis,
    known: Option<EpochChain>,
    secret: &Digest,
    sink: Sink<'_>,
) -> Result<Summary, SnapshotError> {
    let mut known = known.map_or_else(|| EpochChain::new(genesis), Ok).map_err(invalid)?;
    let mut records = Records::open(input)?;
    let target: TransferTarget = records.value(RECORD_BYTES_MAX)?;
    let (found, expected) = (target.header.cluster, genesis.cluster());
    if found != expected {
        return Err(SnapshotError::OtherCluster { found, expected });
    }
    let version = prove_target(&mut records, genesis, &mut known, &target, sink)?;
    let (mut leaves, mut rows) = (SetHash::new(secret), SetHash::new(secret));
    read_trie(&mut records, target.state_root(), &mut leaves, sink)?;
    let keys = read_rows(&mut records, leaves.count, &mut rows, sink)?;
    if rows.sum != leaves.sum {
        return Err(invalid("its rows are not those of its state root"));
    }
    Ok(Summary { target, version, keys, bytes: records.end()? })
}

/// Follows the ends of epochs from the genesis to the members that have to certify the target, and checks that they did.
/// Returns the cluster's version after the target's block.
fn prove_target(
    records: &mut Records<impl Read>,
    genesis: &Genesis,
    known: &mut EpochChain,
    target: &TransferTarget,
    sink: Sink<'_>,
) -> Result<ClusterVersion, SnapshotError> {
    let TransferTarget { header, certificate } = target;
    // The only commit certificate in a snapshot is one without signatures, which its engine checks when it starts.
    let mut chain = Chain::new(genesis, &|_, _| Ok(()));
    let (mut version, mut base) = (ClusterVersion::FIRST, Sequence(0));
    while chain.membership().epoch < header.epoch {
        let end = read_end(records, &mut version)?;
        if end.header.epoch != chain.membership().epoch || end.header.height <= base {
            return Err(invalid("its ends of epochs are out of order"));
        }
        chain.skip_epoch(&end).map_err(invalid)?;
        pass_end(&end, &chain, sink)?;
        if genesis.faults().replicas_may_lie() {
            follow(known, &end).map_err(contradiction)?;
        }
        base = end.header.height;
    }
    if header.height <= base {
        return Err(invalid("its block lies before the start of its epoch"));
    }
    let is_end = header.next_epoch != header.epoch;
    let end = is_end.then(|| read_end(records, &mut version)).transpose()?;
    let is_other = |end: &EpochEnd| {
        end.header != *header
            || end.certificate != *certificate
            || end.batch.digest() != header.batch
    };
    if end.as_ref().is_some_and(is_other) {
        return Err(invalid("its last end of an epoch is not its block"));
    }
    chain.start_at(header, header.height);
    if genesis.faults().replicas_may_lie() {
        chain.certified_header(header, certificate, end.as_ref()).map_err(invalid)?;
        target.prove(known).map_err(contradiction)?;
    } else {
        let block: StoredBlock = records.value(BLOCK_BYTES_MAX)?;
        if block.header != *header {
            return Err(invalid("its block is not the one of its state"));
        }
        chain.block(&block, Some(certificate)).map_err(invalid)?;
        sink(SnapshotPart::Block(&block))?;
    }
    end.map_or(Ok(()), |end| pass_end(&end, &chain, sink))?;
    Ok(version)
}

/// Checks an end against the changes that are known already, or else adds it to them.
fn follow(known: &mut EpochChain, end: &EpochEnd) -> Result<(), ChainError> {
    if end.header.epoch < known.newest() {
        return known.signers(&end.header)?.certified_by(&end.certificate).map(drop);
    }
    known.extend(EpochLink::from(end)).map(drop)
}

fn contradiction(error: ChainError) -> SnapshotError {
    invalid(format!("it contradicts the known changes of members: {error}"))
}

/// Reads the next end of an epoch, and notes the version to which it switches.
fn read_end(
    records: &mut Records<impl Read>,
    version: &mut ClusterVersion,
) -> Result<EpochEnd, SnapshotError> {
    let end: EpochEnd = records.value(RECORD_BYTES_MAX)?;
    if let Some(BatchChange::Version(switch)) = &end.batch.change {
        *version = switch.version;
    }
    if *version > ClusterVersion::NEWEST {
        return Err(SnapshotError::Newer(format!("cluster version {version}")));
    }
    Ok(end)
}

/// Passes on the end that the chain has just followed. No signature covers its `next`, which follows from its batch.
fn pass_end(end: &EpochEnd, chain: &Chain<'_>, sink: Sink<'_>) -> Result<(), SnapshotError> {
    if end.next != *chain.membership() {
        let epoch = end.header.epoch;
        return Err(invalid(format!(
            "the end of epoch {epoch} names other members than its batch"
        )));
    }
    Ok(sink(SnapshotPart::EpochEnd(end))?)
}

/// Reads the trie that has this root, and adds its leaves to a set.
fn read_trie(
    records: &mut Records<impl Read>,
    root: Digest,
    set: &mut SetHash,
    sink: Sink<'_>,
) -> Result<(), SnapshotError> {
    let mut due = vec![(Position::default(), ExpectedHash::Root(root))];
    while let Some((position, expected)) = due.pop() {
        let bytes = records.next(RECORD_BYTES_MAX)?;
        let node = Node::decode(bytes)
            .ok()
            .filter(|node| expected.holds(node.summary()) && node.belongs_at(&position).is_ok())
            .ok_or_else(|| invalid(format!("node {position} is not that of its state root")))?;
        if position.depth() == 0 {
            sink(SnapshotPart::Rows(node.summary().count))?;
        }
        match node {
            Node::Page(leaves) => {
                leaves.iter().for_each(|leaf| set.add(leaf.table, &leaf.key, &leaf.digest));
            }
            Node::Inner(inner) => {
                for (nibble, child) in (0..16).zip(inner.children).rev() {
                    due.extend(
                        child.map(|child| (position.child(nibble), ExpectedHash::Child(child))),
                    );
                }
            }
        }
        sink(SnapshotPart::Node(&position, bytes))?;
    }
    Ok(())
}

/// Reads this many rows and adds them to a set. Returns the number of those in the store.
fn read_rows(
    records: &mut Records<impl Read>,
    count: u64,
    set: &mut SetHash,
    sink: Sink<'_>,
) -> Result<u64, SnapshotError> {
    // No replicated table is below this one.
    let mut last = (Table::Meta, Vec::new());
    let mut keys = 0;
    for _ in 0..count {
        let (table, key, value) = format::row(records.next(RECORD_BYTES_MAX)?)
            .ok_or_else(|| invalid("a row is malformed"))?;
        if (table, key) <= (last.0, &last.1[..]) {
            return Err(invalid("its rows are out of order"));
        }
        last.0 = table;
        key.clone_into(&mut last.1);
        set.add(table as u8, key, &leaf_digest(table as u8, key, &value_digest(value)));
        keys += u64::from(table == Table::Store);
        sink(SnapshotPart::Row(table, key, value))?;
    }
    Ok(keys)
}

/// A keyed hash of a set of leaves that does not depend on their order. A leaf that came twice would cancel itself, but
/// both lists are checked to ascend strictly.
struct SetHash {
    keyed: Hasher,
    sum: [u8; 32],
    count: u64,
}

impl SetHash {
    fn new(secret: &Digest) -> Self {
        let mut keyed = Hasher::new("snapshot-set-element");
        keyed.update(secret.as_bytes());
        Self { keyed, sum: [0; 32], count: 0 }
    }

    fn add(&mut self, table: u8, key: &[u8], digest: &Digest) {
        let mut hasher = self.keyed.clone();
        hasher.update(&[table]).update(digest.as_bytes()).update(key);
        self.sum.iter_mut().zip(hasher.finish().as_bytes()).for_each(|(sum, byte)| *sum ^= byte);
        self.count += 1;
    }
}

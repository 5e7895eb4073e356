//! What holds however many replicas collude. The blocks that the victim has executed are the truth.

use super::VICTIM;
use crate::check::Violation;
use crate::engine::Simulated;
use crate::keys;
use crate::node::{ExitReason, Node};
use conclave_crypto::keys::KeyCache;
use conclave_crypto::signature::{Signable as _, Signature, Signed};
use conclave_crypto::{Digest, reached};
use conclave_ledger::blocks::StoredBlock;
use conclave_protocol::evidence::{Accusation, Evidence, EvidenceVerdict};
use conclave_protocol::key_changes::{KeyChange, changes_of};
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{Attestation, BlockHeader};
use conclave_protocol::receipt::{Demand, EndorsedReceipt, Receipt, SignerCount};
use conclave_protocol::statements::certificate::CommitCertificate;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::{kind, wire};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The victim holds only what it has computed from signed requests, and keeps that and its journal.
pub(crate) const LEDGER: &str = "an independent ledger is its own";
/// The victim's clients accept only what it has computed, and miss none of the writes that they were acknowledged.
pub const CLIENTS: &str = "clients accept only their own replica's results";
/// A receipt that meets a demand shows what the demanded replica computed, or a correct one unless a quorum colludes.
pub const RECEIPTS: &str = "demands refuse false receipts";
/// Evidence calls no correct replica guilty.
pub const EVIDENCE: &str = "no correct replica is guilty";

/// The key that clients read and watch. Each write has a value of its own.
pub(super) const KEY: &[u8] = b"key";

/// The receipts of a run that are checked. They are the last ones, since the first are from before the fork.
const RECEIPTS_MAX: usize = 8;

pub(super) struct Guarantee {
    pub(super) violation: Option<Violation>,
    /// The results, reads, pages and changes that the victim's clients have accepted.
    pub(super) accepted: u64,
    genesis: Arc<Genesis>,
    colluders: u16,
    /// The hashes of the victim's blocks, from the first on.
    blocks: Vec<Digest>,
    /// The values of the key in those blocks, each with its height.
    values: Vec<(Sequence, Vec<u8>)>,
    /// The highest block of which a client of the victim has a result.
    answered: Sequence,
    /// Every header that a correct replica has had, and would attest.
    headers: BTreeMap<(u16, Sequence), Vec<BlockHeader>>,
    /// The commit certificates of all ledgers, one for each batch.
    commits: BTreeMap<Sequence, Vec<CommitCertificate>>,
    accusations: Vec<Accusation>,
    keys: KeyCache,
}

impl Guarantee {
    pub(super) fn new(genesis: Arc<Genesis>, colluders: u16) -> Self {
        Self {
            violation: None,
            accepted: 0,
            genesis,
            colluders,
            blocks: Vec::new(),
            values: Vec::new(),
            answered: Sequence(0),
            headers: BTreeMap::new(),
            commits: BTreeMap::new(),
            accusations: Vec::new(),
            keys: KeyCache::new(8),
        }
    }

    /// Takes the victim's new blocks, after each of its steps.
    pub(super) fn follow<E: Simulated>(&mut self, victim: &Node<E>, now: u64) {
        let Some(process) = &victim.process else { return };
        if let Some(ExitReason::RolledBack(reason)) = victim.ended() {
            self.report(LEDGER, format!("it discards its journal: {reason}"), now);
        }
        let (known, tip) = (Sequence(self.blocks.len() as u64), process.ledger.executor().height());
        let header = process.reader.header(known).ok().flatten();
        if header.map(|it| it.hash()) != self.blocks.last().copied() {
            self.report(LEDGER, format!("block {known} has changed or is gone"), now);
        }
        for height in known.0 + 1..=tip.0 {
            let block = process.reader.block(Sequence(height)).ok().flatten();
            if let Err(what) = block.ok_or("was not executed here").and_then(|it| self.take(&it)) {
                return self.report(LEDGER, format!("block {height} {what}"), now);
            }
        }
    }

    fn take(
        &mut self,
        StoredBlock { header, results, batch, .. }: &StoredBlock,
    ) -> Result<(), &'static str> {
        if header.parent != self.blocks.last().copied().unwrap_or(header.cluster) {
            return Err("does not follow the one before");
        }
        for (request, result) in batch.requests.iter().zip(results) {
            request.verify(&self.keys, &header.cluster).map_err(|_| "has a forged request")?;
            if let Some(KeyChange::Put { value, .. }) =
                changes_of(KEY, request, &result.outcome).pop()
            {
                self.values.push((header.height, value));
            }
        }
        self.blocks.push(header.hash());
        Ok(())
    }

    /// How many values of the key a linearizable read has to include if it begins now.
    pub(super) fn acknowledged(&self) -> usize {
        self.values.partition_point(|(height, _)| *height <= self.answered)
    }

    /// Checks the block of a result that a client of the victim accepts.
    pub(super) fn check_result(&mut self, header: &BlockHeader, now: u64) {
        self.accepted += 1;
        self.answered = self.answered.max(header.height);
        if !self.is_victims(header) {
            self.report(
                CLIENTS,
                format!("a result of another block {} is accepted", header.height),
                now,
            );
        }
    }

    /// Checks the value of a read or a page, which has to be the victim's, and include at least so many writes.
    pub(super) fn check_value(&mut self, what: &str, value: Option<&[u8]>, least: usize, now: u64) {
        self.accepted += 1;
        let position = |value| self.values.iter().position(|(_, it)| it == value).map(|at| at + 1);
        match value.map_or(Some(0), position) {
            None => self.report(CLIENTS, format!("a {what} has a value of another branch"), now),
            Some(found) if found < least => {
                self.report(
                    CLIENTS,
                    format!("a {what} has value {found}, after {least} were acknowledged"),
                    now,
                );
            }
            Some(_) => {}
        }
    }

    /// Checks the change that a watch delivers after `seen` others.
    pub(super) fn check_change(&mut self, value: &[u8], seen: usize, now: u64) {
        self.accepted += 1;
        if self.values.get(seen).is_none_or(|(_, next)| next != value) {
            self.report(CLIENTS, format!("change {seen} of a watch is not the victim's"), now);
        }
    }

    /// Notes the new headers of a correct replica after each of its steps, since it may set them aside in the next.
    pub(super) fn note_headers<E: Simulated>(&mut self, node: &Node<E>) {
        let Some(process) = &node.process else { return };
        let heights = (1..=process.ledger.executor().height().0).rev().map(Sequence);
        for header in heights.map_while(|it| process.reader.header(it).ok()?) {
            let headers = self.headers.entry((node.id, header.height)).or_default();
            if headers.contains(&header) {
                break;
            }
            headers.push(header);
        }
    }

    /// Notes the commit certificates of a running process, and all that it holds against others.
    pub(super) fn note_ledger<E: Simulated>(&mut self, node: &Node<E>) {
        let Some(process) = &node.process else { return };
        self.accusations.extend(process.accusations.iter().cloned());
        let heights = (1..=process.ledger.executor().height().0).map(Sequence);
        for block in heights.filter_map(|it| process.reader.block(it).ok()?) {
            let commits = self.commits.entry(block.header.height).or_default();
            if commits.iter().all(|it| it.statement.digest != block.header.batch) {
                commits.extend(wire::decode(&block.committed().proof, usize::MAX).ok());
            }
        }
    }

    /// Has each receipt endorsed by all colluders and by the correct replicas that have had its block, and tries both demands.
    /// So does a copy whose block no replica has executed.
    pub(super) fn check_receipts<'a>(
        &mut self,
        receipts: impl DoubleEndedIterator<Item = &'a Receipt>,
        now: u64,
    ) {
        let genesis = Arc::clone(&self.genesis);
        let by_victim = Demand::default()
            .signed_by(&keys::organization(VICTIM), &genesis)
            .expect("it is a founder");
        let by_quorum = Demand::default().signers(SignerCount::Quorum);
        for receipt in receipts.rev().take(RECEIPTS_MAX).flat_map(|it| [it.clone(), invented(it)]) {
            let header = &receipt.header;
            let has_had = |id: &u16| {
                self.headers.get(&(*id, header.height)).is_some_and(|it| it.contains(header))
            };
            let is_of_a_correct_one = (self.colluders..4).any(|id| has_had(&id));
            let signers = (0..4).filter(|id| *id < self.colluders || has_had(id));
            let attestations =
                Vec::from_iter(signers.map(|id| (ReplicaId(id), attest(id, header).1)));
            let mut file = EndorsedReceipt::from_json(&receipt.to_json()).expect("our own text");
            file.endorse(&genesis, &attestations).expect("the members never change");
            let meets = |demand| file.verify(&genesis, &[], demand).is_ok();
            if meets(&by_victim) != self.is_victims(header)
                || (self.colluders == 2 && meets(&by_quorum) != is_of_a_correct_one)
            {
                self.report(
                    RECEIPTS,
                    format!("a receipt of block {} gets the wrong verdict", header.height),
                    now,
                );
            }
        }
    }

    /// Judges the evidence that replicas hold, and all that can be made from their ledgers and attestations.
    pub(super) fn check_evidence(&mut self, now: u64) {
        let mut made = Vec::new();
        for commits in self.commits.values() {
            if let [one, other, ..] = &commits[..] {
                made.extend(Evidence::of_fork(one, other));
            }
        }
        for ((id, _), headers) in &self.headers {
            if let [one, other, ..] = &headers[..] {
                reached!("the victim of a fork has attested two blocks of one height");
                let (first, second) = (attest(*id, one), attest(*id, other));
                made.push(Evidence::contradiction(
                    ReplicaId(*id),
                    one.epoch,
                    kind::ATTESTATION,
                    first,
                    second,
                ));
            }
        }
        let (cluster, members) = (self.genesis.cluster(), keys::members(&self.genesis));
        let proven = made.iter().filter_map(|evidence| {
            let subject = evidence.verify(&cluster, members.key(evidence.culprit)?).ok()?;
            Some(Accusation::of(evidence, subject))
        });
        let mut all = proven.chain(self.accusations.iter().cloned());
        if let Some(false_one) =
            all.find(|it| it.verdict() == EvidenceVerdict::Guilty && it.culprit.0 >= self.colluders)
        {
            self.report(EVIDENCE, format!("r{} is guilty of {false_one}", false_one.culprit), now);
        }
    }

    fn is_victims(&self, header: &BlockHeader) -> bool {
        self.blocks.get(header.height.0 as usize - 1) == Some(&header.hash())
    }

    fn report(&mut self, property: &'static str, what: String, at: u64) {
        self.violation.get_or_insert(Violation { property, what, at });
    }
}

/// The body and the signature of a replica's attestation.
fn attest(id: u16, header: &BlockHeader) -> (Vec<u8>, Signature) {
    let (epoch, height, replica) = (header.epoch, header.height, ReplicaId(id));
    let attestation = Attestation { epoch, height, header: header.hash(), replica };
    (attestation.body(), Signed::sign(attestation, &keys::replica(id), &header.cluster).signature)
}

/// The same request and result in a block that two colluders have made up.
fn invented(receipt: &Receipt) -> Receipt {
    let header = BlockHeader { parent: Digest::ZERO, ..receipt.header.clone() };
    let attestations = (0..2).map(|id| (ReplicaId(id), attest(id, &header).1)).collect();
    Receipt { header, attestations, ..receipt.clone() }
}

//! `ledger audit`: checks the output of `ledger export` from the genesis on, without a ledger.
//!
//! Each block is made from the signed and hashed bytes of its line alone. Then the line is written again from the block,
//! and has to be the same: so its readable fields say what the bytes say. Finally the block is executed.
//!
//! The export of a pruned ledger is audited from a snapshot ([`Start`]). Its blocks up to that snapshot are checked in
//! the same way, but not executed.

use super::block::{Block, EXPORT_VERSION};
use super::decisions::Decisions;
use super::start::Start;
use super::{Home, Output, print, scratch};
use crate::commands::CommandError;
use crate::commands::open_input;
use crate::machine::Machine;
use crate::storage::{RocksStorage, SharedResources};
use conclave_config::text::Utf8Text;
use conclave_config::{CommitCertificateText, ExitCode, Protocol, genesis};
use conclave_consensus::common::bundle::BundlePath;
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::common::message::{
    Batch, BlockHeader, Change, CheckpointCertificate, Configure, Rejoin, SignedRequest,
};
use conclave_consensus::common::types::{Epoch, ReplicaId, Sequence, Timestamp};
use conclave_consensus::common::version::Switch;
use conclave_consensus::execution::executor::Replay;
use conclave_consensus::execution::ledger::{BlockResult, Chain, StoredBlock};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::KeyCache;
use conclave_crypto::signature::{Signature, Signed};
use data_encoding::BASE64;
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read as _, Write};
use std::path::Path;
use std::sync::Arc;

/// The longest line, bytes: the largest block, each byte written in up to eight.
const LINE_BYTES_MAX: u64 = 1 << 30;

/// Checks an export and prints what it proves.
pub(super) fn run(
    export: &Path,
    genesis: &Path,
    home: Option<&Home>,
    snapshot: Option<&Path>,
    output: Output,
    out: &mut impl Write,
) -> Result<ExitCode, CommandError> {
    let genesis = genesis::load(genesis)?;
    let file = open_input(export)
        .and_then(|it| Utf8Text::new(it, None))
        .map_err(|error| unreadable(export, &error))?;
    let mut lines = BufReader::new(file);
    let protocol = Protocol::of(&genesis);
    let cluster = genesis.cluster();
    let commits =
        |members: &_, committed: &_| protocol.verify_certificate(&cluster, members, committed);
    let (_directory, mut replay) = scratch::create(&genesis, &SharedResources::default())?;
    let start = match (home, snapshot) {
        (Some(home), _) => Some(Start::of_home(home, (&genesis, &commits), &mut replay)?),
        (None, Some(file)) => Some(Start::of_file(file, &genesis, &mut replay)?),
        (None, None) => None,
    };
    let decisions = Decisions::after_those_of(replay.registry());
    let mut audit = Audit {
        genesis: &genesis,
        protocol,
        chain: Chain::new(&genesis, &commits),
        replay,
        keys: KeyCache::default(),
        height: Sequence(0),
        start,
        first: None,
        decisions,
    };
    let mut bad = None;
    while bad.is_none() {
        let mut line = Vec::new();
        let read = (&mut lines).take(LINE_BYTES_MAX).read_until(b'\n', &mut line);
        if read.map_err(|error| unreadable(export, &error))? == 0 {
            break;
        }
        // Files that were joined have a byte-order mark at the start of each part.
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line);
        if !line.trim_ascii().is_empty() {
            bad = audit.line(line)?;
        }
    }
    if audit.height == Sequence(0) && bad.is_none() {
        let message = format!("{} holds no block", export.display());
        return Err(CommandError::new(ExitCode::InvalidInput, message));
    }
    let snapshot = audit.start.as_ref().map(Start::height);
    if let Some(start) =
        audit.start.as_ref().filter(|it| bad.is_none() && audit.height < it.height())
    {
        let snapshot = start.height();
        if !home.is_some_and(|home| home.is_running) {
            bad = Some(format!(
                "the export ends below block {snapshot} of the snapshot, which would prove it"
            ));
        } else if !start.descends_from(audit.height, audit.chain.hash())? {
            bad = Some(format!("the export does not lead to block {snapshot} of the snapshot"));
        } else {
            let message = format!(
                "no block can be executed again, because the replica's snapshot has moved to block {snapshot} since the \
                 export; run `conclave-node snapshot save`, export again, and audit with --snapshot"
            );
            return Err(CommandError::new(ExitCode::InvalidInput, message));
        }
    }
    let certified = audit.chain.certified().map_or(0, |checkpoint| checkpoint.height.0);
    let root = audit.replay.state_root();
    let mut facts = vec![
        ("height", json!(audit.height.0)),
        ("ok", json!(bad.is_none())),
        ("first_bad_height", json!(bad.as_ref().map(|_| audit.height.next().0))),
        ("reason", json!(bad)),
        ("certified_height", json!(certified)),
        ("hash", json!(audit.chain.hash().to_string())),
        ("state_root", json!((root != Digest::ZERO).then_some(root))),
    ];
    if let Some(snapshot) = snapshot {
        facts.push(("first_block", json!(audit.first)));
        facts.push(("snapshot_height", json!(snapshot)));
        facts.push(("executed_blocks", json!(audit.height.0.saturating_sub(snapshot.0))));
    }
    let decisions = &audit.decisions.list;
    if output == Output::Json {
        facts.push(("decisions", json!(decisions)));
    }
    print(out, output, facts)?;
    if output != Output::Json {
        decisions.iter().try_for_each(|decision| writeln!(out, "{decision}"))?;
    }
    Ok(if bad.is_none() { ExitCode::Ok } else { ExitCode::Error })
}

fn unreadable(export: &Path, error: &std::io::Error) -> CommandError {
    CommandError::new(ExitCode::Io, format!("cannot read {}: {error}", export.display()))
}

struct Audit<'a> {
    genesis: &'a Genesis,
    protocol: Protocol,
    chain: Chain<'a>,
    replay: Replay<RocksStorage, Machine>,
    keys: KeyCache,
    /// The height of the last block that was found right.
    height: Sequence,
    start: Option<Start>,
    /// The height of the first line, once that is read.
    first: Option<Sequence>,
    decisions: Decisions,
}

impl Audit<'_> {
    /// Checks the next line. Returns what is wrong with it, if anything is.
    fn line(&mut self, line: &[u8]) -> Result<Option<String>, CommandError> {
        let read = serde_json::from_slice::<Value>(line).map_err(|error| error.to_string());
        let checked = read.and_then(|line| {
            let (block, certificate) = self.block(&line)?;
            self.begin(&block.header)?;
            self.chain.block(&block, certificate.as_ref())?;
            let written = Block::new(block.clone(), certificate.clone(), self.protocol).json();
            match differing_field(&line, &written) {
                Some(field) => Err(format!("{field:?} is not what the block's bytes say")),
                None => Ok((block, certificate)),
            }
        });
        let (block, certificate) = match checked {
            Ok(block) => block,
            Err(reason) => return Ok(Some(reason)),
        };
        match self.start.as_ref().map_or(Ok(false), |start| start.covers(&block.header)) {
            Ok(false) => {}
            Ok(true) => {
                self.height = block.header.height;
                return Ok(None);
            }
            Err(reason) => return Ok(Some(reason)),
        }
        self.decisions.before(&block, self.replay.registry());
        let differs =
            self.replay.execute(&block, certificate.as_ref()).map_err(scratch::refused)?;
        if let Some(reason) = self.replay.why_lacking(block.header.height) {
            return Err(CommandError::new(ExitCode::InvalidInput, reason));
        }
        if differs.is_none() {
            self.height = block.header.height;
            self.decisions.after(&block, self.replay.registry());
        }
        Ok(differs)
    }

    /// Moves the chain to the export's first block, if this is it and the audit begins at a snapshot.
    fn begin(&mut self, header: &BlockHeader) -> Result<(), String> {
        let Some(start) = self.start.as_ref().filter(|_| self.first.is_none()) else {
            return Ok(());
        };
        (self.first, self.height) = (Some(header.height), header.height.minus(1));
        start.reach(&mut self.chain, header)
    }

    /// Checks that a line with this height may come next.
    fn expect(&self, height: Option<u64>) -> Result<(), String> {
        let next = self.height.next();
        match (self.start.as_ref().map(Start::height), self.first) {
            _ if height == Some(next.0) => Ok(()),
            (Some(snapshot), None) if height.is_some_and(|it| (1..=snapshot.next().0).contains(&it)) => Ok(()),
            (Some(snapshot), None) => Err(format!(
                "the export has to begin at block {} or below, since the snapshot is of block {snapshot}",
                snapshot.next()
            )),
            (None, _) if next == Sequence(1) => Err(
                "expected block 1 here: an audit needs every block from the first, or --snapshot or --home for a pruned ledger".to_owned(),
            ),
            _ => Err(format!("expected block {next} here: an audit needs every block from the first")),
        }
    }

    /// Makes the block from a line's bytes, and checks its clients' signatures.
    fn block(&self, line: &Value) -> Result<(StoredBlock, Option<CheckpointCertificate>), String> {
        let version = line.get("export_version").and_then(Value::as_u64);
        if version != Some(EXPORT_VERSION) {
            return Err(format!(
                "the line is of export version {}, and this program audits version {EXPORT_VERSION}; export the ledger again",
                version.unwrap_or(1)
            ));
        }
        self.expect(line.get("height").and_then(Value::as_u64))?;
        let line = Line::deserialize(line).map_err(|error| error.to_string())?;
        let cluster = self.genesis.cluster();
        let mut requests = Vec::with_capacity(line.requests.len());
        let mut results = Vec::with_capacity(line.requests.len());
        for request in &line.requests {
            let bytes = decode(&request.signed_base64)?;
            let signed =
                SignedRequest::from_parts_in(request.bundle.as_ref(), bytes, request.signature)
                    .map_err(|error| error.to_string())?;
            if self.genesis.faults().replicas_may_lie() {
                signed.verify(&self.keys, &cluster).map_err(|error| error.to_string())?;
            }
            let outcome = decode(&request.result_base64)?;
            results.push(BlockResult { request: signed.digest(), outcome });
            requests.push(Arc::new(signed));
        }
        let change = line.change.clone().map(ChangeText::change);
        let batch = Batch::new(line.batch_timestamp_ms, line.checkpoint, change, requests);
        let header = line.header();
        let certificate = line.commit_certificate.encode();
        let block = StoredBlock { header, results, batch: Arc::new(batch), certificate };
        Ok((block, line.checkpoint_certificate))
    }
}

fn decode(base64: &str) -> Result<Vec<u8>, String> {
    BASE64.decode(base64.as_bytes()).map_err(|error| format!("invalid base64: {error}"))
}

/// Returns the first field that only one of the two lines has, or that differs between them.
fn differing_field(line: &Value, written: &Value) -> Option<String> {
    let (line, written) = (line.as_object()?, written.as_object()?);
    let names = line.keys().chain(written.keys());
    names.into_iter().find(|name| line.get(*name) != written.get(*name)).cloned()
}

/// The fields of a line that its block is made of.
#[derive(Deserialize)]
struct Line {
    cluster: Digest,
    height: Sequence,
    epoch: Epoch,
    parent: Digest,
    timestamp_ms: Timestamp,
    batch: Digest,
    results_root: Digest,
    membership: Digest,
    next_epoch: Epoch,
    batch_timestamp_ms: Timestamp,
    checkpoint: bool,
    change: Option<ChangeText>,
    requests: Vec<RequestText>,
    commit_certificate: CommitCertificateText,
    checkpoint_certificate: Option<CheckpointCertificate>,
}

impl Line {
    fn header(&self) -> BlockHeader {
        BlockHeader {
            cluster: self.cluster,
            epoch: self.epoch,
            height: self.height,
            parent: self.parent,
            timestamp: self.timestamp_ms,
            batch: self.batch,
            results_root: self.results_root,
            membership: self.membership,
            next_epoch: self.next_epoch,
        }
    }
}

#[derive(Clone, Deserialize)]
#[serde(untagged)]
enum ChangeText {
    Rejoin { rejoin: ReplicaId, nonce: Digest, epoch: Epoch, signature: Signature },
    Version { switch: Switch },
    Configure { configure: Configure },
}

impl ChangeText {
    fn change(self) -> Change {
        match self {
            Self::Rejoin { rejoin: replica, nonce, epoch, signature } => {
                Change::Rejoin(Signed { value: Rejoin { epoch, replica, nonce }, signature })
            }
            Self::Version { switch } => Change::Version(switch),
            Self::Configure { configure } => Change::Configure(configure),
        }
    }
}

#[derive(Deserialize)]
struct RequestText {
    signed_base64: String,
    bundle: Option<BundlePath>,
    signature: Signature,
    result_base64: String,
}

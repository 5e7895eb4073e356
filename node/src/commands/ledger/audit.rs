//! `ledger audit`: checks the output of `ledger export` from the genesis on, without a ledger.
//!
//! Each block is made from the signed and hashed bytes of its line alone. Then the line is written again from the block,
//! and has to be the same: so its readable fields say what the bytes say. Finally the block is executed.
//!
//! The export of a pruned ledger is audited from a snapshot ([`StartingState`]). Its blocks up to that snapshot are checked in
//! the same way, but not executed.

use super::block::Block;
use super::decisions::Decisions;
use super::export_line::ExportLine;
use super::start::StartingState;
use super::{Home, Output, print, scratch};
use crate::commands::{CommandError, open_input};
use crate::machine::Machine;
use crate::storage::{RocksStorage, SharedResources};
use conclave_config::bounded::{Lines, is_too_large};
use conclave_config::text::Utf8Text;
use conclave_config::{ExitCode, genesis};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::KeyCache;
use conclave_ledger::blocks::{Chain, StoredBlock};
use conclave_ledger::executor::Replay;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::types::Sequence;
use serde_json::json;
use std::io::{BufReader, Write};
use std::path::Path;

/// The longest line, bytes: the largest block, each byte written in up to eight.
const LINE_BYTES_MAX: u64 = 1 << 30;

/// A parser's error may quote a text of any length.
const REASON_CHARACTERS_MAX: usize = 1000;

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
    let mut lines = Lines::new(BufReader::new(file), LINE_BYTES_MAX);
    let protocol = EngineKind::of(&genesis);
    let cluster = genesis.cluster();
    let commits =
        |members: &_, committed: &_| protocol.verify_certificate(&cluster, members, committed);
    let (_directory, mut replay) = scratch::create(&genesis, &SharedResources::default())?;
    let start = match (home, snapshot) {
        (Some(home), _) => Some(StartingState::of_home(home, (&genesis, &commits), &mut replay)?),
        (None, Some(file)) => Some(StartingState::of_file(file, &genesis, &mut replay)?),
        (None, None) => None,
    };
    let decisions = Decisions::after_those_of(replay.registry());
    let mut audit = Audit {
        genesis: &genesis,
        cluster,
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
        bad = match lines.next_line() {
            Ok(None) => break,
            Ok(Some(line)) => audit.line(&line)?,
            Err(error) if is_too_large(&error) => {
                Some(format!("line {} is not a block: {error}", lines.number()))
            }
            Err(error) => return Err(unreadable(export, &error)),
        };
    }
    if audit.height == Sequence(0) && bad.is_none() {
        let message = format!("{} holds no block", export.display());
        return Err(CommandError::new(ExitCode::InvalidInput, message));
    }
    let snapshot = audit.start.as_ref().map(StartingState::height);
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
    cluster: Digest,
    protocol: EngineKind,
    chain: Chain<'a>,
    replay: Replay<RocksStorage, Machine>,
    keys: KeyCache,
    /// The height of the last block that was found right.
    height: Sequence,
    start: Option<StartingState>,
    /// The height of the first line, once that is read.
    first: Option<Sequence>,
    decisions: Decisions,
}

impl Audit<'_> {
    /// Checks the next line. Returns what is wrong with it, if anything is.
    fn line(&mut self, line: &[u8]) -> Result<Option<String>, CommandError> {
        let checked = ExportLine::parse(line).and_then(|line| {
            self.expect(line.height)?;
            let (block, certificate) = line.block()?;
            self.verify_requests(&block)?;
            self.begin(&block.header)?;
            self.chain.block(&block, certificate.as_ref())?;
            line.compare(&Block::new(block.clone(), certificate.clone(), self.protocol))?;
            Ok((block, certificate))
        });
        let (block, certificate) = match checked {
            Ok(block) => block,
            Err(reason) => return Ok(Some(reason.chars().take(REASON_CHARACTERS_MAX).collect())),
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
        match (self.start.as_ref().map(StartingState::height), self.first) {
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

    /// Checks the clients' signatures, where a replica could have forged a request.
    fn verify_requests(&self, block: &StoredBlock) -> Result<(), String> {
        if !self.genesis.faults().replicas_may_lie() {
            return Ok(());
        }
        block.batch.requests.iter().try_for_each(|request| {
            request.verify(&self.keys, &self.cluster).map_err(|error| error.to_string())
        })
    }
}

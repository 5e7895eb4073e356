//! `archive replay`: audits an archive's blocks as `ledger audit` does an export's, and saves the state after any of them.

use super::{ArchiveArguments, OpenArchive, bar};
use crate::commands::ledger::decisions::Decisions;
use crate::commands::ledger::start::StartingState;
use crate::commands::ledger::{Output, print, scratch, write_state};
use crate::commands::snapshot_input::{BUFFER_BYTES, fault, secret};
use crate::commands::{ACCEPT_INCOMPLETE, CommandError, create_output, unwritable};
use crate::machine::Machine;
use crate::new_file::NewFile;
use crate::storage::{RocksStorage, SharedResources};
use conclave_archive::{ArchiveError, ListedObject, Memory, ReplayBlock};
use conclave_config::program::streams::{remarks, takes_standard_output};
use conclave_config::program::when::{When, Zone};
use conclave_config::{ExitCode, date};
use conclave_crypto::Digest;
use conclave_crypto::keys::KeyCache;
use conclave_ledger::blocks::{Chain, StoredBlock, epoch_ends, stored_block};
use conclave_ledger::executor;
use conclave_ledger::snapshot_file::{self, Chunks, SnapshotError};
use conclave_protocol::message::{BlockHeader, CheckpointCertificate};
use conclave_protocol::past::Moment;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{Epoch, Sequence};
use serde_json::json;
use std::io::{self, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Replay {
    #[command(flatten)]
    source: ArchiveArguments,
    /// Begin at the state in this snapshot file [default: at the archive's last snapshot before the end].
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Begin with the first block.
    #[arg(long, conflicts_with = "from")]
    from_genesis: bool,
    /// End with this day, time or block: 2026-12-31, 2026-12-31T17:00, block:N, or now. --out then writes a state file for
    /// `conclave propose recover`.
    #[arg(long, value_name = "WHEN", value_parser = When::parse)]
    until: Option<When>,
    /// The time zone of --until, such as Europe/Berlin [default: UTC].
    #[arg(long, value_name = "ZONE", value_parser = Zone::parse, requires = "until")]
    zone: Option<Zone>,
    /// Save the last state in this new file: a snapshot, or with --until a state file; - is standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// End as high as the blocks lead and a snapshot can be saved, although the archive or the home has a later state.
    #[arg(long)]
    accept_incomplete: bool,
}

type State = executor::Replay<RocksStorage, Machine>;

/// The last block of a replay.
struct Reached {
    header: BlockHeader,
    /// The certificate of its state, if the archive has one.
    certificate: Option<CheckpointCertificate>,
    /// `None` if a snapshot has only its header.
    block: Option<StoredBlock>,
}

impl Replay {
    pub(super) fn run(self, output: Output) -> Result<(), CommandError> {
        self.check_name()?;
        let mut opened = self.source.open()?;
        let file = self
            .out
            .as_deref()
            .map(|path| Ok::<_, CommandError>((path, create_output(path, &[])?)))
            .transpose()?;
        let wanted = self.wanted_end(&mut opened)?;
        let (_directory, mut state) =
            scratch::create(&opened.genesis, &SharedResources::default())?;
        let (start, began) = self.begin(&mut opened, wanted, &mut state)?;
        let (from, mut decisions) = (state.height(), Decisions::after_those_of(state.registry()));
        let end = self.reachable_end(&mut opened, from, wanted)?;
        let reached = match start.as_ref().filter(|_| end == from) {
            None => execute(&mut opened, start.as_ref(), end, &mut state, &mut decisions)?,
            Some(StartingState { target, ledger, .. }) => Reached {
                header: target.header.clone(),
                certificate: Some(target.certificate.clone()),
                block: stored_block(ledger, from).ok(),
            },
        };
        let header = reached.header.clone();
        let root = reached.certificate.as_ref().map(|it| it.checkpoint.state_root);
        let mut facts = vec![
            ("began_at", json!(began)),
            ("snapshot_height", json!(start.as_ref().map(StartingState::height))),
            ("executed_blocks", json!(header.height.0 - from.0)),
            ("height", json!(header.height)),
            ("time", json!(date(header.timestamp))),
            ("hash", json!(header.hash())),
            // With crash faults, the end of an epoch names no root.
            ("state_root", json!(root.filter(|it| *it != Digest::ZERO))),
            ("certified", json!(opened.genesis.faults().replicas_may_lie())),
            ("verified_height", json!(opened.memory.as_ref().and_then(Memory::height))),
        ];
        if let Some((path, file)) = file {
            let mut file = BufWriter::with_capacity(BUFFER_BYTES, file);
            if self.until.is_some() {
                let counts = write_state(state.storage(), opened.genesis.cluster(), &mut file)?;
                facts.push(("keys", json!(counts.written)));
                facts.extend(counts.left_out_facts());
            } else {
                save(&opened, &state, reached, path, &mut file)?;
            }
            let finish = || file.into_inner()?.finish(NewFile::finish);
            finish().map_err(|error| unwritable(path, &error))?;
        }
        let takes_stdout = self.out.as_deref().is_some_and(takes_standard_output);
        let mut out: Box<dyn Write> =
            if takes_stdout { Box::new(remarks()) } else { Box::new(io::stdout()) };
        if output == Output::Json {
            facts.push(("decisions", json!(std::mem::take(&mut decisions.list))));
        }
        print(&mut out, output, facts)?;
        Ok(decisions.list.iter().try_for_each(|decision| writeln!(out, "{decision}"))?)
    }

    /// `--until` decides which kind of file is saved, and is easily forgotten.
    fn check_name(&self) -> Result<(), CommandError> {
        let message = match (self.until, self.out.as_ref().and_then(|it| it.extension()?.to_str()))
        {
            (Some(_), Some("snapshot")) => {
                "--until saves a state file and no snapshot, which needs a checkpoint's certificate; give --out a name such as state.jsonl"
            }
            (None, Some("jsonl")) => {
                "without --until the file is a snapshot; for a state file, add `--until now`"
            }
            _ => return Ok(()),
        };
        Err(CommandError::new(ExitCode::InvalidInput, message))
    }

    /// The block that `--until` names, or else the newest one whose state the archive has.
    fn wanted_end(
        &self,
        OpenArchive { archive, place, memory, .. }: &mut OpenArchive,
    ) -> Result<Sequence, CommandError> {
        let (zone, until) =
            (self.zone.clone().unwrap_or_default(), self.until.unwrap_or(When::Now));
        let moment =
            until.end(&zone).map_err(|why| CommandError::new(ExitCode::InvalidInput, why))?;
        memory.iter().try_for_each(|it| it.check_end(archive)).map_err(|it| place.fault(it))?;
        let newest = archive.newest_state().map_err(|it| place.fault(it))?;
        let newest = newest.ok_or_else(|| {
            place.error("the archive has no block yet; try again when its replica has caught up")
        })?;
        match moment {
            Moment::After(height) if height <= newest => Ok(height),
            Moment::After(height) => Err(place.error(format!(
                "the archive ends with block {newest}, below block {height}; `now` stands for its end"
            ))),
            Moment::Before(time) => match archive.around(time).map_err(|it| place.fault(it))? {
                (Some(before), _) => Ok(before.height),
                (None, first) => Err(place.error(format!("the ledger begins at {}, after {until}", zone.show(first.timestamp)))),
            },
            Moment::Now => match self.source.last_request(archive) {
                Ok(later) if later > newest && !self.accept_incomplete => Err(place.error(format!(
                    "the archive ends with block {newest}, and the replica's own ledger has a request in block {later}; take that state with `conclave-node recover`, or {ACCEPT_INCOMPLETE}"
                ))),
                Ok(_) | Err(_) => Ok(newest),
            },
        }
    }

    /// The block with which a replay from the state at `from` ends. It is below `wanted` only if the user has accepted that.
    fn reachable_end(
        &self,
        OpenArchive { archive, place, .. }: &mut OpenArchive,
        from: Sequence,
        wanted: Sequence,
    ) -> Result<Sequence, CommandError> {
        let last = archive.claimed_height().map_err(|it| place.fault(it))?.unwrap_or_default();
        let mut end = wanted.min(last).max(from);
        if end < wanted && !self.accept_incomplete {
            let newest = archive.newest_state().map_err(|it| place.fault(it))?.unwrap_or_default();
            return Err(place.error(format!(
                "the blocks end with block {last}, and only a snapshot has the later state of block {newest}; to begin at that one, name neither a start nor an earlier end, or {ACCEPT_INCOMPLETE}"
            )));
        }
        if self.out.is_some() && self.until.is_none() {
            let checkpoint =
                archive.last_checkpoint(from, end).map_err(|it| place.fault(it))?.unwrap_or(from);
            if checkpoint < end && !self.accept_incomplete {
                return Err(place.error(format!(
                    "a snapshot needs a checkpoint, so it would lack the blocks from {} to {end}; save their state with `--until now`, try again when the archive has caught up, or {ACCEPT_INCOMPLETE}",
                    checkpoint.next()
                )));
            }
            end = checkpoint;
        }
        if end == Sequence(0) {
            return Err(place.error(
                "the archive has no checkpoint yet; try again when its replica has caught up",
            ));
        }
        Ok(end)
    }

    /// Moves the state to a snapshot at or below `end`, unless it begins at the genesis. Returns words for that start.
    fn begin(
        &self,
        opened: &mut OpenArchive,
        end: Sequence,
        state: &mut State,
    ) -> Result<(Option<StartingState>, String), CommandError> {
        let OpenArchive { archive, genesis, place, .. } = opened;
        let is_chosen = self.from_genesis || self.from.is_some();
        let listed = if is_chosen { Ok(None) } else { archive.snapshot_below(end) };
        let (start, name) = match (&self.from, listed.map_err(|it| place.fault(it))?) {
            (Some(file), _) => {
                (StartingState::of_file(file, genesis, state)?, file.display().to_string())
            }
            (None, Some(listed @ ListedObject { bytes: length, .. })) => {
                let ((name, bytes), bar) = (archive.snapshot(listed), bar());
                bar.set_length(length);
                let input = BufReader::with_capacity(BUFFER_BYTES, bar.wrap_read(bytes));
                let restore = |draft: &_| {
                    let restored = snapshot_file::restore(
                        input,
                        genesis,
                        Some(archive.members().clone()),
                        &secret(),
                        draft,
                    );
                    restored.map_err(|error| {
                        if let SnapshotError::Storage(error) = error {
                            return scratch::refused(error);
                        }
                        place.fault(ArchiveError::of_snapshot(&name, error))
                    })
                };
                let start = StartingState::of_snapshot(restore, genesis, state)?;
                listed.check_height(start.height()).map_err(|it| place.fault(it))?;
                (start, name)
            }
            (None, None) => return Ok((None, "the genesis".to_owned())),
        };
        if start.height() > end {
            let what = if self.until.is_some_and(|it| it != When::Now) {
                "--until"
            } else {
                "the archive"
            };
            return Err(place.error(format!(
                "{what} ends with block {end}, below block {} of {name}",
                start.height()
            )));
        }
        if archive.claimed_height().map_err(|it| place.fault(it))? >= Some(start.height()) {
            archive.check_state(&start.target.header, &name).map_err(|it| place.fault(it))?;
        }
        for end in epoch_ends(&start.ledger, Epoch(0), usize::MAX).map_err(scratch::refused)? {
            state.keep_end(end).map_err(scratch::refused)?;
        }
        Ok((Some(start), name))
    }
}

/// Checks the clients' signatures in the blocks up to `end`, and executes them.
fn execute(
    opened: &mut OpenArchive,
    start: Option<&StartingState>,
    end: Sequence,
    state: &mut State,
    decisions: &mut Decisions,
) -> Result<Reached, CommandError> {
    let OpenArchive { archive, genesis, place, .. } = opened;
    let (cluster, keys) = (genesis.cluster(), KeyCache::default());
    // A checkpoint proves more than a commit certificate, which no hash covers. A store must not be able to fail the audit by altering one.
    let mut chain = Chain::new(genesis, &|_, _| Ok(()));
    if let Some(start) = start {
        chain.skip_past(&start.ledger, &start.target).map_err(scratch::refused)?;
    }
    let mut check = |block: &StoredBlock, certificate: Option<&CheckpointCertificate>| {
        chain.block(block, certificate)?;
        let mut signed =
            block.batch.requests.iter().filter(|_| genesis.faults().replicas_may_lie());
        signed.try_for_each(|request| {
            request.verify(&keys, &cluster).map(drop).map_err(|error| error.to_string())
        })
    };
    let (from, bar) = (state.height(), bar());
    bar.set_length(end.0 - from.0);
    let mut reached = None;
    let executed = archive.steps(
        (from, end),
        |ReplayBlock { block, segment, certificate, end: ended, .. }| {
            let height = block.header.height;
            let wrong = |why| {
                place.error(format!("block {height} of {} fails its audit: {why}", segment.name()))
            };
            check(block, certificate).map_err(wrong)?;
            decisions.before(block, state.registry());
            let difference = state.execute(block, certificate).map_err(scratch::refused)?;
            if let Some(why) = state.why_lacking(height) {
                return Err(CommandError::new(ExitCode::InvalidInput, why));
            }
            difference.map_or(Ok(()), |why| Err(wrong(why)))?;
            decisions.after(block, state.registry());
            ended.map_or(Ok(()), |it| state.keep_end(it.clone())).map_err(scratch::refused)?;
            if height == end {
                let (header, certificate) = (block.header.clone(), certificate.cloned());
                reached = Some(Reached { header, certificate, block: Some(block.clone()) });
            }
            bar.set_position(height.0 - from.0);
            Ok(())
        },
    );
    executed.map_err(|it| place.fault(it))??;
    Ok(reached.expect("the end lies above the start"))
}

/// Checks the snapshot while it is written.
fn save(
    opened: &OpenArchive,
    state: &State,
    Reached { header, certificate, block }: Reached,
    path: &Path,
    file: &mut impl Write,
) -> Result<(), CommandError> {
    let certificate = certificate.expect("a replay that saves a snapshot ends at a checkpoint");
    let target = TransferTarget { header, certificate };
    let chunks =
        snapshot_file::of_replay(state, target, block.as_ref()).map_err(scratch::refused)?;
    let written = chunks.map(|chunk| {
        let chunk = chunk.map_err(scratch::refused)?;
        file.write_all(&chunk).map_err(|error| unwritable(path, &error))?;
        Ok::<_, CommandError>(chunk)
    });
    let read = snapshot_file::read(
        Chunks::new(written),
        &opened.genesis,
        None,
        &secret(),
        &mut |_| Ok(()),
    );
    read.map(drop).map_err(|error| {
        if let SnapshotError::Read(error) = error {
            return error.downcast().unwrap_or_else(CommandError::Output);
        }
        fault("the replayed state", error)
    })
}

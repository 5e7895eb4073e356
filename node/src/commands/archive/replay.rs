//! `archive replay`: audits an archive's blocks as `ledger audit` does an export's, and saves the state that they lead to.

use super::{Opened, Source, bar};
use crate::commands::ledger::decisions::Decisions;
use crate::commands::ledger::start::Start;
use crate::commands::ledger::{Output, print, scratch};
use crate::commands::snapshot_input::{BUFFER_BYTES, fault, secret};
use crate::commands::{CommandError, create_output, unwritable};
use crate::machine::Machine;
use crate::new_file::NewFile;
use crate::storage::{RocksStorage, SharedResources};
use conclave_archive::{ArchiveError, Listed};
use conclave_config::program::streams::{remarks, takes_standard_output};
use conclave_config::{ExitCode, date};
use conclave_consensus::common::message::CheckpointCertificate;
use conclave_consensus::common::types::{Epoch, Sequence};
use conclave_consensus::execution::executor;
use conclave_consensus::execution::ledger::{Chain, StoredBlock, epoch_ends, stored_block};
use conclave_consensus::execution::snapshot_file::{self, Chunks, SnapshotError};
use conclave_consensus::execution::staging::TransferTarget;
use conclave_crypto::keys::KeyCache;
use serde_json::json;
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Replay {
    #[command(flatten)]
    source: Source,
    /// Begin at the state in this snapshot file [default: at the archive's newest snapshot].
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Begin with the first block.
    #[arg(long, conflicts_with = "from")]
    from_genesis: bool,
    /// Save the last state in this new snapshot file; - is standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

type State = executor::Replay<RocksStorage, Machine>;

/// A state that a quorum has certified, with its block if that is at hand.
type Reached = (TransferTarget, Option<StoredBlock>);

impl Replay {
    pub(super) fn run(self, output: Output) -> Result<(), CommandError> {
        let mut opened = self.source.open()?;
        let file = self
            .out
            .as_deref()
            .map(|path| Ok::<_, CommandError>((path, create_output(path, &[])?)))
            .transpose()?;
        let (_directory, mut state) =
            scratch::create(&opened.genesis, &SharedResources::default())?;
        let (start, began) = self.begin(&mut opened, &mut state)?;
        let (from, mut decisions) = (state.height(), Decisions::after_those_of(state.registry()));
        let reached = match (last_checkpoint(&mut opened, from)?, &start) {
            (Some(end), _) => {
                execute(&mut opened, start.as_ref(), end, &mut state, &mut decisions)?
            }
            (None, Some(start)) => (start.target.clone(), stored_block(&start.ledger, from).ok()),
            (None, None) => {
                let message = format!(
                    "{}: the archive has no checkpoint yet; try again when its replica has caught up",
                    opened.place.0
                );
                return Err(CommandError::new(ExitCode::Error, message));
            }
        };
        let (header, root) = (reached.0.header.clone(), reached.0.state_root());
        if let Some((path, mut file)) = file {
            save(&opened, &state, reached, path, &mut file)?;
            file.finish(NewFile::finish).map_err(|error| unwritable(path, &error))?;
        }
        let mut facts = vec![
            ("began_at", json!(began)),
            ("snapshot_height", json!(start.as_ref().map(Start::height))),
            ("executed_blocks", json!(header.height.0 - from.0)),
            ("height", json!(header.height)),
            ("time", json!(date(header.timestamp))),
            ("hash", json!(header.hash())),
            ("state_root", json!(root)),
            ("certified", json!(opened.genesis.faults().replicas_may_lie())),
        ];
        let takes_stdout = self.out.as_deref().is_some_and(takes_standard_output);
        let mut out: Box<dyn Write> =
            if takes_stdout { Box::new(remarks()) } else { Box::new(io::stdout()) };
        if output == Output::Json {
            facts.push(("decisions", json!(std::mem::take(&mut decisions.list))));
        }
        print(&mut out, output, facts)?;
        Ok(decisions.list.iter().try_for_each(|decision| writeln!(out, "{decision}"))?)
    }

    /// Moves the state to a snapshot, unless it begins at the genesis. Returns words for that start.
    fn begin(
        &self,
        opened: &mut Opened,
        state: &mut State,
    ) -> Result<(Option<Start>, String), CommandError> {
        let Opened { archive, genesis, place } = opened;
        let newest = archive.snapshots().map_err(|it| place.fault(it))?.pop();
        let (start, name) = match (&self.from, newest.filter(|_| !self.from_genesis)) {
            (Some(file), _) => (Start::of_file(file, genesis, state)?, file.display().to_string()),
            (None, Some(listed @ Listed { bytes: length, .. })) => {
                let ((name, bytes), bar) = (archive.snapshot(listed), bar());
                bar.set_length(length);
                let input = BufReader::with_capacity(BUFFER_BYTES, bar.wrap_read(bytes));
                let restore = |draft: &_| {
                    let restored = snapshot_file::restore_against(
                        input,
                        genesis,
                        archive.members().clone(),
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
                (Start::of_snapshot(restore, genesis, state)?, name)
            }
            (None, None) => return Ok((None, "the genesis".to_owned())),
        };
        let height = archive.claimed_height().map_err(|it| place.fault(it))?.unwrap_or_default();
        if start.height() > newest.map_or(height, |it| it.height.max(height)) {
            let message = format!(
                "{}: the archive ends with block {height}, below block {} of {name}",
                place.0,
                start.height()
            );
            return Err(CommandError::new(ExitCode::Error, message));
        }
        if (archive.first_block()..=height).contains(&start.height()) {
            archive.check_header(&start.target.header, &name).map_err(|it| place.fault(it))?;
        }
        for end in epoch_ends(&start.ledger, Epoch(0), usize::MAX).map_err(scratch::refused)? {
            state.keep_end(end).map_err(scratch::refused)?;
        }
        Ok((Some(start), name))
    }
}

/// The highest block above `from` whose state the archive certifies.
fn last_checkpoint(
    Opened { archive, place, .. }: &mut Opened,
    from: Sequence,
) -> Result<Option<Sequence>, CommandError> {
    let mut search = || {
        let mut height = archive.claimed_height()?.unwrap_or_default();
        while height > from {
            let segment = archive.segment_with(height)?;
            if segment.closing_certificate().is_some() {
                return Ok(Some(height));
            }
            height = segment.first().height.minus(1);
            if height < archive.first_block() {
                break;
            }
        }
        Ok(None)
    };
    search().map_err(|it| place.fault(it))
}

/// Checks the clients' signatures in the blocks up to `end`, and executes them.
fn execute(
    opened: &mut Opened,
    start: Option<&Start>,
    end: Sequence,
    state: &mut State,
    decisions: &mut Decisions,
) -> Result<Reached, CommandError> {
    let Opened { archive, genesis, place } = opened;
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
    let mut segment = archive.segment_with(from.next()).map_err(|it| place.fault(it))?;
    loop {
        let wrong = |height, why| {
            CommandError::new(
                ExitCode::Error,
                format!("{}: block {height} of {} fails its audit: {why}", place.0, segment.name()),
            )
        };
        for block in segment.blocks().iter().filter(|it| it.header.height > from) {
            let (height, epoch) = (block.header.height, block.header.epoch);
            let ended = (block.header.next_epoch != epoch)
                .then(|| archive.epoch_end(epoch))
                .transpose()
                .map_err(|it| place.fault(it))?;
            let closing = segment.closing_certificate().filter(|it| it.checkpoint.height == height);
            let certificate = closing.or(ended.as_ref().map(|it| &it.certificate));
            check(block, certificate).map_err(|why| wrong(height, why))?;
            decisions.before(block, state.registry());
            let difference = state.execute(block, certificate).map_err(scratch::refused)?;
            if let Some(why) = state.why_lacking(height) {
                return Err(CommandError::new(ExitCode::InvalidInput, why));
            }
            difference.map_or(Ok(()), |why| Err(wrong(height, why)))?;
            decisions.after(block, state.registry());
            ended.map_or(Ok(()), |it| state.keep_end(it)).map_err(scratch::refused)?;
            if let Some(certificate) = closing.filter(|_| height >= end) {
                let target = TransferTarget {
                    header: block.header.clone(),
                    certificate: certificate.clone(),
                };
                return Ok((target, Some(block.clone())));
            }
            bar.set_position(height.0 - from.0);
        }
        let next = segment.last().height.next();
        drop(segment);
        segment = archive.segment(next).map_err(|it| place.fault(it))?;
    }
}

/// Checks the snapshot while it is written.
fn save(
    opened: &Opened,
    state: &State,
    (target, block): Reached,
    path: &Path,
    file: &mut impl Write,
) -> Result<(), CommandError> {
    let chunks =
        snapshot_file::of_replay(state, target, block.as_ref()).map_err(scratch::refused)?;
    let written = chunks.map(|chunk| {
        let chunk = chunk.map_err(scratch::refused)?;
        file.write_all(&chunk).map_err(|error| unwritable(path, &error))?;
        Ok::<_, CommandError>(chunk)
    });
    let read =
        snapshot_file::read(Chunks::new(written), &opened.genesis, &secret(), &mut |_| Ok(()));
    read.map(drop).map_err(|error| {
        if let SnapshotError::Read(error) = error {
            return error.downcast().unwrap_or_else(CommandError::Output);
        }
        fault("the replayed state", error)
    })
}

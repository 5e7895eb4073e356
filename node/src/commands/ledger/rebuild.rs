//! `ledger rebuild`: executes a stopped replica's blocks again with this program, and replaces its ledger by the result.
//!
//! The journal is not touched, so the replica keeps its votes. The old ledger is kept, with the list of changed results.

use super::block::request;
use super::start::StartingState;
use super::{Home, Output, print};
use crate::commands::snapshot_input::progress_bar;
use crate::commands::{CommandError, tell};
use crate::machine;
use crate::storage::replacement::Replacement;
use crate::storage::{Kind, RocksStorage, StorageCause};
use conclave_config::ExitCode;
use conclave_crypto::Digest;
use conclave_ledger::blocks::StoredBlock;
use conclave_ledger::executor::{Executed, RebuildError, Rebuilt};
use conclave_protocol::types::Sequence;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;

/// The file beside the old ledger that lists the results that changed, one JSON object on each line.
const CHANGES: &str = "changed-results.jsonl";

/// The file beside the old ledger that holds the [`Summary`], for a run that only finishes an interrupted one.
const SUMMARY: &str = "summary.json";

const NEEDS_BLOCKS: &str =
    "; a rebuild needs intact blocks, so see \"A ledger is damaged\" in docs/operate/incidents.md";

/// The facts that are printed.
#[derive(Serialize, Deserialize)]
struct Summary {
    height: Sequence,
    start_height: Sequence,
    first_changed_height: Option<Sequence>,
    changed_results: u64,
    /// The height, header and state root of the last checkpoint.
    checkpoint: Option<(Sequence, Digest, Digest)>,
}

/// Rebuilds the ledger, or finishes a rebuild that was interrupted after the new ledger was complete.
pub(super) fn run(
    home: &Home,
    snapshot: Option<&Path>,
    output: Output,
    out: &mut impl Write,
) -> Result<ExitCode, CommandError> {
    if !home.genesis.faults().replicas_may_lie() {
        let message = "this cluster's checkpoints are not signed, so nothing says which blocks may change; see \"A \
                       ledger differs from the certified state\" in docs/operate/incidents.md";
        return Err(CommandError::new(ExitCode::InvalidInput, message));
    }
    let path = home.path(Kind::Ledger);
    if !path.exists() {
        // Opening it says so in the words of the other commands.
        home.ledger()?;
    }
    let replacement = Replacement::of(&path).map_err(|error| failed(&path, error))?;
    if replacement.is_committed() {
        tell("note: an earlier rebuild was interrupted after its last block, and is finished now");
    } else if let Err(error) = build(home, snapshot, &replacement) {
        if !replacement.is_committed() {
            // If this fails too, the next rebuild removes the files.
            let _ = replacement.discard();
        }
        return Err(error);
    }
    let old = replacement.finish().map_err(|error| failed(&path, error))?;
    let summary = fs::read(old.join(SUMMARY)).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    let summary: Summary = summary.map_err(|error| failed(&path, error))?;
    let facts = vec![
        ("height", json!(summary.height)),
        ("start_height", json!(summary.start_height)),
        ("first_changed_height", json!(summary.first_changed_height)),
        ("changed_results", json!(summary.changed_results)),
        ("checkpoint_height", json!(summary.checkpoint.map(|(height, ..)| height))),
        ("checkpoint_header", json!(summary.checkpoint.map(|(_, header, _)| header))),
        ("state_root", json!(summary.checkpoint.map(|(.., root)| root))),
        ("changes", json!(old.join(CHANGES).to_string_lossy())),
        ("old_ledger", json!(old.to_string_lossy())),
    ];
    print(out, output, facts)?;
    Ok(ExitCode::Ok)
}

/// Makes the new ledger beside the old one.
fn build(
    home: &Home,
    snapshot: Option<&Path>,
    replacement: &Replacement,
) -> Result<(), CommandError> {
    let (path, cluster) = (home.path(Kind::Ledger), home.genesis.cluster());
    // Opened as a node opens it, so that no node can start until the new ledger is complete.
    let old = RocksStorage::open(Kind::Ledger, &path, &cluster, &home.resources)?;
    let new = replacement.prepare().map_err(|error| failed(&path, error))?;
    RocksStorage::fill(Kind::Ledger, &new, &cluster, &home.resources, |draft| {
        let mut replay = machine::replay_keeping_blocks(Arc::clone(draft), &home.genesis)
            .map_err(|error| failed(&path, error))?;
        if let Some(file) = snapshot {
            StartingState::of_file(file, &home.genesis, &mut replay)?;
        }
        let mut changes =
            Changes::create(&replacement.old()).map_err(|error| failed(&path, error))?;
        let height = super::height(&old).map_err(super::unreadable)?;
        let bar = progress_bar("{bar:40.cyan} block {pos} of {len}, {eta} to go", height.0);
        let rebuilt = replay.rebuild(&old, &mut |block, executed| {
            bar.set_position(block.header.height.0);
            changes.compare(block, executed);
        });
        let rebuilt = rebuilt.map_err(|error| refused(&path, error))?;
        if let Some(version) = &rebuilt.other_build {
            tell(&format!(
                "warning: this program has another build of {version} than the owners voted on, and starts only with --accept-build"
            ));
        }
        draft.copy_facts(&old).map_err(|error| failed(&path, error))?;
        changes.finish(&replacement.old(), rebuilt).map_err(|error| failed(&path, error))
    })
}

/// The list of changed results, while it is written.
struct Changes {
    /// The file, or the first error in writing it.
    file: io::Result<BufWriter<File>>,
    count: u64,
}

impl Changes {
    fn create(directory: &Path) -> io::Result<Self> {
        Ok(Self { file: Ok(BufWriter::new(File::create(directory.join(CHANGES))?)), count: 0 })
    }

    /// Lists the requests of a block whose results differ from those that the old ledger has.
    fn compare(&mut self, block: &StoredBlock, executed: &Executed) {
        let results = block.batch.requests.iter().zip(block.results.iter().zip(&executed.results));
        for (signed, (old, new)) in results.filter(|(_, (old, new))| old != new) {
            let (old, new) = (request((signed, old)), request((signed, new)));
            let line = json!({
                "height": block.header.height,
                "client": new["client"],
                "digest": new["digest"],
                "transaction": new["transaction"],
                "old_outcome": old["outcome"],
                "new_outcome": new["outcome"],
            });
            self.count += 1;
            if let Ok(file) = &mut self.file
                && let Err(error) = writeln!(file, "{line}")
            {
                self.file = Err(error);
            }
        }
    }

    /// Makes the list and the summary durable.
    fn finish(self, directory: &Path, rebuilt: Rebuilt) -> io::Result<()> {
        self.file?.into_inner()?.sync_all()?;
        let summary = Summary {
            height: rebuilt.height,
            start_height: rebuilt.start,
            first_changed_height: rebuilt.first_changed,
            changed_results: self.count,
            checkpoint: rebuilt.checkpoint.map(|it| (it.height, it.header, it.state_root)),
        };
        let mut file = File::create(directory.join(SUMMARY))?;
        file.write_all(&serde_json::to_vec(&summary)?)?;
        file.sync_all()?;
        File::open(directory)?.sync_all()
    }
}

fn refused(ledger: &Path, error: RebuildError) -> CommandError {
    let (code, advice) = match &error {
        RebuildError::Storage(cause) if StorageCause::of(&cause.reason) == StorageCause::Damage => {
            (ExitCode::Io, NEEDS_BLOCKS)
        }
        RebuildError::Storage(_) => return failed(ledger, error),
        RebuildError::NoStart { .. } => (
            ExitCode::InvalidInput,
            "; give such a one with --snapshot, or none to begin at the genesis or the pruning snapshot",
        ),
        RebuildError::Lacks(..) => (ExitCode::InvalidInput, ""),
        RebuildError::AwaitsState
        | RebuildError::OtherStart(_)
        | RebuildError::Contradicts { .. } => (ExitCode::Refused, ""),
        RebuildError::Damaged(_) => (ExitCode::Error, NEEDS_BLOCKS),
    };
    CommandError::new(code, format!("{error}{advice}"))
}

fn failed(ledger: &Path, error: impl Display) -> CommandError {
    CommandError::new(
        ExitCode::Io,
        format!("cannot rebuild the ledger at {}: {error}", ledger.display()),
    )
}

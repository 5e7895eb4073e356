//! `archive verify`: checks an archive with the genesis, and with what its user knows from elsewhere.

use super::{ArchiveArguments, OpenArchive, bar};
use crate::commands::{CommandError, open_input, unwritable};
use conclave_archive::{Bookmark, Memory, PriorKnowledge};
use conclave_config::files::write_whole;
use conclave_config::program::command_line::on_disk;
use conclave_config::{ExitCode, bounded, date, text};
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::receipt::{Demand, RECEIPT_BYTES_MAX};
use conclave_protocol::types::Sequence;
use conclave_verdict::{Verified, fault_of_age, require_proofs, text_of};
use serde_json::{Value, json};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

/// A bookmark grows by 200 bytes for each 65,536 blocks.
const BOOKMARK_BYTES_MAX: usize = 256 << 20;

const FIRST_CHECK: &str = "none, so this one cannot know whether the oldest or newest blocks are missing, or forged by former members; \
    look at the first block and the time, and give --pin with a recent receipt if the cluster has receipts";

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Verify {
    #[command(flatten)]
    source: ArchiveArguments,
    /// Read only what is new since the check that wrote this file, and then update the file [default: read everything].
    #[arg(long, value_name = "FILE", value_parser = on_disk())]
    bookmark: Option<PathBuf>,
    /// Demand the block of this receipt, which you trust.
    #[arg(long, value_name = "RECEIPT")]
    pin: Vec<PathBuf>,
    /// Demand a last block that is no older than this, by this machine's clock: 30m, 2h, 7d.
    #[arg(long, value_name = "DURATION", value_parser = conclave_config::parse_duration)]
    max_age: Option<Duration>,
}

impl Verify {
    pub(super) fn run(self) -> Result<Vec<(&'static str, Value)>, CommandError> {
        let bookmark = self.bookmark.as_deref().map_or(Ok(None), read_bookmark)?;
        let OpenArchive { mut archive, genesis, place, memory } = self.source.open()?;
        let pins =
            self.pin.iter().map(|it| read_pin(it, &genesis)).collect::<Result<Vec<_>, _>>()?;
        let bar = bar();
        let progress = |done, all| {
            bar.set_length(all);
            bar.set_position(done);
        };
        let known =
            PriorKnowledge { memory: memory.as_ref(), bookmark: bookmark.as_ref(), pins: &pins };
        let verified = conclave_archive::verify(&mut archive, &genesis, known, &progress);
        let verified = verified.map_err(|it| place.fault(it))?;
        let (now, window) = (
            UNIX_EPOCH.elapsed().unwrap_or_default(),
            Duration::from_millis(genesis.limits.clock_window_ms),
        );
        if let Some(why) =
            self.max_age.and_then(|age_max| fault_of_age(verified.timestamp, now, age_max, window))
        {
            return Err(CommandError::new(
                ExitCode::Error,
                format!("the end of {} {why}", place.0),
            ));
        }
        let ledger = match self.source.last_request(&archive) {
            Ok(lacked) if lacked > verified.height => {
                return Err(place.error(format!(
                    "the archive ends with block {}, and its replica has stopped with a request in block {lacked}; run the cluster until `conclave status` shows that the archive is not behind",
                    verified.height
                )));
            }
            Ok(_) => "the archive has every request of this replica's ledger".to_owned(),
            Err(why) => format!("not compared, since {why}"),
        };
        let marked = bookmark.and_then(|it| it.seen().height());
        let compared = memory.as_ref().and_then(Memory::height).max(marked);
        let kept = self.remember(memory, &verified.bookmark)?;
        let is_certified = genesis.faults().replicas_may_lie();
        let proof = match archive.first_block().0 {
            _ if !is_certified => {
                "none; this cluster signs nothing, so the archive is only consistent with itself"
                    .to_owned()
            }
            1 => "a quorum has signed every block and snapshot".to_owned(),
            first => format!(
                "a quorum has signed its blocks and snapshots, but it lacks all blocks below {first}"
            ),
        };
        Ok(vec![
            ("cluster", json!(genesis.cluster())),
            ("first_block", json!(archive.first_block())),
            ("height", json!(verified.height)),
            ("time", json!(date(verified.timestamp))),
            ("hash", json!(verified.hash)),
            ("snapshot_height", json!(verified.snapshot)),
            ("segment_bytes", json!(verified.segment_bytes)),
            ("blocks_checked", json!(verified.blocks_checked)),
            ("snapshots_checked", json!(verified.snapshots_checked)),
            ("certified", json!(is_certified)),
            ("proof", json!(proof)),
            (
                "earlier_check",
                json!(compared.map_or_else(|| FIRST_CHECK.to_owned(), earlier_check)),
            ),
            ("earlier_height", json!(compared)),
            ("memory", json!(kept)),
            ("ledger", json!(ledger)),
        ])
    }

    /// Keeps what a passed check has seen, and returns the place of the memory. A bookmark can stand in for one that cannot be written.
    fn remember(
        &self,
        memory: Option<Memory>,
        bookmark: &Bookmark,
    ) -> Result<String, CommandError> {
        let kept = memory
            .ok_or_else(|| "this user has no home directory".to_owned())
            .and_then(|it| it.keep(&bookmark.seen()).map_err(|error| error.to_string()))
            .map(|it| it.display().to_string());
        let Some(path) = &self.bookmark else {
            return kept.map_err(|why| {
                let message = format!(
                    "the next check could not compare the archive with this one: {why}; set XDG_STATE_HOME to a directory that stays, or give --bookmark FILE"
                );
                CommandError::new(ExitCode::Io, message)
            });
        };
        let text = json!(bookmark).to_string() + "\n";
        write_whole(path, text.as_bytes()).map_err(|error| unwritable(path, &error))?;
        Ok(kept.unwrap_or_else(|_| path.display().to_string()))
    }
}

fn earlier_check(height: Sequence) -> String {
    format!("it saw block {height}, and the archive has kept its start, its members and that block")
}

/// `None` before the first check.
fn read_bookmark(path: &Path) -> Result<Option<Bookmark>, CommandError> {
    let bytes = match read(path, BOOKMARK_BYTES_MAX) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| unreadable(path, &error))?,
    };
    let bookmark = text::decode(&bytes).ok().and_then(|it| serde_json::from_str(&it).ok());
    bookmark.map(Some).ok_or_else(|| {
        let message = format!(
            "{} is not a bookmark; name a new file, which the check then writes",
            path.display()
        );
        CommandError::new(ExitCode::InvalidInput, message)
    })
}

/// The header of a receipt's block.
fn read_pin(path: &Path, genesis: &Genesis) -> Result<BlockHeader, CommandError> {
    require_proofs(genesis, "receipts")
        .map_err(|why| CommandError::new(ExitCode::InvalidInput, why))?;
    let bytes = read(path, RECEIPT_BYTES_MAX).map_err(|error| unreadable(path, &error))?;
    let verified = text_of(&bytes).and_then(|text| {
        Verified::of(&text, genesis, &[], &Demand::default()).map_err(|it| it.to_string())
    });
    let refused = |why| {
        CommandError::new(
            ExitCode::InvalidInput,
            format!("{} proves nothing: {why}", path.display()),
        )
    };
    Ok(verified.map_err(refused)?.file.header().clone())
}

fn read(path: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
    bounded::read(open_input(path)?, bytes_max as u64)
}

fn unreadable(path: &Path, error: &io::Error) -> CommandError {
    CommandError::new(ExitCode::Io, format!("cannot read {}: {error}", path.display()))
}

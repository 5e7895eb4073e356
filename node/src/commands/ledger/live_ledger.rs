//! Opens the ledger of a replica that runs.
//!
//! A replica keeps its last small blocks in memory until its next checkpoint, which takes about two seconds. So the
//! command asks for the replica's height, and waits until the files have that block.

use super::{Doubt, Home, height};
use crate::commands::{CommandError, own_replica};
use crate::http::snapshot::NEWS_DELAY_MAX;
use crate::storage::{Kind, RocksStorage};
use conclave_config::ExitCode;
use conclave_ledger::blocks::awaits_certified_state;
use conclave_protocol::types::Sequence;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The longest wait for the replica's status, and then for its files.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The pause between two looks at the files.
const PAUSE: Duration = Duration::from_millis(250);

impl Home {
    /// The ledger with all blocks that the replica has executed by now, and why it may lack acknowledged writes.
    pub(super) fn running_ledger(&self) -> Result<(RocksStorage, Option<Doubt>), CommandError> {
        sleep(NEWS_DELAY_MAX);
        let status = self.http_address.and_then(|at| own_replica::status(at, WAIT_MAX));
        let status = status.unwrap_or_default();
        let wanted = status["height"].as_u64().map(Sequence);
        let (end, replica) = (Instant::now() + WAIT_MAX, self.replica);
        loop {
            let ledger = self.pinned_ledger()?;
            // The command itself reports a ledger that cannot be read.
            let Ok(held) = height(&ledger) else { return Ok((ledger, None)) };
            let doubt = match wanted {
                Some(wanted) if held < wanted && Instant::now() < end => {
                    sleep(PAUSE);
                    continue;
                }
                Some(wanted) if held < wanted => {
                    format!("has not yet written the blocks up to {wanted} to its ledger")
                }
                Some(_) if status["ready"] == true => return Ok((ledger, None)),
                Some(_) => "is not ready, and others may have later blocks".to_owned(),
                None => "does not report its height over HTTP, so its last seconds may be missing"
                    .to_owned(),
            };
            let reason = format!("replica {replica} {doubt}");
            return Ok((ledger, Some(Doubt { after: held, reason })));
        }
    }

    /// The ledger as its files are at this moment.
    pub(super) fn pinned_ledger(&self) -> Result<RocksStorage, CommandError> {
        // Every file of the ledger stays open.
        crate::process::raise_open_files_max();
        let (ledger, found) = RocksStorage::open_pinned(&self.path(Kind::Ledger), &self.resources)?;
        if awaits_certified_state(&ledger).is_ok_and(|awaits| awaits) {
            let message =
                "the replica is replacing its state by a certified one; try again when it is ready";
            return Err(CommandError::new(ExitCode::Refused, message));
        }
        self.accept(ledger, found)
    }
}

//! Connects [`Continuity`](conclave_consensus::clients::client::continuity::Continuity) to the driver's links, and
//! fails all calls once the ledger went back.
//!
//! The client cannot simply go on: its session, leases, locks and revisions are those of a history that is gone, and
//! the restored cluster gives the same numbers to others.

use conclave_consensus::clients::client::continuity::Action;
use conclave_consensus::clients::frames::browse_wire::{Frame, Query};
use conclave_consensus::clients::frames::read_wire::Consistency;
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::common::wire;
use conclave_consensus::execution::kv::Transaction;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

use super::{Driver, Read};
use crate::error::ClientError;
use crate::proven_height::LedgerWentBack;

/// The timeout of a read that only asks how long the ledger is.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

impl Driver {
    /// Carries out the actions of the check, and acts on its finding.
    pub(super) fn serve_continuity(&mut self) {
        while let Some(action) = self.continuity.poll() {
            match action {
                Action::Ask(id, frame) => self.ask_if_able(id, &frame),
                Action::AskAll(frame) => {
                    for id in Vec::from_iter(self.replicas.keys().copied()) {
                        self.ask_if_able(id, &frame);
                    }
                }
                Action::Read => self.read_height(),
            }
        }
        if self.check_continuity().is_err() {
            self.fail_all();
        }
    }

    /// Makes a linearizable read for the sake of its height.
    pub(super) fn read_height(&mut self) {
        // Nobody waits for the reply, so the read is never ordered and adds no block.
        let (called, (reply, _)) = (Instant::now(), oneshot::channel());
        let operations = wire::encode(&Transaction::get(&[0][..]));
        let (consistency, deadline) = (Consistency::Linearizable, called + READ_TIMEOUT);
        self.read(Read { consistency, operations, called, deadline, reply });
    }

    /// Fails if the ledger went back while this client ran. No result may reach a caller then.
    pub(super) fn check_continuity(&mut self) -> Result<(), ClientError> {
        if let Some(loss) = self.continuity.loss() {
            self.halt(self.proven.describe(loss));
        }
        self.halted.as_ref().map_or(Ok(()), |why| Err(why.error()))
    }

    /// Ends all watches, and has all calls fail from now on.
    pub(super) fn halt(&mut self, why: LedgerWentBack) {
        if self.halted.is_none() {
            self.proven.went_back().get_or_init(|| why.clone());
            self.known.send_modify(|known| known.halted = Some(why.clone()));
            self.halted = Some(why);
            self.end_streams();
        }
    }

    fn fail_all(&mut self) {
        let Some(why) = self.halted.clone() else { return };
        // The session would go on sending its requests to the restored ledger.
        (self.session, self.waiting_bytes) = (None, 0);
        self.deadlines.clear();
        // A caller that gave up has dropped its end.
        for transact in self.waiting.drain(..) {
            let _ = transact.reply.send(Err(why.error()));
        }
        for caller in std::mem::take(&mut self.callers).into_values() {
            caller.fail(why.error());
        }
        self.fail_reads(|| why.error());
        self.fail_pages(|| why.error());
    }

    fn ask_if_able(&mut self, id: ReplicaId, frame: &Frame<Query>) {
        let version = self.replicas.get(&id).filter(|it| it.connected).and_then(|it| it.version);
        if version.is_some_and(|version| version.has(frame.body.feature())) {
            self.queue(id, &frame.encode());
        }
    }
}

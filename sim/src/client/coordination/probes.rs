//! Reads whose replies only the checks see.

use crate::client::Core;
use crate::client::wiretap::Wiretap;
use crate::fabric::Fabric;
use conclave_client_core::client_core::Outgoing;
use conclave_protocol::frames::lease_timers::TimerQuery;
use conclave_protocol::frames::read_wire::{self, Consistency, Question};
use conclave_protocol::kv::Transaction;
use conclave_protocol::types::Sequence;
use std::sync::Arc;

/// The least time between two probes, microseconds.
const PAUSE: u64 = 100_000;

/// The probes of one client.
#[derive(Default)]
pub(super) struct Probes {
    next_at: u64,
}

impl Probes {
    /// Asks each replica for its timers of all leases. The first time it also asks for a write, which the model would miss if
    /// a replica took it for a read.
    pub(super) fn run(&mut self, fabric: &mut Fabric, core: &Core, wiretap: &mut Wiretap) {
        if fabric.now < self.next_at || !fabric.chronicle.is_governed() {
            return;
        }
        let write = (self.next_at == 0).then(|| Transaction::put("k/a", "read").encode());
        self.next_at = fabric.now + PAUSE;
        let leases = fabric.reference.iter().flat_map(|reference| reference.leases());
        let timers = leases.map(|lease| TimerQuery::new(lease, Sequence(0)).operations());
        for operations in Vec::from_iter(timers.chain(write)) {
            let question = Question { token: 0, consistency: Consistency::Stale, operations };
            let bytes = Arc::new(read_wire::encode(&question));
            for replica in core.connected() {
                let frame = Outgoing { bytes: Arc::clone(&bytes), transmission: None };
                wiretap.send(fabric, replica.0, frame);
            }
        }
    }
}

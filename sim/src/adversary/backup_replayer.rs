//! The replayer of old requests: a client that sends requests which were decided long ago to backups, and none to the
//! primary.
//!
//! Tries: lets f+1 backups wait for a request that no primary will ever propose again, so that they depose one primary
//! after the other, at the price of a frame for each backup.
//! Stopped by: a request that was decided is never pending, whatever way it came; it is answered from the ledger.

use super::hostile::{ClientContext, Hostile};
use super::{Attack, Make};
use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_protocol::message::{RequestBody, SignedRequest};
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::ReplicaId;

pub(super) fn attack() -> Attack {
    Attack {
        name: "backup-replayer",
        tries: "sends old requests to backups alone, so that they wait for them",
        make: Make::Client(|_| Box::new(BackupReplayer::default())),
    }
}

/// Requests that it makes before it only repeats them.
const REQUESTS: u64 = 4;

#[derive(Default)]
struct BackupReplayer {
    opened: bool,
    number: u64,
    /// Its requests, each with the time at which it was first sent, in milliseconds.
    asked: Vec<(u64, SignedRequest)>,
    primary: Option<ReplicaId>,
}

impl Hostile for BackupReplayer {
    fn tick(&mut self, context: &mut ClientContext<'_>) {
        let replicas = context.replicas();
        let submit = |request: &SignedRequest| {
            let request = request.clone();
            ClientFrame::Submit { request, resent: false }
        };
        if !self.opened || self.number < REQUESTS {
            let body = if self.opened {
                self.number += 1;
                context.put(1, self.number, "replayed", b"x")
            } else {
                RequestBody::OpenSession { opened: 0, close: None, nonce: [8; 16] }
            };
            let request = context.request(context.key.public(), body);
            for to in &replicas {
                context.send(*to, &submit(&request));
            }
            if self.opened {
                self.asked.push((context.now_ms, request));
            }
            return;
        }
        let to = *context.random.pick(&replicas);
        context.send(to, &ClientFrame::Status { token: 1 });
        let old = context.now_ms.saturating_sub(context.genesis.limits.view_change_timeout_ms / 2);
        let decided = self.asked.iter().filter(|(at, _)| *at <= old).map(|(_, request)| request);
        let decided: Vec<SignedRequest> = decided.cloned().collect();
        if decided.is_empty() {
            return;
        }
        let request = context.random.pick(&decided);
        let backups = replicas.iter().filter(|id| self.primary.is_some_and(|it| it != **id));
        for to in backups.take(Faults::Byzantine.of(replicas.len()).f_plus_one()) {
            context.send(*to, &submit(request));
        }
    }

    fn answered(&mut self, _: &mut ClientContext<'_>, _: ReplicaId, frame: &NodeFrame) {
        match frame {
            NodeFrame::Replies(_) => self.opened = true,
            NodeFrame::Status { status, .. } => self.primary = status.engine.primary,
            NodeFrame::Busy { .. } | NodeFrame::EpochEnds(_) => {}
        }
    }
}

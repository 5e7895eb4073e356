//! Viewstamped Replication (Liskov and Cowling, "Viewstamped Replication Revisited", 2012, §4.2): the view's number says who
//! leads.
//!
//! A replica that has lost contact with the primary sends START-VIEW-CHANGE. Once a replica has received that message from a
//! majority, it enters the next view and sends DO-VIEW-CHANGE to the view's primary. The blank entry is START-VIEW. Unlike the
//! paper's replicas these have disks, so they need no recovery protocol.

use super::super::Raft;
use super::super::election::Manner;
use super::super::message::Position;
use super::message::Succession;
use super::takeover::{LeaderChange, Takeover};
use crate::engine::To;
use conclave_crypto::mistake;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;

/// The view change of one replica.
#[derive(Default)]
pub(super) struct Vsr {
    /// The replicas that want the next view, each with the end of its log and the primary that follows from it.
    wanting: BTreeMap<ReplicaId, (Position, ReplicaId)>,
}

impl LeaderChange for Vsr {
    fn manner(&self) -> Manner {
        Manner { holds_elections: false, waits_at_random: false, proposes_at_once: true }
    }

    fn on_timeout(&mut self, replica: &mut Takeover<'_>) {
        self.wanting.clear();
        self.repeat(replica);
        self.count(replica);
    }

    fn repeat(&mut self, replica: &mut Takeover<'_>) {
        if replica.polls() {
            self.start_view_change(replica, To::Others);
        } else if let Some(primary) = replica.raft.vote.filter(|it| *it != replica.raft.id) {
            replica.send_promise(primary);
        }
    }

    fn on_message(&mut self, replica: &mut Takeover<'_>, from: ReplicaId, message: &Succession) {
        if let Succession::Promise { term, .. } = *message {
            // Its sender has heard a majority.
            replica.stand(term);
        } else if let Succession::StartViewChange { term, last, primary } = *message
            && !replica.raft.refuses_earlier_term(from, term)
        {
            if !replica.polls() {
                replica.raft.stand_instead();
            } else if term == replica.raft.term {
                if self.wanting.insert(from, (last, primary)).is_none() {
                    // The sender may have ignored this replica's message, if that arrived before the sender's own timeout.
                    self.start_view_change(replica, To::One(from));
                }
                self.count(replica);
            }
        }
    }
}

impl Vsr {
    fn start_view_change(&mut self, replica: &mut Takeover<'_>, to: To) {
        let Raft { id, term, .. } = *replica.raft;
        let (last, primary) = (replica.raft.log.last(), next_primary(replica.raft));
        self.wanting.insert(id, (last, primary));
        replica.send(to, Succession::StartViewChange { term, last, primary });
    }

    fn count(&self, replica: &mut Takeover<'_>) {
        if !replica.is_majority(self.wanting.keys()) {
            return;
        }
        let Some(primary) = self.agreed_primary(replica.raft) else { return };
        let view = replica.raft.term.next();
        if primary != replica.raft.id {
            replica.promise(primary, view);
        } else if !replica.stand(view) {
            // It may not lead, but has to help with the view after this one.
            replica.raft.adopt_term(view);
        }
    }

    /// Logs with different voters name different primaries. The best log has the newest voters.
    fn agreed_primary(&self, raft: &Raft) -> Option<ReplicaId> {
        let &(_, best) = self.wanting.values().max()?;
        if mistake!("vsr-primary-by-own-log") {
            return Some(next_primary(raft));
        }
        Some(best)
    }
}

/// The voters take turns as the primary (§4).
fn next_primary(raft: &Raft) -> ReplicaId {
    let place = raft.term.next().0.checked_rem(raft.voters().count() as u64).unwrap_or(0);
    raft.voters().nth(place as usize).unwrap_or(raft.id)
}

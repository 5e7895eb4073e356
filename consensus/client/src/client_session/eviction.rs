//! Notices that the ledger will soon close an idle session to make room for newer ones of the same key.
//!
//! A closed session has forgotten what it executed, so a write that it refuses has an unknown outcome. Such a session
//! is therefore *touched* with an empty transaction before a write is sent. Replacing it unasked would be no cheaper, and many idle
//! processes that wake together would compete for their new sessions until their key is throttled.
//!
//! Replicas send the replies to an OpenSession to every connection of that key, and sessions are numbered in the order of their
//! opening. So a process can count the sessions that others open. The count needs no proof, because a touch costs only one block.

use super::ClientSession;
use conclave_protocol::message::ResultEntry;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::rules::Rules;
use conclave_protocol::types::{ReplicaId, SessionId};
use std::collections::BTreeMap;

/// The sessions that the processes of this key have opened.
#[derive(Default)]
pub(super) struct Openings {
    /// The newest one that each member has reported.
    reported: BTreeMap<ReplicaId, SessionId>,
    /// The newest one that f+1 members have reached.
    newest: SessionId,
    /// The value of `newest` when this session last completed a request.
    at_last_use: SessionId,
}

impl Openings {
    /// Notes that this session has completed a request, so that all others have been idle for longer.
    pub(super) fn used(&mut self) {
        self.at_last_use = self.newest;
    }
}

impl ClientSession {
    /// Whether half as many sessions as a key may have were opened since this one was last used. The other half leaves
    /// a request that is sent before then the time to be ordered.
    pub(crate) fn is_near_eviction(&self) -> bool {
        let Openings { newest, at_last_use, .. } = self.openings;
        let rules = self.epochs.settings().map_or(Rules::FIRST, |it| Rules::of(it.version));
        self.session().is_some_and(|own| {
            newest.0.saturating_sub(at_last_use.max(own).0) >= rules.sessions_max as u64 / 2
        })
    }

    /// Counts the sessions that these results of a replica name, whichever process asked for them.
    pub(super) fn count_openings(&mut self, from: ReplicaId, results: &[ResultEntry]) {
        let opened = results.iter().filter_map(|entry| Outcome::opened_session(&entry.result));
        let Some(opened) = opened.max() else { return };
        let members = self.epochs.chain().members();
        let reported = &mut self.openings.reported;
        reported.entry(from).and_modify(|it| *it = opened.max(*it)).or_insert(opened);
        reported.retain(|id, _| members.key(*id).is_some());
        let mut sessions = Vec::from_iter(reported.values().copied());
        sessions.sort_unstable();
        let newest = sessions.into_iter().nth_back(members.sizes().f_plus_one() - 1);
        self.openings.newest = self.openings.newest.max(newest.unwrap_or_default());
    }
}

//! Learns the true count of sessions when another process of the same key has taken the session that this one asks for.
//!
//! An OpenSession with an outdated count is refused, and the refusal tells the true count. But a replica queues only one request
//! for each [key](conclave_protocol::message::RequestKey), and all OpenSessions with one count share theirs. So a liar that replays
//! an old one can keep the new one from ever being ordered.
//!
//! The replies to the replay reach this process too. It then asks with a count that no key ever reaches, and for which no liar has
//! a request. That one is ordered and refused.

use super::{ClientSession, SessionPhase};
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use conclave_protocol::message::RequestBody;

/// No key opens this many sessions. Twice as many are still exact in JSON.
pub(super) const UNREACHABLE_COUNT: u64 = 1 << 52;

impl ClientSession {
    /// The digest of the OpenSession, if it has waited for a view-change timeout, and f+1 members report that its session exists.
    pub(super) fn overtaken_opening(&self, now_ms: u64) -> Option<Digest> {
        let SessionPhase::Opening { pending, granted_by, .. } = &self.phase else { return None };
        // A member that has granted the request reports this process's own session, whose proof is only late.
        let newest = self.newest_reported(|id| !granted_by.contains(id));
        let is_overtaken = newest.0 >= pending.request.key().number.0
            && now_ms.saturating_sub(pending.sent_ms) >= self.config.view_change_timeout_ms
            && !mistake!("overtaken-opening-waits");
        is_overtaken.then(|| pending.request.digest())
    }

    /// Replaces the OpenSession with one that must be refused. Its count comes from the digest, so that no other request has it.
    pub(super) fn ask_for_count(&mut self, overtaken: &Digest, now_ms: u64) {
        reached!("a client whose OpenSession is overtaken asks for the count");
        let random = overtaken.as_bytes().last_chunk().expect("a digest has more than eight bytes");
        let opened = UNREACHABLE_COUNT + u64::from_be_bytes(*random) % UNREACHABLE_COUNT;
        let body =
            RequestBody::OpenSession { opened, close: self.state.session, nonce: self.nonce };
        self.drop_opening(now_ms);
        self.send_opening(body, 0, now_ms);
    }
}

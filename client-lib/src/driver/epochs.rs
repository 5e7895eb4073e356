//! Follows changes of members and limits: connects to new voters, drops former ones, and counts replies among the
//! present ones.

use conclave_consensus::clients::client::client_session::Destination;
use conclave_consensus::clients::client::epoch_follower::EpochFollower;
use conclave_consensus::clients::frames::client_wire::ClientFrame;
use conclave_consensus::clients::frames::epoch_wire::Announcement;
use conclave_consensus::common::configuration::GOVERNANCE_BYTES_MAX;
use conclave_consensus::common::epoch_chain::EpochChain;
use conclave_consensus::common::membership::Limits;
use conclave_consensus::common::message::EpochEnd;
use conclave_consensus::common::tagged;
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::common::version::ClusterVersion;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tracing::{debug, warn};

use super::Driver;
use super::bundling::Signing;
use crate::proven_height::LedgerWentBack;

/// The wait before a replica is asked again for the ends of epochs that lead to the members which it has announced.
const ASK_AGAIN: Duration = Duration::from_millis(400);

/// The driver's knowledge of the cluster and its own counts, which it shares with the callers.
#[derive(Debug)]
pub(crate) struct Known {
    pub(crate) chain: EpochChain,
    pub(crate) limits: Arc<Limits>,
    pub(crate) version: ClusterVersion,
    /// Whether the replicas that can be reached know of nothing newer.
    pub(crate) is_current: bool,
    /// Whether `version` is announced, or no announcement can be expected.
    pub(crate) has_version: bool,
    pub(crate) signing: Signing,
    /// Set once the ledger went back while this client ran.
    pub(crate) halted: Option<LedgerWentBack>,
}

impl Known {
    /// The most bytes of a request with these operations.
    pub(super) fn request_bytes_max(&self, operations: &[u8]) -> usize {
        let governs = tagged::body(tagged::GOVERNANCE, operations).is_some();
        if governs && self.version >= ClusterVersion::GOVERNED {
            GOVERNANCE_BYTES_MAX
        } else {
            self.limits.request_bytes_max as usize
        }
    }
}

impl Driver {
    /// The channel on which callers see the members and limits.
    pub(crate) fn known(&self) -> watch::Receiver<Known> {
        self.known.subscribe()
    }

    pub(super) fn on_announcement(&mut self, id: ReplicaId, frame: &[u8]) {
        let announcement = match Announcement::decode(frame) {
            Ok(announcement) => announcement,
            Err(error) => {
                warn!(replica = id.0, %error, "sent a frame that cannot be decoded");
                return self.reset(id);
            }
        };
        if let Some(replica) = self.replicas.get_mut(&id) {
            replica.will_announce = false;
        }
        if let Some(question) = self.epochs.on_announcement(id, announcement) {
            self.send(Destination::One(id), &question);
        }
        self.follow();
    }

    /// Handles ends of epochs from this replica, or from another key at its address.
    pub(super) fn on_epoch_ends(&mut self, id: ReplicaId, ends: &[EpochEnd]) {
        if let Err(error) = self.epochs.on_ends(ends) {
            warn!(replica = id.0, %error, "sent an end of an epoch that proves nothing");
            self.reset(id);
        } else if let Some(question) = self.epochs.ask(id) {
            self.send(Destination::One(id), &question);
        }
        self.follow();
    }

    /// Asks again for ends of epochs, since a reply may be lost.
    pub(super) fn epochs_on_time(&mut self, now: Instant) {
        if now < self.ask_ends_at {
            return;
        }
        self.ask_ends_at = now + ASK_AGAIN;
        let from = self.epochs.chain().newest().0;
        for id in self.epochs.ahead().collect::<Vec<_>>() {
            self.send(Destination::One(id), &ClientFrame::EpochEnds { from });
        }
    }

    /// Acts on whatever was learned since the last call.
    pub(super) fn follow(&mut self) {
        // A client of an observer trusts that one replica, whoever votes.
        if self.observes {
            self.update_direct_reader();
            return self.update_watches();
        }
        let members = Arc::clone(self.epochs.chain().members());
        if members.digest() != self.known.borrow().chain.members().digest() {
            debug!(epoch = self.epochs.chain().newest().0, "the members have changed");
            self.needed = members.sizes().f_plus_one();
            self.continuity.on_other_voters(self.needed, |id| members.key(id).is_some());
            self.connect_to(members.members());
            self.queries.retain(|(id, _), _| members.key(*id).is_some());
            self.stored.store(self.epochs.chain());
        }
        let now_ms = self.now_ms();
        let events = self.session.as_mut().map(|session| session.adopt(&self.epochs, now_ms));
        self.on_events(events.unwrap_or_default());
        self.share_known();
        self.update_direct_reader();
        self.update_quorum_reader();
        self.update_page_reader();
        self.update_watches();
        self.answer_settled_questions();
        self.fail_if_rejected();
    }

    fn share_known(&mut self) {
        let all_spoke = self.replicas.values().all(|replica| !replica.will_announce);
        let settings = self.epochs.settings();
        let is_current = !is_behind(&self.epochs) && (settings.is_some() || all_spoke);
        // Replicas of earlier releases announce nothing, and cannot take part in a later version.
        let earlier = self.replicas.values().filter(|it| it.connected && !it.coordinates).count();
        let has_version = settings.is_some() || all_spoke || earlier >= self.needed;
        self.known.send_modify(|known| {
            known.has_version = has_version;
            known.is_current = is_current;
            if known.chain.newest() != self.epochs.chain().newest() {
                known.chain.clone_from(self.epochs.chain());
            }
            if let Some(settings) = settings {
                (known.limits, known.version) = (Arc::clone(&settings.limits), settings.version);
            }
        });
        let timeout_ms = self.known.borrow().limits.view_change_timeout_ms;
        if std::mem::replace(&mut self.view_change_timeout_ms, timeout_ms) != timeout_ms {
            self.quorum_reader.set_timeout(timeout_ms);
        }
    }
}

/// Whether a replica has announced members that are not proven yet.
pub(super) fn is_behind(epochs: &EpochFollower) -> bool {
    epochs.ahead().next().is_some()
}

//! Shares the core's knowledge of the cluster with the callers.

use conclave_client_core::announced_seals::AnnouncedSeals;
use conclave_client_core::client_core::{ClientCore, Signing};
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::membership::Limits;
use conclave_protocol::version::ClusterVersion;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

use super::{Channels, Driver};
use crate::error::LedgerWentBack;

/// The driver's knowledge of the cluster and its own counts.
#[derive(Debug)]
pub(crate) struct ClusterKnowledge {
    pub(crate) chain: EpochChain,
    pub(crate) limits: Arc<Limits>,
    pub(crate) version: ClusterVersion,
    /// Whether the replicas that can be reached know of nothing newer.
    pub(crate) is_current: bool,
    /// Whether `version` is announced, or no announcement can be expected.
    pub(crate) has_version: bool,
    pub(crate) seals: AnnouncedSeals,
    pub(crate) signing: Signing,
    /// See [`Driver::distance`].
    pub(crate) distance: Duration,
    /// Set once the ledger went back.
    pub(crate) halted: Option<LedgerWentBack>,
}

impl ClusterKnowledge {
    pub(super) fn of(core: &ClientCore<Channels>) -> Self {
        Self {
            chain: core.chain().clone(),
            limits: Arc::clone(&core.settings().limits),
            version: core.settings().version,
            is_current: core.is_current(),
            has_version: core.has_version(),
            seals: core.announced_seals(),
            signing: core.signing(),
            distance: Duration::ZERO,
            halted: None,
        }
    }
}

impl Driver {
    /// The channel on which callers see the members and limits.
    pub(crate) fn known(&self) -> watch::Receiver<ClusterKnowledge> {
        self.known.subscribe()
    }

    pub(super) fn share_known(&self) {
        let (distance, halted) = (self.distance(), self.halted.clone());
        self.known.send_replace(ClusterKnowledge {
            distance,
            halted,
            ..ClusterKnowledge::of(&self.core)
        });
    }

    pub(super) fn share_signing(&self) {
        if self.known.borrow().signing != self.core.signing() {
            // Nobody waits for these counts, so nobody is woken.
            self.known.send_if_modified(|known| {
                known.signing = self.core.signing();
                false
            });
        }
    }
}

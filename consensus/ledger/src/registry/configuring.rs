//! Proposals to configure an application. The executor runs its code.

use super::Registry;
use super::governed::Update;
use super::proposals::{Lists, Votable};
use crate::state_machine::StateView;
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use conclave_protocol::authorize::Sender;
use conclave_protocol::governance::extended::{ListedMotion, Motion, Proposals};
use conclave_protocol::governance::{
    self, Closed, Closing, Denial, Proposal, Reply, SETUP_BYTES_MAX,
};
use conclave_protocol::types::{ClientId, Timestamp};

impl Registry {
    /// The proposals of the motions that came with cluster version 4.
    #[must_use]
    pub fn extended_proposals(&self) -> &Proposals {
        &self.extended_proposals
    }

    /// Opens a proposal that `sender` signed in the request with the digest `id`.
    pub(crate) fn propose_extended(
        &mut self,
        view: &mut dyn StateView,
        (key, sender): (ClientId, &Sender),
        (id, motion): (Digest, &Motion),
        now: Timestamp,
    ) -> Reply {
        let reply = self.update(view, now, |update| {
            if *sender != Sender::Owner {
                return Err(Denial::NotAuthorized);
            }
            update.check_may_propose(key)?;
            update.open_proposal(key, id, ListedMotion::from(motion), Vec::new())
        });
        reply.unwrap_or(Err(Denial::NotAuthorized)).unwrap_or_else(Reply::Denied)
    }

    /// The motion of this open proposal, if it is an extended one.
    pub(crate) fn extended_motion(&self, proposal: &Digest) -> Option<Motion> {
        self.extended_proposals.open.iter().find(|it| it.id == *proposal)?.motion.decode()
    }

    /// Closes a proposal to configure that has its votes, once the application's `configure` has succeeded or failed.
    pub(crate) fn conclude_configuration(
        &mut self,
        view: &mut dyn StateView,
        now: Timestamp,
        (proposal, application, setup): (Digest, &str, &str),
        succeeded: bool,
    ) {
        self.update(view, now, |update| {
            let Ok(at) = update.find::<ListedMotion>(proposal) else { return };
            update.close::<ListedMotion>(
                at,
                if succeeded { Closing::Passed } else { Closing::Failed },
            );
            if succeeded {
                reached!("an application is configured");
                update.void_configurations(application);
                update.void_upgrades(application, setup);
            }
        });
    }
}

impl Update<'_> {
    /// Voids the open upgrades that would undo this configuration.
    fn void_upgrades(&mut self, application: &str, setup: &str) {
        if self.configuration.rules().voids_stale_upgrades && !mistake!("old-upgrade-stays-open") {
            self.close_where::<governance::Motion>(Closing::Void, |_, it| {
                it.motion.undoes(application, setup)
            });
        }
    }

    /// Voids the open proposals to configure this application, after it has changed. A forgotten one could otherwise restore
    /// an old setting.
    pub(super) fn void_configurations(&mut self, name: &str) {
        self.close_where::<ListedMotion>(Closing::Void, |_, it| {
            matches!(it.motion.decode(), Some(Motion::Configure { application, .. }) if application == name)
                && !mistake!("old-configuration-stays-open")
        });
    }
}

impl Votable for ListedMotion {
    fn proposals<'a>(update: &'a Update<'_>) -> (&'a [Proposal<Self>], &'a [Closed<Self>]) {
        (&update.extended_proposals.open, &update.extended_proposals.closed)
    }

    fn lists<'a>(update: &'a mut Update<'_>) -> Lists<'a, Self> {
        (&mut update.extended_proposals.open, &mut update.extended_proposals.closed)
    }

    fn check(&self, update: &Update<'_>) -> Result<(), Denial> {
        let Motion::Configure { application, setup } = self.decode().ok_or(Denial::Malformed)?;
        if setup.len() > SETUP_BYTES_MAX {
            return Err(Denial::SetupTooLarge);
        }
        let version = update.deployments.0.get(&application).and_then(|it| it.version);
        version.map(drop).ok_or(Denial::UnknownApplication)
    }
}

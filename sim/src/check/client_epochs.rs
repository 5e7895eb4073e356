//! Clients follow true epochs: the voters, version and limits that a client accepts are those of an epoch that has begun.

use super::{Check, Fact, Roles, certificates, subjects};
use crate::structure::Structure;
use conclave_protocol::epoch_chain::EpochLink;

/// The name of the property.
pub(crate) const NAME: &str = "clients follow true epochs";

#[derive(Default)]
pub(super) struct ClientEpochs {
    /// The changes of members that were found to be true.
    judged: Vec<EpochLink>,
}

impl Check for ClientEpochs {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        // A damaged ledger may be the first to end an epoch.
        let (Fact::Follows { client, chain, settings }, true) =
            (*fact, roles.ever_damaged.is_empty())
        else {
            return Ok(());
        };
        let (epochs, newest) = (&roles.epochs, chain.newest());
        if epochs.settings(newest).is_none()
            || chain.members().members() != epochs.voters(newest).members()
        {
            return Err(format!("c{client} believes in voters that epoch {newest} does not have"));
        }
        let truth = epochs.settings(settings.epoch).map(|(version, limits)| (*version, limits));
        if truth != Some((settings.version, &settings.limits)) {
            return Err(format!(
                "c{client} believes in false settings of epoch {}",
                settings.epoch
            ));
        }
        for link in chain.links_before(newest) {
            if !self.judged.contains(link) {
                certificates::checkpoints(&link.certificate, roles)
                    .and_then(|()| subjects::judge(&Structure::of(link)))
                    .map_err(|what| format!("c{client} takes a change of members: {what}"))?;
                self.judged.push(link.clone());
            }
        }
        Ok(())
    }
}

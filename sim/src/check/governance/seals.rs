//! The model of published keys and of takeovers.

use super::Governance;
use conclave_consensus::common::types::ClientId;
use conclave_consensus::common::version::ClusterVersion;
use conclave_consensus::execution::governance::extended::{Denial, Operation, Reply};
use conclave_consensus::execution::governance::seals::{Generation, Recipient};
use conclave_crypto::reached;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Seals {
    newest: BTreeMap<String, Generation>,
    /// The number of each organization's last published key.
    published: BTreeMap<String, u32>,
}

impl Governance {
    /// Judges an extended operation that has got an extended reply.
    pub(super) fn extended(&mut self, operation: &Operation, reply: &Reply) -> Result<(), String> {
        let is_done = *reply == Reply::Done;
        if Some(operation.since()) > self.version && *reply != Reply::Denied(Denial::Malformed) {
            return Err(format!("the cluster's version cannot {operation}"));
        }
        match operation {
            Operation::PublishKey(signed) if is_done => {
                let Recipient { organization, number, .. } = &signed.value;
                if self.seals.published.insert(organization.clone(), *number) >= Some(*number) {
                    return Err(format!("{organization} publishes a key {number} again"));
                }
            }
            Operation::AddGeneration(signed) => {
                let new = &signed.value;
                if let Some(last) =
                    self.seals.newest.get(&new.prefix).filter(|_| new.secrets.len() == 1)
                {
                    if is_done != self.may_take_over(last, new) {
                        return Err(format!(
                            "{} tries to {operation}, and gets \"{reply}\"",
                            new.organization
                        ));
                    } else if is_done {
                        reached!("a seal is taken over");
                    }
                }
                self.seals.newest.extend(is_done.then(|| (new.prefix.clone(), new.clone())));
            }
            _ => {}
        }
        Ok(())
    }

    fn may_take_over(&self, last: &Generation, new: &Generation) -> bool {
        let (taker, holds) =
            (&new.organization, |name: &String| self.clients.holds(name, &new.prefix));
        let has_claim = if self.clients.is_expelled(&last.organization) {
            let first =
                Vec::from_iter(last.recipients().map(|it| &it.organization).filter(|it| holds(it)));
            holds(taker) && (first.is_empty() || first.contains(&taker))
        } else {
            *taker == last.organization && !self.is_owner_in(last.signer, taker)
        };
        let is_current = |it: &Recipient| {
            self.is_owner_in(it.owner, &it.organization)
                && self.seals.published.get(&it.organization) <= Some(&it.number)
        };
        self.version >= Some(ClusterVersion::FIFTH)
            && new.previous == last.fingerprint()
            && has_claim
            && new.recipients().all(is_current)
    }

    fn is_owner_in(&self, key: ClientId, organization: &str) -> bool {
        self.owns_a_replica_of(key, organization) || self.clients.is_owned_by(organization, key)
    }
}

//! The model of published keys, of who may change a seal, and of who may become its recipient.

use super::{Governance, is_signed_by};
use conclave_crypto::digest::Digest;
use conclave_crypto::reached;
use conclave_crypto::signature::Signed;
use conclave_protocol::governance::extended::{Denial, Operation, Reply};
use conclave_protocol::governance::seals::{Generation, Recipient};
use conclave_protocol::types::ClientId;
use conclave_protocol::version::ClusterVersion;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Seals {
    newest: BTreeMap<String, Generation>,
    /// The number and the signer of each organization's newest key.
    keys: BTreeMap<String, (u32, ClientId)>,
}

impl Governance {
    /// Judges an extended operation that has got an extended reply.
    pub(super) fn extended(
        &mut self,
        sender: ClientId,
        operation: &Operation,
        reply: &Reply,
        cluster: &Digest,
    ) -> Result<(), String> {
        let is_permitted = match (operation, reply) {
            _ if !self.has(operation.since()) => {
                return super::require(
                    *reply == Reply::Denied(Denial::Malformed),
                    &format!("the cluster's version cannot {operation}"),
                );
            }
            // This model does not know which new prefixes are free.
            (
                Operation::AddGeneration(signed),
                Reply::Denied(Denial::InvalidPrefix | Denial::PrefixHasKeys | Denial::Overlaps(_)),
            ) if !self.seals.newest.contains_key(&signed.value.prefix) => return Ok(()),
            (Operation::AddGeneration(signed), _) => self.may_add(sender, signed, cluster),
            (Operation::PublishKey(signed), _) => {
                let Recipient { owner, number, organization, .. } = &signed.value;
                *owner == sender
                    && self.is_current(signed, cluster)
                    && *number > self.seals.number_of(organization)
            }
            _ => return Ok(()),
        };
        if is_permitted != (*reply == Reply::Done) {
            return Err(format!("{sender:?} tries to {operation}, and gets \"{reply}\""));
        }
        match operation {
            Operation::AddGeneration(signed) if is_permitted => self.seals.add(&signed.value),
            Operation::PublishKey(signed) if is_permitted => self.seals.note(&signed.value),
            _ => {}
        }
        Ok(())
    }

    fn may_add(&self, sender: ClientId, signed: &Signed<Generation>, cluster: &Digest) -> bool {
        let (new, last) = (&signed.value, self.seals.newest.get(&signed.value.prefix));
        let (has_claim, kept) = match last {
            None => (self.clients.holds(&new.organization, new.prefix.as_bytes()), &[][..]),
            Some(last) if new.secrets.len() == 1 => (self.may_take_over(last, new), &[][..]),
            Some(last) => {
                let keeps_secrets =
                    new.secrets.split_last().is_some_and(|(_, earlier)| earlier == last.secrets);
                (keeps_secrets && new.organization == last.organization, &last.wraps[..])
            }
        };
        let may_read = |it: &Signed<Recipient>| {
            kept.iter().any(|old| old.recipient == *it) || self.is_current(it, cluster)
        };
        has_claim
            && new.signer == sender
            && is_signed_by(signed, &sender, cluster)
            && self.is_owner_in(sender, &new.organization)
            && (new.number, new.previous)
                == last.map_or((1, Digest::ZERO), |it| (it.number + 1, it.fingerprint()))
            && new.recipients().is_sorted_by(|one, next| one.organization < next.organization)
            && new.recipients().any(|it| it.organization == new.organization)
            && new.wraps.iter().all(|it| may_read(&it.recipient))
    }

    fn may_take_over(&self, last: &Generation, new: &Generation) -> bool {
        let (taker, holds) =
            (&new.organization, |name: &String| self.clients.holds(name, new.prefix.as_bytes()));
        let has_claim = if self.clients.is_expelled(&last.organization) {
            let first =
                Vec::from_iter(last.recipients().map(|it| &it.organization).filter(|it| holds(it)));
            holds(taker) && (first.is_empty() || first.contains(&taker))
        } else {
            *taker == last.organization && !self.is_owner_in(last.signer, taker)
        };
        self.has(ClusterVersion::FIFTH) && has_claim && !last.secrets.contains(&new.secrets[0])
    }

    /// Whether a present owner has signed this key, and no later one has replaced it.
    fn is_current(&self, signed: &Signed<Recipient>, cluster: &Digest) -> bool {
        let Recipient { owner, number, organization, .. } = &signed.value;
        let newest = self.seals.number_of(organization);
        self.is_owner_in(*owner, organization)
            && is_signed_by(signed, owner, cluster)
            && ((newest + 1..=newest + 1000).contains(number)
                || self.seals.keys.get(organization) == Some(&(*number, *owner)))
    }
}

impl Seals {
    fn add(&mut self, new: &Generation) {
        new.recipients().for_each(|it| self.note(it));
        if self.newest.insert(new.prefix.clone(), new.clone()).is_some() && new.secrets.len() == 1 {
            reached!("a seal is taken over");
        }
    }

    fn note(&mut self, key: &Recipient) {
        if key.number > self.number_of(&key.organization) {
            self.keys.insert(key.organization.clone(), (key.number, key.owner));
        }
    }

    fn number_of(&self, organization: &str) -> u32 {
        self.keys.get(organization).map_or(0, |(number, _)| *number)
    }
}

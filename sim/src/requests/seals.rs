//! The forms of generations and published keys. Replicas cannot look into keys and wraps, so these only have the right sizes.

use super::draw::{Draw, Drawn};
use crate::check::seals::OF_APPLICATION;
use crate::keys;
use crate::operators::sealer::{Party, force};
use conclave_crypto::digest::Digest;
use conclave_crypto::encryption_key::wrap_bytes;
use conclave_crypto::signature::{Signable, Signed};
use conclave_ledger::registry::stored_generation;
use conclave_protocol::governance::extended::Operation;
use conclave_protocol::governance::seals::{
    GENERATIONS_MAX, Generation, RECIPIENTS_MAX, Recipient,
};
use conclave_protocol::sealing::Draft;
use conclave_protocol::types::ClientId;
use std::sync::LazyLock;

const PREFIXES: [&str; 7] = ["a/s/", "a/s/", "a/s/k", "a/t/", "b/r/", "b/s/", "d/"];

/// A generation whose fields the draws replace. Only the product can construct one.
static TEMPLATE: LazyLock<Generation> = LazyLock::new(|| {
    let party = Party { name: keys::organization(0), owner: keys::owner(0) };
    let mut draft = Draft::first(Digest::ZERO, PREFIXES[0], &party.name, Vec::new());
    force(&mut draft, party.recipient(&Digest::ZERO, 1));
    draft.generation(party.owner.public(), &mut || [0; 32]).expect("it is within the limits")
});

impl Draw<'_> {
    pub(super) fn seal_request(&mut self) -> Drawn {
        if self.random.chance(200) {
            let organization = self.organization();
            let key = self.recipient(organization);
            return (key.value.owner, Operation::PublishKey(Box::new(key)).encode());
        }
        let generation = self.generation();
        let signer = generation.signer;
        (signer, Operation::AddGeneration(Box::new(self.sign(generation, signer))).encode())
    }

    pub(super) fn sealed_prefix(&mut self) -> String {
        let closed = [
            self.has_application(),
            self.ledger.registry().event_prefixes().0.contains_key(self.ledger.workload.name()),
        ];
        let taken = OF_APPLICATION
            .into_iter()
            .zip(closed)
            .filter_map(|(it, is_closed)| is_closed.then_some(it));
        self.usually(PREFIXES.into_iter().chain(taken)).unwrap_or_default().to_owned()
    }

    fn generation(&mut self) -> Generation {
        let mut new = TEMPLATE.clone();
        (new.prefix, new.organization, new.secrets) =
            (self.sealed_prefix(), self.organization(), Vec::new());
        let mut recipients = Vec::new();
        if let Some(last) = self.newest_generation(&new.prefix) {
            (new.number, new.previous) = (last.number + 1, last.fingerprint());
            recipients.extend(
                last.wraps.into_iter().map(|it| it.recipient).filter(|_| self.random.chance(500)),
            );
            if self.random.chance(700) {
                new.organization = last.organization;
            }
            // A takeover keeps no secret.
            if self.random.chance(600) {
                new.secrets = last.secrets;
            }
        }
        let names = self
            .some(2, Self::organization)
            .into_iter()
            .chain(self.usually([new.organization.clone()]));
        recipients.extend(names.map(|it| self.recipient(it)));
        recipients.sort_by_key(|it| it.value.organization.clone());
        recipients.dedup_by_key(|it| it.value.organization.clone());
        new.secrets.push(self.digest());
        match self.random.below(50) {
            0 => new.number += self.pick(&[1, GENERATIONS_MAX]),
            1 => new.previous = self.digest(),
            2 => new.secrets.truncate(1),
            3 => new.secrets[0] = self.digest(),
            4 => recipients = recipients.into_iter().cycle().take(RECIPIENTS_MAX + 1).collect(),
            _ => {}
        }
        new.wraps = vec![new.wraps[0].clone(); recipients.len()];
        for (wrap, recipient) in new.wraps.iter_mut().zip(recipients) {
            (wrap.recipient, wrap.secrets) = (recipient, vec![0; wrap_bytes(new.secrets.len())]);
        }
        new.signer = self.owner_in(&new.organization);
        new
    }

    fn newest_generation(&mut self, prefix: &str) -> Option<Generation> {
        let seal = self.usually(self.ledger.registry().seals().get(prefix))?;
        let found = stored_generation(&*self.ledger.storage, prefix, seal.generation);
        found.expect("memory can be read").map(|it| it.value)
    }

    fn recipient(&mut self, organization: String) -> Signed<Recipient> {
        let newest =
            self.ledger.registry().seals().newest_key(&organization).map_or(0, |it| it.number);
        let odd = self.pick(&[newest.saturating_sub(1), newest + 1000, newest + 1001]);
        let (mut key, owner) =
            (TEMPLATE.wraps[0].recipient.value.clone(), self.owner_in(&organization));
        key.number = self.usually([newest.max(1), newest + 1]).unwrap_or(odd);
        (key.organization, key.owner) = (organization, owner);
        self.sign(key, owner)
    }

    fn sign<T: Signable>(&mut self, value: T, signer: ClientId) -> Signed<T> {
        let signer = if self.random.chance(30) { self.any_key() } else { signer };
        Signed::sign(value, &keys::secret_of(&signer), &self.ledger.cluster)
    }
}

//! The owner that seals a prefix, its partner, and the requests by which they or others try to get around the rules.

use super::Operators;
use super::senders::Ticket;
use crate::fabric::Fabric;
use crate::keys;
use crate::random::Random;
use conclave_crypto::digest::Digest;
use conclave_crypto::encryption_key::EncryptionKey;
use conclave_crypto::envelope::Secret;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::Signed;
use conclave_protocol::governance::extended::{Operation, Reply};
use conclave_protocol::governance::seals::{Generation, Recipient, Seals};
use conclave_protocol::sealing::Draft;
use std::sync::Arc;

/// The prefix that is sealed.
pub(crate) const PREFIX: &str = "sealed/";

/// A prefix that has a key before anybody tries to seal it.
pub(crate) const TAKEN: &str = "taken/";

/// A request for a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    /// The partner becomes a recipient, with its key of this number. The first such request seals the prefix.
    Add(u32),
    /// The partner is removed.
    Remove,
    /// The partner gets a key that no owner has signed.
    Stranger,
    /// The partner signs the next generation as its own.
    TakeOver,
    /// The owner seals another prefix.
    Elsewhere(&'static str),
}

/// An organization with its owner's key.
#[derive(Clone)]
pub(crate) struct Party {
    pub name: String,
    pub owner: Arc<SecretKey>,
}

/// Makes the requests, one at a time.
pub(crate) struct Sealer {
    pub own: Party,
    /// A cluster of one organization has none.
    pub partner: Option<Party>,
    /// The generations that the prefix has got.
    pub generations: Vec<Signed<Generation>>,
    sent: Option<(Ticket, Signed<Generation>)>,
    cluster: Digest,
}

impl Party {
    pub(crate) fn key(&self, cluster: &Digest, number: u32) -> EncryptionKey {
        EncryptionKey::of_owner(&self.owner, cluster, number)
            .expect("no key of a run is in an agent")
    }

    pub(crate) fn recipient(&self, cluster: &Digest, number: u32) -> Signed<Recipient> {
        let recipient = Recipient::new(
            self.name.clone(),
            number,
            &self.key(cluster, number),
            self.owner.public(),
        );
        Signed::sign(recipient, &self.owner, cluster)
    }

    /// The secrets that a generation has for it, with whichever of its keys.
    pub(crate) fn unwrap(&self, generation: &Generation, cluster: &Digest) -> Option<Vec<Secret>> {
        let own = generation.recipients().find(|it| it.organization == self.name)?;
        generation.unwrap(&self.key(cluster, own.number), cluster)
    }
}

impl Sealer {
    /// `None` until the owner of a voter may seal the prefix.
    pub(crate) fn new(fabric: &Fabric) -> Option<Self> {
        let governance = &fabric.chronicle.governance;
        let parties = fabric.chronicle.voters().iter().filter_map(|voter| {
            let owner = keys::secret_of(&governance.owner_of(voter.id)?);
            Some(Party { name: voter.organization.clone(), owner })
        });
        let may_seal = |it: &Party| {
            governance.organizations.get(&it.name).is_some_and(|it| it.covers(PREFIX.as_bytes()))
        };
        let own = parties.clone().find(may_seal)?;
        let partner = parties.clone().find(|it| it.name != own.name);
        Some(Self { own, partner, generations: Vec::new(), sent: None, cluster: fabric.cluster })
    }

    /// The draft of the prefix's next generation, with the same recipients.
    pub(crate) fn next_draft(&self) -> Draft {
        match self.generations.last() {
            None => self.first_draft(PREFIX),
            Some(last) => {
                let secrets = self.own.unwrap(&last.value, &self.cluster);
                Draft::after(self.cluster, &last.value, secrets.expect("the owner is a recipient"))
            }
        }
    }

    /// Sends a request. It skips the checks of a correct client, so that those of the replicas are tried.
    pub(crate) fn send(
        &mut self,
        attempt: Attempt,
        operators: &mut Operators,
        random: &mut Random,
    ) {
        let (mut draft, mut signer) = (self.next_draft(), &self.own);
        match (attempt, &self.partner) {
            (Attempt::Elsewhere(prefix), _) => draft = self.first_draft(prefix),
            (_, None) => {}
            (Attempt::Add(number), Some(partner)) => {
                force(&mut draft, partner.recipient(&self.cluster, number))
            }
            (Attempt::Remove, Some(partner)) => drop(draft.remove(&partner.name)),
            (Attempt::Stranger, Some(partner)) => {
                let stranger = Party { owner: keys::client(0), ..partner.clone() };
                force(&mut draft, stranger.recipient(&self.cluster, 9));
            }
            (Attempt::TakeOver, Some(partner)) => signer = partner,
        }
        let mut generation = draft
            .generation(signer.owner.public(), &mut || random.bytes())
            .expect("it is within the limits");
        generation.organization.clone_from(&signer.name);
        let signed = Signed::sign(generation, &signer.owner, &self.cluster);
        let operations = Operation::AddGeneration(Box::new(signed.clone())).encode();
        self.sent = Some((operators.senders.submit(signer.owner.public(), operations), signed));
    }

    /// Whether the last request has its result.
    pub(crate) fn is_idle(&mut self, operators: &Operators) -> bool {
        let Some((ticket, signed)) = &self.sent else { return true };
        let Some(result) = operators.senders.result(*ticket) else { return false };
        if Reply::decode(result) == Some(Reply::Done) && signed.value.prefix == PREFIX {
            self.generations.push(signed.clone());
        }
        self.sent = None;
        true
    }

    fn first_draft(&self, prefix: &str) -> Draft {
        let mut draft = Draft::first(self.cluster, prefix, &self.own.name, Vec::new());
        force(&mut draft, self.own.recipient(&self.cluster, 1));
        draft
    }
}

/// Puts a recipient into a draft, whoever has signed it and whichever key it replaces.
pub(crate) fn force(draft: &mut Draft, recipient: Signed<Recipient>) {
    draft.remove(&recipient.value.organization);
    draft.add(recipient, &Seals::default(), |_, _| true).expect("its signer has made it");
}

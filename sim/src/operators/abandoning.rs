//! A guest seals a shared prefix, and loses its owner or is expelled. Before and after that, everybody tries to take it over.

use super::Operators;
use super::errand::ErrandStep;
use super::sealer::{Party, force};
use super::wishes::{decide, organization};
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_protocol::governance::Motion;
use conclave_protocol::governance::extended::Operation;
use conclave_protocol::governance::seals::Generation;
use conclave_protocol::join::Join;
use conclave_protocol::sealing::Draft;

impl Operators {
    /// The operators accept any denial. `check/governance/seals.rs` says which attempts have to be denied, and which must not be.
    pub(super) fn abandon_seal(&mut self, cluster: Digest) -> Vec<ErrandStep> {
        let [guest, partner, outsider] = [(); 3]
            .map(|()| Party { owner: self.new_key(), name: format!("guest{}", self.keys_made) });
        let successor = Party { owner: self.new_key(), ..guest.clone() };
        let prefix = format!("shared{}/", self.keys_made);
        let admit = |it: &Party| {
            decide(organization(&it.name, &prefix, Some(Join::sign(&it.owner, &it.name, None))))
        };
        let mut random = self.random.fork();
        // The first recipient signs.
        let mut add = |last: Option<&Generation>, recipients: &[(&Party, u32)]| {
            let Party { name, owner } = recipients[0].0;
            let mut draft = last.map_or_else(
                || Draft::first(cluster, &prefix, name, Vec::new()),
                |it| Draft::taking_over(cluster, it, name),
            );
            recipients
                .iter()
                .for_each(|(party, number)| force(&mut draft, party.recipient(&cluster, *number)));
            let generation = draft
                .generation(owner.public(), &mut || random.bytes())
                .expect("it is within the limits");
            let signed = Box::new(Signed::sign(generation.clone(), owner, &cluster));
            (
                ErrandStep::Send(owner.public(), Operation::AddGeneration(signed).encode()),
                generation,
            )
        };
        let (seal, first) = add(None, &[(&guest, 1), (&partner, 1)]);
        let attempts: [&[(&Party, u32)]; 5] = [
            &[(&partner, 1)],
            &[(&partner, 2)],
            &[(&partner, 2), (&guest, 1)],
            &[(&outsider, 1)],
            &[(&successor, 2)],
        ];
        let mut steps = Vec::from_iter([&guest, &partner, &outsider].into_iter().flat_map(admit));
        steps.push(seal);
        for _ in 0..self.random.below(3) {
            let publish = Operation::PublishKey(Box::new(partner.recipient(&cluster, 2)));
            steps.push(ErrandStep::Send(partner.owner.public(), publish.encode()));
        }
        steps.push(add(Some(&first), attempts[self.random.index(4)]).0);
        steps.extend(if self.random.chance(700) {
            decide(Motion::RemoveOrganization { name: guest.name.clone() })
        } else {
            admit(&successor)
        });
        steps.extend((0..3).map(|_| add(Some(&first), attempts[self.random.index(5)]).0));
        steps
    }
}

//! Changes that governance has to deny. Operators try them like any others, and the checks judge what is accepted.

use super::errand::{Errand, ErrandStep};
use super::wishes::{decide, join_replica, owner_and_organization, set_limit};
use super::{Operators, Scene};
use crate::adversary::history_forgers;
use crate::engine::Simulated;
use crate::keys;
use crate::wish::{Abuse, Whom};
use conclave_protocol::frames::browse_wire::{Query, Reply};
use conclave_protocol::governance::{Motion, Operation, Seating};
use conclave_protocol::join::Join;
use conclave_protocol::membership::Role;
use conclave_protocol::types::ReplicaId;

/// An id that no replica of a simulation has.
const UNUSED_ID: u16 = 900;

impl Operators {
    pub(super) fn abuse<E: Simulated>(
        &mut self,
        abuse: Abuse,
        scene: &mut Scene<'_, E>,
    ) -> Option<Errand> {
        let observe = |join| {
            decide(Motion::AddReplica { join, seating: Seating::Observer, concentrates: false })
        };
        let id = UNUSED_ID + 2 * self.keys_made;
        let steps = match abuse {
            Abuse::AlteredJoin => {
                let mut join = join_replica(id, &self.new_key(), "stranger");
                join.value.organization.push('s');
                observe(join)
            }
            Abuse::Return => {
                let (key, other) = (self.new_key(), self.new_key());
                let removal = Motion::RemoveReplica { replica: ReplicaId(id), concentrates: false };
                let again = if self.random.chance(500) {
                    join_replica(id, &other, "stranger")
                } else {
                    join_replica(id + 1, &key, "stranger")
                };
                let first = join_replica(id, &key, "stranger");
                [observe(first), decide(removal), observe(again)].into_iter().flatten().collect()
            }
            Abuse::Concentration => {
                let organization = keys::organization(scene.chronicle().voters()[0].id.0);
                self.admission(Seating::Voter, Some(organization), scene)?
            }
            Abuse::ShortTimeout => {
                // Limits below 50 ms are out of range, and would be denied for that reason.
                let present = scene.chronicle().roster.configuration.limits.view_change_timeout_ms;
                (present > 100).then(|| set_limit("view_change_timeout_ms", 50, 0))?
            }
            Abuse::InventedPast => anchor_the_past(scene)?,
            Abuse::TwoRotations => {
                let id = self.subject(Whom::Anybody, scene)?;
                [self.rotation(id, scene)?, self.rotation(id, scene)?]
                    .into_iter()
                    .flatten()
                    .collect()
            }
            Abuse::Trespass => self.trespass(scene)?,
            Abuse::Veto => {
                let id = self.subject(Whom::Anybody, scene)?;
                let (thief, organization) = owner_and_organization(id, scene)?;
                let register = |join| {
                    let add = Operation::AddClient { join, role: Role::Reader, prefix: Vec::new() };
                    ErrandStep::Send(thief, add.encode())
                };
                let heir = self.new_key();
                let owner = Join::sign(&heir, &organization, None);
                let motion = Motion::SetOwner { replica: ReplicaId(id), owner: owner.clone() };
                vec![
                    register(
                        Join::try_sign_for_owner(&heir, &organization)
                            .expect("the key is not external"),
                    ),
                    ErrandStep::Propose(Box::new(motion), Vec::new()),
                    register(owner),
                    ErrandStep::Withdraw,
                ]
            }
        };
        Some(Errand::new(steps, scene.fabric.now))
    }

    fn trespass<E: Simulated>(&mut self, scene: &mut Scene<'_, E>) -> Option<Vec<ErrandStep>> {
        let id = self.subject(Whom::Anybody, scene)?;
        let (_, organization) = owner_and_organization(id, scene)?;
        let join = Join::sign(&self.new_key(), &organization, None);
        let (replica, key) = (ReplicaId(id), Some(join.clone()));
        let operations = [
            Operation::ChangeReplica { replica, key, address: None, client_address: None },
            Operation::AddClient { join, role: Role::Reader, prefix: Vec::new() },
        ];
        let voters = scene.chronicle().voters().iter();
        let owners = voters.filter_map(|voter| owner_and_organization(voter.id.0, scene));
        let others = owners.filter(|(_, of)| *of != organization);
        Some(
            others
                .flat_map(|(owner, _)| {
                    operations.iter().map(move |it| ErrandStep::Send(owner, it.encode()))
                })
                .collect(),
        )
    }
}

/// The steps that submit the headers below the switch to version 3 twice, first with a forged one among them.
fn anchor_the_past<E: Simulated>(scene: &Scene<'_, E>) -> Option<Vec<ErrandStep>> {
    let query = Query::Headers { highest: scene.chronicle().version_3_height?.minus(1), limit: 32 };
    let mut truth = scene.nodes.iter().find_map(|node| {
        let Reply::Headers(headers) = node.browse(&query)? else { return None };
        Some(headers)
    })?;
    truth.reverse();
    let mut forged = truth.clone();
    forged[0] = history_forgers::with_other_results(&truth[0]);
    let send =
        |headers| ErrandStep::Send(keys::owner(0).public(), Operation::Anchor(headers).encode());
    Some(vec![send(forged), send(truth)])
}

//! The changes that operators want, and the steps that each takes.

use super::errand::{Errand, ErrandStep};
use super::{Operators, Scene, sealer};
use crate::adversary::Traitor;
use crate::engine::Simulated;
use crate::fabric::Event;
use crate::wish::{Whom, Wish};
use crate::{application, keys};
use conclave_crypto::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::Signed;
use conclave_protocol::governance::{
    FirstKeys, Motion, Operation, RecoveryPart, Seating, extended,
};
use conclave_protocol::join::{Join, Seat};
use conclave_protocol::kv::Transaction;
use conclave_protocol::kv::call::{Call, LeaseCall, LeaseId};
use conclave_protocol::membership::Role;
use conclave_protocol::types::{ClientId, ReplicaId};

/// The shortest timeout that operators ask for, milliseconds. Shorter ones are only a few ticks long.
const TIMEOUT_MIN_MS: u64 = 200;

/// The length of an address that is nearly as long as one may be.
const LONG_ADDRESS_BYTES: usize = 500;

impl Operators {
    /// The errand for a wish; `None` if it would leave too many faulty voters, or its replica is not a member.
    pub(super) fn errand<E: Simulated>(
        &mut self,
        wish: Wish,
        scene: &mut Scene<'_, E>,
    ) -> Option<Errand> {
        let limits = scene.chronicle().roster.configuration.limits.clone();
        let timeout = |ms| set_limit("view_change_timeout_ms", ms, 0);
        let steps = match wish {
            Wish::Add => self.admission(Seating::Voter, None, scene)?,
            Wish::Observe => self.admission(Seating::Observer, None, scene)?,
            Wish::ObserveTwice => {
                let mut steps = self.admission(Seating::Observer, None, scene)?;
                steps.extend(self.admission(Seating::Observer, None, scene).into_iter().flatten());
                steps.push(ErrandStep::Pause(300_000));
                steps
            }
            Wish::Remove(whom) => return self.removal(self.subject(whom, scene)?, scene),
            Wish::Replace(whom) => return self.replacement(self.subject(whom, scene)?, scene),
            Wish::Rotate(whom) => self.rotation(self.subject(whom, scene)?, scene)?,
            Wish::Move(whom) => relocation(self.subject(whom, scene)?, 0, scene)?,
            Wish::Limit => {
                let name = *self.random.pick(&["batch_requests_max", "in_flight_max"]);
                set_limit(name, *self.random.pick(&[1, 3, 16]), 0)
            }
            Wish::DoubleTimeout if limits.view_change_timeout_ms <= 2 * TIMEOUT_MIN_MS => {
                timeout(2 * limits.view_change_timeout_ms)
            }
            Wish::HalveTimeout if limits.view_change_timeout_ms >= 2 * TIMEOUT_MIN_MS => {
                timeout(limits.view_change_timeout_ms / 2)
            }
            Wish::DoubleTimeout | Wish::HalveTimeout => return None,
            Wish::SmallRequests => self.small_requests(scene),
            Wish::Clients => self.clients(),
            Wish::Seal => {
                self.want_seals = true;
                Vec::new()
            }
            Wish::AbandonSeal => self.abandon_seal(scene.fabric.cluster),
            Wish::Upkeep => upkeep(scene)?,
            Wish::NewOwner => self.new_owners(self.subject(Whom::Anybody, scene)?, scene)?,
            Wish::Abuse(abuse) => return self.abuse(abuse, scene),
        };
        Some(Errand::new(steps, scene.fabric.now))
    }

    pub(super) fn subject<E: Simulated>(&self, whom: Whom, scene: &Scene<'_, E>) -> Option<u16> {
        let chronicle = scene.chronicle();
        let liars = scene.nodes.iter().filter(|node| node.traitor.is_some());
        let wanted = match whom {
            Whom::Replica(id) => return chronicle.replica(id).map(|_| id),
            Whom::Anybody => None,
            Whom::Leader => scene.leader.filter(|id| chronicle.is_voter(*id)),
            Whom::Liar => liars.map(|node| node.id).find(|id| chronicle.is_voter(*id)),
        };
        let anybody = || self.random.clone().pick(&chronicle.roster.replicas()).id.0;
        Some(wanted.unwrap_or_else(anybody))
    }

    /// The steps by which the next spare replica joins, in an organization of its own or in this one.
    pub(super) fn admission<E: Simulated>(
        &mut self,
        seating: Seating,
        organization: Option<String>,
        scene: &mut Scene<'_, E>,
    ) -> Option<Vec<ErrandStep>> {
        let (id, attacks) = self.spares.pop_front()?;
        let leaver = if let Seating::Replacing(leaver) = seating { Some(leaver.0) } else { None };
        let f = scene.faults().of(self.fewest_voters(scene.chronicle())).f();
        let is_tolerated = scene.faulty().filter(|it| Some(it.id) != leaver).count() < f;
        // Any number of observers may pretend to vote.
        let is_harmless = seating == Seating::Observer && attacks == ["outsider"];
        if !attacks.is_empty() && (is_tolerated || is_harmless) {
            let traitor = Traitor::playing(&mut self.random, &attacks);
            scene.nodes[usize::from(id)].traitor = Some(traitor);
            scene.fabric.checks.roles_mut().traitors.insert(id);
            scene.fabric.schedule(0, Event::Traitor { id });
            let now = scene.fabric.now;
            scene.fabric.trace.line(now, format_args!("r{id} will lie: {attacks:?}"));
        }
        let is_complete = organization.is_none()
            && scene.chronicle().has_newest_version()
            && self.random.chance(300);
        let organization = organization.unwrap_or_else(|| keys::organization(id));
        let owner = Join::sign(&keys::owner(id), &organization, None);
        scene.nodes[usize::from(id)].home.owner = (!is_complete).then(|| (1, owner.clone()));
        let join = join_replica(id, &keys::replica(id), &organization);
        let mut steps = decide(if is_complete {
            let client = Join::sign(&self.new_key(), &organization, None);
            let keys = Box::new(FirstKeys { owner, client, prefix: format!("{organization}/") });
            Motion::AddOrganization { join, seating, concentrates: false, keys }
        } else {
            Motion::AddReplica { join, seating, concentrates: false }
        });
        // Some operators start their replica before it is admitted.
        steps.insert(if self.random.chance(250) { 1 } else { 2 }, ErrandStep::Start(id));
        steps.extend([ErrandStep::Ready(id), ErrandStep::Settle]);
        Some(steps)
    }

    pub(super) fn removal<E: Simulated>(&self, id: u16, scene: &Scene<'_, E>) -> Option<Errand> {
        let is_voter = scene.chronicle().is_voter(id);
        if is_voter && !self.may_shrink(id, scene) {
            return None;
        }
        // Three voters tolerate no liar, so each of their organizations has more than f.
        let concentrates = scene.chronicle().voters().len() <= 4;
        let mut steps = decide(Motion::RemoveReplica { replica: ReplicaId(id), concentrates });
        steps.push(ErrandStep::Settle);
        let mut errand = Errand::new(steps, scene.fabric.now);
        (errand.leaver, errand.shrinks_by) = (Some(id), Some(id));
        Some(errand)
    }

    fn replacement<E: Simulated>(&mut self, id: u16, scene: &mut Scene<'_, E>) -> Option<Errand> {
        // With Raft a replacement takes two epochs, and the first may be that without the leaver.
        let shrinks = !scene.faults().replicas_may_lie();
        if shrinks && !self.may_shrink(id, scene) {
            return None;
        }
        let steps = self.admission(Seating::Replacing(ReplicaId(id)), None, scene)?;
        let mut errand = Errand::new(steps, scene.fabric.now);
        (errand.leaver, errand.shrinks_by) = (Some(id), shrinks.then_some(id));
        Some(errand)
    }

    /// Whether the voters without this one tolerate the faulty replicas among them.
    fn may_shrink<E: Simulated>(&self, id: u16, scene: &Scene<'_, E>) -> bool {
        let left = self.fewest_voters(scene.chronicle()).saturating_sub(1).max(1);
        scene.faulty().filter(|node| node.id != id).count() <= scene.faults().of(left).f()
    }

    pub(super) fn rotation<E: Simulated>(
        &mut self,
        id: u16,
        scene: &mut Scene<'_, E>,
    ) -> Option<Vec<ErrandStep>> {
        let (owner, organization) = owner_and_organization(id, scene)?;
        let next = self.new_key();
        let key = Some(Join::sign(&next, &organization, None));
        scene.nodes[usize::from(id)].home.next_keys.push(next);
        let replica = ReplicaId(id);
        let change = Operation::ChangeReplica { replica, key, address: None, client_address: None };
        Some(vec![ErrandStep::Send(owner, change.encode()), ErrandStep::Settle])
    }

    /// Long addresses make a change larger than a batch may be. The limit of requests falls while large ones arrive.
    fn small_requests<E: Simulated>(&mut self, scene: &Scene<'_, E>) -> Vec<ErrandStep> {
        let far =
            scene.chronicle().voters().iter().take(if self.random.chance(300) { 5 } else { 0 });
        let moves = far.filter_map(|voter| relocation(voter.id.0, LONG_ADDRESS_BYTES, scene));
        let mut steps: Vec<ErrandStep> = moves.flatten().collect();
        steps.extend(set_limit("key_bytes_max", 256, 0));
        steps.extend(set_limit("value_bytes_max", 512, 0));
        steps
            .extend(decide(Motion::SetLimit { name: "request_bytes_max".to_owned(), value: 2048 }));
        steps.push(ErrandStep::SettleUnderLoad(3_000));
        steps.extend(set_limit("batch_bytes_max", 4096, 4096));
        steps.extend(set_limit("batch_bytes_max", 1 << 20, 8192));
        steps
    }

    /// An organization's owner adds an admin, which adds a writer and revokes it while it writes and has a lease. Then
    /// the writer is added again and its old requests are replayed, and the organization loses its prefix or leaves.
    fn clients(&mut self) -> Vec<ErrandStep> {
        let [owner, admin, writer, intruder] = [(); 4].map(|()| self.new_key());
        let name = format!("guest{}", self.keys_made);
        let add = |by: &SecretKey, key: &SecretKey, role, prefix: &str| {
            let (join, prefix) = (Join::sign(key, &name, None), prefix.into());
            ErrandStep::Send(by.public(), Operation::AddClient { join, role, prefix }.encode())
        };
        let put = |key: &str| Transaction::put(key, "guest").encode();
        let lease = LeaseId(1_000 + u64::from(self.keys_made));
        let grant = Call::Lease(LeaseCall::Grant { lease: Some(lease), ttl_s: 3_600 });
        let revoke = Operation::RemoveClient { key: writer.public(), with_added: false };
        let mut steps = decide(organization(&name, "g/", Some(Join::sign(&owner, &name, None))));
        steps.extend([
            add(&owner, &admin, Role::Admin, "g/a/"),
            add(&admin, &writer, Role::Writer, "g/a/w/"),
            add(&admin, &intruder, Role::Writer, "g/"),
            ErrandStep::Send(writer.public(), read_between_writes("g/a/w/1")),
            ErrandStep::Send(writer.public(), grant.encode()),
        ]);
        steps.extend((0..4).map(|_| ErrandStep::SendAside(writer.public(), put("g/a/w/2"))));
        steps.extend([
            ErrandStep::SendAside(admin.public(), revoke.encode()),
            ErrandStep::Stray(writer.public()),
            ErrandStep::Pause(*self.random.pick(&[20_000, 500_000])),
            ErrandStep::Send(admin.public(), Call::Lease(LeaseCall::Revoke(lease)).encode()),
            ErrandStep::Send(owner.public(), Operation::ListClients { after: None }.encode()),
            add(&admin, &writer, Role::Writer, "g/a/w/"),
            ErrandStep::Pause(20_000),
            ErrandStep::Replay(writer.public(), 0),
            ErrandStep::Pause(50_000),
            ErrandStep::Replay(writer.public(), 1),
        ]);
        steps.extend((0..4).map(|_| ErrandStep::SendAside(admin.public(), put("g/a/1"))));
        if self.random.chance(500) {
            let revoke = Operation::RemoveClient { key: admin.public(), with_added: true };
            steps.push(ErrandStep::Send(owner.public(), revoke.encode()));
        }
        steps.extend(decide(if self.random.chance(500) {
            Motion::RemoveOrganization { name: name.clone() }
        } else {
            organization(&name, "g/b/", None)
        }));
        // If the organization has left, its name may not return.
        steps.extend(decide(organization(&name, "g/c/", None)));
        steps
    }

    /// Each owner of a replica approves the same proposal and then hands over to the next, as a thief would. Then the
    /// replica names yet another owner, which is refused, and a proposal gives it its last.
    fn new_owners<E: Simulated>(
        &mut self,
        id: u16,
        scene: &Scene<'_, E>,
    ) -> Option<Vec<ErrandStep>> {
        let (mut present, organization) = owner_and_organization(id, scene)?;
        let replica = ReplicaId(id);
        let mut number = scene.nodes[usize::from(id)].home.owner.as_ref()?.0;
        let last = Join::sign(&self.new_key(), &organization, None);
        let motion = Motion::SetOwner { replica, owner: last };
        let mut steps = vec![ErrandStep::Propose(Box::new(motion), Vec::new())];
        for confirm in [true, false] {
            let join = Join::sign(&self.new_key(), &organization, None);
            let owner = join.value.key;
            number += 1;
            steps.extend([
                ErrandStep::Approve(id),
                ErrandStep::NameOwner(id, number, Box::new(join)),
                ErrandStep::Send(
                    present,
                    Operation::DecideOwner { replica, owner, confirm }.encode(),
                ),
            ]);
            present = owner;
        }
        steps.push(if self.random.chance(500) { ErrandStep::Pass } else { ErrandStep::Withdraw });
        Some(steps)
    }
}

/// The steps by which a motion passes.
pub(super) fn decide(motion: Motion) -> Vec<ErrandStep> {
    vec![ErrandStep::Propose(Box::new(motion), Vec::new()), ErrandStep::Pass]
}

/// An owner reads all that governance knows and names a client. Then the owners compact the store and recover keys into it, some of
/// which lie under prefixes that may be closed.
fn upkeep<E: Simulated>(scene: &Scene<'_, E>) -> Option<Vec<ErrandStep>> {
    let ((owner, organization), client) =
        (owner_and_organization(0, scene)?, keys::client(0).public());
    let send = |operation: Operation| ErrandStep::Send(owner, operation.encode());
    let row = |prefix| (format!("{prefix}recovered").into_bytes().into(), b"1".to_vec().into());
    let part = RecoveryPart {
        rows: [application::EVENTS, "k/", sealer::PREFIX].map(row).into(),
        next: Digest::ZERO,
    };
    let mut steps = Vec::from(
        [
            Operation::Show,
            Operation::ListClients { after: None },
            Operation::ListApplications,
            Operation::ListDeployRuns("none".to_owned()),
            Operation::NameClient { key: client, name: "first".to_owned() },
            Operation::ListNames(vec![client]),
        ]
        .map(send),
    );
    let reads = [
        extended::Operation::ShowKey(organization.clone()),
        extended::Operation::ListCallable(vec![client]),
        extended::Operation::ListSeals,
        extended::Operation::ShowGeneration { prefix: sealer::PREFIX.to_owned(), number: 1 },
        extended::Operation::CheckPrefix { prefix: sealer::PREFIX.to_owned(), organization },
        extended::Operation::ListProposals,
        extended::Operation::ListEventPrefixes,
    ];
    steps.extend(reads.map(|it| ErrandStep::Send(owner, it.encode())));
    let compaction = ErrandStep::Propose(Box::new(Motion::Compact { revision: 2 }), Vec::new());
    steps.extend([compaction, ErrandStep::ReadEvidence, ErrandStep::Pass]);
    steps.extend(decide(Motion::Recover { state: part.digest(), keys: part.rows.len() as u64 }));
    steps.push(send(Operation::Recover(part)));
    Some(steps)
}

/// The steps by which a limit changes, with so many bytes of evidence in the proposal.
pub(super) fn set_limit(name: &str, value: u64, evidence: usize) -> Vec<ErrandStep> {
    let motion = Motion::SetLimit { name: name.to_owned(), value };
    vec![
        ErrandStep::Propose(Box::new(motion), vec![0; evidence]),
        ErrandStep::Pass,
        ErrandStep::Settle,
    ]
}

/// The join file of a new replica.
pub(super) fn join_replica(id: u16, key: &SecretKey, organization: &str) -> Signed<Join> {
    let member = keys::member(id);
    let seat =
        Seat { id: member.id, address: member.address, client_address: member.client_address };
    Join::sign(key, organization, Some(seat))
}

/// The steps by which a replica gets new addresses of at least so many bytes.
fn relocation<E: Simulated>(
    id: u16,
    bytes: usize,
    scene: &Scene<'_, E>,
) -> Option<Vec<ErrandStep>> {
    let (owner, _) = owner_and_organization(id, scene)?;
    let address = |port| Some(format!("host{:0bytes$}:{port}", scene.fabric.now));
    let (replica, address, client_address) = (ReplicaId(id), address(7000), address(8000));
    let change = Operation::ChangeReplica { replica, key: None, address, client_address };
    Some(vec![ErrandStep::Send(owner, change.encode()), ErrandStep::Settle])
}

/// A transaction whose read is of a revision that the key keeps after the next write.
fn read_between_writes(key: &str) -> Vec<u8> {
    let parts =
        [Transaction::put(key, "first"), Transaction::get(key), Transaction::put(key, "second")];
    let then = parts.into_iter().flat_map(|part| part.then).collect();
    Transaction { then, ..Transaction::default() }.encode()
}

pub(super) fn organization(name: &str, prefix: &str, owner: Option<Signed<Join>>) -> Motion {
    let prefixes = Some(vec![prefix.into()]);
    Motion::SetOrganization { name: name.to_owned(), prefixes, quota: None, owner }
}

pub(super) fn owner_and_organization<E: Simulated>(
    id: u16,
    scene: &Scene<'_, E>,
) -> Option<(ClientId, String)> {
    let member = scene.chronicle().replica(id)?;
    Some((scene.chronicle().governance.owner_of(member.id)?, member.organization.clone()))
}

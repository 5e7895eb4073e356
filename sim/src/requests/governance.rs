//! The forms of changes, notices, motions, votes and the management of clients.

use super::draw::{Draw, Drawn, PREFIXES, ROLES};
use crate::keys;
use crate::random::Random;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_protocol::governance::extended::{self, LimitedClient};
use conclave_protocol::governance::{FirstKeys, Motion, Notice, Operation, RecoveryPart, Seating};
use conclave_protocol::membership::Member;
use conclave_protocol::message::{BatchChange, BlockHeader};
use conclave_protocol::version::{ClusterVersion, Consent, LeftBehind, Switch};

/// The limits that owners propose. None is below that of the genesis, by which the application's model runs.
const LIMITS: [(&str, u64); 9] = [
    ("key_bytes_max", 64),
    ("key_bytes_max", 65),
    ("value_bytes_max", 512),
    ("value_bytes_max", 513),
    ("value_bytes_max", 5000),
    ("view_change_timeout_ms", 1000),
    ("view_change_timeout_ms", 2001),
    ("in_flight_max", 0),
    ("window", 64),
];

impl Draw<'_> {
    /// The change that the leader orders next, if any. It may be one that nobody has decided.
    pub(super) fn change(&mut self) -> Option<BatchChange> {
        let (ledger, present) = (self.ledger, self.ledger.roster.configuration.version);
        if present < ClusterVersion::NEWEST
            && self.random.chance(if present == ClusterVersion::FIRST { 100 } else { 8 })
        {
            let version = ClusterVersion(
                self.random.between((present.0 + 1).into(), ClusterVersion::NEWEST.0.into()) as u32,
            );
            let consent = |it: &Member| {
                let consent =
                    Consent { replica: it.id, version, leaves_behind: LeftBehind::Anybody };
                Signed::sign(consent, &keys::secret_of(&it.key), &ledger.cluster)
            };
            return Some(BatchChange::Version(Switch {
                version,
                consents: self.voters().iter().map(consent).collect(),
            }));
        }
        let mut next =
            self.usually(&ledger.roster.pending).filter(|_| self.random.chance(200))?.clone();
        match self.random.below(20) {
            0 => next.limits.in_flight_max += 1,
            1 => next.members[0].address.push('0'),
            _ => {}
        }
        Some(BatchChange::Configure(next))
    }

    /// The requests without which few motions would pass: a voter names its first owner, or most owners vote.
    pub(super) fn progress(&mut self) -> Option<Vec<Drawn>> {
        let state = self.ledger.registry().governance()?;
        if let Some(voter) =
            self.usually(self.voters().iter().filter(|it| state.owner_of(it.id).is_none()))
        {
            return Some(vec![(voter.key, self.owner_notice(voter).encode())]);
        }
        let vote = Operation::Approve(self.open_proposal()?).encode();
        Some(self.voters().iter().map(|it| (self.owner_of(it.id), vote.clone())).collect())
    }

    pub(super) fn vote(&mut self) -> Drawn {
        let id = self.proposal();
        (self.owner(), self.pick(&[Operation::Approve(id), Operation::Withdraw(id)]).encode())
    }

    pub(super) fn propose(&mut self, motion: impl FnOnce(&mut Self) -> Motion) -> Drawn {
        (
            self.owner(),
            Operation::Propose { motion: motion(self), evidence: self.some(1, |_| 0) }.encode(),
        )
    }

    pub(super) fn management(&mut self) -> Drawn {
        let (client, organization) = (self.client(), self.organization());
        let key = if self.random.chance(200) { self.any_key() } else { client.key };
        let operation = match self.random.below(10) {
            0 | 1 => Operation::RemoveClient { key, with_added: self.random.chance(500) },
            2 => Operation::NameClient { key, name: self.guest() },
            form => {
                let new = LimitedClient {
                    join: self.join(&organization, None),
                    role: self.pick(&ROLES),
                    prefix: self.pick(&PREFIXES).into(),
                    applications: self.some(2, Self::application),
                };
                let operations = if form < 7 {
                    new.unlimited().encode()
                } else {
                    extended::Operation::AddLimitedClient(Box::new(new)).encode()
                };
                return (self.manager_in(&organization), operations);
            }
        };
        (self.manager_in(&client.organization), operation.encode())
    }

    /// A request of a replica or of its owner.
    pub(super) fn replica_request(&mut self) -> Drawn {
        let member = self.replica();
        let (replica, address) =
            (member.id, |it: &mut Self| format!("host:{}", it.random.below(2)));
        let operation = match self.random.below(6) {
            0 | 1 => return (member.key, Operation::Notice(Notice::Ready).encode()),
            2 => return (member.key, self.owner_notice(&member).encode()),
            3 => {
                let named =
                    self.state().ownerships.get(&replica).and_then(|it| it.waiting.as_ref());
                let owner = self.usually(named).map_or_else(|| self.any_key(), |it| it.owner);
                Operation::DecideOwner { replica, owner, confirm: self.random.chance(500) }
            }
            _ => {
                let key = self.maybe(|it| it.join(&member.organization, None));
                Operation::ChangeReplica {
                    replica,
                    key,
                    address: self.maybe(address),
                    client_address: self.maybe(address),
                }
            }
        };
        (self.owner_of(replica), operation.encode())
    }

    pub(super) fn motion_on_members(&mut self) -> Motion {
        let (Member { id: replica, organization, .. }, concentrates) =
            (self.replica(), self.random.chance(300));
        let (seat, seating) = (
            Some(self.seat()),
            self.pick(&[Seating::Voter, Seating::Replacing(replica), Seating::Observer]),
        );
        let name = if self.random.chance(600) { self.guest() } else { self.organization() };
        match self.random.below(7) {
            0 | 1 => Motion::AddReplica { join: self.join(&name, seat), seating, concentrates },
            2 | 3 => {
                let [owner, client] = [(); 2].map(|()| self.join(&name, None));
                let keys =
                    Box::new(FirstKeys { owner, client, prefix: self.pick(&PREFIXES).into() });
                Motion::AddOrganization {
                    join: self.join(&name, seat),
                    seating,
                    concentrates,
                    keys,
                }
            }
            4 | 5 => Motion::RemoveReplica { replica, concentrates },
            _ => Motion::SetOwner { replica, owner: self.join(&organization, None) },
        }
    }

    pub(super) fn motion_on_organization(&mut self) -> Motion {
        let name = if self.random.chance(500) { self.guest() } else { self.organization() };
        if self.random.chance(200) {
            return Motion::RemoveOrganization { name };
        }
        Motion::SetOrganization {
            prefixes: self.maybe(|it| it.some(4, |it| it.pick(&PREFIXES).into())),
            quota: self.random.chance(200).then(|| self.pick(&[1, 3, 10, u32::MAX])),
            owner: self.maybe(|it| it.join(&name, None)),
            name,
        }
    }

    /// A request on limits, compaction, anchors or a recovery.
    pub(super) fn upkeep(&mut self) -> Drawn {
        let ((name, value), parts) = (self.pick(&LIMITS), self.recovery());
        match self.random.below(12) {
            0 | 1 => self.propose(|_| Motion::SetLimit { name: name.to_owned(), value }),
            2 => self.propose(|it| Motion::Compact { revision: it.revision().0 }),
            3 => self.propose(|_| Motion::Recover { state: parts[0].digest(), keys: 0 }),
            4 => (self.owner(), Operation::Anchor(self.unanchored_headers()).encode()),
            _ => (self.owner(), Operation::Recover(self.pick(&parts)).encode()),
        }
    }

    pub(super) fn governance_read(&mut self) -> Vec<u8> {
        use extended::Operation::{
            CheckPrefix, ListCallable, ListEventPrefixes, ListProposals, ListSeals, ShowGeneration,
            ShowKey,
        };
        match self.random.below(13) {
            0 => Operation::Show.encode(),
            1 => Operation::ShowEvidence(self.proposal()).encode(),
            2 => Operation::ListClients { after: self.maybe(Self::any_key) }.encode(),
            3 => Operation::ListApplications.encode(),
            4 => Operation::ListDeployRuns(self.application()).encode(),
            5 => Operation::ListNames(self.some(3, Self::any_key)).encode(),
            6 => ListSeals.encode(),
            7 => ShowGeneration { prefix: self.sealed_prefix(), number: self.pick(&[0, 1, 2]) }
                .encode(),
            8 => CheckPrefix { prefix: self.sealed_prefix(), organization: self.organization() }
                .encode(),
            9 => ListProposals.encode(),
            10 => ListEventPrefixes.encode(),
            11 => ShowKey(self.organization()).encode(),
            _ => ListCallable(self.some(3, Self::any_key)).encode(),
        }
    }

    fn owner_notice(&mut self, member: &Member) -> Operation {
        let last = self.state().ownerships.get(&member.id).map_or(0, |it| it.last_notice);
        let owner = Box::new(self.join(&member.organization, None));
        Operation::Notice(Notice::Owner { number: last + u64::from(!self.is_odd()), owner })
    }

    fn open_proposal(&mut self) -> Option<Digest> {
        let extended = self.ledger.registry().extended_proposals().open.iter().map(|it| it.id);
        self.usually(self.state().proposals.iter().map(|it| it.id).chain(extended))
    }

    fn proposal(&mut self) -> Digest {
        let closed = self.state().closed.iter().map(|it| it.proposal.id);
        self.open_proposal().or_else(|| self.usually(closed)).unwrap_or(Digest::ZERO)
    }

    /// The parts of one of this cluster's two earlier states. They are the same in every draw.
    fn recovery(&mut self) -> [RecoveryPart; 2] {
        let random =
            &mut Random::new(u64::from(self.ledger.cluster.as_bytes()[0]) + self.random.below(2));
        let mut fixed = Draw { random, ledger: self.ledger, keys_made: &mut 0 };
        let mut rows = || fixed.some(6, |it| (it.key(b"").into(), it.value().into()));
        let last = RecoveryPart { rows: rows(), next: Digest::ZERO };
        [RecoveryPart { rows: rows(), next: last.digest() }, last]
    }

    /// Some headers below the switch to version 3.
    fn unanchored_headers(&mut self) -> Vec<BlockHeader> {
        let switch =
            self.ledger.registry().switch_height(ClusterVersion::THIRD).unwrap_or_default();
        let end = switch.0.saturating_sub(self.random.between(1, 3)) as usize;
        let mut headers = self.ledger.headers[end.saturating_sub(3)..end].to_vec();
        headers.iter_mut().filter(|_| self.is_odd()).for_each(|it| it.results_root = Digest::ZERO);
        headers
    }
}

//! Draws the sender of a request, and the names and keys that all forms share.
//!
//! The sets are small, so that requests meet each other. Most draws fit the ledger's state, or hardly any request would get past
//! the first check. Each is [odd](Draw::is_odd) with a small chance of its own.

use super::ledger::Ledger;
use crate::keys;
use crate::random::Random;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_protocol::governance::Governance;
use conclave_protocol::join::{Join, Seat};
use conclave_protocol::membership::{ClientEntry, Member, Role};
use conclave_protocol::types::{ClientId, ReplicaId};
use std::sync::LazyLock;

/// The clients of the genesis.
pub(super) const FIRST_CLIENTS: u16 = 8;

pub(super) const ROLES: [Role; 5] =
    [Role::Admin, Role::Admin, Role::Writer, Role::Writer, Role::Reader];

/// The prefixes of clients and organizations. They contain each other, seals and applications, and lie within them.
pub(super) const PREFIXES: [&str; 10] =
    ["", "", "", "a", "a/", "a/", "a/s/", "a/s/k", "app/k", "b/"];

/// The sender and the operations of a request.
pub(super) type Drawn = (ClientId, Vec<u8>);

/// A group of forms.
#[derive(Clone, Copy)]
pub(super) enum Topic {
    Store,
    Leases,
    Calls,
    Clients,
    Replicas,
    Members,
    Organizations,
    Deployments,
    Upkeep,
    Votes,
    Seals,
    Reads,
    Progress,
}

impl Topic {
    /// The topics of a run, each as often as its weight. A run that leaves some out goes deeper into the others.
    pub(super) fn mix(random: &mut Random) -> Vec<Self> {
        use Topic::*;
        let all = [
            Store,
            Store,
            Leases,
            Calls,
            Clients,
            Replicas,
            Members,
            Organizations,
            Deployments,
            Upkeep,
            Votes,
            Seals,
        ];
        let weighted = all.into_iter().flat_map(|it| vec![it; *random.pick(&[0, 1, 2, 8])]);
        let mut mix = Vec::from_iter(weighted.chain([Store, Calls, Clients, Reads]));
        // In some runs the owners are so slow that proposals pile up.
        mix.extend(vec![Progress; mix.len().div_ceil(*random.pick(&[4, 4, 4, 40]))]);
        mix
    }
}

/// The source of one block's requests.
pub(super) struct Draw<'a> {
    pub random: &'a mut Random,
    pub ledger: &'a Ledger,
    pub keys_made: &'a mut u16,
}

impl<'a> Draw<'a> {
    /// A request, or some votes. Each form comes with a likely sender, and any other key may take its place.
    pub(super) fn requests(&mut self, topics: &[Topic]) -> Vec<Drawn> {
        let (likely, mut operations) = match self.pick(topics) {
            Topic::Progress => return self.progress().unwrap_or_default(),
            Topic::Store => self.store_request(),
            Topic::Leases => self.lease_request(),
            Topic::Calls => self.application_call(),
            Topic::Clients => self.management(),
            Topic::Replicas => self.replica_request(),
            Topic::Members => self.propose(Self::motion_on_members),
            Topic::Organizations => self.propose(Self::motion_on_organization),
            Topic::Deployments => self.application_proposal(),
            Topic::Upkeep => self.upkeep(),
            Topic::Votes => self.vote(),
            Topic::Seals => self.seal_request(),
            Topic::Reads => (self.any_key(), self.governance_read()),
        };
        if self.random.chance(10) {
            operations.truncate(self.random.index(operations.len()));
        }
        vec![(if self.random.chance(300) { self.any_key() } else { likely }, operations)]
    }

    /// Whether the next detail does not fit.
    pub(super) fn is_odd(&mut self) -> bool {
        self.random.chance(60)
    }

    pub(super) fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        self.random.pick(from).clone()
    }

    /// One of these; `None` if there are none, or if the draw is odd.
    pub(super) fn usually<T>(&mut self, from: impl IntoIterator<Item = T>) -> Option<T> {
        let all = Vec::from_iter(from);
        let index = self.random.index(all.len());
        all.into_iter().nth(index).filter(|_| !self.is_odd())
    }

    /// Up to `most` values.
    pub(super) fn some<T>(&mut self, most: u64, mut draw: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.random.between(0, most)).map(|_| draw(self)).collect()
    }

    pub(super) fn maybe<T>(&mut self, draw: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.random.chance(500).then(|| draw(self))
    }

    pub(super) fn digest(&mut self) -> Digest {
        Digest::from_bytes(self.random.bytes())
    }

    pub(super) fn state(&self) -> &'a Governance {
        static BEFORE_THE_SWITCH: LazyLock<Governance> = LazyLock::new(Governance::default);
        self.ledger.registry().governance().unwrap_or(&BEFORE_THE_SWITCH)
    }

    pub(super) fn voters(&self) -> &'a [Member] {
        &self.ledger.roster.configuration.members
    }

    pub(super) fn replica(&mut self) -> Member {
        let learners = self.state().learners.values().map(|it| &it.member);
        let present = self.usually(self.voters().iter().chain(learners)).cloned();
        present.unwrap_or_else(|| keys::member(self.random.below(9) as u16))
    }

    pub(super) fn client(&mut self) -> ClientEntry {
        let ledger = self.ledger;
        let present = self
            .usually(ledger.roster.clients.iter().filter_map(|it| ledger.registry().client(it)));
        present.map_or_else(|| self.pick(&ledger.genesis.clients), |it| ClientEntry::clone(it))
    }

    pub(super) fn organization(&mut self) -> String {
        let present = self.usually(self.state().organizations.keys()).cloned();
        present.unwrap_or_else(|| self.guest())
    }

    /// The name of an organization that the genesis lacks.
    pub(super) fn guest(&mut self) -> String {
        if self.is_odd() { "\n".to_owned() } else { format!("guest{}", self.random.below(8)) }
    }

    pub(super) fn owner(&mut self) -> ClientId {
        self.usually(self.state().owners()).unwrap_or_else(|| self.any_key())
    }

    pub(super) fn owner_of(&mut self, replica: ReplicaId) -> ClientId {
        self.usually(self.state().owner_of(replica)).unwrap_or_else(|| self.owner())
    }

    pub(super) fn owner_in(&mut self, organization: &str) -> ClientId {
        let (state, voters) = (self.state(), self.voters());
        let own =
            state.owners().into_iter().filter(|it| state.is_owner_in(voters, *it, organization));
        self.usually(own).unwrap_or_else(|| self.owner())
    }

    /// An owner or a client of this organization.
    pub(super) fn manager_in(&mut self, organization: &str) -> ClientId {
        let ledger = self.ledger;
        let is_own = |key: &&ClientId| {
            ledger.registry().client(key).is_some_and(|it| it.organization == organization)
        };
        let client =
            self.maybe(|it| it.usually(ledger.roster.clients.iter().filter(is_own))).flatten();
        client.copied().unwrap_or_else(|| self.owner_in(organization))
    }

    /// A present, former or proposed key of any kind, or a stranger's.
    pub(super) fn any_key(&mut self) -> ClientId {
        let made = u64::from(*self.keys_made);
        match self.random.below(8) {
            0 => keys::later(self.random.between(0, made) as u16).public(),
            1 => keys::later(self.random.between(made.saturating_sub(4), made) as u16).public(),
            2 => self.replica().key,
            3 | 4 => self.owner(),
            _ => self.client().key,
        }
    }

    /// A join file, usually of a new key.
    pub(super) fn join(&mut self, organization: &str, seat: Option<Seat>) -> Signed<Join> {
        let key = if self.random.chance(200) {
            keys::secret_of(&self.any_key())
        } else {
            *self.keys_made += 1;
            keys::later(*self.keys_made)
        };
        match self.random.below(40) {
            0 => Join::sign(&key, &self.organization(), seat),
            1 => Join::sign(&key, organization, seat.xor(Some(self.seat()))),
            2 => Signed::sign(
                Join::sign(&key, organization, seat).value,
                &keys::client(0),
                &Digest::ZERO,
            ),
            3 | 4 => Join::try_sign_for_owner(&key, organization).expect("the key is not external"),
            _ => Join::sign(&key, organization, seat),
        }
    }

    pub(super) fn seat(&mut self) -> Seat {
        let Member { id, address, client_address, .. } = keys::member(self.random.below(40) as u16);
        Seat { id, address, client_address }
    }
}

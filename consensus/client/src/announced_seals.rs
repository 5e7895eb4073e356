//! Decides from the voters' announcements whether a client's list of seals is current, and which versions and expulsions are in force.
//!
//! A change of the seals succeeds only once a quorum has announced it, and a client trusts its list only while a quorum announces
//! that. Any two quorums share a correct replica. So a client that connects after a change cannot miss it, whoever lies or lags.
//! Each quorum has to include one of the client's own replicas, if it has any. The same rule holds for upgrades and expulsions.

use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_protocol::governance::InForce;
use conclave_protocol::own_voters::OwnVoters;
use conclave_protocol::quorum::Quorums;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::sync::Arc;

/// The voters' latest announcements, on connections that still last.
#[derive(Clone, Debug)]
pub struct AnnouncedSeals {
    pub(super) sizes: Quorums,
    /// The height of the last change and the digest, of each voter that has announced its list.
    pub(super) lists: Vec<(ReplicaId, Sequence, Digest)>,
    /// The versions and expulsions of the same voters; `None` for a voter of release 0.8, which announces none.
    pub(super) in_force: Vec<(ReplicaId, Option<Arc<InForce>>)>,
    /// The voters that may still announce.
    pub(super) awaited: Vec<ReplicaId>,
    pub(super) own: OwnVoters,
}

impl AnnouncedSeals {
    /// Whether a client with this list may send a value without reading the list first.
    #[must_use]
    pub fn confirm(&self, list: (Sequence, Digest)) -> bool {
        if mistake!("seals-of-f-plus-one") {
            return self.suffice(self.sharing(list), self.sizes.f_plus_one())
                && !self.overtake(list);
        }
        self.suffice(self.sharing(list), self.sizes.quorum()) && !self.overtake(list)
    }

    /// Whether further announcements may still confirm this list.
    #[must_use]
    pub fn may_confirm(&self, list: (Sequence, Digest)) -> bool {
        let possible = self.sharing(list).chain(self.awaited.iter().copied());
        self.suffice(possible, self.sizes.quorum()) && !self.overtake(list)
    }

    /// Whether no client that connects from now on can miss the change at this height.
    #[must_use]
    pub fn include(&self, height: Sequence) -> bool {
        let knowing = self.lists.iter().filter(|(_, changed, _)| *changed >= height);
        let knowing = knowing.map(|(voter, ..)| *voter);
        if mistake!("seal-succeeds-before-quorum") {
            return self.suffice(knowing, self.sizes.f_plus_one());
        }
        self.suffice(knowing, self.sizes.quorum())
    }

    /// The versions and expulsions on which a client may rely without reading them first.
    #[must_use]
    pub fn in_force(&self) -> Option<&Arc<InForce>> {
        let announced = || self.in_force.iter().filter_map(|(_, it)| it.as_ref());
        let needed = self.announcers_needed();
        let agreed =
            announced().find(|one| self.suffice(self.announcing(|it| it == Some(one)), needed))?;
        let later = announced().filter(|it| *it != agreed && it.order() > agreed.order());
        (later.count() < self.sizes.f_plus_one()).then_some(agreed)
    }

    /// How many voters must announce the same versions and expulsions.
    fn announcers_needed(&self) -> usize {
        if mistake!("versions-of-f-plus-one") {
            return self.sizes.f_plus_one();
        }
        self.sizes.quorum()
    }

    /// Whether first announcements that are still to come may make [`Self::in_force`] succeed.
    #[must_use]
    pub fn may_agree(&self) -> bool {
        let possible = self.announcing(|it| it.is_some()).chain(self.awaited.iter().copied());
        !self.awaited.is_empty() && self.suffice(possible, self.sizes.quorum())
    }

    /// Whether no client that connects from now on can miss the upgrade or expulsion that `has_it` looks for. A voter that announces
    /// none counts, because no client can rely on it.
    #[must_use]
    pub fn include_vote(&self, has_it: impl Fn(&InForce) -> bool + Clone) -> bool {
        let knowing = self.announcing(move |it| it.is_none_or(|it| has_it(it)));
        self.suffice(knowing, self.sizes.quorum())
    }

    /// Whether a quorum has announced its lists, whether or not they are equal.
    #[must_use]
    pub fn are_of_a_quorum(&self) -> bool {
        self.lists.len() >= self.sizes.quorum()
    }

    fn suffice(&self, voters: impl Iterator<Item = ReplicaId> + Clone, needed: usize) -> bool {
        voters.clone().count() >= needed && self.own.are_met_by(voters)
    }

    fn announcing(
        &self,
        fits: impl Fn(Option<&Arc<InForce>>) -> bool + Clone,
    ) -> impl Iterator<Item = ReplicaId> + Clone {
        self.in_force.iter().filter(move |(_, it)| fits(it.as_ref())).map(|(voter, _)| *voter)
    }

    fn sharing(&self, (_, digest): (Sequence, Digest)) -> impl Iterator<Item = ReplicaId> + Clone {
        self.lists
            .iter()
            .filter(move |(.., announced)| *announced == digest)
            .map(|(voter, ..)| *voter)
    }

    /// Whether a correct voter knows of a later change. Where replicas do not lie one is enough, which also outweighs a
    /// replica whose ledger was restored.
    fn overtake(&self, (changed, _): (Sequence, Digest)) -> bool {
        self.lists.iter().filter(|(_, later, _)| *later > changed).count()
            >= self.sizes.f_plus_one()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::fixture::growing::member;
    use conclave_protocol::quorum::Faults;

    #[test]
    fn a_quorum_cannot_hide_a_seal_that_the_own_replica_announces() {
        let (none, sealed) =
            ((Sequence(0), Digest::ZERO), (Sequence(9), Digest::from_bytes([1; 32])));
        let of = |id, (changed, digest)| (ReplicaId(id), changed, digest);
        let mut announced = AnnouncedSeals {
            sizes: Faults::Byzantine.of(4),
            lists: vec![of(0, none), of(1, none), of(2, none)],
            in_force: Vec::new(),
            awaited: vec![ReplicaId(3)],
            own: OwnVoters::default(),
        };
        assert!(announced.confirm(none));
        announced.own = OwnVoters::among(&[member(3)], &[member(3).key]);
        assert!(!announced.confirm(none) && announced.may_confirm(none));
        announced.awaited.clear();
        announced.lists.push(of(3, sealed));
        assert!(!announced.may_confirm(none));
        announced.lists[3] = of(3, none);
        assert!(announced.confirm(none));
    }

    #[test]
    fn a_version_counts_if_a_quorum_announces_it_and_no_correct_voter_a_later_one() {
        let announced = |faults: Faults, versions: &[Option<u32>]| {
            let of = |version| InForce {
                versions: [("bids".into(), version)].into(),
                ..InForce::default()
            };
            let in_force = versions.iter().map(|it| it.map(of).map(Arc::new));
            AnnouncedSeals {
                sizes: faults.of(versions.len()),
                lists: Vec::new(),
                in_force: (0..).map(ReplicaId).zip(in_force).collect(),
                awaited: Vec::new(),
                own: OwnVoters::default(),
            }
        };
        let [one, two] = [Some(1), Some(2)];
        for (faults, versions, agreed, includes_two) in [
            (Faults::Byzantine, &[one, one, one, two][..], one, false),
            (Faults::Byzantine, &[one, one, two, two], None, false),
            (Faults::Byzantine, &[one, two, two, two], two, true),
            (Faults::Byzantine, &[one, None, two, two], None, true),
            (Faults::Crash, &[one, one, two], None, false),
            (Faults::Crash, &[one, two, two], two, true),
        ] {
            let announced = announced(faults, versions);
            assert_eq!(announced.in_force().map(|it| it.versions["bids"]), agreed, "{versions:?}");
            assert_eq!(announced.include_vote(|it| it.versions["bids"] >= 2), includes_two);
        }
    }
}

//! The version of a cluster, and the consents by which its operators raise it.
//!
//! Replicas of different releases execute the same blocks, so execution can only change at a height that all agree on.
//! Each operator gives a [`Consent`], the replicas relay them ([`Consents`]), and the leader orders a complete set as a
//! [`Switch`], which ends the epoch. The encodings here never change: a replica has to understand a switch to a version
//! that it does not know.

use super::membership::Member;
use super::quorum::Faults;
use super::types::ReplicaId;
use super::{kind, wire};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::VerifyingKey;
use conclave_crypto::mistake;
use conclave_crypto::signature::{Signable, Signed};
use conclave_crypto::versions::Capability;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The number of the rules by which a cluster executes its blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterVersion(pub u32);

impl ClusterVersion {
    /// The version with which every cluster begins: members, clients and limits are those of the genesis.
    pub const FIRST: Self = Self(1);
    /// Members, clients and limits change by ordered operations.
    pub const GOVERNED: Self = Self(2);
    /// Owners' keys are reserved, transactions have budgets, deployments name their code, and holders sign their
    /// fencing tokens.
    pub const THIRD: Self = Self(3);
    /// Owners can seal prefixes and configure applications, and modules can emit events.
    pub const FOURTH: Self = Self(4);
    /// Owners publish encryption keys and take over abandoned seals, and a client may be limited to some applications.
    pub const FIFTH: Self = Self(5);
    /// The highest version that this build executes.
    pub const NEWEST: Self = Self::FIFTH;

    /// The capability that a peer's connection must have while this version is in force. Every wire version of today comes from a
    /// release that executes all cluster versions, so only the next one will need any.
    #[must_use]
    pub fn capability(self) -> Option<Capability> {
        None
    }

    /// The error for `what`, which needs this version in a cluster that has an earlier one.
    #[must_use]
    pub fn is_needed_by(self, what: &str) -> String {
        format!(
            "{what} needs cluster version {self}, to which the cluster switches once its operators have run `conclave-node consent {self}`"
        )
    }

    /// The reason with which a replica halts at a decided switch to this version.
    #[must_use]
    pub fn lacks_consent(self) -> String {
        let remedy = if self > Self::NEWEST { "install a release that has it, run" } else { "run" };
        format!(
            "the cluster has switched to version {self} without this replica; {remedy} `conclave-node consent {self}` \
             and start it again"
        )
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An operator's final consent that the cluster moves to a version, signed with the replica's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consent {
    /// The replica that consents.
    pub replica: ReplicaId,
    /// The highest version that it executes.
    pub version: ClusterVersion,
    /// The replicas without whose consent the cluster may switch.
    pub leaves_behind: LeftBehind,
}

impl Signable for Consent {
    const KIND: u8 = kind::CONSENT;
    fn epoch(&self) -> u64 {
        0
    }
    fn body(&self) -> Vec<u8> {
        wire::encode(self)
    }
}

/// The replicas that a [`Consent`] does not wait for. They halt at the switch until their operators consent too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeftBehind {
    /// These replicas; usually none.
    Named(Vec<ReplicaId>),
    /// Any replicas outside a quorum.
    Anybody,
}

impl LeftBehind {
    /// Whether the cluster may switch without this replica.
    #[must_use]
    pub fn includes(&self, replica: ReplicaId) -> bool {
        match self {
            Self::Named(named) => named.contains(&replica),
            Self::Anybody => true,
        }
    }
}

/// Checks that the member which a consent names has signed it, and that it names no more replicas than there are.
#[must_use]
pub fn is_authentic(consent: &Signed<Consent>, members: &[Member], cluster: &Digest) -> bool {
    if matches!(&consent.value.leaves_behind, LeftBehind::Named(named) if named.len() > members.len())
    {
        return false;
    }
    let signer = members.iter().find(|member| member.id == consent.value.replica);
    let key = signer.and_then(|member| VerifyingKey::try_from(&member.key).ok());
    key.is_some_and(|key| consent.verify(&key, cluster).is_ok())
}

/// The change that raises a cluster's version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switch {
    /// The version of the next epoch.
    pub version: ClusterVersion,
    /// The consents of all voters, or of a quorum of which each names the missing ones; in id order.
    pub consents: Vec<Signed<Consent>>,
}

impl Switch {
    /// Whether this switch takes effect in a cluster with these voters and this version. Costs at most one signature
    /// check for each voter.
    #[must_use]
    pub fn is_valid(
        &self,
        current: ClusterVersion,
        members: &[Member],
        faults: Faults,
        cluster: &Digest,
    ) -> bool {
        self.version > current
            && self.consents.is_sorted_by(|a, b| a.value.replica < b.value.replica)
            && (self.is_complete(members, faults) || mistake!("switch-without-consents"))
            && self.consents.iter().all(|consent| is_authentic(consent, members, cluster))
    }

    /// Whether this replica's consent is among those of the switch.
    #[must_use]
    pub fn has_consent_of(&self, replica: ReplicaId) -> bool {
        self.consents.iter().any(|consent| consent.value.replica == replica)
    }

    fn is_complete(&self, members: &[Member], faults: Faults) -> bool {
        let missing: Vec<ReplicaId> =
            members.iter().map(|it| it.id).filter(|id| !self.has_consent_of(*id)).collect();
        let agrees = |consent: &Consent| {
            consent.version >= self.version
                && missing.iter().all(|id| consent.leaves_behind.includes(*id))
        };
        self.consents.len() >= faults.of(members.len()).quorum()
            && self.consents.iter().all(|consent| agrees(&consent.value))
    }
}

/// The consents that a replica has heard of: one for each voter.
#[derive(Clone, Debug, Default)]
pub struct Consents(BTreeMap<ReplicaId, Signed<Consent>>);

impl Consents {
    /// Keeps an authentic consent if it goes further than the known one of its replica: to a higher version, or past
    /// more replicas. Returns whether it did. A liar can therefore neither withdraw a consent nor keep the others
    /// relaying new ones.
    pub fn insert(&mut self, consent: Signed<Consent>) -> bool {
        let known = self.0.get(&consent.value.replica);
        let is_new = known.is_none_or(|known| goes_further(&consent.value, &known.value));
        if is_new {
            self.0.insert(consent.value.replica, consent);
        }
        is_new
    }

    /// The consents in id order.
    pub fn iter(&self) -> impl Iterator<Item = &Signed<Consent>> {
        self.0.values()
    }

    /// Keeps only the consents that pass this test.
    pub fn retain(&mut self, mut keep: impl FnMut(&Signed<Consent>) -> bool) {
        self.0.retain(|_, consent| keep(consent));
    }

    /// The switch to the highest version for which the consents of these voters are enough. It may skip versions, so
    /// that a new cluster switches only once.
    #[must_use]
    pub fn switch(
        &self,
        current: ClusterVersion,
        members: &[Member],
        faults: Faults,
    ) -> Option<Switch> {
        let next = current.0.checked_add(1)?;
        let mut versions = (next..=ClusterVersion::NEWEST.0.max(next)).rev();
        versions.find_map(|version| self.switch_to(ClusterVersion(version), members, faults))
    }

    fn switch_to(
        &self,
        version: ClusterVersion,
        members: &[Member],
        faults: Faults,
    ) -> Option<Switch> {
        let given = members.iter().filter_map(|member| self.0.get(&member.id));
        let consents = given.filter(|it| it.value.version >= version).cloned().collect();
        let mut switch = Switch { version, consents };
        // A consent that waits for a missing replica is left out, and its replica is missing then too. Each round
        // removes a consent or ends.
        while !switch.is_complete(members, faults) {
            let missing = members.iter().map(|it| it.id).filter(|id| !switch.has_consent_of(*id));
            let missing: Vec<ReplicaId> = missing.collect();
            let waits = |it: &Signed<Consent>| {
                missing.iter().any(|id| !it.value.leaves_behind.includes(*id))
            };
            switch.consents.remove(switch.consents.iter().position(waits)?);
        }
        Some(switch)
    }
}

fn goes_further(new: &Consent, known: &Consent) -> bool {
    // This build cannot execute a version above its own, so such consents are all alike. It still has to hear of one:
    // a Raft leader that they leave behind hands over.
    let usable = |consent: &Consent| consent.version.0.min(ClusterVersion::NEWEST.0 + 1);
    let leaves_more = match (&new.leaves_behind, &known.leaves_behind) {
        (_, LeftBehind::Anybody) => false,
        (LeftBehind::Anybody, LeftBehind::Named(_)) => true,
        (LeftBehind::Named(new), LeftBehind::Named(known)) => {
            new.len() > known.len() && known.iter().all(|id| new.contains(id))
        }
    };
    usable(new) > usable(known) || (usable(new) == usable(known) && leaves_more)
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::keys::SecretKey;

    const CLUSTER: Digest = Digest::ZERO;

    fn key(id: u16) -> SecretKey {
        SecretKey::from_seed([u8::try_from(id).unwrap() + 1; 32])
    }

    fn members() -> Vec<Member> {
        let member = |id| Member {
            id: ReplicaId(id),
            organization: String::new(),
            key: key(id).public(),
            address: String::new(),
            client_address: String::new(),
        };
        (0..4).map(member).collect()
    }

    fn consent(id: u16, leaves_behind: &[u16]) -> Signed<Consent> {
        let leaves_behind =
            LeftBehind::Named(leaves_behind.iter().map(|id| ReplicaId(*id)).collect());
        let value =
            Consent { replica: ReplicaId(id), version: ClusterVersion::GOVERNED, leaves_behind };
        Signed::sign(value, &key(id), &CLUSTER)
    }

    fn switch_of(given: &[Signed<Consent>]) -> Option<Switch> {
        let mut consents = Consents::default();
        for consent in given {
            consents.insert(consent.clone());
        }
        consents.switch(ClusterVersion::FIRST, &members(), Faults::Byzantine)
    }

    fn is_valid(consents: Vec<Signed<Consent>>) -> bool {
        let switch = Switch { version: ClusterVersion::GOVERNED, consents };
        switch.is_valid(ClusterVersion::FIRST, &members(), Faults::Byzantine, &CLUSTER)
    }

    #[test]
    fn a_switch_needs_all_voters_or_a_quorum_that_names_the_missing_ones() {
        let all: Vec<_> = (0..4).map(|id| consent(id, &[])).collect();
        let past_3: Vec<_> = (0..3).map(|id| consent(id, &[3])).collect();
        let one_waits = vec![consent(0, &[3]), consent(1, &[3]), consent(2, &[])];
        let two = vec![consent(0, &[2, 3]), consent(1, &[2, 3])];
        for (consents, expected) in [(all, true), (past_3, true), (one_waits, false), (two, false)]
        {
            assert_eq!(switch_of(&consents).is_some(), expected, "{consents:?}");
            assert_eq!(is_valid(consents), expected);
        }
    }

    #[test]
    fn a_switch_goes_to_the_highest_version_that_leaves_nobody_behind_against_a_consent() {
        for (versions, leaves_behind, expected) in [
            ([3, 3, 3, 3], &[][..], 3),
            ([3, 3, 3, 2], &[], 2),
            ([3, 3, 3, 2], &[3], 3),
            ([9, 9, 9, 9], &[], ClusterVersion::NEWEST.0),
        ] {
            let given = (0..4).zip(versions).map(|(id, version)| {
                let version = ClusterVersion(version);
                let value = Consent { version, ..consent(id, leaves_behind).value };
                Signed::sign(value, &key(id), &CLUSTER)
            });
            let switch = switch_of(&given.collect::<Vec<_>>()).unwrap();
            assert_eq!(switch.version.0, expected, "{versions:?} without {leaves_behind:?}");
        }
    }

    #[test]
    fn a_forged_or_repeated_consent_voids_the_switch() {
        let mut forged: Vec<_> = (0..3).map(|id| consent(id, &[])).collect();
        forged.push(Signed::sign(consent(3, &[]).value, &key(0), &CLUSTER));
        assert!(!is_valid(forged));
        assert!(!is_valid(vec![consent(0, &[1, 2, 3]); 3]));
    }

    #[test]
    fn a_consent_is_replaced_only_by_one_that_goes_further() {
        let mut consents = Consents::default();
        let offered = [&[][..], &[3], &[], &[2], &[3], &[2, 3]];
        let kept = offered.map(|leaves| consents.insert(consent(0, leaves)));
        assert_eq!(kept, [true, true, false, false, false, true]);
        let kept = [0, 1, 2].map(|above| {
            let version = ClusterVersion(ClusterVersion::NEWEST.0 + above);
            let value = Consent { version, ..consent(0, &[]).value };
            consents.insert(Signed::sign(value, &key(0), &CLUSTER))
        });
        assert_eq!(kept, [true, true, false]);
    }
}

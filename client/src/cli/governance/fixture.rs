//! Overviews and proposals for unit tests.

use conclave_crypto::signature::Signed;
use conclave_crypto::{Digest, SecretKey};
use conclave_protocol::configuration::Configuration;
use conclave_protocol::governance::{Governance, Motion, Overview, Ownership, Proposal, Seating};
use conclave_protocol::join::{Join, Seat};
use conclave_protocol::membership::{Genesis, Limits, Member, Membership};
use conclave_protocol::types::{ClientId, Epoch, ReplicaId, Timestamp};

pub(super) fn join(id: u8) -> Signed<Join> {
    let (address, client_address) = (format!("host{id}:1"), format!("host{id}:2"));
    let seat = Seat { id: ReplicaId(id.into()), address, client_address };
    Join::sign(&SecretKey::from_seed([id; 32]), &format!("org{id}"), Some(seat))
}

pub(super) fn member(id: u8) -> Member {
    join(id).value.member().unwrap()
}

pub(super) fn owner(id: u8) -> ClientId {
    SecretKey::from_seed([100 + id; 32]).public()
}

pub(super) fn genesis(protocol: &str, replicas: u8) -> Genesis {
    let members: Vec<Member> = (0..replicas).map(member).collect();
    Genesis {
        name: "test".to_owned(),
        protocol: protocol.to_owned(),
        limits: Limits::default(),
        organizations: members.iter().map(|member| member.organization.clone()).collect(),
        membership: Membership { epoch: Epoch(0), first: 0, members },
        clients: Vec::new(),
    }
}

/// A cluster whose replicas are still those of the genesis, each with an owner.
pub(in crate::cli) fn overview(replicas: u8) -> Overview {
    let owned = |id| Ownership { owner: Some(owner(id)), ..Ownership::default() };
    let ownerships = (0..replicas).map(|id| (ReplicaId(id.into()), owned(id))).collect();
    Overview {
        epoch: Epoch(1),
        configuration: Configuration::of_genesis(&genesis("pbft", replicas)),
        governance: Governance { ownerships, ..Governance::default() },
    }
}

/// A proposal of replica 0's owner, whose id begins with `abab` and then `number`.
pub(super) fn proposal(number: u8, motion: Motion) -> Proposal {
    let mut id = [0xab; 32];
    id[2] = number;
    Proposal {
        id: Digest::from_bytes(id),
        motion,
        proposer: owner(0),
        approvals: [owner(0)].into(),
        has_evidence: false,
        expires: Timestamp(1_709_208_000_125),
    }
}

pub(super) fn limit() -> Motion {
    Motion::SetLimit { name: "in_flight_max".to_owned(), value: 4 }
}

pub(super) fn add(id: u8, seating: Seating) -> Motion {
    Motion::AddReplica { join: join(id), seating, concentrates: false }
}

pub(super) fn remove(id: u16) -> Motion {
    Motion::RemoveReplica { replica: ReplicaId(id), concentrates: false }
}

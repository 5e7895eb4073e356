//! A cluster whose four voters grow to seven in block 50, at time 500.

use crate::common::epoch_chain::{EpochChain, EpochLink};
use crate::common::membership::{Member, Membership, membership_change_digest};
use crate::common::message::{
    Attestation, BlockHeader, Checkpoint, CheckpointCertificate, CheckpointVote,
};
use crate::common::quorum::Faults;
use crate::common::types::{Epoch, ReplicaId, Sequence, Timestamp};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::{Signature, Signed};

pub(crate) const ROOT: Digest = Digest::from_bytes([8; 32]);

fn key(id: u16) -> SecretKey {
    SecretKey::from_seed([id as u8; 32])
}

pub(crate) fn member(id: u16) -> Member {
    Member {
        id: ReplicaId(id),
        organization: String::new(),
        key: key(id).public(),
        address: String::new(),
        client_address: String::new(),
    }
}

fn first_four() -> Membership {
    Membership { epoch: Epoch(0), first: 0, members: (0..4).map(member).collect() }
}

/// A header of the first four.
pub(crate) fn early(height: u64, time: u64) -> BlockHeader {
    BlockHeader {
        cluster: Digest::ZERO,
        epoch: Epoch(0),
        height: Sequence(height),
        parent: Digest::ZERO,
        timestamp: Timestamp(time),
        batch: Digest::ZERO,
        results_root: Digest::ZERO,
        membership: first_four().digest(),
        next_epoch: Epoch(0),
    }
}

/// A header of the seven.
pub(crate) fn late(height: u64, time: u64) -> BlockHeader {
    let membership = growth().header.membership;
    BlockHeader { epoch: Epoch(1), next_epoch: Epoch(1), membership, ..early(height, time) }
}

pub(crate) fn growth() -> EpochLink {
    let members: Vec<Member> = (0..7).map(member).collect();
    let membership = membership_change_digest(&first_four().digest(), &members);
    let header = BlockHeader { membership, next_epoch: Epoch(1), ..early(50, 500) };
    EpochLink { certificate: certificate(&header, ROOT, 3), header, members }
}

/// The chain of a client that knows only the first four.
pub(crate) fn founded() -> EpochChain {
    EpochChain::of_members(Digest::ZERO, &first_four(), Faults::Byzantine).unwrap()
}

/// The chain of a client that knows of the growth.
pub(crate) fn grown() -> EpochChain {
    let mut chain = founded();
    assert_eq!(chain.extend(growth()), Ok(true));
    chain
}

pub(crate) fn attestation(header: &BlockHeader, id: u16) -> Signature {
    let (epoch, height, replica) = (header.epoch, header.height, ReplicaId(id));
    let value = Attestation { epoch, height, header: header.hash(), replica };
    Signed::sign(value, &key(id), &header.cluster).signature
}

/// The CHECKPOINTs of the first `signers` replicas.
pub(crate) fn certificate(
    header: &BlockHeader,
    state_root: Digest,
    signers: u16,
) -> CheckpointCertificate {
    let (epoch, height) = (header.epoch, header.height);
    let checkpoint = Checkpoint { epoch, height, header: header.hash(), state_root };
    let vote = |id| {
        let vote = CheckpointVote { checkpoint: checkpoint.clone(), replica: ReplicaId(id) };
        (ReplicaId(id), Signed::sign(vote, &key(id), &header.cluster).signature)
    };
    CheckpointCertificate { signatures: (0..signers).map(vote).collect(), checkpoint }
}

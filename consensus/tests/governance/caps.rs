//! The caps that keep the registry small, and the cap on a block's results.

use super::{Consortium, OWNER, admission, organization, proposal};
use conclave_crypto::encryption_key::EncryptionKey;
use conclave_crypto::signature::Signed;
use conclave_ledger::fixture::outcomes;
use conclave_protocol::fixture::{ADMIN, key};
use conclave_protocol::governance::seals::{OWN_SEALS_MAX, Recipient, Seals};
use conclave_protocol::governance::{
    APPLICATIONS_MAX, Denial, LEARNERS_MAX, Motion, Operation, Reply, Seating, extended,
};
use conclave_protocol::kv::Transaction;
use conclave_protocol::kv::limits::BLOCK_ANSWER_BYTES_MAX;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::sealing::Draft;
use conclave_protocol::version::{ClusterVersion, LeftBehind};

fn newest() -> Consortium {
    let mut cluster = Consortium::new();
    let switch = cluster.switch_to(ClusterVersion::NEWEST, &cluster.voters(), &LeftBehind::Anybody);
    assert!(cluster.change(switch));
    cluster
}

#[test]
fn observers_are_capped() {
    let (mut cluster, observer) = (newest(), |index| admission(4 + index as u8, Seating::Observer));
    (0..LEARNERS_MAX).for_each(|index| cluster.pass(observer(index)));
    assert_eq!(cluster.denial(OWNER, &proposal(observer(LEARNERS_MAX))), Denial::Full);
}

#[test]
fn applications_are_capped() {
    let mut cluster = newest();
    let reserve = |index| Motion::ReservePrefix {
        application: format!("a{index}"),
        prefix: format!("{index}/"),
    };
    (0..APPLICATIONS_MAX).for_each(|index| cluster.pass(reserve(index)));
    let denial = cluster.denial(OWNER, &proposal(reserve(APPLICATIONS_MAX)));
    assert_eq!(denial, Denial::TooManyApplications);
}

impl Consortium {
    /// The first owner seals a prefix for its own organization.
    pub(super) fn seal(&mut self, prefix: &str) -> Outcome {
        let (id, owner, name) = (self.genesis.cluster(), key(OWNER), organization(0));
        let own_key = EncryptionKey::of_owner(&owner, &id, 1).unwrap();
        let recipient =
            Signed::sign(Recipient::new(name.clone(), 1, &own_key, owner.public()), &owner, &id);
        let mut draft = Draft::first(id, prefix, &name, Vec::new());
        draft.add(recipient, &Seals::default(), |_, _| true).unwrap();
        let signed =
            Signed::sign(draft.generation(owner.public(), &mut || [0; 32]).unwrap(), &owner, &id);
        self.submit(OWNER, extended::Operation::AddGeneration(Box::new(signed)).encode())
    }
}

#[test]
fn the_seals_of_an_organization_are_capped() {
    let mut cluster = newest();
    let mut seal = |index| cluster.seal(&format!("{index}/"));
    let [done, denied] =
        [extended::Reply::Done, extended::Reply::Denied(extended::Denial::TooManySeals)]
            .map(|it| Outcome::Executed(it.encode()));
    (0..OWN_SEALS_MAX).for_each(|index| assert_eq!(seal(index), done));
    assert_eq!(seal(OWN_SEALS_MAX), denied);
}

#[test]
fn a_full_block_denies_the_governance_whose_replies_may_be_long() {
    let mut cluster = newest();
    cluster.submit(ADMIN, Transaction::put("large", vec![0; 1 << 20]).encode());
    let configure = extended::Motion::Configure { application: "bank".into(), setup: "0".into() };
    let long = [
        Operation::Show.encode(),
        extended::Operation::Propose(configure).encode(),
        extended::Operation::ListSeals.encode(),
    ];
    let reads =
        std::iter::repeat_n(Transaction::get("large").encode(), BLOCK_ANSWER_BYTES_MAX >> 20);
    let requests = reads.chain(long).map(|it| cluster.request(ADMIN, it)).collect();
    let full = Reply::Denied(Denial::BlockFull).encode();
    let denials =
        [full.clone(), full, extended::Reply::Denied(extended::Denial::BlockFull).encode()];
    assert_eq!(
        outcomes(&cluster.block(None, requests)).last_chunk(),
        Some(&denials.map(Outcome::Executed))
    );
}

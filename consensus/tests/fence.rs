//! Tests of a fence against holders, bystanders and former members. The results are those of a real executor.

use conclave_ledger::fixture::switched::Store;
use conclave_protocol::epoch_chain::EpochLink;
use conclave_protocol::fixture::growing::{ROOT, attestation, certificate};
use conclave_protocol::fixture::{ADMIN, READER, WRITER, genesis, key};
use conclave_protocol::kv::Relation;
use conclave_protocol::kv::call::{
    Call, Compare, Delete, KeyRange, LeaseCall, LeaseId, Put, Revision, Target, Txn,
};
use conclave_protocol::lock::{Claim, Fence, TokenError, TokenFile, evidence, token_text};
use conclave_protocol::membership::membership_change_digest;
use conclave_protocol::message::{BlockHeader, SignedRequest, results_tree};
use conclave_protocol::receipt::{Receipt, ReceiptError};
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::version::ClusterVersion;

/// A lock within the prefix of [`WRITER`].
const NAME: &[u8] = b"w/jobs";

fn version_3() -> Store {
    let mut store = Store::unswitched();
    store.switch_to(ClusterVersion::THIRD);
    store
}

fn fence() -> Fence {
    Fence::new(genesis(), NAME, Revision(0))
}

/// Executes a call in a block of its own.
fn run(store: &mut Store, client: u8, call: &Call) -> Receipt {
    let block = store.block(client, vec![call.encode()]);
    attested(Receipt {
        request: SignedRequest::clone(&block.batch.requests[0]),
        result: block.results[0].outcome.clone(),
        path: results_tree(&block.results).path(0),
        header: block.header.clone(),
        attestations: Vec::new(),
        epochs: Vec::new(),
    })
}

fn attested(receipt: Receipt) -> Receipt {
    let attestations = [0, 1].map(|id| (ReplicaId(id), attestation(&receipt.header, id))).into();
    Receipt { attestations, ..receipt }
}

/// Grants a lease and claims the lock with it. Returns the claim, its token and the receipt of its creation.
fn enqueue(store: &mut Store, client: u8, lease: u64) -> (Claim, Revision, Receipt) {
    let grant = LeaseCall::Grant { lease: Some(LeaseId(lease)), ttl_s: 60 };
    store.call(client, &Call::Lease(grant)).unwrap();
    let claim = Claim::new(NAME, LeaseId(lease));
    let created = run(store, client, &claim.enqueue(b""));
    (claim, store.revision(), created)
}

fn release(store: &mut Store, claim: &Claim) {
    store.call(ADMIN, &Delete::new(KeyRange::key(claim.key())).into()).unwrap();
}

fn signed(created: &Receipt, held: &Receipt, client: u8) -> String {
    TokenFile::try_sign(created.clone(), held.clone(), &key(client))
        .expect("the key is not external")
        .to_json()
}

fn verify(fence: &Fence, text: &str) -> Result<Revision, TokenError> {
    fence.verify(text.as_bytes()).map(|it| it.token.revision)
}

/// Makes up a change of replica 3's key in the next block. Another block follows, whose parent nobody compares.
fn rotate(store: &mut Store) -> EpochLink {
    let header = run(store, ADMIN, &Call::Barrier).header;
    run(store, ADMIN, &Call::Barrier);
    let mut members = genesis().membership.members;
    members[3].key = key(33).public();
    let membership = membership_change_digest(&header.membership, &members);
    let header = BlockHeader { membership, next_epoch: header.epoch.next(), ..header };
    EpochLink { certificate: certificate(&header, ROOT, 3), header, members }
}

/// The same receipt, of the members after this change.
fn after(link: &EpochLink, receipt: Receipt) -> Receipt {
    let BlockHeader { next_epoch, membership, .. } = link.header;
    let header = BlockHeader { epoch: next_epoch, next_epoch, membership, ..receipt.header };
    attested(Receipt { header, epochs: vec![link.clone()], ..receipt })
}

#[test]
fn a_signed_token_names_its_holder_and_fences_out_the_one_before() {
    let (mut store, mut fence) = (version_3(), fence().strict());
    let (first, old, receipt) = enqueue(&mut store, ADMIN, 1);
    let (second, new, created) = enqueue(&mut store, WRITER, 2);
    let first_text = token_text(receipt.clone(), receipt, &key(ADMIN)).unwrap();
    assert_eq!(fence.admit(first_text.as_bytes()).unwrap().revision, old);
    let waiting = signed(&created, &created, WRITER);
    assert_eq!(fence.admit(waiting.as_bytes()), Err(TokenError::NotTheHolder));

    release(&mut store, &first);
    let held = run(&mut store, READER, &second.inspect(new));
    let token = fence.admit(signed(&created, &held, WRITER).as_bytes()).unwrap();
    assert_eq!((token.revision, token.client), (new, key(WRITER).public()));
    let stale = TokenError::Stale { token: old, highest: new };
    assert_eq!(fence.admit(first_text.as_bytes()), Err(stale));
}

#[test]
fn a_bystander_gets_no_token_by_reading_putting_or_fetching() {
    let (mut store, mut fence) = (version_3(), fence());
    let (claim, token, fetched) = enqueue(&mut store, WRITER, 1);
    let read = run(&mut store, ADMIN, &claim.inspect(token));
    let put = run(&mut store, ADMIN, &claim.enqueue(b"mine"));
    for own in [&read, &put] {
        assert_eq!(verify(&fence, &signed(own, own, ADMIN)), Err(TokenError::NotTheCreation));
        assert_eq!(verify(&fence, &signed(own, &fetched, ADMIN)), Err(TokenError::NotTheCreation));
    }
    for held in [&read, &put, &fetched] {
        assert_eq!(verify(&fence, &signed(&fetched, held, ADMIN)), Err(TokenError::Signature));
        assert_eq!(verify(&fence, &held.to_json()), Err(TokenError::Unsigned));
        assert_eq!(fence.admit(held.to_json().as_bytes()), Err(TokenError::Unsigned));
    }
    assert_eq!(fence.highest(), Revision(0));
}

#[test]
fn without_a_stamp_no_call_passes_for_the_creation() {
    let mut store = Store::switched();
    let (claim, token, created) = enqueue(&mut store, WRITER, 1);
    // Former members could forge a creation at any height of their time.
    assert_eq!(
        verify(&fence(), &signed(&created, &created, WRITER)),
        Err(TokenError::NotTheCreation)
    );
    for call in [claim.inspect(token), claim.enqueue(b"mine")] {
        let own = run(&mut store, ADMIN, &call);
        assert_eq!(verify(&fence(), &signed(&own, &own, ADMIN)), Err(TokenError::NotTheCreation));
    }
}

#[test]
fn a_signature_does_not_carry_over_to_another_receipt() {
    let mut store = version_3();
    let (claim, token, created) = enqueue(&mut store, WRITER, 1);
    let mut file = TokenFile::try_sign(created.clone(), created, &key(WRITER))
        .expect("the key is not external");
    file.held = run(&mut store, ADMIN, &claim.inspect(token));
    assert_eq!(verify(&fence(), &file.to_json()), Err(TokenError::Signature));
}

#[test]
fn kept_values_and_the_other_branch_neither_hide_nor_fake_a_stamp() {
    for (mut store, expected) in
        [(Store::switched(), Ok(())), (version_3(), Err(TokenError::Unsigned))]
    {
        store.put("other", [0; 8]);
        let (claim, ..) = enqueue(&mut store, WRITER, 1);
        let keep = Put { value: None, ..Put::new("other", "") };
        let mut ops = vec![Txn { then: vec![keep.into()], ..Txn::default() }.into()];
        ops.extend(evidence(NAME, claim.key()));
        for version in [1, 9] {
            let (keys, target) = (KeyRange::key(claim.key()), Target::Version(version));
            let compares = vec![Compare { keys, relation: Relation::Equal, target }];
            let call = Txn { compares, then: ops.clone(), otherwise: ops.clone() }.into();
            let text = run(&mut store, ADMIN, &call).to_json();
            assert_eq!(verify(&fence(), &text).map(drop), expected);
        }
    }
}

#[test]
fn a_holder_from_before_the_switch_has_a_bare_receipt_and_its_waiter_signs() {
    let mut store = Store::switched();
    let (first, _, receipt) = enqueue(&mut store, ADMIN, 1);
    let (second, token, created) = enqueue(&mut store, WRITER, 2);
    let bare = token_text(receipt.clone(), receipt.clone(), &key(ADMIN)).unwrap();
    assert_eq!(bare, receipt.to_json());
    assert!(!fence().verify(bare.as_bytes()).unwrap().is_signed);
    assert_eq!(verify(&fence().strict(), &bare), Err(TokenError::Strict));

    store.switch_to(ClusterVersion::THIRD);
    release(&mut store, &first);
    let held = run(&mut store, WRITER, &second.inspect(token));
    assert_eq!(verify(&fence(), &held.to_json()), Err(TokenError::Unsigned));
    let text = token_text(created, held, &key(WRITER)).unwrap();
    assert_eq!(verify(&fence().strict(), &text), Ok(token));
}

#[test]
fn a_pin_lets_no_earlier_members_raise_the_token_but_admits_a_waiter_of_their_time() {
    let mut store = version_3();
    let (first, old, receipt) = enqueue(&mut store, ADMIN, 1);
    let (second, new, created) = enqueue(&mut store, WRITER, 2);
    let link = rotate(&mut store);
    let pin = after(&link, run(&mut store, ADMIN, &Call::Barrier)).to_json();
    let pinned = |highest| {
        let mut fence = Fence::new(genesis(), NAME, highest);
        fence.pin(pin.as_bytes()).unwrap();
        // An older pin takes nothing back.
        fence.pin(receipt.to_json().as_bytes()).unwrap();
        fence
    };
    let (text, changed) = (signed(&receipt, &receipt, ADMIN), link.header.height);
    let refused = TokenError::FormerMembers { token: old, changed };
    assert_eq!(verify(&pinned(old.previous()), &text), Err(refused));
    assert_eq!(pinned(old).verify(text.as_bytes()).unwrap().signers_replaced, Some(changed));

    release(&mut store, &first);
    let held = run(&mut store, WRITER, &second.inspect(new));
    let hides_the_change = verify(&pinned(old), &signed(&created, &held, WRITER));
    assert!(matches!(hides_the_change, Err(TokenError::Receipt(ReceiptError::Pin { .. }))));
    assert_eq!(verify(&pinned(old), &signed(&created, &after(&link, held), WRITER)), Ok(new));
}

#[test]
fn former_members_cannot_attest_the_creation_of_a_later_key() {
    let [(link, true_one), (_, forged)] = [WRITER, ADMIN].map(|client| {
        let mut store = version_3();
        (rotate(&mut store), enqueue(&mut store, client, 1).2)
    });
    let held = after(&link, true_one);
    assert!(verify(&fence(), &signed(&held, &held, WRITER)).is_ok());
    assert!(verify(&fence(), &signed(&forged, &held, ADMIN)).is_err());
    let header = BlockHeader { height: Sequence(1), ..forged.header.clone() };
    let backdated = attested(Receipt { header, ..forged });
    assert_eq!(
        verify(&fence(), &signed(&backdated, &held, ADMIN)),
        Err(TokenError::NotTheCreation)
    );
}

#[test]
fn a_token_file_may_be_laid_out_again_and_its_damage_is_named() {
    let (_, token, receipt) = enqueue(&mut version_3(), WRITER, 1);
    let text = signed(&receipt, &receipt, WRITER);
    let json: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(verify(&fence(), &json.to_string()), Ok(token));
    let mut nested = json.clone();
    nested["held"] = json;
    for (damaged, reason) in [
        (text[..text.len() / 2].to_owned(), "cut off"),
        (text.replace("token, version 1", "token, version 2"), "the format is not"),
        (text.replacen('{', r#"{"more": 1,"#, 1), "unknown field"),
        (text.replace("jobs", "mobs"), "altered at line 5"),
        (nested.to_string(), "the format is not"),
    ] {
        let error = verify(&fence(), &damaged).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn readers_of_receipts_take_a_token_file() {
    let mut store = version_3();
    let (claim, token, created) = enqueue(&mut store, WRITER, 1);
    let held = run(&mut store, WRITER, &claim.inspect(token));
    assert!(Receipt::from_json(&signed(&created, &held, ADMIN)).is_err());
    assert_eq!(Receipt::from_json(&signed(&created, &held, WRITER)), Ok(held));
}

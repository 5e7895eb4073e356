//! Receipts that hold, and every way of tampering with one.

use super::proof::ProvenBlock;
use super::*;
use crate::kv::{Answer, OperationResult, Transaction};
use crate::membership::{Limits, Membership, membership_change_digest};
use crate::message::{Attestation, Checkpoint, CheckpointCertificate, CheckpointVote};
use crate::request::RequestBody;
use crate::types::{RequestNumber, SessionId};
use conclave_crypto::keys::SecretKey;
use conclave_crypto::merkle::MerkleTree;
use conclave_crypto::signature::Signed;
use std::sync::Arc;

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed([seed; 32])
}

fn members(seeds: &[u8]) -> Vec<Member> {
    seeds
        .iter()
        .enumerate()
        .map(|(id, seed)| Member {
            id: ReplicaId(id as u16),
            organization: format!("organization {seed}"),
            key: key(*seed).public(),
            address: format!("127.0.0.{seed}:1"),
            client_address: format!("127.0.0.{seed}:2"),
        })
        .collect()
}

fn membership(epoch: u64, seeds: &[u8]) -> Membership {
    Membership { epoch: Epoch(epoch), first: 0, members: members(seeds) }
}

fn genesis() -> Genesis {
    Genesis {
        name: "test".into(),
        protocol: "pbft".into(),
        limits: Limits::default(),
        organizations: vec![],
        membership: membership(0, &[1, 2, 3, 4]),
        clients: vec![],
    }
}

fn header(epoch: u64, height: u64, seeds: &[u8]) -> BlockHeader {
    BlockHeader {
        cluster: genesis().cluster(),
        epoch: Epoch(epoch),
        height: Sequence(height),
        parent: Digest::from_bytes([5; 32]),
        timestamp: Timestamp(1_700_000_000_000),
        batch: Digest::from_bytes([6; 32]),
        results_root: Digest::ZERO,
        membership: membership(0, seeds).digest(),
        next_epoch: Epoch(epoch),
    }
}

/// The receipt of the middle one of a block's three requests, attested by these replicas.
fn receipt_of(header: BlockHeader, seeds: &[u8], attesters: &[u16]) -> Receipt {
    receipt_for(&Transaction::put("colour", "red"), header, seeds, attesters)
}

fn receipt_for(
    transaction: &Transaction,
    header: BlockHeader,
    seeds: &[u8],
    attesters: &[u16],
) -> Receipt {
    let answer =
        Answer::Done { succeeded: true, results: vec![OperationResult::Put { version: 1 }] };
    receipt_with((transaction.encode(), wire::encode(&answer)), header, seeds, attesters)
}

fn receipt_with(
    (operations, answer): (Vec<u8>, Vec<u8>),
    mut header: BlockHeader,
    seeds: &[u8],
    attesters: &[u16],
) -> Receipt {
    let body = RequestBody::Submit {
        session: SessionId(3),
        number: RequestNumber(12),
        acknowledged: RequestNumber(11),
        operations,
    };
    let request = Request { client: key(99).public(), body };
    let request = SignedRequest::sign(&request, &key(99), &header.cluster);
    let result = wire::encode(&Outcome::Executed(answer));
    let other = |byte| result_leaf(&Digest::from_bytes([byte; 32]), b"other");
    let leaf = result_leaf(&request.digest(), &result);
    let tree = MerkleTree::new(vec![other(1), leaf, other(2)]);
    header.results_root = tree.root();
    let attestations = attesters
        .iter()
        .map(|replica| {
            let value = Attestation {
                epoch: header.epoch,
                height: header.height,
                header: header.hash(),
                replica: ReplicaId(*replica),
            };
            let signer = key(seeds[usize::from(*replica)]);
            (value.replica, Signed::sign(value, &signer, &header.cluster).signature)
        })
        .collect();
    let block = Arc::new(ProvenBlock { header, attestations });
    Receipt::new(&Proof { request, result, path: tree.path(1), block }, &[])
}

/// Texts with characters that the first release always showed, and others that it showed or not by its compiler's
/// tables.
fn many_scripts() -> Receipt {
    let pairs = [
        ("barva", "\u{10d}erven\u{e1} \u{1f7e5}\u{2026} it's \"red\"\t\\u{e9}"),
        ("\u{8272}", "e\u{301} \u{202e}der\u{a0}\u{feff}\u{7f}\u{0}\u{378}\u{e000}"),
    ];
    let pairs = pairs.map(|(key, value)| (key.into(), value.into()));
    let mut transaction = Transaction::put_all(pairs);
    transaction.then.extend(Transaction::put([0xff, b'\'', 0xe9], "\u{e9}".repeat(41)).then);
    receipt_for(&transaction, header(0, 42, &[1, 2, 3, 4]), &[1, 2, 3, 4], &[1, 3])
}

fn plain() -> Receipt {
    receipt_of(header(0, 42, &[1, 2, 3, 4]), &[1, 2, 3, 4], &[1, 3])
}

/// The digest by which headers name the last of these members, after all these changes.
fn digest_after(changes: &[&[u8]]) -> Digest {
    let first = membership(0, changes[0]).digest();
    let later = changes[1..].iter().map(|seeds| members(seeds));
    later.fold(first, |before, members| membership_change_digest(&before, &members))
}

/// The end of an epoch after which `next` are the members. All but the last of the members before them certify it;
/// those are the last entry of `changes`.
fn link(epoch: u64, height: u64, changes: &[&[u8]], next: &[u8]) -> EpochLink {
    let now = changes[changes.len() - 1];
    let mut header = header(epoch, height, next);
    header.next_epoch = Epoch(epoch + 1);
    let after = if now == next { changes.to_vec() } else { [changes, &[next]].concat() };
    header.membership = digest_after(&after);
    let checkpoint = Checkpoint {
        epoch: header.epoch,
        height: header.height,
        header: header.hash(),
        state_root: Digest::from_bytes([8; 32]),
    };
    let signatures = (0u16..3)
        .map(|id| {
            let vote = CheckpointVote { checkpoint: checkpoint.clone(), replica: ReplicaId(id) };
            let signer = key(now[usize::from(id)]);
            (ReplicaId(id), Signed::sign(vote, &signer, &header.cluster).signature)
        })
        .collect();
    let certificate = CheckpointCertificate { checkpoint, signatures };
    EpochLink { header, certificate, members: members(next) }
}

/// A receipt of epoch 7, after the members changed at the ends of epochs 2 and 5.
fn after_two_changes() -> Receipt {
    after_changes([1, 2, 3, 4], [1, 7, 8, 5], [6, 7, 8, 5])
}

fn after_changes(first: [u8; 4], second: [u8; 4], third: [u8; 4]) -> Receipt {
    let mut header = header(7, 900, &third);
    header.membership = digest_after(&[&first, &second, &third]);
    let mut receipt = receipt_of(header, &third, &[0, 2]);
    receipt.epochs =
        vec![link(2, 200, &[&first], &second), link(5, 500, &[&first, &second], &third)];
    receipt
}

#[test]
fn a_receipt_verifies_from_genesis_alone_and_says_what_it_proves() {
    let json = plain().to_json();
    let receipt = Receipt::from_json(&json).unwrap();
    assert_eq!(receipt, plain());
    let proven = receipt.verify(&genesis(), &[]).unwrap();
    assert_eq!((proven.height, proven.epoch), (Sequence(42), Epoch(0)));
    assert_eq!(proven.request.client, key(99).public());
    assert!(matches!(proven.outcome, Outcome::Executed(_)));
    let organizations: Vec<_> =
        proven.attested_by.iter().map(|member| member.organization.as_str()).collect();
    assert_eq!(organizations, ["organization 2", "organization 4"]);
    assert!(json.contains("put \\\"colour\\\" = \\\"red\\\""), "{json}");
    assert!(json.contains("\"executed\""), "{json}");
}

#[test]
fn every_flipped_bit_of_the_text_is_refused() {
    for (receipt, bits) in [(plain(), &[0, 5][..]), (after_two_changes(), &[0])] {
        let json = receipt.to_json();
        assert!(Receipt::from_json(&json).unwrap().verify(&genesis(), &[]).is_ok());
        for at in 0..json.len() {
            for bit in bits {
                let mut bytes = json.clone().into_bytes();
                bytes[at] ^= 1 << bit;
                let Ok(text) = String::from_utf8(bytes) else { continue };
                let refused = match Receipt::from_json(&text) {
                    Ok(forged) => forged.verify(&genesis(), &[]).is_err(),
                    Err(_) => true,
                };
                assert!(refused, "bit {bit} of byte {at}: {}", &json[at.saturating_sub(40)..at]);
            }
        }
    }
}

#[test]
fn a_receipt_with_added_fields_or_a_changed_description_is_refused() {
    let json = plain().to_json();
    let added = json.replacen("{\n", "{\n  \"note\": \"true\",\n", 1);
    assert!(matches!(Receipt::from_json(&added), Err(ReceiptError::Text(_))));
    let nested = json.replacen("\"block\": {\n", "\"block\": {\n    \"note\": 1,\n", 1);
    assert!(Receipt::from_json(&nested).is_err());
    let reworded = json.replacen("colour", "colors", 1);
    assert!(matches!(Receipt::from_json(&reworded), Err(ReceiptError::NotCanonical { line: 3 })));
    assert!(matches!(Receipt::from_json("{}"), Err(ReceiptError::Text(_))));
}

#[test]
fn a_receipt_that_a_json_tool_reformatted_proves_the_same() {
    let receipt = after_two_changes();
    let json = receipt.to_json();
    // `serde_json` sorts the fields by name, as `jq -S` does; PostgreSQL's jsonb reorders them too.
    let value: serde_json::Value = serde_json::from_str(&json).unwrap();
    let escaped = json.replacen("colour", "\\u0063olour", 1);
    for text in [value.to_string(), format!("\n{value:#}\n\n"), json.trim_end().to_owned(), escaped]
    {
        let read = Receipt::from_json(&text).unwrap();
        assert_eq!(read.to_json(), json);
        assert!(read.verify(&genesis(), &[]).is_ok());
    }
}

#[test]
fn the_error_names_the_part_of_a_receipt_that_was_replaced() {
    let fails = |change: &dyn Fn(&mut Receipt)| {
        let mut receipt = plain();
        change(&mut receipt);
        receipt.verify(&genesis(), &[]).unwrap_err()
    };
    let other_request = |seed: u8| {
        let request = Request { client: key(99).public(), body: plain().request.request().body };
        SignedRequest::sign(&request, &key(seed), &genesis().cluster())
    };
    assert_eq!(
        fails(&|r| r.request = other_request(98)),
        ReceiptError::Request(RequestError::Signature)
    );
    assert_eq!(fails(&|r| r.result = wire::encode(&Outcome::Executed(vec![]))), ReceiptError::Path);
    assert_eq!(fails(&|r| r.path.index = 0), ReceiptError::Path);
    assert_eq!(fails(&|r| r.path.siblings.truncate(1)), ReceiptError::Path);
    assert_eq!(fails(&|r| r.header.height = Sequence(43)), ReceiptError::Attestation(ReplicaId(1)));
    assert_eq!(fails(&|r| r.header.membership = Digest::ZERO), ReceiptError::Membership);
    assert_eq!(fails(&|r| r.header.next_epoch = Epoch(2)), ReceiptError::Membership);
    assert!(matches!(fails(&|r| r.header.cluster = Digest::ZERO), ReceiptError::Cluster { .. }));
    let shortened = ReceiptError::Attestations { expected: 2, found: 1 };
    assert_eq!(fails(&|r| r.attestations.truncate(1)), shortened);
    let spare = receipt_of(header(0, 42, &[1, 2, 3, 4]), &[1, 2, 3, 4], &[0, 1, 3]);
    assert_eq!(
        spare.verify(&genesis(), &[]).unwrap_err(),
        ReceiptError::Attestations { expected: 2, found: 3 }
    );
    assert_eq!(fails(&|r| r.attestations.reverse()), ReceiptError::Order);
    assert_eq!(fails(&|r| r.attestations[0] = r.attestations[1]), ReceiptError::Order);
    assert_eq!(
        fails(&|r| r.attestations[1].0 = ReplicaId(9)),
        ReceiptError::Stranger(ReplicaId(9))
    );
    assert_eq!(
        fails(&|r| r.epochs.push(link(0, 10, &[&[1, 2, 3, 4]], &[1, 2, 3, 5]))),
        ReceiptError::SpareEpoch(Epoch(0))
    );
    let mut genesis = genesis();
    genesis.name = "another".into();
    assert!(matches!(plain().verify(&genesis, &[]), Err(ReceiptError::Cluster { .. })));
}

#[test]
fn changes_of_members_are_proven_step_by_step() {
    let receipt = after_two_changes();
    let read = Receipt::from_json(&receipt.to_json()).unwrap();
    let proven = read.verify(&genesis(), &[]).unwrap();
    assert_eq!(proven.attested_by[0].organization, "organization 6");
    let fails = |change: &dyn Fn(&mut Receipt)| {
        let mut receipt = after_two_changes();
        change(&mut receipt);
        receipt.verify(&genesis(), &[]).unwrap_err()
    };
    // Without the last change, the proven members are not those that the header names.
    assert_eq!(fails(&|r| drop(r.epochs.pop())), ReceiptError::Membership);
    assert!(matches!(fails(&|r| drop(r.epochs.remove(0))), ReceiptError::Epoch { .. }));
    assert!(matches!(
        fails(&|r| r.epochs.reverse()),
        ReceiptError::Epoch { .. } | ReceiptError::SpareEpoch(_)
    ));
    assert!(matches!(
        fails(&|r| r.epochs[1].members[0].organization = "mine".into()),
        ReceiptError::Epoch { error: ChainError::Next(Epoch(5)), .. }
    ));
    assert!(matches!(
        fails(&|r| r.epochs[0].certificate.signatures.truncate(2)),
        ReceiptError::Epoch { error: ChainError::Signers { expected: 3, found: 2 }, .. }
    ));
    assert!(matches!(
        fails(&|r| r.epochs[0].certificate.signatures.swap(0, 1)),
        ReceiptError::Epoch { error: ChainError::Order, .. }
    ));
    assert!(matches!(
        fails(&|r| r.epochs[0].certificate.checkpoint.state_root = Digest::ZERO),
        ReceiptError::Epoch { error: ChainError::Signature(_), .. }
    ));
    // The end of an epoch that keeps its members is refused in a receipt, even if it is genuine.
    let same = link(3, 300, &[&[1, 2, 3, 4], &[1, 7, 8, 5]], &[1, 7, 8, 5]);
    assert_eq!(fails(&|r| r.epochs.insert(1, same.clone())), ReceiptError::SpareEpoch(Epoch(3)));
}

#[test]
fn no_change_of_members_can_be_left_out_although_enough_signers_stay() {
    let whole = after_changes([1, 2, 3, 4], [1, 2, 3, 5], [1, 2, 3, 6]);
    assert!(whole.verify(&genesis(), &[]).is_ok());
    let mut shortened = whole;
    shortened.epochs.remove(0);
    assert!(matches!(
        shortened.verify(&genesis(), &[]),
        Err(ReceiptError::Epoch { error: ChainError::Next(Epoch(5)), .. })
    ));
    // A change cannot be left out even if the first members return later.
    let mut back = after_changes([1, 2, 3, 4], [1, 2, 3, 5], [1, 2, 3, 4]);
    assert!(back.verify(&genesis(), &[]).is_ok());
    back.epochs.clear();
    assert_eq!(back.verify(&genesis(), &[]), Err(ReceiptError::Membership));
}

#[test]
fn former_members_cannot_sign_above_the_end_of_their_epoch_once_that_end_is_pinned() {
    let old = [1, 2, 3, 4];
    let end = link(2, 200, &[&old], &[6, 7, 8, 9]).header;
    // The former members' keys are stolen and sign a block behind the end of their epoch.
    let forged = receipt_of(header(2, 250, &old), &old, &[0, 1]);
    assert!(forged.verify(&genesis(), &[]).is_ok(), "without a pin former members are trusted");
    assert!(matches!(
        forged.verify(&genesis(), std::slice::from_ref(&end)),
        Err(ReceiptError::Pin { .. })
    ));
    let honest = receipt_of(header(2, 150, &old), &old, &[0, 1]);
    assert!(honest.verify(&genesis(), std::slice::from_ref(&end)).is_ok());
    // At the pinned height there is one block.
    let twin = receipt_of(header(2, 200, &old), &old, &[0, 1]);
    assert!(twin.verify(&genesis(), &[end]).is_err());
    // A later epoch below a pinned block of an earlier one.
    let later = receipt_of(header(3, 100, &old), &old, &[0, 1]);
    let pin = header(2, 150, &old);
    assert!(matches!(later.verify(&genesis(), &[pin]), Err(ReceiptError::Pin { .. })));
}

#[test]
fn former_members_cannot_pass_a_pin_by_claiming_a_later_epoch() {
    let old = [1, 2, 3, 4];
    let pin = after_two_changes();
    for (epoch, height) in [(7, 950), (8, 950), (7, 850)] {
        let forged = receipt_of(header(epoch, height, &old), &old, &[0, 1]);
        assert!(forged.verify(&genesis(), &[]).is_ok());
        let pinned = forged.verify(&genesis(), std::slice::from_ref(&pin.header));
        assert!(matches!(pinned, Err(ReceiptError::Pin { .. })), "{epoch}, {height}");
    }
}

#[test]
fn a_pinned_receipt_tells_the_members_of_every_height_below_it() {
    let old = [1, 2, 3, 4];
    let pins = [after_two_changes()];
    let against = |receipt: &Receipt| receipt.verify_against(&genesis(), &pins).map(drop);
    // The first members left at height 200.
    for (epoch, height) in [(2, 250), (4, 250), (6, 600)] {
        let forged = receipt_of(header(epoch, height, &old), &old, &[0, 1]);
        assert!(matches!(against(&forged), Err(ReceiptError::Pin { .. })), "{epoch}, {height}");
    }
    // Before they left, they sign a change of members that never happened.
    let strangers = [11, 12, 13, 14];
    let membership = digest_after(&[&old, &strangers]);
    let mut forged =
        receipt_of(BlockHeader { membership, ..header(1, 150, &old) }, &strangers, &[0, 1]);
    forged.epochs = vec![link(0, 100, &[&old], &strangers)];
    assert!(forged.verify(&genesis(), &[]).is_ok());
    assert!(matches!(against(&forged), Err(ReceiptError::Pin { .. })));

    let second = [1, 7, 8, 5];
    let membership = digest_after(&[&old, &second]);
    let mut between =
        receipt_of(BlockHeader { membership, ..header(4, 250, &old) }, &second, &[0, 1]);
    between.epochs = pins[0].epochs[..1].to_vec();
    for honest in [plain(), between, after_two_changes()] {
        assert_eq!(against(&honest), Ok(()));
        assert!(pins[0].verify_against(&genesis(), &[honest]).is_ok());
    }
}

#[test]
fn former_members_cannot_date_a_block_after_a_pin_or_before_their_own_epoch() {
    let old = [1, 2, 3, 4];
    let pins = [after_two_changes()];
    let dated = |epoch, height, ms| {
        let timestamp = Timestamp(pins[0].header.timestamp.0.saturating_add_signed(ms));
        BlockHeader { timestamp, ..header(epoch, height, &old) }
    };
    let against = |header| receipt_of(header, &old, &[0, 1]).verify_against(&genesis(), &pins);
    assert!(against(dated(1, 150, 0)).is_ok() && against(dated(1, 150, -1)).is_ok());
    assert!(matches!(against(dated(1, 150, 1)), Err(ReceiptError::Pin { .. })));

    let header = BlockHeader { membership: pins[0].header.membership, ..dated(7, 900, -1) };
    let mut backdated = receipt_of(header, &[6, 7, 8, 5], &[0, 2]);
    backdated.epochs.clone_from(&pins[0].epochs);
    let refusal = backdated.verify(&genesis(), &[]);
    assert!(matches!(refusal, Err(ReceiptError::Header(ChainError::OutsideEpoch { .. }))));
}

#[test]
fn a_pin_tells_where_the_signers_of_an_earlier_receipt_were_replaced() {
    let (early, late) = (plain(), after_two_changes());
    let [early, late] = [early, late].map(AnyReceipt::Attested);
    assert_eq!(early.signers_replaced_at(&late).map(|end| end.height), Some(Sequence(200)));
    assert_eq!(late.signers_replaced_at(&late), None);
    assert_eq!(late.signers_replaced_at(&early), None);
}

#[test]
fn a_receipt_above_a_pin_must_contain_the_changes_of_members_below_the_pin() {
    let old = [1, 2, 3, 4];
    let forged = receipt_of(header(99, 5_000, &old), &old, &[0, 1]);
    let pinned = forged.verify_against(&genesis(), &[after_two_changes()]);
    assert!(matches!(pinned, Err(ReceiptError::Pin { .. })), "{pinned:?}");
}

#[test]
fn a_receipt_of_governance_has_version_2_and_says_what_was_decided() {
    use crate::governance::{Motion, Operation, Reply};
    let motion = Motion::RemoveReplica { replica: ReplicaId(3), concentrates: false };
    let asked = Operation::Propose { motion, evidence: Vec::new() };
    let reply = Reply::Voted { proposal: Digest::ZERO, votes: 3, quorum: 3 };
    let seeds = [1, 2, 3, 4];
    let receipt =
        receipt_with((asked.encode(), reply.encode()), header(1, 9, &seeds), &seeds, &[0, 1]);
    let json = receipt.to_json();
    for words in ["version 2", "propose to remove replica 3", "has passed with 3 of 3"] {
        assert!(json.contains(words), "{json}");
    }
    assert!(Receipt::from_json(&json).unwrap().verify(&genesis(), &[]).is_ok());
    let altered = [
        json.replace("replica 3", "replica 2"),
        json.replace("version 2", "version 1"),
        plain().to_json().replace("version 1\"", "version 2\""),
    ];
    for text in altered {
        assert!(
            matches!(Receipt::from_json(&text), Err(ReceiptError::NotCanonical { .. })),
            "{text}"
        );
    }
}

#[test]
fn a_receipt_of_a_call_has_version_2_unless_an_earlier_release_took_it_for_a_transaction() {
    use crate::kv::call::{Call, OpResult, Put, PutResult, Reply, Response, Revision};
    use crate::outcome::Refusal;
    use serde_json::{Value, json};
    let (seeds, call) = ([1, 2, 3, 4], Call::from(Put::new("colour", "red")).encode());
    let text = |answer| {
        let receipt = receipt_with((call.clone(), answer), header(0, 7, &seeds), &seeds, &[0, 2]);
        serde_json::from_str::<Value>(&receipt.to_json()).unwrap()
    };
    let is_read = |text: &Value| Receipt::from_json(&text.to_string()).is_ok();
    let as_version_1 = |mut text: Value, answered: &str| {
        let asked = format!("{} bytes that are no transaction", call.len());
        text["format"] = json!("conclave receipt, version 1");
        text["reading"] = json!({ "asked": [asked], "answered": [answered] });
        text
    };

    let response = Response::Op(OpResult::Put(PutResult { version: 1, previous: None }));
    let reply = Reply::encode(&Ok(Reply { revision: Revision(5), response }));
    let executed = text(reply.clone());
    let answered = ["executed, at revision 5", "put: version 1"];
    assert_eq!(executed["format"], "conclave receipt, version 2");
    assert_eq!(executed["reading"]["asked"], json!(["put \"colour\" = \"red\""]));
    assert_eq!(executed["reading"]["answered"], json!(answered));
    assert!(is_read(&executed));
    let unread = format!("executed, with {} bytes of answer", reply.len());
    assert!(!is_read(&as_version_1(executed, &unread)));

    let refusal = Refusal::Malformed("the operations are no transaction".to_owned());
    let refused = text(wire::encode(&Answer::Refused(refusal.clone())));
    assert!(is_read(&refused));
    assert!(is_read(&as_version_1(refused, &format!("refused: {refusal}"))));
}

#[test]
fn a_block_next_to_a_pinned_one_must_be_its_parent_or_its_child() {
    let mut child = header(0, 43, &[1, 2, 3, 4]);
    assert!(plain().verify(&genesis(), std::slice::from_ref(&child)).is_err());
    child.parent = plain().header.hash();
    assert!(plain().verify(&genesis(), &[child]).is_ok());
}

#[test]
fn a_receipt_of_an_opened_session_reads_back() {
    let mut receipt = plain();
    let body = RequestBody::OpenSession { opened: 4, close: Some(SessionId(4)), nonce: [3; 16] };
    let request = Request { client: key(99).public(), body };
    receipt.request = SignedRequest::sign(&request, &key(99), &genesis().cluster());
    assert_eq!(Receipt::from_json(&receipt.to_json()), Ok(receipt));
}

/// A receipt as the first release wrote it.
const FIRST_RELEASE: &str = include_str!("tests/first_release.json");

#[test]
fn a_receipt_of_the_first_release_is_accepted_with_any_version_of_unicode() {
    let receipt = Receipt::from_json(FIRST_RELEASE).unwrap();
    assert_eq!(receipt, many_scripts());
    assert!(receipt.verify(&genesis(), &[]).is_ok());
    // A build whose tables knew fewer characters, or more, wrote these.
    for (shown, other) in [("\u{1f7e5}", "\\\\u{1f7e5}"), ("\\\\u{378}", "\u{378}")] {
        assert!(FIRST_RELEASE.contains(shown), "{shown}");
        assert!(Receipt::from_json(&FIRST_RELEASE.replacen(shown, other, 1)).is_ok(), "{other}");
    }
}

#[test]
fn the_text_of_a_receipt_is_escaped_as_in_the_first_release_and_is_unambiguous() {
    let json = many_scripts().to_json();
    let (key, value) = ("\u{8272}", "e\u{301} \u{202e}der\u{a0}\u{feff}\u{7f}\u{0}\u{378}\u{e000}");
    for text in
        ["\u{10d}erven\u{e1} \u{1f7e5}\u{2026} it's \"red\"\t\\u{e9}", key, value, "\u{301}"]
    {
        let line =
            super::reading::with_characters(&format!("\"{}\"", super::quoting::escaped(text)));
        assert_eq!(line, format!("{text:?}"), "as the first release wrote it");
    }
    assert!(
        json.contains(&serde_json::to_string(&format!("put {key:?} = {value:?}")).unwrap()),
        "{json}"
    );
    assert_eq!(Receipt::from_json(&json), Ok(many_scripts()));
    let forged = [
        // Another character, a text turned around, and a character in place of six that only look like its number.
        ("\u{e1}", "\u{e0}"),
        ("\\\\u{202e}", "\u{202e}"),
        ("\\\\\\\\u{e9}", "\\\\\u{e9}"),
    ];
    for (written, other) in forged {
        assert!(json.contains(written), "{written}");
        let refused = Receipt::from_json(&json.replacen(written, other, 1));
        assert!(matches!(refused, Err(ReceiptError::NotCanonical { line: 3 })), "{other}");
    }
}

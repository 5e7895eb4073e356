use super::*;
use crate::applications::{Deployment, Deployments, Write};
use crate::governance::{Denial, Motion};
use crate::kv::call::{
    Call, Entry, KeyRange, LeaseCall, LeaseId, OpResult, Put, Range, RangeResult, Response,
    Revision, Txn,
};
use crate::kv::{Operation, OperationResult, Transaction};
use crate::types::{ClientId, ReplicaId, Timestamp};
use conclave_crypto::digest::Digest;
use data_encoding::HEXLOWER;
use serde_json::Value;
use std::collections::BTreeMap;

fn account(operations: &[u8], result: &[u8]) -> Account {
    let (session, number, acknowledged) = (SessionId(1), RequestNumber(2), RequestNumber(1));
    let body =
        RequestBody::Submit { session, number, acknowledged, operations: operations.to_vec() };
    Account::new(&body, &Outcome::Executed(result.to_vec()))
}

fn call(application: &str, json: &str) -> Vec<u8> {
    applications::Request { kind: RequestKind::Call, application, json }.encode()
}

fn transaction(operation: Operation, result: OperationResult) -> [Vec<u8>; 2] {
    let answer = kv::Answer::Done { succeeded: true, results: vec![result] };
    [
        wire::encode(&Transaction { then: vec![operation], ..Transaction::default() }),
        wire::encode(&answer),
    ]
}

/// A request and a result of each kind.
fn samples() -> Vec<[Vec<u8>; 2]> {
    let reply =
        |response| call::Reply::encode(&Ok(call::Reply { revision: Revision(7), response }));
    let range = Range::new(KeyRange::prefix("debts/"));
    let entries = vec![Entry { key: b"debts/a".to_vec(), ..Entry::default() }];
    let found = OpResult::Range(RangeResult { entries, more: false, count: 1 });
    let txn = Txn {
        then: vec![Put::new("a", "b").into()],
        otherwise: vec![range.clone().into()],
        ..Txn::default()
    };
    let motion = Motion::SetOrganization {
        name: "acme".into(),
        prefixes: Some(vec![b"acme/".to_vec()]),
        quota: None,
        owner: None,
    };
    let deployment = || Deployment { prefix: "a/".into(), version: Some(1), suspended: false };
    let deployments = Deployments([("a".into(), deployment()), ("B".into(), deployment())].into());
    let setup = extended::Motion::Configure { application: "a".into(), setup: "{}".into() };
    let proposal = governance::Proposal {
        id: Digest::ZERO,
        motion: (&setup).into(),
        proposer: ClientId::from_bytes([1; 32]),
        approvals: [].into(),
        has_evidence: false,
        expires: Timestamp(7),
    };
    let closed =
        vec![governance::Closed { proposal, closing: governance::Closing::Void, at: Timestamp(1) }];
    let proposals = extended::Proposals { open: Vec::new(), closed };
    let event_prefixes = governance::EventPrefixes([("a".into(), "a.events/".into())].into());
    let writes = vec![Write { key: b"bank/a".to_vec(), put: Some((2, b"70".to_vec().into())) }];
    vec![
        transaction(
            Operation::Range {
                from: b"debts/".to_vec(),
                to: Some(b"debts/0".to_vec().into()),
                limit: 3,
            },
            OperationResult::Range { entries: Vec::new(), more: false },
        ),
        [Call::from(range).encode(), reply(Response::Op(found))],
        [
            Call::from(txn).encode(),
            call::Reply::encode(&Err(call::CallError::LeaseNotFound(LeaseId(u64::MAX)))),
        ],
        [Call::Lease(LeaseCall::Renew(vec![LeaseId(9)])).encode(), reply(Response::Compacted)],
        [Vote { voters: Digest::ZERO, leases: Vec::new() }.encode(), Vec::new()],
        [
            governance::Operation::Propose { motion, evidence: vec![0xff] }.encode(),
            governance::Reply::Denied(Denial::NotOwnerOf(ReplicaId(2))).encode(),
        ],
        [
            governance::Operation::ListApplications.encode(),
            governance::Reply::Applications(deployments).encode(),
        ],
        [
            extended::Operation::Propose(setup).encode(),
            governance::Reply::Voted { proposal: Digest::ZERO, votes: 1, quorum: 3 }.encode(),
        ],
        [
            extended::Operation::ListProposals.encode(),
            extended::Reply::Proposals(proposals).encode(),
        ],
        [
            extended::Operation::ListEventPrefixes.encode(),
            extended::Reply::EventPrefixes(event_prefixes).encode(),
        ],
        [
            call("bank#7", r#"{"to":"x"}"#),
            applications::Answer { writes, reply: Ok("1.0".into()) }.encode(),
        ],
    ]
}

/// The bytes with each one changed, removed or doubled. The changes include what a text could use to pass for structure.
fn variations(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..bytes.len()).flat_map(move |at| {
        let changes = b"\0\x01\x02\x03\x04\n \"#',:A\\}\x7f\x80\xff".iter().map(|byte| vec![*byte]);
        let changes = changes.chain([vec![], vec![bytes[at]; 2], vec![bytes[at] ^ 1]]);
        changes.map(move |middle| [&bytes[..at], &middle, &bytes[at + 1..]].concat())
    })
}

#[test]
fn two_requests_or_results_that_differ_are_never_shown_alike() {
    let mut shown = BTreeMap::new();
    for [operations, result] in samples() {
        let requests = variations(&operations).map(|it| [it, result.clone()]);
        for pair in requests.chain(variations(&result).map(|it| [operations.clone(), it])) {
            let account = account(&pair[0], &pair[1]);
            let outline = account.outline(usize::MAX);
            assert!(outline.chars().all(|it| it == '\n' || !it.is_control()), "{outline}");
            for text in [account.json().to_owned(), outline] {
                assert_eq!(
                    *shown.entry(text.clone()).or_insert_with(|| pair.clone()),
                    pair,
                    "{text}"
                );
            }
        }
    }
    let decoded = shown.keys().filter(|it| !it.contains("Undecoded")).count();
    assert!(decoded > 5_000, "only {decoded} variations decode");
}

#[test]
fn a_read_is_shown_with_its_end_and_its_limit() {
    let [operations, result] = &samples()[0];
    assert_eq!(
        account(operations, result).outline(usize::MAX),
        r#"outcome: "executed"
request: Transaction
  compares: []
  then: [Range {from: "debts/", to: "debts/0", limit: 3}]
  otherwise: []
result: Transaction Done {succeeded: true, results: [Range {entries: [], more: false}]}
session: {id: 1, number: 2, acknowledged: 1}
"#
    );
}

#[test]
fn a_refused_call_has_its_input_apart_from_its_key_and_says_that_it_was_refused() {
    let refusal = applications::Answer::from(Failure::Refused("no".into())).encode();
    let account = account(&call("bank#pay \u{202e}7", r#"{"cancel":9}"#), &refusal);
    let sentence = "This request was refused: the application refused: \"no\".\n";
    assert!(!account.is_executed() && account.outline(6).starts_with(sentence));
    let request =
        r#"Call {application: "bank", input: '{"canc'…, idempotency_key: "pay \u{202e}7"}"#;
    assert!(account.outline(6).contains(request), "{}", account.outline(6));
    assert!(
        account
            .json()
            .starts_with(r#"{"outcome":"refused","request":{"Call":{"application":"bank","#)
    );
}

#[test]
fn a_long_reason_for_a_refusal_is_cut_like_any_text() {
    let refusal = applications::Answer::from(Failure::Refused("no".repeat(500))).encode();
    let outline = account(&call("bank", "{}"), &refusal).outline(200);
    assert!(
        outline.lines().next().is_some_and(|it| it.len() < 250 && it.ends_with("…")),
        "{outline}"
    );
}

#[test]
fn javascript_rounds_no_number_and_bytes_that_are_not_text_stay_whole() {
    let shown = |version| {
        let put = Operation::Put { key: vec![0xff], value: Vec::new() };
        let [operations, result] = transaction(put, OperationResult::Put { version });
        account(&operations, &result).json().to_owned()
    };
    assert!(shown((1 << 53) - 1).contains(r#"{"version":9007199254740991}"#));
    assert!(shown(1 << 53).contains(r#"{"version":"9007199254740992"}"#));
    assert!(shown(1).contains(r#"{"key":{"base64":"/w=="},"value":""}"#));
}

#[test]
fn the_accounts_are_those_of_the_python_verifier() {
    let vectors: Vec<Value> =
        serde_json::from_str(include_str!("../../../../../tests/vectors/accounts.json")).unwrap();
    assert!(vectors.len() > 100);
    for vector in vectors {
        let bytes = |name| HEXLOWER.decode(vector[name].as_str().unwrap().as_bytes()).unwrap();
        let body = wire::decode(&bytes("body"), wire::FRAME_BYTES_MAX).unwrap();
        let outcome = wire::decode(&bytes("result"), wire::FRAME_BYTES_MAX).unwrap();
        let account: Value = serde_json::from_str(Account::new(&body, &outcome).json()).unwrap();
        assert_eq!(account, vector["account"]);
    }
}

#[test]
fn letters_that_look_like_spaces_are_escaped() {
    assert_eq!(quoted("a\u{3164}\u{2800}\u{a0}'é"), r#""a\u{3164}\u{2800}\u{a0}'é""#);
}

#[test]
fn a_combining_mark_is_shown_on_a_letter_and_escaped_elsewhere() {
    for word in ["भुगतान", "ज़्यादा", "ชำระเงินที่นี่", "مُحَمَّد", "שָׁלוֹם", "Vie\u{323}\u{302}t", "பணம்"]
    {
        assert_eq!(quoted(word), format!("\"{word}\""));
    }
    let pile = format!("a{}", "\u{301}".repeat(6));
    for text in [
        "\u{301}",
        "1\u{338}",
        "a \u{301}",
        "a\u{fe0f}",
        "a\u{200c}",
        "a\u{34f}",
        "a\u{e0041}",
        &pile,
    ] {
        assert_eq!(quoted(text).matches("\\u{").count(), 1, "{text:?}");
    }
}

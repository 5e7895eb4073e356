//! Tests of histories, blocks and receipts with replicas that lie about them.

#![allow(clippy::unwrap_used, reason = "a test's fixture fails by panicking")]

use crate::command::{json, run, stderr};
use crate::sequencer::{Mode, Sequencer};

use conclave_client::Client;
use conclave_client::browse::{Browser, HistoryOptions};
use conclave_crypto::signature::Signature;
use conclave_protocol::frames::browse_wire::{BlockEntry, PageEnd, Query, Reply, Unavailable};
use conclave_protocol::kv::{Operation, Transaction};
use conclave_protocol::message::{SignedRequest, result_leaf};
use conclave_protocol::types::ReplicaId;
use serde_json::{Value, json};
use std::sync::{Arc, OnceLock};

/// The values of the key `k` in its present life, the newest first.
const VALUES: [&str; 4] = ["four", "three", "two", "one"];

/// Orders blocks of transactions on the key `k`, in which each word puts a value, `-` deletes and `?` reads.
fn write(cluster: &Sequencer, blocks: &[&[&str]]) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        client.get(b"k").await.unwrap();
        for block in blocks {
            cluster.gather(block.len());
            let mut sent = tokio::task::JoinSet::new();
            for words in *block {
                let (client, transaction) = (client.clone(), transaction(words));
                sent.spawn(async move { client.transact(&transaction).await.unwrap() });
            }
            sent.join_all().await;
        }
        client.close().await;
    });
}

fn transaction(words: &str) -> Transaction {
    let then = words.split(' ').map(|word| match word {
        "-" => Operation::Delete { key: "k".into() },
        "?" => Operation::Get { key: "k".into() },
        value => Operation::Put { key: "k".into(), value: value.into() },
    });
    Transaction { then: then.collect(), ..Transaction::default() }
}

/// A key with two earlier lives, the second of them in the block that creates the present one.
fn cluster() -> Sequencer {
    let cluster = Sequencer::start([Mode::Correct; 4]);
    write(&cluster, &[&["a b"], &["-"], &["c", "- one"], &["two"], &["?", "three"], &["four"]]);
    cluster
}

/// Lets the first replica that gets a query of this kind lie in its replies to all of them. Returns that replica.
fn first_asked_lies(
    cluster: &Sequencer,
    is_meant: fn(&Query) -> bool,
    lie: fn(&mut Vec<BlockEntry>),
) -> Arc<OnceLock<ReplicaId>> {
    let liar = Arc::new(OnceLock::new());
    let chosen = Arc::clone(&liar);
    cluster.lie(move |id, query, reply| {
        if is_meant(query)
            && *chosen.get_or_init(|| id) == id
            && let Reply::Changes { entries, .. } | Reply::Block { entries, .. } = reply
        {
            lie(entries);
        }
    });
    liar
}

fn is_present_life(query: &Query) -> bool {
    matches!(query, Query::Changes { earlier_lives: false, .. })
}

fn is_block(query: &Query) -> bool {
    matches!(query, Query::Block { .. })
}

fn values(changes: &Value) -> Vec<&str> {
    let changes = changes.as_array().unwrap().iter();
    changes.map(|change| change["value"].as_str().unwrap_or("-")).collect()
}

/// Replaces the last bytes of an entry's value; the request stays well formed.
fn change_value(entry: &mut BlockEntry) {
    let mut bytes = entry.request.bytes().to_vec();
    let at = bytes.len() - 9;
    bytes[at] ^= 1;
    entry.request = SignedRequest::from_parts(bytes, entry.request.signature()).unwrap();
}

#[test]
fn a_history_lists_every_life_of_a_key_and_adds_only_its_read_to_the_ledger() {
    let cluster = cluster();
    let before = cluster.requests();
    let history = json(&run(&cluster, &["history", "k", "--deleted", "-w", "json"]));
    assert_eq!(cluster.requests(), before + 2, "a session and a read");
    assert_eq!(values(&history["versions"]), VALUES);
    assert_eq!((&history["complete"], &history["mark"]), (&json!(true), &json!("proven")));
    assert_eq!(values(&history["earlier"]["changes"]), ["-", "c", "-", "b", "a"]);
    assert_eq!((&history["earlier"]["mark"], &history["suspects"]), (&json!("agreed"), &json!([])));
    let output = run(&cluster, &["history", "k", "--limit", "2", "-w", "json"]);
    assert_eq!(values(&json(&output)["versions"]), VALUES[..2]);
    assert_eq!((output.status.code(), &json(&output)["complete"]), (Some(0), &json!(false)));
}

#[test]
fn a_replica_that_omits_or_invents_a_version_is_named_and_another_one_is_asked() {
    type Case = (fn(&Query) -> bool, fn(&mut Vec<BlockEntry>), &'static str);
    let cases: [Case; 9] = [
        (is_present_life, |entries| drop(entries.remove(0)), "left out version 4"),
        (is_present_life, |entries| drop(entries.remove(1)), "left out version 3"),
        (is_present_life, |entries| drop(entries.remove(2)), "left out version 2"),
        (is_present_life, Vec::clear, "left out version 4"),
        (is_present_life, |entries| entries.swap(1, 2), "left out version 3"),
        (is_present_life, |entries| entries[1] = entries[0].clone(), "left out version 3"),
        (is_present_life, |entries| change_value(&mut entries[1]), "invented a transaction"),
        (
            is_block,
            |entries| entries.retain(|entry| entry.path.index > 0),
            "left out a transaction",
        ),
        (is_block, |entries| change_value(&mut entries[1]), "invented a transaction"),
    ];
    let cluster = cluster();
    for (is_meant, lie, fault) in cases {
        let liar = first_asked_lies(&cluster, is_meant, lie);
        let output = run(&cluster, &["history", "k", "-w", "json"]);
        let (history, liar) = (json(&output), liar.get().unwrap().0);
        assert_eq!(values(&history["versions"]), VALUES, "{fault}");
        assert_eq!((output.status.code(), &history["mark"]), (Some(0), &json!("proven")));
        assert_eq!(history["suspects"].as_array().unwrap().len(), 1, "{fault}: {history}");
        assert_eq!(history["suspects"][0]["replica"], liar);
        assert!(stderr(&output).contains(fault), "{fault}: {}", stderr(&output));
    }
}

#[test]
fn a_creating_block_that_is_cut_short_does_not_pass_off_an_earlier_life_as_the_present_one() {
    let cluster = cluster();
    first_asked_lies(&cluster, is_block, |entries| entries.retain(|entry| entry.path.index == 0));
    assert_eq!(values(&json(&run(&cluster, &["history", "k", "-w", "json"]))["versions"]), VALUES);
}

#[test]
fn a_version_with_a_header_that_its_liar_made_up_is_not_accepted() {
    let cluster = cluster();
    let (mut liar, mut forged) = (None, None);
    cluster.lie(move |id, query, reply| {
        if is_present_life(query)
            && *liar.get_or_insert(id) == id
            && let Reply::Changes { entries, .. } = reply
        {
            let entry = &mut entries[0];
            change_value(entry);
            let leaf = result_leaf(&entry.request.digest(), &entry.result);
            forged = Some((entry.height, entry.path.root_of(leaf).unwrap()));
        } else if let (Some((height, root)), Reply::Attest(headers)) = (forged, reply)
            && liar == Some(id)
        {
            let headers = headers.iter_mut().filter(|(header, _)| header.height == height);
            headers.for_each(|(header, _)| header.results_root = root);
        }
    });
    let history = json(&run(&cluster, &["history", "k", "-w", "json"]));
    assert_eq!(values(&history["versions"]), VALUES);
    assert_eq!(history["suspects"].as_array().unwrap().len(), 1, "{history}");
}

#[test]
fn one_replica_cannot_hide_the_end_of_an_earlier_life() {
    let cluster = cluster();
    let is_earlier = |query: &Query| matches!(query, Query::Changes { earlier_lives: true, .. });
    first_asked_lies(&cluster, is_earlier, |entries| entries.truncate(1));
    let history = json(&run(&cluster, &["history", "k", "--deleted", "-w", "json"]));
    assert_eq!(values(&history["earlier"]["changes"]), ["-", "c", "-", "b", "a"]);
}

#[test]
fn versions_that_no_replica_supplies_are_named_and_the_command_fails() {
    let cluster = cluster();
    cluster.lie(|_, _, reply| {
        if let Reply::Changes { entries, end } = reply {
            entries.retain(|entry| entry.request.bytes().windows(4).any(|it| it == b"four"));
            *end = PageEnd::Unavailable(Unavailable::NotIndexed);
        }
    });
    let output = run(&cluster, &["history", "k", "-w", "json"]);
    assert_eq!((output.status.code(), &json(&output)["missing"]["newest"]), (Some(1), &json!(3)));
    let message = "versions 1 to 3 are missing: each of replicas 0, 1, 2, 3 has not indexed its older blocks yet";
    let json = json!({"error": "other", "exit_code": 1, "message": message});
    assert_eq!(stderr(&output), format!("error: {message}\n{json}\n"));
}

#[test]
fn attestations_that_do_not_verify_prove_nothing_and_make_no_receipt() {
    let cluster = cluster();
    cluster.lie(|id, _, reply| {
        if let Reply::Attest(headers) = reply
            && id.0 > 0
        {
            headers.iter_mut().for_each(|(_, signature)| *signature = Signature::from([1; 64]));
        }
    });
    assert_eq!(json(&run(&cluster, &["history", "k", "-w", "json"]))["mark"], "agreed");
    let output = run(&cluster, &["receipt", "get", "k", "--out", "-"]);
    assert_eq!((output.status.code(), output.stdout.len()), (Some(2), 0), "{}", stderr(&output));
}

#[test]
fn a_block_without_a_valid_certificate_is_not_shown() {
    // These replicas agree without a protocol, so they have no certificates.
    let output = run(&cluster(), &["block", "3"]);
    assert!(stderr(&output).contains("forged the certificate of block 3"), "{}", stderr(&output));
}

#[test]
fn a_history_includes_the_changes_that_share_a_block_with_its_read() {
    for (words, version) in [("six", 6), ("- new", 1), ("-", 0)] {
        let cluster = cluster();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let history = runtime.block_on(async {
            let client = Client::connect(cluster.home(0)).unwrap();
            client.put(b"k", b"five").await.unwrap();
            let mut browser = Browser::open(&client).await.unwrap();
            cluster.gather(2);
            // The history's read is sent first.
            let (transaction, options) = (transaction(words), HistoryOptions::default());
            let (history, _) =
                tokio::join!(browser.history(b"k", options), client.transact(&transaction));
            history.unwrap()
        });
        assert_eq!((history.version, history.current.len() as u64), (version, version), "{words}");
    }
}

//! Tests of the client with replicas that answer correctly, are silent, or are absent.

use crate::sequencer;

use conclave_client::{Client, ClientError, Swapped};
use conclave_config::ExitCode;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::kv::{Operation, Transaction};
use conclave_protocol::message::RequestBody;
use conclave_protocol::receipt::Receipt;
use conclave_protocol::types::SessionId;
use sequencer::{Mode, Sequencer};
use std::time::Duration;

const CORRECT: [Mode; 4] = [Mode::Correct; 4];

fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime")
        .block_on(future)
}

/// These replicas serve no read, so any read of the seals would be ordered.
#[test]
fn a_put_asks_for_the_seals_only_if_no_quorum_announces_them() {
    for (silent, requests) in [(0, 2), (1, 2), (2, 3)] {
        let mut modes = CORRECT;
        modes[4 - silent..].fill(Mode::Rejoining);
        let cluster = Sequencer::start(modes);
        run(async {
            let client = Client::connect(cluster.home(0)).unwrap();
            client.put(b"k", b"v").await.unwrap();
            client.close().await;
        });
        assert_eq!(cluster.requests(), requests, "with {silent} that announce nothing");
    }
}

#[test]
fn a_client_puts_reads_swaps_lists_and_deletes_keys() {
    let cluster = Sequencer::start(CORRECT);
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        assert_eq!(client.put(b"a/1", b"x").await.unwrap().0, 1);
        assert_eq!(client.put(b"a/1", b"y").await.unwrap().0, 2);
        let (found, read) = client.get(b"a/1").await.unwrap();
        let found = found.unwrap();
        assert_eq!((found.value.as_slice(), found.version), (&b"y"[..], 2));
        assert!(read.height > found.mod_revision);
        assert_eq!(client.get(b"a/2").await.unwrap().0, None);
        let (swapped, _) = client.compare_and_swap(b"a/1", Some(b"no"), b"z").await.unwrap();
        assert!(matches!(swapped, Swapped::No(Some(entry)) if entry.value == b"y"));
        let (swapped, _) = client.compare_and_swap(b"a/1", Some(b"y"), b"z").await.unwrap();
        assert_eq!(swapped, Swapped::Yes);
        let (swapped, _) = client.compare_and_swap(b"a/2", None, b"new").await.unwrap();
        assert_eq!(swapped, Swapped::Yes);
        let (entries, more, _) = client.prefixed(b"a/", 0).await.unwrap();
        assert_eq!((entries.len(), more), (2, false));
        assert!(client.delete(b"a/1").await.unwrap().0);
        assert!(!client.delete(b"a/1").await.unwrap().0);
        client.close().await;
    });
}

#[test]
fn a_read_that_large_reads_crowd_out_of_its_block_is_repeated() {
    let cluster = Sequencer::start([Mode::Correct, Mode::Correct, Mode::Absent, Mode::Absent]);
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        let client = client.with_timeout(Duration::from_secs(300));
        client.put(b"large", &vec![7; 1_000_000]).await.unwrap();
        let reading = |times| Transaction {
            then: vec![Operation::Get { key: b"large".to_vec() }; times],
            ..Transaction::get("large")
        };
        let before = cluster.requests();
        let refused = client.transact(&reading(5)).await.unwrap_err();
        assert!(matches!(refused, ClientError::Refused(_)), "{refused}");
        assert_eq!(cluster.requests(), before + 1, "it is too large in any block");

        // A block has capacity for the results of sixteen of these.
        cluster.gather(18);
        let mut callers = tokio::task::JoinSet::new();
        for _ in 0..18 {
            let (client, transaction) = (client.clone(), reading(4));
            callers.spawn(async move { client.transact(&transaction).await.unwrap().height });
        }
        let heights = callers.join_all().await;
        let first = heights.iter().min().unwrap();
        assert_eq!(heights.iter().filter(|height| *height > first).count(), 2);
    });
}

#[test]
fn many_callers_share_one_session_and_all_are_answered_once() {
    let cluster = Sequencer::start(CORRECT);
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        // A slow machine may take longer for so many requests than the default timeout.
        let client = client.with_timeout(Duration::from_secs(300));
        let mut callers = tokio::task::JoinSet::new();
        // More than the window holds.
        for caller in 0..1500u32 {
            let client = client.clone();
            callers.spawn(async move {
                client.put(format!("k{caller}").as_bytes(), b"v").await.unwrap().0
            });
        }
        assert!(callers.join_all().await.into_iter().all(|version| version == 1));
        client.close().await;
    });
    // One OpenSession and every put.
    assert_eq!(cluster.requests(), 1501);
}

#[test]
fn an_absent_replica_or_a_silent_primary_only_costs_time() {
    for modes in [
        [Mode::Correct, Mode::Correct, Mode::Correct, Mode::Absent],
        [Mode::Silent, Mode::Correct, Mode::Correct, Mode::Correct],
    ] {
        let cluster = Sequencer::start(modes);
        run(async {
            let client = Client::connect(cluster.home(0)).unwrap();
            for key in 0..20u8 {
                client.put(&[key], b"v").await.unwrap();
            }
            client.close().await;
        });
    }
}

#[test]
fn a_client_may_wait_for_ever() {
    let cluster = Sequencer::start(CORRECT);
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap().with_timeout(Duration::MAX);
        client.put(b"k", b"v").await.unwrap();
        assert_eq!(client.get(b"k").await.unwrap().0.unwrap().value, b"v");
        assert_eq!(client.status(Duration::MAX).await.unwrap().len(), 4);
        client.close().await;
    });
}

#[test]
fn an_unreachable_cluster_is_not_reported_as_a_busy_home() {
    let cluster = Sequencer::start([Mode::Absent; 4]);
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        let patient = client.clone().with_timeout(Duration::from_secs(60));
        let first = tokio::spawn(async move { patient.put(b"k", b"v").await });
        tokio::task::yield_now().await;
        let error = client.with_timeout(Duration::from_millis(300)).put(b"k", b"w").await;
        assert_eq!(error.unwrap_err().exit_code(), ExitCode::Unreachable);
        first.abort();
    });
}

#[test]
fn too_few_replicas_are_reported_with_who_answered_and_what_is_unknown() {
    let cluster = Sequencer::start([Mode::Correct, Mode::Absent, Mode::Absent, Mode::Absent]);
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        let client = client.with_timeout(Duration::from_secs(3));
        // No session could be opened, so nothing can have taken effect.
        let error = client.put(b"k", b"v").await.unwrap_err();
        assert!(!error.is_unknown(), "{error}");
        assert_eq!(error.exit_code(), ExitCode::Unreachable);
        let text = error.to_string();
        assert!(text.starts_with("cannot reach enough replicas: 1 of 4 replied"), "{text}");
    });
    let cluster = Sequencer::start(CORRECT);
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        client.put(b"k", b"v").await.unwrap();
        let client = client.with_timeout(Duration::from_millis(300));
        (0..4).for_each(|replica| cluster.set_mode(replica, Mode::Silent));
        assert!(client.put(b"k", b"w").await.unwrap_err().is_unknown());
        assert!(!client.get(b"k").await.unwrap_err().is_unknown());
    });
}

#[test]
fn a_write_that_is_under_way_when_its_client_is_closed_may_have_taken_effect() {
    let cluster = Sequencer::start(CORRECT);
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        client.put(b"k", b"v").await.unwrap();
        (0..4).for_each(|replica| cluster.set_mode(replica, Mode::Silent));
        let close = async {
            // The session is open, so the client sends the request at once.
            tokio::time::sleep(Duration::from_secs(1)).await;
            client.close().await;
        };
        let (put, get, ()) = tokio::join!(client.put(b"k", b"w"), client.get(b"k"), close);
        assert!(put.unwrap_err().is_unknown());
        assert!(!get.unwrap_err().is_unknown());
    });
}

#[test]
fn a_put_without_an_answer_is_sent_until_it_is_answered_and_runs_once() {
    let cluster = Sequencer::start(CORRECT);
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        client.put(b"k", b"v").await.unwrap();
        (0..4).for_each(|replica| cluster.set_mode(replica, Mode::Silent));
        let waiting = tokio::spawn({
            let client = client.clone();
            async move { client.put(b"k", b"w").await }
        });
        tokio::time::sleep(Duration::from_millis(100)).await;
        (1..4).for_each(|replica| cluster.set_mode(replica, Mode::Correct));
        assert_eq!(waiting.await.unwrap().unwrap().0, 2);
        client.close().await;
    });
}

#[test]
fn every_sixteenth_request_is_copied_to_all_replicas() {
    let cluster = Sequencer::start(CORRECT);
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        for _ in 0..40 {
            client.put(b"k", b"v").await.unwrap();
        }
        // Every 16th request is copied to all replicas. By the 32nd put, the session sends all
        // others to the primary alone.
        let ordered = cluster.ordered();
        let copied = ordered.iter().find(|request| request.key().number.0 == 32);
        let copied = copied.expect("the 32nd put").digest();
        let arrived = async {
            while !cluster.received_by_all(&copied) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let in_time = tokio::time::timeout(Duration::from_secs(30), arrived).await;
        in_time.expect("the copies to arrive");
        client.close().await;
    });
}

#[test]
fn an_unknown_key_is_refused_at_once_with_the_code_for_refusals() {
    let cluster = Sequencer::start(CORRECT);
    run(async {
        let mut home = cluster.home(0);
        home.key = SecretKey::generate();
        let client = Client::connect(home).unwrap();
        let error = client.put(b"k", b"v").await.unwrap_err();
        assert!(matches!(error, ClientError::Rejected { foreign: false, .. }), "{error}");
        assert_eq!(error.exit_code(), ExitCode::Refused);
    });
}

#[test]
fn another_genesis_is_refused_as_foreign() {
    let cluster = Sequencer::start(CORRECT);
    run(async {
        let mut home = cluster.home(0);
        home.cluster = conclave_crypto::digest::Digest::from_bytes([1; 32]);
        let client = Client::connect(home).unwrap();
        let error = client.put(b"k", b"v").await.unwrap_err();
        assert!(matches!(error, ClientError::Rejected { foreign: true, .. }), "{error}");
        assert_eq!(error.exit_code(), ExitCode::InvalidInput);
    });
}

#[test]
fn the_next_process_closes_the_session_of_the_last_and_leaves_living_ones_alone() {
    let cluster = Sequencer::start(CORRECT);
    run(async {
        for _ in 0..2 {
            let client = Client::connect(cluster.home(0)).unwrap();
            client.put(b"k", b"v").await.unwrap();
            client.close().await;
        }
        let first = Client::connect(cluster.home(0)).unwrap();
        let second = Client::connect(cluster.home(0)).unwrap();
        first.put(b"k", b"v").await.unwrap();
        second.put(b"k", b"v").await.unwrap();
        first.put(b"k", b"v").await.unwrap();
    });
    let opened: Vec<_> = cluster
        .ordered()
        .iter()
        .filter_map(|request| match request.request().body {
            RequestBody::OpenSession { opened, close, .. } => Some((opened, close)),
            RequestBody::Submit { .. } => None,
        })
        .collect();
    let closing = |session| Some(SessionId(session));
    assert_eq!(opened, [(0, None), (1, closing(1)), (2, closing(2)), (3, None)]);
}

#[test]
fn a_session_that_was_closed_meanwhile_is_replaced_and_only_writes_report_it() {
    let cluster = Sequencer::start(CORRECT);
    run(async {
        let idle = Client::connect(cluster.home(0)).unwrap();
        idle.put(b"k", b"v").await.unwrap();
        close_from_a_copy_of_the_home(&cluster).await;
        assert_eq!(idle.get(b"k").await.unwrap().0.unwrap().value, b"v");
        close_from_a_copy_of_the_home(&cluster).await;
        let error = idle.put(b"k", b"w").await.unwrap_err();
        assert!(matches!(error, ClientError::SessionClosed), "{error}");
        idle.put(b"k", b"x").await.unwrap();
    });
}

/// The copy takes the running process for one that has ended, and closes its session.
async fn close_from_a_copy_of_the_home(cluster: &Sequencer) {
    let (directory, mut home) = (tempfile::tempdir().expect("a directory"), cluster.home(0));
    let copy = directory.path().join("session.json");
    std::fs::copy(&home.config.session, &copy).expect("a session file");
    home.config.session = copy;
    let client = Client::connect(home).expect("a client");
    client.get(b"k").await.expect("a reply");
    client.close().await;
}

#[test]
fn a_write_succeeds_after_other_processes_have_evicted_its_session() {
    let cluster = Sequencer::start(CORRECT);
    run(async {
        let idle = Client::connect(cluster.home(0)).unwrap();
        idle.put(b"k", b"v").await.unwrap();
        open_as_many_sessions_as_may_be(&cluster).await;
        assert_eq!(idle.put(b"k", b"w").await.unwrap().0, 2);
    });
}

/// Opens 32 sessions with the key of the first client, so that the cluster closes those that were open. Each comes from a
/// home of its own, which knows of no session that it could close.
async fn open_as_many_sessions_as_may_be(cluster: &Sequencer) {
    let directory = tempfile::tempdir().expect("a directory");
    for copy in 0..32 {
        let mut home = cluster.home(0);
        home.config.session = directory.path().join(format!("{copy}.json"));
        let client = Client::connect(home).expect("a client");
        client.get(b"k").await.expect("an answer");
        client.close().await;
    }
}

#[test]
fn a_receipt_proves_what_was_put_to_whoever_has_the_genesis() {
    let cluster = Sequencer::start(CORRECT);
    let text = run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        let (_, committed) = client.put(b"k", b"v").await.unwrap();
        client.close().await;
        String::from_utf8(committed.receipt().unwrap()).unwrap()
    });
    let receipt = Receipt::from_json(&text).unwrap();
    let proven = receipt.verify(&cluster.testnet.genesis, &[]).unwrap();
    assert_eq!(proven.attested_by.len(), 2);
    assert_eq!(proven.request.client, cluster.home(0).key.public());
}

#[test]
fn a_request_that_is_too_large_is_refused_before_it_is_sent() {
    let cluster = Sequencer::start([Mode::Absent; 4]);
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        let error = client.put(b"k", &vec![0; 3 << 20]).await.unwrap_err();
        assert_eq!(error.exit_code(), ExitCode::InvalidInput);
        assert_eq!(error.to_string(), "the value has 3145728 bytes; at most 1048576 are allowed");
    });
}

#[test]
fn a_transaction_of_the_greatest_size_is_taken_and_one_byte_more_is_refused_at_once() {
    let cluster = Sequencer::start(CORRECT);
    let limit = cluster.testnet.genesis.limits.request_bytes_max as usize;
    // Three values, none of which is too long in itself.
    let of_size = |rest: usize| {
        let put = |(key, bytes)| Operation::Put { key: vec![key], value: vec![7; bytes] };
        let then = [(1, 900_000), (2, 900_000), (3, rest)].map(put).to_vec();
        Transaction { then, ..Transaction::default() }
    };
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        client.transact(&of_size(0)).await.unwrap();
        let rest = limit - cluster.ordered().last().unwrap().wire_bytes();
        client.transact(&of_size(rest)).await.unwrap();
        assert_eq!(cluster.ordered().last().unwrap().wire_bytes(), limit);
        let error = client.transact(&of_size(rest + 1)).await.unwrap_err();
        assert!(matches!(error, ClientError::Invalid(_)), "{error}");
    });
}

#[test]
fn replicas_of_the_first_release_answer_beside_those_of_today_and_tell_no_details() {
    let cluster = Sequencer::start(CORRECT);
    run(async {
        let client = Client::connect(cluster.home(0)).unwrap();
        client.put(b"k", b"v").await.unwrap();
        let rows = client.status(Duration::from_secs(20)).await.unwrap();
        assert_eq!(rows.len(), 4);
        for row in rows {
            assert!(row.status.is_ok(), "{row:?}");
            assert!(row.details.is_some(), "{row:?}");
        }
    });
}

#[test]
fn status_has_a_row_for_every_replica_and_a_reason_for_those_that_are_silent() {
    let cluster = Sequencer::start([Mode::Correct, Mode::Correct, Mode::Silent, Mode::Absent]);
    run(async {
        let client = Client::connect(cluster.home(1)).unwrap();
        let rows = client.status(Duration::from_secs(3)).await.unwrap();
        let answered: Vec<bool> = rows.iter().map(|row| row.status.is_ok()).collect();
        assert_eq!(answered, [true, true, false, false]);
        assert!(cluster.ordered().is_empty(), "status needs no session");
    });
}

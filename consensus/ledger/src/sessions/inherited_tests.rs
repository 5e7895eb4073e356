//! Two processes that inherit one session, in every order in which their requests can be executed, copies included.

use super::*;
use crate::fixture::{open_session, submit};
use crate::memory_storage::MemoryStorage;
use crate::overlay::BlockView;
use conclave_protocol::fixture::ADMIN;
use conclave_protocol::kv::Transaction;
use conclave_protocol::message::RequestBody;
use conclave_protocol::rules::Rules;
use conclave_protocol::types::RequestNumber;
use conclave_protocol::version::ClusterVersion;
use std::sync::Arc;

/// Requests in each order that is tried.
const LENGTH: u32 = 5;

/// The requests that can be executed after the session's first process has used number 1, all with one transaction.
fn requests() -> Vec<Arc<SignedRequest>> {
    let put = |number: RequestNumber| {
        submit(ADMIN, (1, number.0, number.0 - 1), &Transaction::put("key", "value"))
    };
    let mut requests =
        vec![open_session(ADMIN, 0, None), put(RequestNumber(1)), open_session(ADMIN, 1, Some(1))];
    for salt in [1 << 20, 2 << 20] {
        requests.extend([2, 3].map(|number| put(RequestNumber(number).salted(salt))));
    }
    requests
}

/// Executes the requests in this order. Returns the admissions of each salted one.
fn execute(order: &[&Arc<SignedRequest>], version: ClusterVersion) -> Vec<Vec<Admission>> {
    let storage = MemoryStorage::new();
    let (mut view, mut table) = (BlockView::new(&storage), SessionTable::default());
    table.follow(Rules::of(version));
    let mut admissions: BTreeMap<Digest, Vec<Admission>> = BTreeMap::new();
    for (index, request) in (0..).zip(order) {
        let place = RequestPosition { height: Sequence(1), index };
        if let RequestBody::OpenSession { close, .. } = request.request().body {
            let _ = table.open(&mut view, request, close, place).unwrap();
            continue;
        }
        let admission = table.admit(&view, request, place).unwrap();
        if admission == Admission::Fresh {
            table.record(request, place);
        }
        if request.key().number.is_salted() {
            admissions.entry(request.digest()).or_default().push(admission);
        }
    }
    admissions.into_values().collect()
}

/// The admissions of each salted request in each order.
fn explore(version: ClusterVersion, length: u32) -> Vec<Vec<Admission>> {
    let requests = requests();
    let count = requests.len();
    let histories = (0..count.pow(length)).flat_map(|choice| {
        let chosen = (0..length).map(|digit| &requests[choice / count.pow(digit) % count]);
        execute(&requests[..2].iter().chain(chosen).collect::<Vec<_>>(), version)
    });
    histories.collect()
}

#[test]
fn a_salted_request_executes_once_or_is_proven_never_to_execute_until_its_session_closes() {
    let closed = Admission::Refused(Refusal::NotOpen(SessionId(1)));
    let conflicts = |it: &Admission| matches!(it, Admission::Refused(Refusal::Conflict(_)));
    let (mut conflicted, mut forgotten) = (false, false);
    for history in explore(ClusterVersion::GOVERNED, LENGTH) {
        let (open, after) = history.split_at(history.partition_point(|it| *it != closed));
        assert!(after.iter().all(|it| *it == closed), "{history:?}");
        if let [Admission::Fresh, copies @ ..] = open {
            assert!(copies.iter().all(|it| matches!(it, Admission::Duplicate(_))), "{history:?}");
            forgotten |= !after.is_empty();
        } else {
            assert!(open.iter().all(conflicts), "{history:?}");
            conflicted |= !open.is_empty();
        }
    }
    assert!(conflicted);
    assert!(forgotten, "this is why a client must not repeat a write after its session closed");
}

#[test]
fn before_version_2_a_salted_number_raises_the_fence_like_any_other() {
    let is_stale = |it: &Admission| matches!(it, Admission::Refused(Refusal::Stale(_)));
    assert!(explore(ClusterVersion::FIRST, 2).iter().flatten().any(is_stale));
}

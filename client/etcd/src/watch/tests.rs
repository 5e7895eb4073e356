use conclave_protocol::kv::call::{CallError, Entry, KeyRange};
use tokio::sync::mpsc;

use super::*;
use crate::fixture::{Script, gateway};
use crate::messages::Empty;
use crate::messages::watch::WatchCancelRequest;

/// A client's end of a stream.
struct Client {
    script: Script,
    requests: mpsc::UnboundedSender<Request>,
    responses: Messages<WatchResponse>,
}

impl Client {
    fn new() -> Self {
        let script = Script::default();
        let (requests, mut received) = mpsc::unbounded_channel();
        let received = stream::poll_fn(move |context| received.poll_recv(context));
        let received = received.map(|request| Ok(WatchRequest { request: Some(request) }));
        Self {
            responses: gateway(&script).watch(received.boxed(), CallerId::User(0), false),
            script,
            requests,
        }
    }

    /// The responses that are ready.
    fn read(&mut self) -> Vec<WatchResponse> {
        std::iter::from_fn(|| Some(self.responses.next().now_or_never()??.unwrap())).collect()
    }

    fn send(&mut self, request: Request) -> Vec<WatchResponse> {
        self.requests.send(request).unwrap();
        self.read()
    }

    /// Creates a watch at revision 5, and returns the only response.
    fn create(&mut self, request: WatchCreateRequest) -> WatchResponse {
        self.script.lock().created = [Ok(Revision(5))].into();
        let [response] = self.send(Request::Create(request)).try_into().unwrap();
        response
    }

    fn deliver(&mut self, update: Update) -> Vec<WatchResponse> {
        self.script.lock().updates.push_back(update);
        self.read()
    }
}

fn watch(watch_id: i64) -> WatchCreateRequest {
    WatchCreateRequest { key: b"k".to_vec(), watch_id, ..Default::default() }
}

/// Revision 6 for a watch: puts of values of these sizes, and a delete for each size 0.
fn events(watch: u64, sizes: &[usize]) -> Update {
    let event = |size: &usize| {
        let kind = if *size == 0 { call::EventKind::Delete } else { call::EventKind::Put };
        let entry = Entry { value: vec![0; *size], ..Entry::default() };
        Arc::new(call::Event { index: 0, kind, entry, previous: Some(Entry::default()) })
    };
    let events = sizes.iter().map(event).collect();
    Update::Events { watch: WatchId(watch), revision: Revision(6), events }
}

fn ids(responses: &[WatchResponse]) -> Vec<(i64, bool)> {
    responses.iter().map(|response| (response.watch_id, response.created)).collect()
}

#[test]
fn ids_count_from_zero_and_pass_over_those_that_the_client_chose() {
    let mut client = Client::new();
    let created = [1, 0, 0].map(|id| client.create(watch(id)).watch_id);
    assert_eq!(created, [1, 0, 2]);
}

#[test]
fn a_watch_that_cannot_be_is_created_and_cancelled_in_one_response() {
    let mut client = Client::new();
    client.create(watch(7));
    for (request, reason) in [
        (watch(7), "duplicate watch ID"),
        (WatchCreateRequest { range_end: b"a".to_vec(), ..watch(0) }, "range is empty"),
        (WatchCreateRequest { start_revision: -1, ..watch(0) }, "compacted"),
    ] {
        let response = client.create(request);
        assert!(response.created && response.canceled && response.watch_id == NO_WATCH);
        assert!(response.cancel_reason.contains(reason), "{response:?}");
    }
    client.script.lock().created = [Err(ClusterError::Refused(CallError::NotSwitched))].into();
    assert!(client.send(Request::Create(watch(8)))[0].cancel_reason.contains("cluster version 2"));
    assert_eq!(client.create(watch(8)).watch_id, 8);
}

#[test]
fn an_empty_key_with_an_open_end_watches_all_keys() {
    let mut client = Client::new();
    client.create(WatchCreateRequest {
        range_end: vec![0],
        start_revision: 3,
        ..Default::default()
    });
    let options = client.script.lock().added.remove(0);
    assert_eq!(options.range, KeyRange { from: vec![0], to: None });
    assert_eq!(options.start, Some(Revision(3)));
}

#[test]
fn created_comes_before_the_watchs_events_and_later_requests_but_holds_up_no_other_watch() {
    let mut client = Client::new();
    client.create(watch(10));
    assert_eq!(client.send(Request::Create(watch(11))), []);
    assert_eq!(client.send(Request::Create(watch(10))), []);
    assert_eq!(ids(&client.deliver(events(0, &[1]))), [(10, false)]);
    assert_eq!(client.deliver(events(1, &[1])), []);
    client.script.lock().created.push_back(Ok(Revision(5)));
    assert_eq!(ids(&client.read()), [(11, true), (11, false), (NO_WATCH, true)]);
}

#[test]
fn a_reused_id_gets_no_events_of_the_cancelled_watch() {
    let mut client = Client::new();
    client.create(watch(7));
    assert!(client.send(Request::Cancel(WatchCancelRequest { watch_id: 7 }))[0].canceled);
    assert_eq!(client.script.lock().cancelled, [WatchId(0)]);
    client.create(watch(7));
    assert_eq!(client.deliver(events(0, &[1])), []);
    assert_eq!(ids(&client.deliver(events(1, &[1]))), [(7, false)]);
}

#[test]
fn a_watch_gets_only_the_kinds_and_previous_entries_that_it_asked_for() {
    let mut client = Client::new();
    client.create(WatchCreateRequest { filters: vec![Filter::NoPut as i32], ..watch(0) });
    client.create(WatchCreateRequest { prev_kv: true, ..watch(0) });
    // A response without events would be taken for progress.
    assert_eq!(client.deliver(events(0, &[1])), []);
    let mut seen = |watch| {
        let events = client.deliver(events(watch, &[1, 0])).remove(0).events;
        events.iter().map(|event| (event.kind, event.prev_kv.is_some())).collect::<Vec<_>>()
    };
    assert_eq!(seen(0), [(1, false)]);
    assert_eq!(seen(1), [(0, true), (1, true)]);
}

#[test]
fn a_large_revision_is_split_only_for_a_watch_that_takes_fragments() {
    let mut client = Client::new();
    client.create(watch(0));
    client.create(WatchCreateRequest { fragment: true, ..watch(0) });
    let mut parts = |watch| {
        let responses = client.deliver(events(watch, &[2 << 20, 1 << 20, 9, 1 << 20]));
        responses.iter().map(|it| (it.events.len(), it.fragment)).collect::<Vec<_>>()
    };
    assert_eq!(parts(0), [(4, false)]);
    assert_eq!(parts(1), [(1, true), (2, true), (1, false)]);
}

#[test]
fn progress_has_the_revision_of_the_watches_and_not_the_latest_one() {
    let mut client = Client::new();
    client.create(watch(0));
    assert_eq!(client.send(Request::Progress(Empty {})), []);
    assert_eq!(client.script.lock().progress_requests, 1);
    for (watch, id) in [(None, NO_WATCH), (Some(WatchId(0)), 0)] {
        let response = client.deliver(Update::Progress { watch, revision: Revision(3) }).remove(0);
        assert_eq!((response.watch_id, response.header.unwrap().revision), (id, 3));
    }
}

#[test]
fn a_compacted_watch_is_cancelled_with_the_revision_at_which_to_resume() {
    let mut client = Client::new();
    client.create(watch(7));
    let compacted = Update::Compacted { watch: WatchId(0), compact_revision: Revision(4) };
    let response = client.deliver(compacted).remove(0);
    assert!(response.canceled && !response.created);
    assert_eq!((response.watch_id, response.compact_revision), (7, 4));
}

#[test]
fn a_stream_takes_only_as_many_updates_as_its_client_reads() {
    let mut client = Client::new();
    client.create(watch(0));
    client.script.lock().updates.extend((0..100).map(|_| events(0, &[1])));
    assert!(client.responses.next().now_or_never().is_some());
    assert_eq!(client.script.lock().updates.len(), 99);
}

#[test]
fn a_stream_fails_as_unavailable_if_the_cluster_does_not_reply() {
    let mut client = Client::new();
    client.script.lock().created.push_back(Err(ClusterError::NoReply(String::new())));
    client.requests.send(Request::Create(watch(0))).unwrap();
    let failure = client.responses.next().now_or_never().unwrap().unwrap().unwrap_err();
    assert_eq!(failure.code(), tonic::Code::Unavailable);
}

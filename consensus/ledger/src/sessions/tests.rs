//! The session table against a model that implements the rules as simply as possible.

use super::*;
use crate::fixture::{open_session, submit};
use crate::memory_storage::MemoryStorage;
use crate::overlay::BlockView;
use crate::storage::{Durability, TableReader as _, WriteBatch};
use conclave_protocol::fixture::ADMIN;
use conclave_protocol::kv::Transaction;
use conclave_protocol::rules::Rules;
use conclave_protocol::version::ClusterVersion;
use proptest::prelude::*;
use std::sync::Arc;

/// One step of a client or of the replica.
#[derive(Clone, Debug)]
enum Step {
    /// Open a session with a count that is `skew` off the true one, and close the session `close` ids back.
    Open { skew: i64, close: Option<u64> },
    /// Submit in the session `back` ids back, with a number `above` the acknowledged one.
    Submit { back: u64, above: u64, acknowledged: u64, body: u8 },
    /// Open many sessions at once, which closes those idle longest.
    OpenMany(u8),
    /// The block ends.
    Block,
    /// The process restarts, and the parsed sessions are lost.
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        2 => (-1i64..2, proptest::option::of(0u64..3))
            .prop_map(|(skew, close)| Step::Open { skew, close }),
        12 => (0u64..4, 1u64..80, 0u64..40, 0u8..2).prop_map(|(back, above, acknowledged, body)| {
            Step::Submit { back, above, acknowledged, body }
        }),
        1 => (1u8..40).prop_map(Step::OpenMany),
        3 => Just(Step::Block),
        1 => Just(Step::Restart),
    ];
    proptest::collection::vec(step, 1..80)
}

#[derive(Clone, Debug, Default)]
struct ModelSession {
    opened_by: Digest,
    fence: u64,
    used: RequestPosition,
    executed: BTreeMap<u64, (Digest, RequestPosition)>,
}

/// The rules without pages and without a cache.
#[derive(Default)]
struct Model {
    opened: u64,
    open: BTreeMap<u64, ModelSession>,
}

impl Model {
    fn open(
        &mut self,
        request: &SignedRequest,
        close: Option<u64>,
        place: RequestPosition,
    ) -> Result<SessionId, Refusal> {
        let id = request.key().number.0;
        if id != self.opened + 1 {
            return match self.open.get(&id) {
                Some(session) if session.opened_by == request.digest() => Ok(SessionId(id)),
                _ => Err(Refusal::OpenCount { opened: self.opened }),
            };
        }
        if let Some(close) = close {
            self.open.remove(&close);
        }
        if self.open.len() == Rules::FIRST.sessions_max {
            let idle = self.open.iter().min_by_key(|(_, session)| session.used);
            let idle = *idle.unwrap().0;
            self.open.remove(&idle);
        }
        self.opened = id;
        let opened_by = request.digest();
        self.open.insert(id, ModelSession { opened_by, used: place, ..ModelSession::default() });
        Ok(SessionId(id))
    }

    fn submit(&mut self, request: &SignedRequest, place: RequestPosition) -> Admission {
        let RequestKey { session: id, number, .. } = request.key();
        let Some(session) = self.open.get_mut(&id.0) else {
            return Admission::Refused(Refusal::NotOpen(id));
        };
        session.used = place;
        session.fence = session.fence.max(request.acknowledged().0);
        let fence = session.fence;
        session.executed.retain(|number, _| *number > fence);
        if number.0 <= fence {
            return Admission::Refused(Refusal::Stale(number));
        }
        match session.executed.get(&number.0) {
            Some((digest, place)) if *digest == request.digest() => Admission::Duplicate(*place),
            Some(_) => Admission::Refused(Refusal::Conflict(number)),
            None => {
                session.executed.insert(number.0, (request.digest(), place));
                Admission::Fresh
            }
        }
    }
}

/// The session table under test, with its storage.
struct Subject {
    storage: MemoryStorage,
    table: SessionTable,
    height: u64,
    /// The block's requests so far; they run when the block ends.
    overlay: Vec<Done>,
    index: u32,
}

#[derive(Clone)]
enum Done {
    Open(Arc<SignedRequest>, Option<SessionId>, RequestPosition),
    Submit(Arc<SignedRequest>, RequestPosition),
}

impl Subject {
    fn new() -> Self {
        let storage = MemoryStorage::new();
        Self { storage, table: SessionTable::default(), height: 1, overlay: Vec::new(), index: 0 }
    }

    fn place(&mut self) -> RequestPosition {
        self.index += 1;
        RequestPosition { height: Sequence(self.height), index: self.index }
    }

    /// Runs a block's requests, as the executor does, and compares each answer with the model's.
    fn end_block(&mut self, model: &mut Model) {
        let mut view = BlockView::new(&self.storage);
        for done in std::mem::take(&mut self.overlay) {
            match done {
                Done::Open(request, close, place) => {
                    let found = self.table.open(&mut view, &request, close, place).unwrap();
                    assert_eq!(found, model.open(&request, close.map(|id| id.0), place));
                }
                Done::Submit(request, place) => {
                    let found = self.table.admit(&view, &request, place).unwrap();
                    assert_eq!(found, model.submit(&request, place), "{:?}", request.key());
                    if found == Admission::Fresh {
                        self.table.record(&request, place);
                    }
                }
            }
        }
        self.table.flush(&mut view);
        let mut write = WriteBatch::default();
        for (table, key, value) in view.into_overlay().into_writes() {
            match value {
                Some(value) => write.put(table, key, value),
                None => write.delete(table, key),
            }
        }
        self.storage.write(write, Durability::Buffered).unwrap();
        self.height += 1;
        self.index = 0;
    }

    /// Checks that the stored rows are those of the model's open sessions and nothing else.
    fn check(&self, model: &Model) {
        let rows = self.storage.scan(Table::Sessions, b"", None, usize::MAX).unwrap();
        let count = |prefix: u8| rows.iter().filter(|(key, _)| key[0] == prefix).count();
        assert_eq!(count(b'h'), model.open.len());
        let records: usize = rows
            .iter()
            .filter(|(key, _)| key[0] == b'p')
            .map(|(_, row)| parse_page(row).unwrap().len())
            .sum();
        assert_eq!(
            records,
            model.open.values().map(|session| session.executed.len()).sum::<usize>()
        );
        let hot: usize = self.table.hot.values().map(Session::records).sum();
        assert_eq!(self.table.records, hot);
    }
}

fn enqueue(subject: &mut Subject, model: &Model, step: Step, sent: &mut Vec<Arc<SignedRequest>>) {
    // Opens of this very block count too.
    let fresh = |done: &&Done| matches!(done, Done::Open(request, ..) if request.key().number.0 > model.opened);
    let opened = model.opened + subject.overlay.iter().filter(fresh).count() as u64;
    let open = |subject: &mut Subject, opened: u64, close: Option<u64>| {
        let request = open_session(ADMIN, opened, close);
        let place = subject.place();
        subject.overlay.push(Done::Open(request, close.map(SessionId), place));
    };
    match step {
        Step::Open { skew, close } => {
            let close = close.map(|back| opened.saturating_sub(back).max(1));
            open(subject, opened.saturating_add_signed(skew), close);
        }
        Step::OpenMany(count) => {
            for more in 0..u64::from(count) {
                open(subject, opened + more, None);
            }
        }
        Step::Submit { back, above, acknowledged, body } => {
            let session = opened.saturating_sub(back).max(1);
            let fence = model.open.get(&session).map_or(0, |session| session.fence);
            let acknowledged = fence.saturating_sub(5) + acknowledged / 4;
            let transaction = Transaction::put("k", [body]);
            let request =
                submit(ADMIN, (session, acknowledged + above, acknowledged), &transaction);
            sent.push(request.clone());
            // Now and then an old request comes again.
            let again = sent[sent.len() / 2].clone();
            for request in [request, again] {
                let place = subject.place();
                subject.overlay.push(Done::Submit(request, place));
            }
        }
        Step::Block | Step::Restart => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64, failure_persistence: None, ..ProptestConfig::default()
    })]

    #[test]
    fn the_session_table_answers_as_its_model_does_across_blocks_and_restarts(steps in steps()) {
        let mut subject = Subject::new();
        let mut model = Model::default();
        let mut sent = Vec::new();
        for step in steps {
            let ends = matches!(step, Step::Block | Step::Restart);
            let restarts = matches!(step, Step::Restart);
            enqueue(&mut subject, &model, step, &mut sent);
            if ends {
                subject.end_block(&mut model);
                subject.check(&model);
            }
            if restarts {
                subject.table = SessionTable::default();
            }
        }
        subject.end_block(&mut model);
        subject.check(&model);
    }
}

#[test]
fn a_whole_window_executes_once_and_leaves_at_most_33_pages() {
    let mut subject = Subject::new();
    let mut model = Model::default();
    let place = subject.place();
    subject.overlay.push(Done::Open(open_session(ADMIN, 0, None), None, place));
    let window: Vec<_> =
        (8..=1031).map(|number| submit(ADMIN, (1, number, 7), &Transaction::get("k"))).collect();
    for _ in 0..2 {
        for request in &window {
            let place = subject.place();
            subject.overlay.push(Done::Submit(request.clone(), place));
        }
        subject.end_block(&mut model);
    }
    subject.check(&model);
    let pages = subject.storage.scan(Table::Sessions, b"p", Some(b"q"), usize::MAX).unwrap();
    assert_eq!(pages.len(), PAGES_MAX);
    // After a restart the whole window is still known.
    subject.table = SessionTable::default();
    for request in &window {
        let place = subject.place();
        subject.overlay.push(Done::Submit(request.clone(), place));
    }
    subject.end_block(&mut model);
    assert_eq!(recorded(&subject.storage, &window[1023]).unwrap().unwrap().height, Sequence(1));
}

#[test]
fn the_number_of_sessions_in_memory_is_bounded() {
    let mut table = SessionTable::default();
    let client = open_session(ADMIN, 0, None).key().client;
    for id in 0..=HOT_SESSIONS_MAX as u64 {
        let used = RequestPosition { height: Sequence(id), index: 0 };
        table.hot.insert((client, SessionId(id)), Session { used, ..Session::default() });
    }
    table.flush(&mut BlockView::new(&MemoryStorage::new()));
    assert_eq!(table.hot.len(), HOT_SESSIONS_MAX / 8 * 7);
    let oldest = table.hot.values().map(|session| session.used.height.0).min().unwrap();
    assert_eq!(oldest, HOT_SESSIONS_MAX as u64 / 8 + 1, "those idle longest are forgotten");
}

#[test]
fn a_client_has_32_open_sessions_before_version_3_and_256_from_then_on() {
    for (version, expected) in [(1, 32), (2, 32), (3, 256)] {
        let (storage, mut table) = (MemoryStorage::new(), SessionTable::default());
        let mut view = BlockView::new(&storage);
        table.follow(Rules::of(ClusterVersion(version)));
        for opened in 0..260 {
            let request = open_session(ADMIN, opened, None);
            table.open(&mut view, &request, None, RequestPosition::default()).unwrap().unwrap();
        }
        assert_eq!(table.hot.len(), expected, "version {version}");
    }
}

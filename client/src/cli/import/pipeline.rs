//! Writes records exactly once, with many records in each transaction and many transactions in flight.
//!
//! Each transaction writes a run of records, and changes the progress key from the value that the previous run leaves
//! to a new one. It takes effect only if the progress key has that previous value, and so only after all runs before
//! it. The ledger therefore always holds a prefix of the file, even if transactions are sent twice, overtake each other
//! or are lost.
//!
//! A transaction that overtakes its predecessor changes nothing, and neither do those behind it. When the pipeline
//! learns of the first of them, it waits for the answers to all, and then sends them again in order. If it sent each
//! one again when its own answer came, that transaction would arrive behind a later one and make it fail in turn, until
//! the end of the file.

use conclave_client_lib::{ClientError, Committed, ErrorKind};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::envelope::sealed_bytes;
use conclave_protocol::kv::{Compare, Operation, OperationResult, Relation, Target, Transaction};
use conclave_protocol::wire;
use conclave_records::{ParsedRecord, Record, RecordError};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::future::Future;
use tokio::task::JoinHandle;

use super::sealed_digest::{Keyed, SealedDigest};

/// The value of the progress key. It is JSON, so that `get` shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImportProgress {
    /// The number of records from the start of the file that are imported.
    pub records: u64,
    /// A digest of those records, by which a later import recognizes the file. It confirms no guess of a sealed value.
    pub digest: Digest,
    /// Whether those are all records of the file.
    pub finished: bool,
}

impl ImportProgress {
    /// The progress before the first record.
    #[must_use]
    pub fn start() -> Self {
        Self { records: 0, digest: Digest::ZERO, finished: false }
    }

    /// The progress after one more record.
    #[must_use]
    pub fn after(&self, record: &Record) -> Self {
        Self {
            records: self.records + 1,
            digest: digest(
                "import-progress",
                &[self.digest.as_bytes(), &record.key, &record.value],
            ),
            finished: false,
        }
    }

    /// As [`Self::after`]. A sealed value is left out, because anybody could confirm a guess of it by the digest.
    /// A [`SealedDigest`] covers it instead.
    pub(super) fn after_found(
        &self,
        ParsedRecord { record, is_sealed, .. }: &ParsedRecord,
    ) -> Self {
        if !is_sealed {
            return self.after(record);
        }
        self.after(&Record { line: record.line, key: record.key.clone(), value: Vec::new() })
    }

    /// The value of the progress key.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("three plain fields")
    }
}

/// The limits for the size of a transaction and for the number of transactions in flight.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PipelineLimits {
    /// The most records of a transaction.
    pub records_max: usize,
    /// The most bytes of a transaction's keys and values; a single record may exceed it.
    pub bytes_max: usize,
    /// The most transactions in flight.
    pub window: usize,
}

/// The most attempts to send one transaction, if its session is closed each time, before the import gives up. That many
/// processes with the same key do not start at once.
const SESSIONS_MAX: usize = 100;

/// Bytes of a put beside key and value, rounded up.
const RECORD_OVERHEAD: usize = 32;

/// The result of an import.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Imported {
    /// Records written by this run.
    pub records: u64,
    /// Transactions that carried them.
    pub transactions: u64,
    /// The height of the last one; 0 when there was none.
    pub height: u64,
}

/// The reason why an import stopped. All records before the failure are in the ledger.
#[derive(Debug, thiserror::Error)]
pub enum Stopped {
    /// A record cannot be read or stored.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// A transaction was refused or not answered.
    #[error("lines {first} to {last}: {error}")]
    Transaction {
        /// Line of its first record.
        first: u64,
        /// Line of its last record.
        last: u64,
        /// The client's error.
        error: ClientError,
    },
    /// A transaction that only writes the progress key failed, before the first record or after the last one.
    #[error("{error}")]
    Note {
        /// Whether that was after the last record.
        finished: bool,
        /// The client's error.
        error: ClientError,
    },
    /// Another import changed the progress key.
    #[error("another import with the same progress key is running: {found}")]
    Overtaken {
        /// The value that the key has.
        found: String,
    },
}

/// The records of one transaction, kept so that it can be sent again.
#[derive(Debug, Clone)]
struct RecordRun {
    first: u64,
    last: u64,
    records: u64,
    after: Vec<u8>,
    transaction: Transaction,
}

/// The transaction that makes these puts, and changes the progress key from `before` to `after`.
fn transaction(
    progress_key: &[u8],
    before: Option<Vec<u8>>,
    mut puts: Vec<Operation>,
    after: Vec<u8>,
) -> Transaction {
    let key = progress_key.to_vec();
    puts.push(Operation::Put { key: key.clone(), value: after });
    let target = before.map_or(Target::CreateRevision(0), Target::Value);
    Transaction {
        compares: vec![Compare { key: key.clone(), relation: Relation::Equal, target }],
        then: puts,
        otherwise: vec![Operation::Get { key }],
    }
}

/// The most bytes of a transaction with a single record, beside the record's key and value.
pub(super) fn overhead_of_one(progress_key: &[u8], is_sealed: bool) -> usize {
    let mut longest = ImportProgress { records: u64::MAX, ..ImportProgress::start() }.encode();
    if is_sealed {
        longest.resize(sealed_bytes(longest.len()), 0);
    }
    let empty = Operation::Put { key: Vec::new(), value: Vec::new() };
    wire::encode(&transaction(progress_key, Some(longest.clone()), vec![empty], longest)).len()
}

type Answer = Result<Committed, ClientError>;

/// Sends runs and takes their answers in the order of the file.
pub(crate) struct Pipeline<F> {
    submit: F,
    progress_key: Vec<u8>,
    shape: PipelineLimits,
    /// The value of the progress key after all runs that were sent so far.
    held: Option<Vec<u8>>,
    /// Its digest lacks the sealed values.
    progress: ImportProgress,
    pub(super) sealed: SealedDigest,
    puts: Vec<Operation>,
    bytes: usize,
    lines: (u64, u64),
    in_flight: VecDeque<(RecordRun, JoinHandle<Answer>)>,
    imported: Imported,
}

impl<F, A> Pipeline<F>
where
    F: Fn(Transaction) -> A,
    A: Future<Output = Answer> + Send + 'static,
{
    /// A pipeline that starts behind `progress`, where the progress key holds `held`.
    pub(crate) fn new(
        submit: F,
        progress_key: Vec<u8>,
        shape: PipelineLimits,
        held: Option<Vec<u8>>,
        progress: ImportProgress,
    ) -> Self {
        Self {
            submit,
            progress_key,
            shape,
            held,
            progress,
            sealed: SealedDigest::default(),
            puts: Vec::new(),
            bytes: 0,
            lines: (0, 0),
            in_flight: VecDeque::new(),
            imported: Imported::default(),
        }
    }

    /// Resets the progress key, because no record of this file is in the ledger yet. The key still describes an earlier
    /// import, whose end must not be taken for the end of this one.
    ///
    /// # Errors
    /// [`Stopped`] when that could not be written.
    pub(crate) async fn start_over(&mut self) -> Result<(), Stopped> {
        self.send(false).await?;
        self.settle_first().await?;
        self.imported = Imported::default();
        Ok(())
    }

    /// Takes the next record, which may be written under a seal; one without data is only counted. Sends a run once it is full, and
    /// waits while too many are in flight.
    ///
    /// # Errors
    /// [`Stopped`] when an earlier run failed; no more records may be pushed then.
    pub(super) async fn push(
        &mut self,
        seal: Option<Keyed<'_>>,
        found: ParsedRecord,
    ) -> Result<(), Stopped> {
        let bytes = found.record.key.len() + found.stored_bytes() + RECORD_OVERHEAD;
        if !self.puts.is_empty() && self.bytes + bytes > self.shape.bytes_max {
            self.send(false).await?;
        }
        self.progress = self.progress.after_found(&found);
        let ParsedRecord { record, is_data, .. } = found;
        if let Some(seal) = seal {
            self.sealed.add(seal, &record.value);
        }
        if !is_data {
            return Ok(());
        }
        self.lines = (if self.puts.is_empty() { record.line } else { self.lines.0 }, record.line);
        self.bytes += bytes;
        self.puts.push(Operation::Put { key: record.key, value: record.value });
        if self.puts.len() >= self.shape.records_max {
            self.send(false).await?;
        }
        Ok(())
    }

    /// Sends the records that have come so far, because the next one may take long.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub(crate) async fn flush(&mut self) -> Result<(), Stopped> {
        if self.puts.is_empty() { Ok(()) } else { self.send(false).await }
    }

    /// Sends what is left and waits for every answer. `finished` says that the file ended here.
    ///
    /// # Errors
    /// [`Stopped`] when a run failed.
    pub(crate) async fn finish(&mut self, finished: bool) -> Result<Imported, Stopped> {
        if finished || !self.puts.is_empty() {
            self.send(finished).await?;
        }
        while !self.in_flight.is_empty() {
            self.settle_first().await?;
        }
        Ok(self.imported)
    }

    /// The result as far as the runs have been answered.
    #[must_use]
    pub(crate) fn imported(&self) -> Imported {
        self.imported
    }

    async fn send(&mut self, finished: bool) -> Result<(), Stopped> {
        self.progress.finished = finished;
        let digest = self.sealed.publish(self.progress.digest);
        let after = ImportProgress { digest, ..self.progress }.encode();
        let before = self.held.replace(after.clone());
        let puts = std::mem::take(&mut self.puts);
        let records = puts.len() as u64;
        self.bytes = 0;
        let transaction = transaction(&self.progress_key, before, puts, after.clone());
        let (first, last) = self.lines;
        self.submit(RecordRun { first, last, records, after, transaction });
        while self.in_flight.len() >= self.shape.window.max(1) {
            self.settle_first().await?;
        }
        Ok(())
    }

    fn submit(&mut self, run: RecordRun) {
        let answer = tokio::spawn((self.submit)(run.transaction.clone()));
        self.in_flight.push_back((run, answer));
    }

    /// Waits for the answer to the oldest run. Restores the order if that run had no effect or its outcome is unknown.
    async fn settle_first(&mut self) -> Result<(), Stopped> {
        let Some((run, answer)) = self.in_flight.pop_front() else { return Ok(()) };
        match answer.await.unwrap_or(Err(ClientError::Stopped)) {
            Ok(committed) if committed.succeeded => self.count(&run, &committed),
            // Sending the run again shows whether it took effect.
            Ok(_) | Err(ClientError::SessionClosed | ClientError::Answer(_)) => {
                self.restore_order(run).await?;
            }
            // The link does not carry a whole window within the timeout.
            Err(error) if error.kind() == ErrorKind::NotSent => {
                self.shape.window /= 2;
                self.restore_order(run).await?;
            }
            Err(error) => return Err(self.stopped(&run, error)),
        }
        Ok(())
    }

    /// Sends `first` and all runs behind it again, once none of them is in flight any more.
    async fn restore_order(&mut self, first: RecordRun) -> Result<(), Stopped> {
        let mut runs = VecDeque::from([first]);
        for (run, answer) in std::mem::take(&mut self.in_flight) {
            // This answer is not needed: the next one shows which runs took effect.
            let _ = answer.await;
            runs.push_back(run);
        }
        // Send the first run alone. All runs before it took effect, so its answer shows which of these did.
        let mut tries = 0;
        let committed = loop {
            tries += 1;
            match (self.submit)(runs[0].transaction.clone()).await {
                Err(ClientError::SessionClosed | ClientError::Answer(_))
                    if tries < SESSIONS_MAX => {}
                Err(error) => return Err(self.stopped(&runs[0], error)),
                Ok(committed) => break committed,
            }
        };
        let found = match committed.results.last() {
            Some(OperationResult::Get(found)) => found.as_ref().map(|entry| &entry.value),
            _ => None,
        };
        let ran = if committed.succeeded {
            1
        } else if let Some(last) = runs.iter().position(|run| found == Some(&run.after)) {
            last + 1
        } else {
            let found =
                found.map_or("nothing".into(), |value| String::from_utf8_lossy(value).into_owned());
            return Err(Stopped::Overtaken { found });
        };
        for run in runs.drain(..ran) {
            self.count(&run, &committed);
        }
        for run in runs {
            self.submit(run);
        }
        Ok(())
    }

    fn count(&mut self, run: &RecordRun, committed: &Committed) {
        self.imported.records += run.records;
        self.imported.transactions += 1;
        self.imported.height = committed.height.0;
    }

    fn stopped(&mut self, run: &RecordRun, error: ClientError) -> Stopped {
        self.abandon();
        if run.records == 0 {
            // Only the reset of the progress key and the end of the file are runs without records.
            let finished = self.progress.finished;
            return Stopped::Note { finished, error };
        }
        Stopped::Transaction { first: run.first, last: run.last, error }
    }

    /// Stops waiting for the runs behind a failed one: they have no effect unless that one still takes effect.
    fn abandon(&mut self) {
        for (_, answer) in self.in_flight.drain(..) {
            answer.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::kv::KeyValue;
    use conclave_protocol::outcome::Refusal;
    use conclave_protocol::types::Sequence;
    use std::collections::BTreeMap;
    use std::sync::{Arc, Mutex};

    /// A store that runs transactions in the order in which they arrive, and refuses those that write `refuse_key`.
    #[derive(Default)]
    struct Store {
        keys: BTreeMap<Vec<u8>, Vec<u8>>,
        runs: u64,
        failed_compares: u64,
        puts: usize,
        refuse_key: Option<Vec<u8>>,
        /// The number of the transaction that is answered with a closed session, and whether it takes effect all the
        /// same.
        closes: Option<(u64, bool)>,
        /// The number of the transaction that is not sent.
        not_sent: Option<u64>,
    }

    impl Store {
        fn run(&mut self, transaction: &Transaction) -> Answer {
            self.runs += 1;
            if self.not_sent == Some(self.runs) {
                return Err(ClientError::NotSent);
            }
            let closes = self.closes.take_if(|(run, _)| *run == self.runs);
            if closes.is_some_and(|(_, runs)| !runs) {
                return Err(ClientError::SessionClosed);
            }
            let compare = &transaction.compares[0];
            let found = self.keys.get(&compare.key).cloned();
            let holds = match &compare.target {
                Target::Value(value) => found.as_ref() == Some(value),
                Target::CreateRevision(0) => found.is_none(),
                Target::CreateRevision(_) | Target::ModRevision(_) | Target::Version(_) => {
                    panic!("not used by imports")
                }
            };
            let height = Sequence(self.runs);
            if !holds {
                self.failed_compares += 1;
                let entry = found.map(|value| KeyValue {
                    key: compare.key.clone(),
                    value,
                    create_revision: height,
                    mod_revision: height,
                    version: 1,
                });
                let results = vec![OperationResult::Get(entry)];
                return Ok(Committed::unproven(false, results, height));
            }
            let mut keys = self.keys.clone();
            for operation in &transaction.then {
                let Operation::Put { key, value } = operation else { panic!("imports only put") };
                if self.refuse_key.as_ref() == Some(key) {
                    return Err(ClientError::Refused(Refusal::Prefix));
                }
                keys.insert(key.clone(), value.clone());
            }
            self.keys = keys;
            self.puts += transaction.then.len();
            if closes.is_some() {
                return Err(ClientError::SessionClosed);
            }
            Ok(Committed::unproven(true, Vec::new(), height))
        }
    }

    fn records(range: std::ops::Range<u64>) -> Vec<Record> {
        range
            .map(|n| Record {
                line: n + 2,
                key: format!("k{n:03}").into_bytes(),
                value: format!("v{n}").into_bytes(),
            })
            .collect()
    }

    const SHAPE: PipelineLimits = PipelineLimits { records_max: 10, bytes_max: 1 << 20, window: 4 };

    fn run<T>(future: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
    }

    /// Imports `records`. Each transaction first yields to the scheduler as often as `delay` returns for its number.
    async fn import(
        store: &Arc<Mutex<Store>>,
        records: Vec<Record>,
        held: Option<Vec<u8>>,
        progress: ImportProgress,
        delay: fn(u64) -> usize,
    ) -> Result<Imported, Stopped> {
        let sent = Arc::new(Mutex::new(0u64));
        let submit = |transaction: Transaction| {
            let store = Arc::clone(store);
            let mut sent = sent.lock().unwrap();
            *sent += 1;
            let turns = delay(*sent);
            async move {
                for _ in 0..turns {
                    tokio::task::yield_now().await;
                }
                store.lock().unwrap().run(&transaction)
            }
        };
        let mut pipeline = Pipeline::new(submit, b"progress".to_vec(), SHAPE, held, progress);
        for record in records {
            pipeline.push(None, ParsedRecord::new(record)).await?;
        }
        pipeline.finish(true).await
    }

    fn held(store: &Arc<Mutex<Store>>) -> Option<(Vec<u8>, ImportProgress)> {
        let value = store.lock().unwrap().keys.get(&b"progress"[..]).cloned()?;
        let progress = serde_json::from_slice(&value).unwrap();
        Some((value, progress))
    }

    #[test]
    fn all_records_arrive_and_the_progress_key_says_so() {
        run(async {
            let store = Arc::default();
            let imported =
                import(&store, records(0..35), None, ImportProgress::start(), |_| 0).await.unwrap();
            assert_eq!((imported.records, imported.transactions), (35, 4));
            let (_, progress) = held(&store).unwrap();
            assert_eq!((progress.records, progress.finished), (35, true));
            assert_eq!(store.lock().unwrap().keys.len(), 36);
        });
    }

    #[test]
    fn transactions_that_overtake_each_other_are_sent_again() {
        run(async {
            let store = Arc::default();
            // Later ones run first.
            let delay = |sent: u64| 20usize.saturating_sub(usize::try_from(sent).unwrap() * 2);
            let imported =
                import(&store, records(0..95), None, ImportProgress::start(), delay).await.unwrap();
            assert_eq!(imported.records, 95);
            let store = store.lock().unwrap();
            assert!(store.failed_compares > 0, "no transaction overtook another");
            assert_eq!(store.keys.len(), 96);
        });
    }

    #[test]
    fn one_late_transaction_costs_one_window_and_not_the_rest_of_the_file() {
        run(async {
            let store = Arc::default();
            let delay = |sent: u64| if sent == 5 { 50 } else { 0 };
            let imported = import(&store, records(0..990), None, ImportProgress::start(), delay)
                .await
                .unwrap();
            assert_eq!((imported.records, imported.transactions), (990, 100));
            let store = store.lock().unwrap();
            let window = u64::try_from(SHAPE.window).unwrap();
            assert!((1..=window).contains(&store.failed_compares), "{}", store.failed_compares);
            assert!(store.runs <= 100 + 2 * window, "{} for 100 transactions", store.runs);
        });
    }

    #[test]
    fn a_session_that_is_closed_under_an_import_loses_and_repeats_nothing() {
        for ran in [true, false] {
            run(async {
                let store =
                    Arc::new(Mutex::new(Store { closes: Some((3, ran)), ..Store::default() }));
                let imported = import(&store, records(0..95), None, ImportProgress::start(), |_| 0)
                    .await
                    .unwrap();
                assert_eq!((imported.records, imported.transactions), (95, 10), "{ran}");
                let store = store.lock().unwrap();
                assert_eq!((store.keys.len(), store.puts), (96, 95 + 10), "{ran}");
            });
        }
    }

    #[test]
    fn a_transaction_that_waited_too_long_behind_others_is_sent_again() {
        run(async {
            let store = Arc::new(Mutex::new(Store { not_sent: Some(3), ..Store::default() }));
            let imported =
                import(&store, records(0..95), None, ImportProgress::start(), |_| 0).await.unwrap();
            assert_eq!((imported.records, imported.transactions), (95, 10));
            assert_eq!(store.lock().unwrap().puts, 95 + 10);
        });
    }

    /// Imports the same five records a second time, from the first one on.
    async fn import_again(store: &Arc<Mutex<Store>>) -> Result<Imported, Stopped> {
        let (value, _) = held(store).unwrap();
        let submit = |transaction: Transaction| {
            let store = Arc::clone(store);
            async move { store.lock().unwrap().run(&transaction) }
        };
        let progress = ImportProgress::start();
        let mut pipeline =
            Pipeline::new(submit, b"progress".to_vec(), SHAPE, Some(value), progress);
        pipeline.start_over().await?;
        for record in records(0..5) {
            pipeline.push(None, ParsedRecord::new(record)).await?;
        }
        pipeline.finish(true).await
    }

    #[test]
    fn an_import_that_starts_over_and_fails_leaves_no_progress_of_the_earlier_one() {
        run(async {
            let store = Arc::default();
            import(&store, records(0..5), None, ImportProgress::start(), |_| 0).await.unwrap();
            store.lock().unwrap().refuse_key = Some(b"k003".to_vec());
            let stopped = import_again(&store).await.unwrap_err();
            assert!(matches!(stopped, Stopped::Transaction { .. }), "{stopped}");
            assert_eq!(held(&store).unwrap().1, ImportProgress::start());
            store.lock().unwrap().refuse_key = Some(b"progress".to_vec());
            let value = records(0..5).iter().fold(ImportProgress::start(), |all, it| all.after(it));
            store.lock().unwrap().keys.insert(b"progress".to_vec(), value.encode());
            let stopped = import_again(&store).await.unwrap_err();
            assert!(matches!(stopped, Stopped::Note { finished: false, .. }), "{stopped}");
        });
    }

    #[test]
    fn an_import_that_starts_over_writes_once_under_a_closed_session() {
        for ran in [true, false] {
            run(async {
                let store = Arc::default();
                import(&store, records(0..5), None, ImportProgress::start(), |_| 0).await.unwrap();
                // The second transaction resets the progress key, and the third has all records.
                store.lock().unwrap().closes = Some((3, ran));
                let imported = import_again(&store).await.unwrap();
                assert_eq!((imported.records, imported.transactions), (5, 1), "{ran}");
                assert_eq!(store.lock().unwrap().puts, 6 + 1 + 6, "{ran}");
            });
        }
    }

    #[test]
    fn the_progress_tells_nothing_of_a_sealed_value() {
        let after = |value: &[u8], is_sealed| {
            let record = Record { line: 1, key: b"deals/7".to_vec(), value: value.to_vec() };
            let mut found = ParsedRecord::new(record);
            found.is_sealed = is_sealed;
            ImportProgress::start().after_found(&found)
        };
        assert_eq!(after(b"410", true), after(b"390", true));
        assert_ne!(after(b"410", false), after(b"390", false));
    }

    #[test]
    fn records_that_are_not_data_are_counted_and_not_written() {
        run(async {
            let store: Arc<Mutex<Store>> = Arc::default();
            let submit = |transaction: Transaction| {
                let store = Arc::clone(&store);
                async move { store.lock().unwrap().run(&transaction) }
            };
            let mut pipeline =
                Pipeline::new(submit, b"progress".to_vec(), SHAPE, None, ImportProgress::start());
            for (index, record) in records(0..3).into_iter().enumerate() {
                let mut found = ParsedRecord::new(record);
                found.is_data = index != 1;
                pipeline.push(None, found).await.unwrap();
            }
            pipeline.flush().await.unwrap();
            assert_eq!(pipeline.finish(true).await.unwrap().records, 2);
            assert_eq!(held(&store).unwrap().1.records, 3);
            assert!(!store.lock().unwrap().keys.contains_key(&b"k001"[..]));
        });
    }

    #[test]
    fn a_refused_transaction_stops_the_import_and_names_its_lines() {
        run(async {
            let store = Arc::new(Mutex::new(Store {
                refuse_key: Some(b"k015".to_vec()),
                ..Store::default()
            }));
            let stopped = import(&store, records(0..95), None, ImportProgress::start(), |_| 0)
                .await
                .unwrap_err();
            assert_eq!(stopped.to_string().split(':').next(), Some("lines 12 to 21"), "{stopped}");
            assert_eq!(held(&store).unwrap().1.records, 10);
            assert_eq!(store.lock().unwrap().keys.len(), 11);
        });
    }

    #[test]
    fn a_resumed_import_continues_after_the_last_transaction() {
        run(async {
            let store = Arc::default();
            import(&store, records(0..20), None, ImportProgress::start(), |_| 0).await.unwrap();
            let (value, progress) = held(&store).unwrap();
            let imported =
                import(&store, records(20..33), Some(value), progress, |_| 0).await.unwrap();
            assert_eq!(imported.records, 13);
            // The digest is the same as if one import had written all records.
            let (_, resumed) = held(&store).unwrap();
            let whole = records(0..33)
                .iter()
                .fold(ImportProgress::start(), |progress, r| progress.after(r));
            assert_eq!((resumed.records, resumed.digest), (33, whole.digest));
        });
    }

    #[test]
    fn a_progress_key_that_another_import_changed_stops_the_import() {
        run(async {
            let store: Arc<Mutex<Store>> = Arc::default();
            let other = ImportProgress { records: 7, ..ImportProgress::start() }.encode();
            store.lock().unwrap().keys.insert(b"progress".to_vec(), other);
            let stopped = import(&store, records(0..5), None, ImportProgress::start(), |_| 0)
                .await
                .unwrap_err();
            assert!(matches!(stopped, Stopped::Overtaken { .. }), "{stopped}");
            assert_eq!(store.lock().unwrap().keys.len(), 1);
        });
    }
}

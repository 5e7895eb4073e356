//! Records what real clients did and were told, for the checker of linearizability, and for other programs as JSON
//! lines in the format of `conclave bench --history`.
//!
//! Beside writing keys of its own, each client puts, gets, deletes and swaps a few keys that all clients share. These
//! keys are replaced every few seconds, so that the history of each stays short enough to be decided, and at the end
//! each is read once more.

use crate::history::{self, Operation};
use conclave_client::Client;
use conclave_client::cli::bench::history::{History, HistoryEntry};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Keys that are shared at one time.
const KEYS: u64 = 8;
/// Time after which the shared keys are replaced by others.
const ERA: Duration = Duration::from_secs(5);
/// How long an operation on them waits for its answer: shorter than some outages, so that histories
/// have operations whose outcome nobody knows.
const PATIENCE: Duration = Duration::from_secs(6);

/// Records the operations of clients. Clones write into the same record.
#[derive(Clone)]
pub struct Recorder(Arc<RecorderState>);

struct RecorderState {
    start: Instant,
    clients: AtomicU32,
    values: AtomicU64,
    read_back: AtomicU64,
    file: Option<Mutex<History>>,
    /// The first failure to write the file.
    failure: Mutex<Option<io::Error>>,
    shared: Mutex<Vec<Operation>>,
}

impl Recorder {
    /// Records from now on, into this file as well.
    ///
    /// # Errors
    /// When the file cannot be created.
    pub fn new(file: Option<&Path>) -> io::Result<Self> {
        let start = Instant::now();
        let file = file.map(|path| History::create(path, start)).transpose()?;
        Ok(Self(Arc::new(RecorderState {
            start,
            clients: AtomicU32::new(0),
            values: AtomicU64::new(0),
            read_back: AtomicU64::new(0),
            file: file.map(Mutex::new),
            failure: Mutex::default(),
            shared: Mutex::default(),
        })))
    }

    /// Returns a new client number, for one closed loop.
    #[must_use]
    pub(crate) fn next_client(&self) -> u32 {
        self.0.clients.fetch_add(1, Ordering::Relaxed)
    }

    /// Nanoseconds since the start.
    #[must_use]
    pub fn nanoseconds(&self) -> u64 {
        u64::try_from(self.0.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Writes an operation into the file, where there is one.
    pub fn write(&self, entry: &HistoryEntry) {
        let Some(file) = &self.0.file else { return };
        if let Err(error) = file.lock().write(entry) {
            self.0.failure.lock().get_or_insert(error);
        }
    }

    /// Runs one closed loop on the shared keys until `stop` is set. Then all loops together read each shared key once
    /// more.
    pub(crate) async fn share(self, client: Client, stop: Arc<AtomicBool>) {
        let number = self.next_client();
        // One loop in four orders its reads, so that a history has both kinds.
        let client = client.with_timeout(PATIENCE).with_quorum_reads(!number.is_multiple_of(4));
        let mut seen = BTreeMap::new();
        while !stop.load(Ordering::Relaxed) {
            let mut entry = self.step(number, &seen);
            // An error is recorded in the entry.
            match entry.carry_out(&client, || self.nanoseconds()).await.ok().flatten() {
                Some(value) => _ = seen.insert(entry.key.clone(), value),
                None => _ = seen.remove(&entry.key),
            }
            self.keep(&entry);
        }
        let keys = (self.era() + 1) * KEYS;
        loop {
            let index = self.0.read_back.fetch_add(1, Ordering::Relaxed);
            if index >= keys {
                return;
            }
            let key = key(index / KEYS, index % KEYS);
            let mut entry =
                HistoryEntry { client: number, op: "get", key, ..HistoryEntry::default() };
            // An error is recorded in the entry.
            let _ = entry.carry_out(&client, || self.nanoseconds()).await;
            self.keep(&entry);
        }
    }

    fn era(&self) -> u64 {
        self.0.start.elapsed().as_secs() / ERA.as_secs()
    }

    fn step(&self, client: u32, seen: &BTreeMap<String, String>) -> HistoryEntry {
        let number = self.0.values.fetch_add(1, Ordering::Relaxed);
        let mut random = StdRng::seed_from_u64(number);
        let key = key(self.era(), random.random_range(0..KEYS));
        let value = || Some(format!("{client}-{number}"));
        let (op, value, expected) = match random.random_range(0..100) {
            0..40 => ("put", value(), None),
            40..80 => ("get", None, None),
            80..95 => ("cas", value(), seen.get(&key).cloned()),
            _ => ("delete", None, None),
        };
        HistoryEntry { client, op, key, value, expected, ..HistoryEntry::default() }
    }

    fn keep(&self, entry: &HistoryEntry) {
        self.write(entry);
        let operation = history::recorded(entry).expect("our own entry");
        self.0.shared.lock().push(operation);
    }

    /// Returns all operations on shared keys, once the file is written.
    ///
    /// # Errors
    /// When the file could not be written.
    pub fn finish(&self) -> io::Result<Vec<Operation>> {
        if let Some(error) = self.0.failure.lock().take() {
            return Err(error);
        }
        if let Some(file) = &self.0.file {
            file.lock().flush()?;
        }
        Ok(std::mem::take(&mut *self.0.shared.lock()))
    }
}

fn key(era: u64, number: u64) -> String {
    format!("shared/{era:05}/{number}")
}

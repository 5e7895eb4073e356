//! The thread that owns the journal.
//!
//! It takes everything that is queued, merges it into one write, syncs once and reports the highest number. While the
//! disk is busy the next writes queue up, so the next sync carries more: under load the number of syncs falls by
//! itself, and an idle journal answers at once. While the journal's thread sleeps, another thread that is about to
//! sleep may make a small write itself ([`JournalHelp`]).

use super::{Journal, JournalDisk};
use crate::waking::{Waking, WorkQueue};
use conclave_crypto::cpu_time::Purpose;
use conclave_engines::durability_gate::{JournalWrite, WriteNumber};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::Sequence;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Above so many commands that wait, or bytes in them, the replica takes no further step before the disk has answered.
const QUEUE_MAX: (usize, usize) = (4096, 256 << 20);
/// One write merges at most this many, so that a long queue is reported in steps.
const MERGE_MAX: usize = 512;
/// One write merges no more once it has this size. Bytes.
const MERGE_BYTES_MAX: usize = 16 << 20;

/// A thread that helps writes no more than this at once. Commands and bytes.
const LITTLE: (usize, usize) = (8, 64 << 10);
/// If the last write took longer, only the journal's own thread writes, so that no other waits for a slow disk again.
const QUICK: Duration = Duration::from_millis(1);
/// A write that takes longer is logged as a warning: a replica whose disk takes as long as the view-change timeout
/// cannot lead.
const SLOW: Duration = Duration::from_millis(500);

/// The metrics of the journal's writes, and whether its disk answers.
#[derive(Clone, Debug)]
pub struct JournalMetrics {
    /// Syncs of the journal.
    pub syncs: Counter,
    /// Records in them.
    pub records: Counter,
    /// Bytes of these records.
    pub bytes: Counter,
    /// Time of one write with its sync. Seconds.
    pub seconds: Histogram,
    /// Whether the disk answers; `/readyz` shows it.
    pub disk: JournalDisk,
}

impl Default for JournalMetrics {
    fn default() -> Self {
        Self {
            syncs: Counter::default(),
            records: Counter::default(),
            bytes: Counter::default(),
            // 50 µs to 1.6 s.
            seconds: Histogram::new(exponential_buckets(50e-6, 2.0, 16)),
            disk: JournalDisk::default(),
        }
    }
}

impl JournalMetrics {
    /// Publishes them under `journal_…`.
    pub fn register(&self, registry: &mut Registry) {
        registry.register("journal_fsyncs", "Synced journal writes", self.syncs.clone());
        registry.register("journal_records", "Records journaled", self.records.clone());
        registry.register("journal_bytes", "Bytes journaled", self.bytes.clone());
        registry.register_with_unit(
            "journal_write",
            "Time of one synced write",
            Unit::Seconds,
            self.seconds.clone(),
        );
    }
}

enum Command {
    Write(JournalWrite),
    Truncate(Sequence),
}

impl Command {
    fn bytes(&self) -> usize {
        match self {
            Self::Write(write) => write.records.iter().map(|record| record.bytes.len()).sum(),
            Self::Truncate(_) => 0,
        }
    }
}

/// A handle on the thread; dropping it lets the thread finish what is queued.
#[derive(Debug)]
pub struct JournalThread {
    shared: Arc<JournalThreadState>,
    thread: Option<JoinHandle<()>>,
}

impl JournalThread {
    /// Starts the thread. It calls `completion` after each synced write that it makes, in order, and `abort` once if
    /// the disk fails; after that it does no more.
    ///
    /// # Errors
    /// When the system gives no thread.
    pub fn spawn(
        journal: Journal,
        metrics: JournalMetrics,
        completion: impl Fn(WriteNumber) + Send + 'static,
        abort: impl FnOnce(&StorageError) + Send + 'static,
    ) -> std::io::Result<Self> {
        let shared = Arc::new(JournalThreadState {
            queue: Waking::new(Queue::default()),
            journal: Mutex::new(Some(journal)),
            slow: AtomicBool::new(false),
            metrics,
        });
        let on_thread = Arc::clone(&shared);
        let thread = std::thread::Builder::new()
            .name("journal".to_owned())
            .spawn(move || on_thread.run(&completion, abort))?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Queues a write. Nothing is refused, so the caller has to check [`Self::has_room`] now and then.
    pub fn write(&self, write: JournalWrite) {
        self.shared.push(Command::Write(write), true);
    }

    /// As [`Self::write`], but without waking the journal's thread: the caller has to see to it that the write is made.
    pub(crate) fn write_silently(&self, write: JournalWrite) {
        self.shared.push(Command::Write(write), false);
    }

    /// Queues a truncation, see [`Journal::truncate`].
    pub fn truncate(&self, through: Sequence) {
        self.shared.push(Command::Truncate(through), true);
    }

    /// Waits for everything queued and gives the journal back.
    ///
    /// # Errors
    /// When the thread panicked, or a write failed on a thread that helped.
    pub fn stop(mut self) -> std::io::Result<Journal> {
        self.shared.queue.close();
        let panicked = || std::io::Error::other("the journal thread panicked");
        let thread = self.thread.take().ok_or_else(panicked)?;
        thread.join().map_err(|_| panicked())?;
        // Locked before the search for a failure, because another thread may still be making a write.
        let journal = self.shared.journal().take();
        match &self.shared.queue.lock().failed {
            Some(error) => Err(std::io::Error::other(error.to_string())),
            None => journal.ok_or_else(panicked),
        }
    }

    /// Whether the disk keeps up with what is queued.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.shared.queue.lock().has_room()
    }

    /// Returns a handle by which a thread that is about to sleep can make small writes while the journal's thread
    /// sleeps.
    pub(crate) fn help(&self) -> JournalHelp {
        JournalHelp(Arc::clone(&self.shared))
    }
}

impl Drop for JournalThread {
    fn drop(&mut self) {
        self.shared.queue.close();
    }
}

/// Lets a thread that is about to sleep do a small journal write itself. That saves two wake-ups: of the journal's
/// thread for the write, and of the thread that would go on after the write.
pub(crate) struct JournalHelp(Arc<JournalThreadState>);

impl JournalHelp {
    /// Makes the writes that were queued silently, if they are small and the disk is quick. Returns whether it did;
    /// `report` was then called.
    pub(crate) fn write(&self, report: impl FnOnce(WriteNumber)) -> bool {
        let shared = &self.0;
        if shared.slow.load(Ordering::Relaxed) || !shared.queue.is_left_alone() {
            return false;
        }
        let Ok(mut place) = shared.journal.try_lock() else { return false };
        let Some(journal) = place.as_mut() else { return false };
        let Some(merged) = shared.take_little(journal) else { return false };
        let written = carry_out(journal, merged, shared, report).is_ok();
        if !written {
            // The journal's thread reports the failure.
            shared.queue.wake_for_more();
        }
        written
    }

    /// Sleeps while more is queued than a replica may be ahead of its disk.
    pub(crate) fn wait_for_room(&self) {
        self.0.queue.wait_for_room(Queue::has_room);
    }

    /// Whether the journal's thread sleeps although something waits.
    pub(crate) fn is_wanted(&self) -> bool {
        self.0.queue.is_left_alone()
    }

    /// Wakes the journal's thread if it sleeps although something waits.
    pub(crate) fn wake_for_more(&self) {
        self.0.queue.wake_for_more();
    }
}

/// State that the handle, the thread and the threads that help it share.
struct JournalThreadState {
    queue: Waking<Queue>,
    /// Locked by the thread that takes commands, until it has carried them out: so they are carried out in order.
    journal: Mutex<Option<Journal>>,
    /// The last write took long: only the journal's own thread writes.
    slow: AtomicBool,
    metrics: JournalMetrics,
}

#[derive(Default)]
struct Queue {
    commands: VecDeque<Command>,
    /// Bytes in them.
    bytes: usize,
    /// The failure of a write. The journal's thread wakes to report it, and nothing more is written.
    failed: Option<StorageError>,
}

impl WorkQueue for Queue {
    fn is_empty(&self) -> bool {
        self.commands.is_empty() && self.failed.is_none()
    }
}

impl Queue {
    fn has_room(&self) -> bool {
        self.commands.len() < QUEUE_MAX.0 && self.bytes < QUEUE_MAX.1
    }
}

impl std::fmt::Debug for JournalThreadState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JournalThreadState")
            .field("queued", &self.queue.lock().commands.len())
            .finish_non_exhaustive()
    }
}

impl JournalThreadState {
    /// # Panics
    /// If a thread panicked within a write: what the disk holds is unknown, and no thread may go on.
    fn journal(&self) -> MutexGuard<'_, Option<Journal>> {
        self.journal.lock().expect("no write panics")
    }

    /// Queues a command, and wakes the thread or leaves that to the caller.
    fn push(&self, command: Command, wake: bool) {
        let add = |queue: &mut Queue, command: Command| {
            queue.bytes += command.bytes();
            queue.commands.push_back(command);
            Ok(())
        };
        let added = match wake {
            true => self.queue.add(command, add),
            false => self.queue.add_silently(command, add).map(drop),
        };
        if added.is_err() {
            // The thread ends early only after a failed write, and then nothing is reported any
            // more: no effect leaves, which is all that safety needs until the process is gone.
            tracing::error!("the journal thread has stopped");
        }
    }

    /// Waits for a command, a failure or the end; whether there is a command.
    fn wait(&self) -> Result<bool, StorageError> {
        loop {
            let Some(queue) = self.queue.wait(Duration::from_secs(3600)) else { return Ok(false) };
            if let Some(error) = &queue.failed {
                return Err(error.clone());
            }
            if !queue.is_empty() {
                return Ok(true);
            }
        }
    }

    /// Takes the commands that wait, as many as one write merges. Called with the journal locked, so that nothing is
    /// taken after a write that failed on any thread.
    fn take(&self) -> Result<Merged, StorageError> {
        let mut merged = Merged::default();
        let mut queue = self.queue.lock();
        if let Some(error) = &queue.failed {
            return Err(error.clone());
        }
        while !merged.full()
            && let Some(command) = queue.commands.pop_front()
        {
            queue.bytes -= command.bytes();
            merged.add(command);
        }
        drop(queue);
        self.queue.tell_taken();
        Ok(merged)
    }

    /// Takes all commands that wait, if they are few and small and one sync makes them durable. Called with the journal
    /// locked.
    fn take_little(&self, journal: &Journal) -> Option<Merged> {
        let mut queue = self.queue.lock();
        let writes = |command: &Command| matches!(command, Command::Write(_));
        if queue.failed.is_some()
            || queue.commands.len() > LITTLE.0
            || !queue.commands.iter().all(writes)
        {
            return None;
        }
        if queue.bytes > LITTLE.1 {
            return None;
        }
        let mut merged = Merged::default();
        for command in queue.commands.drain(..) {
            merged.add(command);
        }
        if journal.takes_at_once(&merged.writes) {
            queue.bytes = 0;
            return Some(merged);
        }
        queue.commands.extend(merged.writes.into_iter().map(Command::Write));
        None
    }

    fn run(&self, completion: &impl Fn(WriteNumber), abort: impl FnOnce(&StorageError)) {
        // However this thread ends, the threads that wait for room are woken.
        let _closing = CloseOnDrop(self);
        if let Err(error) = self.serve(completion) {
            self.queue.close();
            abort(&error);
        }
    }

    /// Carries out commands until the queue is closed and empty.
    fn serve(&self, completion: &impl Fn(WriteNumber)) -> Result<(), StorageError> {
        while self.wait()? {
            let mut place = self.journal();
            let Some(journal) = place.as_mut() else { return Ok(()) };
            // Another thread that helped may have taken all commands.
            carry_out(journal, self.take()?, self, completion)?;
        }
        Ok(())
    }
}

/// Closes the queue when its thread ends, in a panic too.
struct CloseOnDrop<'a>(&'a JournalThreadState);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        self.0.queue.close();
    }
}

#[derive(Default)]
struct Merged {
    writes: Vec<JournalWrite>,
    truncate: Option<Sequence>,
    bytes: usize,
}

impl Merged {
    fn add(&mut self, command: Command) {
        self.bytes += command.bytes();
        match command {
            Command::Write(write) => self.writes.push(write),
            Command::Truncate(through) => self.truncate = self.truncate.max(Some(through)),
        }
    }

    fn full(&self) -> bool {
        self.writes.len() >= MERGE_MAX || self.bytes >= MERGE_BYTES_MAX
    }
}

/// Writes and truncates. A failure is kept in the queue, where the next thread that locks the journal finds it, and no
/// thread writes any more.
fn carry_out(
    journal: &mut Journal,
    merged: Merged,
    shared: &JournalThreadState,
    completion: impl FnOnce(WriteNumber),
) -> Result<(), StorageError> {
    let _time = Purpose::Storage.begin_long();
    let metrics = &shared.metrics;
    let started = Instant::now();
    let records = merged.writes.iter().map(|write| write.records.len() as u64).sum();
    let mut wrote = Duration::ZERO;
    metrics.disk.begin();
    let written = journal.write(merged.writes, |number| {
        // Counted before the report, so that the thread that gets it finds the write counted.
        metrics.syncs.inc();
        metrics.records.inc_by(records);
        metrics.bytes.inc_by(merged.bytes as u64);
        let took = started.elapsed();
        metrics.seconds.observe(took.as_secs_f64());
        shared.slow.store(took > QUICK, Ordering::Relaxed);
        wrote = took;
        completion(number);
    });
    // The truncation comes after the write, for which others wait. Records at or below a stable checkpoint are not
    // needed any more, even if they were queued after the truncation.
    let done = written.and_then(|()| merged.truncate.map_or(Ok(()), |at| journal.truncate(at)));
    let took = started.elapsed();
    if took > SLOW {
        let (write_ms, then_ms) = (wrote.as_millis(), (took - wrote).as_millis());
        tracing::warn!(
            write_ms,
            then_ms,
            bytes = merged.bytes,
            "the journal's disk is slow, and votes wait for it"
        );
    }
    match &done {
        Ok(()) => metrics.disk.end(),
        Err(error) => {
            metrics.disk.fail(error.to_string());
            shared.queue.lock().failed = Some(error.clone());
        }
    }
    done
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::Layout;
    use crate::storage::SharedResources;
    use conclave_crypto::digest::Digest;
    use conclave_engines::engine::{JournalKey, Record};
    use std::path::Path;
    use std::sync::mpsc;

    /// Nothing here takes so long unless it hangs.
    const LONG: Duration = Duration::from_secs(60);

    fn write(number: u64, bytes: usize) -> JournalWrite {
        let key = JournalKey::Sequenced(Sequence(number), 0);
        let record = Record { key, bytes: vec![7; bytes], lazy: false };
        JournalWrite { number: WriteNumber(number), records: vec![record] }
    }

    fn create(path: &Path) -> Journal {
        Journal::create(path, &Digest::ZERO, &SharedResources::default(), Layout::Plain, 0, &[])
            .expect("a new directory")
    }

    /// A journal whose thread sleeps, the numbers of the writes that it reports, and the failures for which it aborts.
    fn sleeping(
        journal: Journal,
    ) -> (JournalThread, mpsc::Receiver<WriteNumber>, mpsc::Receiver<String>) {
        let (reports, reported) = mpsc::channel();
        let (aborts, aborted) = mpsc::channel();
        let thread = JournalThread::spawn(
            journal,
            JournalMetrics::default(),
            move |number| reports.send(number).expect("the test hears"),
            move |error| aborts.send(error.reason.clone()).expect("the test hears"),
        )
        .expect("a thread");
        until_asleep(&thread);
        (thread, reported, aborted)
    }

    fn until_asleep(thread: &JournalThread) {
        while !thread.shared.queue.is_asleep() {
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_helping_thread_makes_small_writes_durable_while_the_journal_thread_sleeps() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("journal");
        let (thread, reported, _) = sleeping(create(&path));
        let help = thread.help();
        let mut heard = None;
        assert!(!help.write(|number| heard = Some(number)), "no write waits");
        thread.write_silently(write(1, 100));
        thread.write_silently(write(2, 100));
        // As if this disk were quick.
        thread.shared.slow.store(false, Ordering::Relaxed);
        assert!(help.write(|number| heard = Some(number)));
        assert_eq!(heard, Some(WriteNumber(2)), "one sync covers both writes");
        assert_eq!(thread.shared.metrics.syncs.get(), 1);
        assert!(reported.try_recv().is_err(), "only the helping thread hears of its write");
        // A kill: nothing but the files is left.
        let copy = directory.path().join("killed");
        std::fs::create_dir(&copy).expect("a directory");
        for file in std::fs::read_dir(&path).expect("the journal's directory") {
            let file = file.expect("an entry");
            std::fs::copy(file.path(), copy.join(file.file_name())).expect("a copy");
        }
        let killed = Journal::open(&copy, &Digest::ZERO, &SharedResources::default(), 1);
        assert_eq!(
            killed.and_then(|mut journal| journal.load()).expect("the journal can be read").len(),
            2
        );
    }

    #[test]
    fn large_writes_truncations_and_slow_disks_are_left_to_the_journal_thread() {
        let directory = tempfile::tempdir().expect("a directory");
        let (thread, reported, _) = sleeping(create(&directory.path().join("journal")));
        let help = thread.help();
        let left = |what: &str| {
            let never = |_| panic!("{what} was made by the helping thread");
            assert!(!help.write(never), "{what}");
            help.wake_for_more();
        };
        thread.write_silently(write(1, LITTLE.1 + 1));
        thread.shared.slow.store(false, Ordering::Relaxed);
        left("a large write");
        assert_eq!(reported.recv_timeout(LONG), Ok(WriteNumber(1)));
        until_asleep(&thread);
        thread.write_silently(write(2, 100));
        thread.shared.slow.store(true, Ordering::Relaxed);
        left("a write on a slow disk");
        assert_eq!(reported.recv_timeout(LONG), Ok(WriteNumber(2)));
        until_asleep(&thread);
        thread.shared.slow.store(false, Ordering::Relaxed);
        thread.shared.push(Command::Truncate(Sequence(1)), false);
        thread.write_silently(write(3, 100));
        left("a truncation");
        assert_eq!(reported.recv_timeout(LONG), Ok(WriteNumber(3)));
        let mut journal = thread.stop().expect("no panic");
        assert_eq!(journal.load().expect("the journal can be read").len(), 2);
    }

    #[test]
    fn a_write_that_fails_in_a_helping_thread_calls_the_abort_hook_and_is_the_last() {
        let directory = tempfile::tempdir().expect("a directory");
        let mut journal = create(&directory.path().join("journal"));
        journal.ring.as_mut().expect("it has a log").log.fill_the_disk();
        let (thread, _reported, aborted) = sleeping(journal);
        let help = thread.help();
        thread.write_silently(write(1, 1));
        thread.shared.slow.store(false, Ordering::Relaxed);
        let disk = &thread.shared.metrics.disk;
        assert_eq!(disk.trouble(), None);
        assert!(!help.write(|_| {}), "the write fails");
        assert!(disk.trouble().is_some_and(|said| said.contains("the journal failed")), "{disk:?}");
        assert!(aborted.recv_timeout(LONG).is_ok_and(|reason| reason.contains("No space")));
        thread.write_silently(write(9, 1));
        assert!(!help.write(|number| panic!("{number:?} was written after a failure")));
        assert!(thread.stop().is_err(), "a stop reports the failed write");
    }

    #[test]
    fn the_journal_thread_does_not_write_after_a_helping_threads_write_failed() {
        let directory = tempfile::tempdir().expect("a directory");
        let (thread, reported, aborted) = sleeping(create(&directory.path().join("journal")));
        // A thread that helps is making its write when another write is queued.
        let writing = thread.shared.journal();
        thread.write_silently(write(1, 100));
        thread.shared.queue.wake_for_more();
        while thread.shared.queue.is_asleep() {
            std::thread::yield_now();
        }
        let full =
            StorageError { operation: "write", location: "a disk".into(), reason: "full".into() };
        thread.shared.queue.lock().failed = Some(full);
        drop(writing);
        assert_eq!(aborted.recv_timeout(LONG), Ok("full".to_owned()));
        assert!(thread.stop().is_err());
        assert!(reported.recv().is_err(), "nothing is reported after a failure");
    }

    #[test]
    fn a_replica_waits_for_a_disk_that_is_many_bytes_behind() {
        let directory = tempfile::tempdir().expect("a directory");
        let (thread, reported, _) = sleeping(create(&directory.path().join("journal")));
        let writing = thread.shared.journal();
        let large = QUEUE_MAX.1 / 4;
        for number in 1..=4 {
            assert!(thread.has_room(), "no room for write {number}");
            thread.write(write(number, large));
        }
        assert!(!thread.has_room(), "the queue is full until the disk answers");
        let help = thread.help();
        let (goes_on, went_on) = std::sync::mpsc::channel();
        let waiting = std::thread::spawn(move || {
            help.wait_for_room();
            goes_on.send(()).expect("the test listens");
        });
        assert!(
            went_on.recv_timeout(Duration::from_millis(50)).is_err(),
            "the replica waits for the disk"
        );
        drop(writing);
        went_on.recv_timeout(LONG).expect("the replica goes on once the disk answers");
        waiting.join().expect("the waiting thread does not panic");
        while reported.recv_timeout(LONG).expect("all are written") < WriteNumber(4) {}
        assert_eq!(thread.shared.queue.lock().bytes, 0);
    }
}

//! Sieges: a real cluster under load is attacked for a time, and checked at the end.
//!
//! Each siege begins in the same way: four correct replicas, or three with Raft, get clients that write, and the
//! throughput of the undisturbed cluster is measured. Then comes the disturbance, which is all that the modules here
//! differ in. Each siege also ends in the same way ([`Siege::end`]): writes go on, every acknowledged one is on the
//! disk of every correct replica, the ledgers verify and are equal, and the operations of clients on shared keys are
//! linearizable. A check that fails panics, as in every test.
//!
//! | module      | disturbance                                                                  |
//! |-------------|------------------------------------------------------------------------------|
//! | `processes` | SIGKILL of one at a time, or of all at once; SIGSTOP and SIGCONT             |
//! | `network`   | delay, loss, reordering; partitions without a quorum, of one replica, one-way |
//! | `disk`      | a disk that is full                                                          |
//! | `flood`     | a registered client that sends as fast as it can                             |
//! | `slowloris` | connections that take a place and do nothing with it                         |
//! | `members`   | replicas that join, rotate their keys and leave, with SIGKILL in between      |
//! | `liar`      | one replica that attacks the others                                          |
//!
//! [`consortium()`] is a siege of another kind, with loads and checks of its own: nobody attacks, but all features are
//! used at once while operators follow the manual.

mod consortium;
mod disk;
mod flood;
mod liar;
mod members;
mod network;
mod processes;
mod slowloris;

pub use consortium::consortium;
pub use disk::disk_full;
pub use flood::{Flood, flood};
pub use liar::{Station, liar};
pub use members::members;
pub use network::network;
pub use processes::{blackouts, kill, leaders, pause};
pub use slowloris::slowloris;

use crate::cluster::{Cluster, Setup};
use crate::node::Node;
use crate::recorder::Recorder;
use crate::workload::{Acknowledged, Workload};
use crate::{audit, linearizable, wait};
use conclave_protocol::protocols::Protocol;
use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Time under load before the first measurement.
const WARM_UP: Duration = Duration::from_secs(2);
/// Writes that have to be acknowledged to show that the cluster works again.
const WRITES_AFTER: u64 = 50;
/// Time after which a replica that is still not ready, though all run and are connected, counts as left behind in its
/// view change; see [`Siege::wait_ready`].
const READY: Duration = Duration::from_secs(15);
/// Time between two lines about the progress.
const PROGRESS: Duration = Duration::from_secs(10);

/// The settings of a siege.
#[derive(Clone, Debug)]
pub struct SiegePlan {
    /// The protocol by which the replicas agree.
    pub protocol: Protocol,
    /// How long the cluster is disturbed.
    pub time: Duration,
    /// How long the undisturbed cluster is measured before that.
    pub calm: Duration,
    /// Clients, each with a key of its own.
    pub clients: usize,
    /// Closed loops of each client that write.
    pub writers: usize,
    /// Closed loops of each client on shared keys.
    pub sharers: usize,
    /// The file for the history, as JSON lines.
    pub history: Option<PathBuf>,
    /// The seed of the disturbance's random choices.
    pub seed: u64,
    /// Whether to report the progress on stderr.
    pub progress: bool,
}

impl Default for SiegePlan {
    /// A siege of a few seconds, for tests.
    fn default() -> Self {
        Self {
            protocol: Protocol::Pbft,
            time: Duration::from_secs(6),
            calm: Duration::from_secs(2),
            clients: 2,
            writers: 8,
            sharers: 2,
            history: None,
            seed: 1,
            progress: false,
        }
    }
}

impl SiegePlan {
    /// Returns the setup of the cluster, with `more_clients` beside the clients that write.
    fn setup(&self, more_clients: usize) -> Setup {
        Setup { clients: self.clients + more_clients, ..Setup::of(self.protocol) }
    }
}

/// A cluster under load and under attack.
pub struct Siege {
    /// Resources that the cluster rests on, such as a mounted disk; dropped before the cluster.
    kept: Vec<Box<dyn std::any::Any>>,
    /// The cluster.
    pub cluster: Cluster,
    name: &'static str,
    order: SiegePlan,
    recorder: Recorder,
    loads: Vec<Workload>,
    calm: Rate,
    disturbed: Rate,
    from: Option<Instant>,
    notes: Vec<String>,
    shown: Instant,
}

/// Acknowledged writes and the time that they took.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rate {
    /// Writes that were acknowledged.
    pub writes: u64,
    /// The length of the measurement.
    pub time: Duration,
}

impl Rate {
    /// Writes per second.
    #[must_use]
    pub fn per_second(&self) -> f64 {
        if self.time.is_zero() { 0.0 } else { self.writes as f64 / self.time.as_secs_f64() }
    }

    fn add(&mut self, other: Self) {
        self.writes += other.writes;
        self.time += other.time;
    }
}

/// The result of a siege in which every check held.
#[derive(Clone, Debug)]
pub struct SiegeReport {
    /// The name of the siege.
    pub name: &'static str,
    /// The throughput of the undisturbed cluster.
    pub calm: Rate,
    /// The throughput of the disturbed cluster.
    pub disturbed: Rate,
    /// The longest time without an acknowledgement from the disturbance's start on.
    pub pause: Duration,
    /// Writes acknowledged, each found in the ledger of every replica.
    pub acknowledged: usize,
    /// Writes whose outcome no client could tell.
    pub unknown: usize,
    /// Operations on shared keys, all of them linearizable.
    pub operations: usize,
    /// The number of these shared keys.
    pub keys: usize,
    /// Further lines of the report.
    pub notes: Vec<String>,
}

impl SiegeReport {
    /// The disturbed throughput in percent of the undisturbed one.
    #[must_use]
    pub fn percent(&self) -> f64 {
        100.0 * self.disturbed.per_second() / self.calm.per_second().max(1e-9)
    }
}

impl fmt::Display for SiegeReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = |out: &mut fmt::Formatter<'_>, name: &str, rate: &Rate| {
            let (speed, seconds) = (rate.per_second(), rate.time.as_secs_f64());
            write!(out, "  {name:<13} {speed:.0} writes/s over {seconds:.1} s")
        };
        writeln!(out, "{}", self.name)?;
        line(out, "undisturbed", &self.calm)?;
        writeln!(out)?;
        line(out, "disturbed", &self.disturbed)?;
        writeln!(out, ", {:.0} % of that", self.percent())?;
        writeln!(out, "  longest pause {:.2} s", self.pause.as_secs_f64())?;
        let (acknowledged, unknown) = (self.acknowledged, self.unknown);
        writeln!(
            out,
            "  writes        {acknowledged} acknowledged, all of them in every ledger; {unknown} of unknown outcome"
        )?;
        write!(
            out,
            "  histories     {} operations on {} shared keys, linearizable",
            self.operations, self.keys
        )?;
        for note in &self.notes {
            write!(out, "\n  {note}")?;
        }
        Ok(())
    }
}

impl Siege {
    /// Puts a cluster that is ready under load, and measures it.
    ///
    /// # Panics
    /// If the history cannot be written or nothing is acknowledged.
    #[must_use]
    pub fn begin(name: &'static str, order: &SiegePlan, cluster: Cluster) -> Self {
        let recorder = Recorder::new(order.history.as_deref());
        let recorder = recorder.unwrap_or_else(|error| panic!("cannot write the history: {error}"));
        let start = |client| {
            let (home, name) = (cluster.client_home(client), format!("{name}{client}"));
            let recorder = Some(recorder.clone());
            Workload::start_recorded(home, &name, order.writers, order.sharers, recorder)
        };
        let loads = (0..order.clients).map(start).collect();
        let mut siege = Self {
            kept: Vec::new(),
            cluster,
            name,
            order: order.clone(),
            recorder,
            loads,
            calm: Rate::default(),
            disturbed: Rate::default(),
            from: None,
            notes: Vec::new(),
            shown: Instant::now(),
        };
        siege.wait_for_more(WRITES_AFTER);
        siege.rest(WARM_UP);
        siege.stay_calm(order.calm);
        siege
    }

    /// Writes acknowledged so far.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.loads.iter().map(Workload::acknowledged).sum()
    }

    /// Measures the undisturbed cluster for this time.
    pub(crate) fn stay_calm(&mut self, time: Duration) {
        let rate = self.measure(time);
        self.calm.add(rate);
    }

    /// Measures the undisturbed cluster once more after the disturbance. A write costs more in a larger ledger, so the
    /// disturbed throughput must not be compared with that of an almost empty ledger alone.
    pub(crate) fn calm_again(&mut self) {
        let before = self.calm.per_second();
        self.cluster.start_all();
        self.wait_ready();
        self.rest(WARM_UP);
        let after = self.measure(self.order.calm);
        self.calm.add(after);
        let after = after.per_second();
        self.note(format!("undisturbed   {before:.0} writes/s before, {after:.0} after"));
    }

    /// Counts the writes that are acknowledged in this time.
    pub fn measure(&mut self, time: Duration) -> Rate {
        let (start, before) = (Instant::now(), self.acknowledged());
        self.rest(time);
        Rate { writes: self.acknowledged() - before, time: start.elapsed() }
    }

    /// Runs `what`, which disturbs the cluster, and counts the writes that are acknowledged meanwhile.
    pub fn disturb<T>(&mut self, what: impl FnOnce(&mut Self) -> T) -> T {
        let (start, before) = (Instant::now(), self.acknowledged());
        self.from.get_or_insert(start);
        let done = what(self);
        let rate = Rate { writes: self.acknowledged() - before, time: start.elapsed() };
        self.disturbed.add(rate);
        done
    }

    /// Waits for this time, and reports the progress.
    pub fn rest(&mut self, time: Duration) {
        let end = Instant::now() + time;
        loop {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            std::thread::sleep(left.min(PROGRESS));
            self.show();
        }
    }

    fn show(&mut self) {
        if self.order.progress && self.shown.elapsed() >= PROGRESS {
            self.shown = Instant::now();
            let seconds = self.recorder.nanoseconds() / 1_000_000_000;
            eprintln!("{}: {seconds} s, {} acknowledged", self.name, self.acknowledged());
        }
    }

    /// Waits until `more` further writes are acknowledged.
    ///
    /// # Panics
    /// If they do not come.
    pub fn wait_for_more(&self, more: u64) {
        let target = self.acknowledged() + more;
        wait::until(&format!("{more} more writes to be acknowledged"), || {
            match self.acknowledged() {
                count if count >= target => Ok(()),
                count => Err(format!("{count} of {target}")),
            }
        });
    }

    /// Keeps something that the cluster rests on, and drops it before the cluster's directory is removed.
    fn keep<T: 'static>(&mut self, what: T) {
        self.kept.push(Box::new(what));
    }

    /// Adds a line to the report.
    pub fn note(&mut self, note: String) {
        if self.order.progress {
            eprintln!("{}: {note}", self.name);
        }
        self.notes.push(note);
    }

    /// Asserts that no replica has ended by itself.
    ///
    /// # Panics
    /// If one has.
    pub(crate) fn all_run(&mut self) {
        for node in &mut self.cluster.nodes {
            let ended = node.ended();
            assert!(ended.is_none(), "{} ended by itself: {ended:?}", node.home.display());
        }
    }

    /// Waits until all replicas are ready.
    ///
    /// A replica that receives SUSPECTs of a quorum leaves its view, though the others may stay in it. It then votes
    /// again in the next view, and no earlier. It counts as one of the f that may be faulty, so no more than f may be
    /// in that state, and their ledgers have to keep up. In that case this function kills and restarts the primary, so
    /// that the others leave the view too, as an operator would, and the report says so.
    ///
    /// # Panics
    /// If a replica has another reason not to vote, or they do not become ready even so.
    pub fn wait_ready(&mut self) {
        let nodes = || self.cluster.nodes.iter().filter(|node| !node.is_removed);
        let Err(reason) = wait::within(READY, || nodes().try_for_each(Node::ready)) else {
            return;
        };
        assert!(
            !self.order.protocol.engine().rotates(),
            "no round leaves a replica behind: {reason}"
        );
        let behind = nodes().filter(|node| node.ready().is_err()).count();
        assert!(behind <= self.cluster.quorums.f(), "{behind} replicas cast no votes: {reason}");
        let view = |node: &Node| node.status_number("view").expect("a replica that runs");
        let current = nodes().filter(|node| node.ready().is_ok()).map(view).max();
        for node in nodes().filter(|node| node.ready().is_err()) {
            assert!(Some(view(node)) > current, "no later view explains it: {reason}");
        }
        self.ledgers_keep_up();
        let primary = self.cluster.primary();
        self.cluster.nodes[primary].kill();
        self.wait_for_more(WRITES_AFTER);
        self.cluster.nodes[primary].start();
        self.cluster.wait_ready();
        self.note(format!("left behind   until the primary was ended: {reason}"));
    }

    /// Waits until every ledger has the height that the longest one has now, whether its replica votes or not.
    ///
    /// # Panics
    /// If one does not reach it.
    fn ledgers_keep_up(&self) {
        let height = |node: &Node| node.status_number("height");
        let heights: Vec<_> = self.cluster.nodes.iter().map(height).collect();
        let longest = heights.into_iter().filter_map(Result::ok).max().unwrap_or(0);
        wait::until("every ledger to keep up", || {
            self.cluster.nodes.iter().filter(|node| !node.is_removed).try_for_each(|node| {
                match height(node)? {
                    reached if reached >= longest => Ok(()),
                    reached => Err(format!("{}: {reached} of {longest}", node.home.display())),
                }
            })
        });
    }

    /// Ends the siege: starts every replica, waits for further writes, and checks the ledgers and the histories.
    ///
    /// # Panics
    /// If a write was lost, or the ledgers differ.
    #[must_use]
    pub fn end(mut self) -> SiegeReport {
        self.all_run();
        self.cluster.start_all();
        self.wait_ready();
        self.judge()
    }

    /// Ends the siege as [`Self::end`] does, but starts no replica and checks only those that run.
    ///
    /// # Panics
    /// If a write was lost, or the ledgers differ.
    #[must_use]
    fn judge(mut self) -> SiegeReport {
        self.wait_for_more(WRITES_AFTER);
        let mut acknowledged = Acknowledged::default();
        for load in &self.loads {
            load.ask_to_finish();
        }
        for load in std::mem::take(&mut self.loads) {
            acknowledged.merge(load.finish());
        }
        if self.order.progress {
            eprintln!("{}: judging {} writes", self.name, acknowledged.writes.len());
        }
        audit::every_running_replica_has(&mut self.cluster, &acknowledged);
        let operations = self.recorder.finish();
        let operations =
            operations.unwrap_or_else(|error| panic!("cannot write the history: {error}"));
        let decided = linearizable::decide(&operations).unwrap_or_else(|error| panic!("{error}"));
        assert!(decided.undecided.is_empty(), "not decided: {:?}", decided.undecided);
        SiegeReport {
            name: self.name,
            calm: self.calm,
            disturbed: self.disturbed,
            pause: self.from.map_or(Duration::ZERO, |from| acknowledged.longest_pause_from(from)),
            acknowledged: acknowledged.writes.len(),
            unknown: acknowledged.unknown.len(),
            operations: operations.len(),
            keys: decided.keys,
            notes: self.notes,
        }
    }
}

//! One node, from its home directory to a running replica and back to a clean stop.
//!
//! [`run`] takes the ports, opens ledger and journal, recovers the engine, starts the threads, and waits for the end. A
//! replica whose journal is lost or proven rolled back goes on at once with a new journal, whose only record makes it
//! ask to rejoin, if its protocol allows that. A replica that gets another key or address also starts a new run.
//!
//! Reading order: `opening` (ports, ledger), `journal_choice`, `identity` (key, addresses, consent),
//! `threads` (their start and their end), `endpoints` (the
//! transport's configuration and the receivers of its events), `wiring` (the queues and handles of each thread).

mod archiving;
mod caches;
mod endpoints;
mod error;
mod identity;
mod journal_choice;
mod queues;
mod readiness_log;
mod startup;
mod thread;
mod threads;
mod wiring;

pub use error::NodeError;

use crate::metrics::Metrics;
use crate::runtime::clocks::wall;
use crate::runtime::{Failure, StopReason};
use crate::storage::{RocksStorage, SharedResources};
use crate::{http, machine};
use conclave_config::home::node_config::NodeHome;
use conclave_config::program::memory;
use conclave_config::{Addresses, ConfigError};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::{PublicKey, SecretKey};
use conclave_engines::byzantine::EngineConfig;
use conclave_engines::engine::{Effect, Engine, JournalKey, Record};
use conclave_protocol::decision::LedgerTip;
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::retention::Retention;
use conclave_protocol::types::{ReplicaId, Timestamp};
use conclave_protocol::version::ClusterVersion;
use parking_lot::Mutex;
use sd_notify::NotifyState;
use startup::Ports;
use std::io::Read as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use threads::{RunParts, Threads};

/// Asks a running node to stop, from any thread.
#[derive(Clone, Default)]
pub struct Shutdown(Arc<Mutex<(bool, Option<Arc<Failure>>)>>);

impl Shutdown {
    /// Asks for a clean stop; asking again changes nothing.
    pub fn request(&self) {
        let mut slot = self.0.lock();
        slot.0 = true;
        if let Some(failure) = &slot.1 {
            failure.end(StopReason::Stopped);
        }
    }

    /// Asks for a clean stop when standard input ends, which the process that started the node holds open.
    pub fn request_on_eof(&self) {
        let shutdown = self.clone();
        std::thread::spawn(move || {
            let mut sink = [0; 256];
            let mut stdin = std::io::stdin().lock();
            while stdin.read(&mut sink).is_ok_and(|read| read > 0) {}
            shutdown.request();
        });
    }

    fn watch(&self, failure: &Arc<Failure>) {
        let mut slot = self.0.lock();
        if slot.0 {
            failure.end(StopReason::Stopped);
        }
        slot.1 = Some(failure.clone());
    }
}

/// The state from which an engine recovers.
pub struct Recovery {
    /// Who this replica is, and in which cluster.
    pub config: EngineConfig,
    /// The journal's records.
    pub records: Vec<(JournalKey, Vec<u8>)>,
    /// The ledger's last block and checkpoints.
    pub tip: LedgerTip,
    /// The wall clock.
    pub now: Timestamp,
}

/// An engine with the effects of its recovery, or the reason why it cannot start.
pub type Recovered<E> = Result<(E, Vec<Effect<<E as Engine>::Message>>), Unrecoverable>;

/// Why an engine cannot start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unrecoverable {
    /// The journal is damaged or does not fit the ledger. If the protocol allows it, the replica goes on with a new one
    /// and asks to rejoin.
    Journal(String),
    /// The engine cannot start on this ledger, not even with a new journal.
    Ledger(String),
}

/// A plain text counts as [`Unrecoverable::Ledger`], so that the journal is kept.
impl From<String> for Unrecoverable {
    fn from(reason: String) -> Self {
        Self::Ledger(reason)
    }
}

impl From<&str> for Unrecoverable {
    fn from(reason: &str) -> Self {
        Self::Ledger(reason.to_owned())
    }
}

/// The treatment of a replica whose journal is lost or cannot be trusted, and which therefore may have forgotten its
/// votes.
#[derive(Clone, Copy)]
pub enum LostJournal {
    /// The replica goes on with a new journal, whose first record makes it ask the others to let it vote again. The
    /// function makes this record from a nonce, which is drawn again each time.
    Rejoin(fn(Digest) -> Record),
    /// The protocol cannot let it vote again: the replica does not start, and its files stay as they are.
    Refuse,
}

impl LostJournal {
    fn marker_key(self) -> Option<JournalKey> {
        match self {
            Self::Rejoin(marker) => Some(marker(Digest::ZERO).key),
            Self::Refuse => None,
        }
    }
}

/// The parts of a start that depend on the engine. The program that chooses the engine passes them, so that no other
/// code has to name it.
#[derive(Clone, Copy)]
pub struct EngineStart<E: Engine> {
    /// The treatment of a lost journal.
    pub lost_journal: LostJournal,
    /// Whether the replica hands over before it stops, and takes orders to transfer the lead.
    pub hands_over: bool,
    /// Recovers the engine from its journal and the ledger.
    pub recover: fn(Recovery) -> Recovered<E>,
}

/// Runs the node of the home that was loaded from this directory, until it is asked to stop, the cluster has removed it,
/// or it cannot go on. `version` is the cluster's version according to the operator: once the cluster proves it, the replica
/// consents to it instead of halting.
///
/// # Errors
/// [`NodeError`].
pub fn run<E: Engine + 'static>(
    directory: PathBuf,
    home: NodeHome,
    version: Option<ClusterVersion>,
    shutdown: &Shutdown,
    start: EngineStart<E>,
) -> Result<(), NodeError> {
    if home.config.independent && !home.genesis.faults().replicas_may_lie() {
        let why = "`independent` needs replicas that sign their votes, and this cluster's trust each other; remove the setting";
        return Err(ConfigError::Option(why.to_owned()).into());
    }
    let mut node = Node::new(directory, home);
    let mut rolled_back = None;
    let mut ports = node.bind()?;
    node.finish_rotation();
    node.serve_http()?;
    node.metrics.disk.watch(node.data.clone())?;
    loop {
        match node.run_once(ports, shutdown, rolled_back.take(), &start)? {
            StopReason::Stopped => return Ok(()),
            StopReason::Removed => {
                tracing::warn!("the cluster has removed this replica, so it stops for good");
                return Ok(());
            }
            StopReason::EntryChanged(member) => {
                ports = node.take_entry(*member)?;
                continue;
            }
            StopReason::RolledBack(reason) => rolled_back = Some(reason),
            StopReason::Storage(reason) => return Err(NodeError::DiskFailed(reason)),
            StopReason::Panicked(thread) => return Err(NodeError::Panicked(thread)),
            StopReason::Halted(reason) => {
                if !node.consent_after_halt(&reason, version)? {
                    return Err(NodeError::Halted(reason));
                }
                node.current_run.show(None);
            }
        }
        ports = node.bind()?;
    }
}

/// The parts of a node that outlive a run.
struct Node {
    id: ReplicaId,
    /// The directory of the home.
    home: PathBuf,
    /// The entry with which this replica runs.
    member: Member,
    genesis: Arc<Genesis>,
    cluster: Digest,
    protocol: EngineKind,
    key: Arc<SecretKey>,
    /// The key before the last rotation, if this process ran with it.
    former_key: Option<PublicKey>,
    data: PathBuf,
    resources: SharedResources,
    /// The blocks that the ledger keeps; `None` if it keeps all.
    retention: Option<Retention>,
    archive: Option<archiving::Archiving>,
    is_independent: bool,
    trie_cache_bytes: usize,
    listen: SocketAddr,
    client_listen: SocketAddr,
    /// The same two addresses as far as `node.toml` gives them.
    given_listen: (Option<SocketAddr>, Option<SocketAddr>),
    /// Why it has stayed at the addresses of an earlier entry.
    cannot_listen: Option<String>,
    /// Addresses of other replicas, where they differ from the genesis.
    addresses: Addresses,
    metrics: Arc<Metrics>,
    /// Size of a socket's buffers, bytes, if the kernel gives less than half of what the node asks for.
    small_socket_buffers: OnceLock<u64>,
    http: Option<SocketAddr>,
    /// The run that HTTP reports on. The HTTP server outlives a run.
    current_run: http::CurrentRun,
}

impl Node {
    fn new(directory: PathBuf, home: NodeHome) -> Self {
        let wanted =
            [home.config.block_cache_mb, home.config.write_buffer_mb, home.config.trie_cache_mb];
        let [block_cache_mb, write_buffer_mb, trie_cache_mb] =
            caches::fitted(wanted, memory::limit());
        Self {
            id: home.member.id,
            home: directory,
            member: home.member,
            genesis: Arc::new(home.genesis),
            cluster: home.cluster,
            protocol: home.protocol,
            key: Arc::new(home.key),
            former_key: None,
            cannot_listen: None,
            data: home.config.data.clone(),
            resources: SharedResources::new(block_cache_mb, write_buffer_mb),
            retention: home.config.retention(),
            archive: archiving::Archiving::of(&home.config),
            is_independent: home.config.independent,
            trie_cache_bytes: usize::try_from(trie_cache_mb << 20).unwrap_or(usize::MAX),
            listen: home.listen_address,
            client_listen: home.client_listen_address,
            given_listen: (home.config.listen_address, home.config.client_listen_address),
            addresses: home.config.addresses,
            metrics: Arc::new(Metrics::default()),
            small_socket_buffers: OnceLock::new(),
            http: home.config.http_address,
            current_run: http::CurrentRun::default(),
        }
    }

    fn run_once<E: Engine + 'static>(
        &self,
        ports: Ports,
        shutdown: &Shutdown,
        rolled_back: Option<String>,
        start: &EngineStart<E>,
    ) -> Result<StopReason, NodeError> {
        let failure = Arc::new(Failure::default());
        shutdown.watch(&failure);
        let distrusted = rolled_back.is_some();
        let mut ledger = self.open_ledger(start.lost_journal)?;
        let mut known = self.known_members()?;
        let copied = self.is_copied(&ledger, &known)?;
        let recorded = if copied { 0 } else { ledger.recorded_journal_number()? };
        if copied {
            ledger.record_journal_life(0)?;
        }
        let (mut journal, records) =
            self.open_journal((&ledger, recorded), rolled_back, start.lost_journal)?;
        ledger.watch(self.metrics.ledger_disk.clone());
        let ledger = Arc::new(ledger);
        let mut executor =
            machine::executor(ledger.clone(), &self.genesis, self.id, self.key.clone())?
                .with_trie_cache(self.trie_cache_bytes);
        let instances: Vec<_> = journal.instance().into_iter().chain([ledger.clone()]).collect();
        self.store_consent(&mut executor, &instances)?;
        journal.use_stamps()?;
        known.follow_ledger(&executor.reader(), &executor.roster())?;
        let keys = records.iter().map(|(key, _)| *key).collect();
        let (key, genesis) = (self.key.clone(), self.genesis.clone());
        let recovery = Recovery {
            config: EngineConfig { id: self.id, key, genesis, seed: rand::random() },
            records,
            tip: startup::checked_tip(&ledger, &executor)?,
            now: wall(),
        };
        let (engine, recovered) = match (start.recover)(recovery) {
            Ok(recovered) => recovered,
            Err(Unrecoverable::Journal(reason)) if copied => return Err(NodeError::Copied(reason)),
            // Treated like a journal that was rolled back: the next run begins with a new one. If the engine cannot
            // recover from that one either, the node stops.
            Err(Unrecoverable::Journal(reason)) if !distrusted => {
                return Ok(StopReason::RolledBack(reason));
            }
            Err(Unrecoverable::Journal(reason) | Unrecoverable::Ledger(reason)) => {
                return Err(NodeError::Recover(reason));
            }
        };
        journal_choice::add_epoch_ends::<E>(&executor.reader(), &mut journal, &keys)?;
        // A journal that was proven to be an old copy must not return, and a copied ledger has another replica's number.
        let waits = engine.status().is_rejoining() && !distrusted && !copied;
        let marker = start.lost_journal.marker_key().filter(|_| waits);
        journal_choice::bind(&ledger, &mut journal, marker)?;
        ledger.record_replica(&self.key.public())?;
        tracing::info!(height = executor.height().0, engine = %engine, independent = self.is_independent, "recovered");
        let hands_over = start.hands_over;
        let start = RunParts {
            ports,
            engine,
            recovered,
            executor,
            ledger: ledger.clone(),
            journal,
            instances,
            known,
            hands_over,
        };
        let threads = Threads::start(self, start, &failure)?;
        self.serve(threads, &ledger)
    }

    /// Waits for the end of a run, and stops its threads.
    fn serve<M: Clone + Send + Sync + std::fmt::Debug + 'static>(
        &self,
        threads: Threads<M>,
        ledger: &RocksStorage,
    ) -> Result<StopReason, NodeError> {
        tell_systemd(NotifyState::Ready);
        let ended = readiness_log::until_ended(&threads.shared);
        tracing::info!(?ended, "stopping");
        let goes_on = matches!(ended, StopReason::RolledBack(_) | StopReason::EntryChanged(_));
        if !goes_on {
            // Once told that a service is stopping, systemd kills it if it does not end in time.
            tell_systemd(NotifyState::Stopping);
        }
        if matches!(ended, StopReason::Stopped | StopReason::Removed) {
            threads.flush_archive();
        }
        let clean = matches!(
            ended,
            StopReason::Stopped | StopReason::EntryChanged(_) | StopReason::Removed
        );
        let stopped = threads.stop(self, clean);
        // If the storage failed or a thread panicked, that is reported, and not an error of the stop that follows from
        // it.
        if !matches!(ended, StopReason::Storage(_) | StopReason::Panicked(_)) {
            stopped?;
            ledger.flush()?;
        }
        if goes_on {
            self.current_run.show(None);
        }
        Ok(ended)
    }
}

/// Reports the node's state to systemd, for units of `Type=notify`. A node is ready when it serves, even while too few
/// replicas run to decide anything: otherwise a service manager that starts the replicas of one machine one after the
/// other would wait for ever.
fn tell_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "could not notify the service manager");
    }
}

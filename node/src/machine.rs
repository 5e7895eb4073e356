//! The state machine of this program: the key-value store, and the applications that [`main`](crate::main) was given.
//!
//! The applications belong to the program as its allocator does, so they are set once for the process. Every executor
//! of the node is opened here, and therefore has them.

use conclave_application::{Applications, host};
use conclave_crypto::SecretKey;
use conclave_ledger::executor::{Executor, OpenError, Replay};
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::storage::Storage;
use conclave_protocol::applications::{Build, Version};
use conclave_protocol::membership::Genesis;
use conclave_protocol::types::ReplicaId;
use std::panic;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// The state machine beside which the applications run.
pub(crate) type Machine = KeyValueStore;

static APPLICATIONS: OnceLock<Applications> = OnceLock::new();
static BUILDS: OnceLock<Vec<Build>> = OnceLock::new();
static ACCEPTS_BUILDS: AtomicBool = AtomicBool::new(false);

/// Makes these the applications of the process, before it has further threads.
///
/// # Errors
/// A sentence that says why no replica may run this program.
pub(crate) fn install(applications: Applications) -> Result<(), String> {
    if conclave_crypto::simulation::ENABLED {
        return Err("this program has the simulator's planted mistakes: build it without the feature `simulation`".into());
    }
    // The check provokes a panic, which is no news.
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| {}));
    let checked = applications.check();
    panic::set_hook(hook);
    checked?;
    log_panics_of_applications();
    APPLICATIONS.set(applications).map_err(|_| "the node's main function runs only once".into())
}

/// The versions that this program can run.
pub(crate) fn versions() -> Vec<Version> {
    APPLICATIONS.get().map_or_else(Vec::new, Version::all_in)
}

/// The digests of those versions that name their source.
pub(crate) fn builds() -> Vec<Build> {
    BUILDS.get_or_init(|| Build::all_in(&table())).clone()
}

/// Lets the executors that are opened from now on [accept this program's builds](Executor::accepting_builds).
pub(crate) fn accept_builds() {
    tracing::warn!(
        "this replica runs its applications even if the owners voted on other sources; remove --accept-build after \
         the next upgrade"
    );
    ACCEPTS_BUILDS.store(true, Ordering::Relaxed);
}

/// Sends the panics of applications to the log. Any client may cause them, and the usual hook would make the executor
/// wait for standard error. A command without a log, such as an audit, meets them again and stays silent.
pub(crate) fn log_panics_of_applications() {
    let usual = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if host::is_running() {
            let report = panic.to_string();
            tracing::warn!(?report, "an application panicked, and its request is refused");
        } else {
            usual(panic);
        }
    }));
}

/// As [`Executor::open`].
pub(crate) fn executor<S: Storage>(
    storage: Arc<S>,
    genesis: &Genesis,
    replica: ReplicaId,
    key: Arc<SecretKey>,
) -> Result<Executor<S, Machine>, OpenError> {
    let executor = Executor::open(storage, KeyValueStore, genesis, replica, key)?;
    let executor = executor.with_applications(table());
    Ok(if ACCEPTS_BUILDS.load(Ordering::Relaxed) { executor.accepting_builds() } else { executor })
}

/// As [`Replay::new`].
pub(crate) fn replay<S: Storage>(
    empty: S,
    genesis: &Genesis,
) -> Result<Replay<S, Machine>, OpenError> {
    Ok(Replay::new(empty, KeyValueStore, genesis)?.with_applications(table()))
}

/// As [`Replay::keeping_blocks`].
pub(crate) fn replay_keeping_blocks<S: Storage>(
    empty: Arc<S>,
    genesis: &Genesis,
) -> Result<Replay<S, Machine>, OpenError> {
    Ok(Replay::keeping_blocks(empty, KeyValueStore, genesis)?.with_applications(table()))
}

fn table() -> Applications {
    APPLICATIONS.get().cloned().unwrap_or_default()
}

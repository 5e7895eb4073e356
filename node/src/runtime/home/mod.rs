//! The home thread keeps a running replica and the files of its home in step.
//!
//! It hands the operator's consent and owner to the hosts when their files change. It writes each change of members into
//! the members file, fetches a newer file when peers cannot be reached (`lockout`), and ends the run when this replica
//! has a new key or address. It also disconnects revoked clients, ends the run when files of its data are gone, and takes
//! the steps of the `survey`.

mod known_members;
mod lockout;
pub(crate) mod survey;

pub(crate) use known_members::KnownMembers;
pub(crate) use lockout::Lockout;

use super::executor_thread::Task;
use super::home_queue::{HomeEvent, HomeHandle};
use super::inbox::{Inbox, InboxSource};
use super::peer_directory::PeerDirectory;
use super::{NodeState, StopReason};
use crate::storage::{Kind, RocksStorage};
use crate::transport::{ClientEndpointHandle, PeerMeshHandle};
use conclave_config::ConfigError;
use conclave_config::home::consent_file::{self, ConsentFile};
use conclave_config::home::members_file::{self, MembersFile};
use conclave_config::home::node_config::{self, NodeConfig};
use conclave_config::home::owner_file::{self, OwnerFile};
use conclave_config::home::replica_keys;
use conclave_consensus::host::{LedgerTask, ReplicaEvent};
use conclave_crypto::signature::Signed;
use conclave_crypto::{PublicKey, SecretKey};
use conclave_ledger::blocks::LedgerHandle;
use conclave_protocol::frames::introduction::Introduction;
use conclave_protocol::membership::Member;
use conclave_protocol::roster::Roster;
use conclave_protocol::table::StorageError;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};
use survey::Survey;

/// The time between two looks at the home.
const PAUSE: Duration = Duration::from_millis(200);

/// The time between two checks that the files of ledger and journal are still there.
const FILES_PAUSE: Duration = Duration::from_secs(3);

/// The time for which a rotated key is still accepted, so that its replica learns of the rotation on its connections.
const RETIREMENT: Duration = Duration::from_secs(3);

/// A replica's home, and the entry and key with which the replica runs.
#[derive(Clone)]
pub(crate) struct Identity {
    pub home: PathBuf,
    pub member: Member,
    pub key: Arc<SecretKey>,
    /// Whether the addresses on which it listens follow from its entry.
    pub listens_by_entry: bool,
}

/// The parts with which the home thread works.
pub(crate) struct HomeThread<M> {
    pub identity: Identity,
    pub known: KnownMembers,
    pub lockout: Lockout,
    pub survey: Survey,
    pub handle: HomeHandle,
    pub events: Receiver<HomeEvent>,
    pub reader: LedgerHandle<RocksStorage>,
    /// The ledger and the journal, whose format a consent raises.
    pub instances: Vec<Arc<RocksStorage>>,
    pub executor: Arc<Inbox<Task>>,
    pub replica: Arc<Inbox<ReplicaEvent<M>>>,
    pub directory: Arc<PeerDirectory>,
    pub mesh: PeerMeshHandle,
    pub clients: ClientEndpointHandle,
    pub shared: Arc<NodeState>,
}

/// The home thread's memory between its turns.
#[derive(Default)]
struct HomeThreadState {
    /// The inode and the time of the last change of each file.
    files: BTreeMap<&'static str, Option<(u64, i64, i64)>>,
    /// The roster at the last look, and the one by which clients were last disconnected.
    rosters: [Option<Arc<Roster>>; 2],
    /// The keys that are about to be refused, and when.
    retiring: Option<(Instant, BTreeSet<PublicKey>)>,
    /// The members file that the home and the mesh have.
    published: Option<MembersFile>,
    /// When the files of ledger and journal were last checked.
    files_checked: Option<Instant>,
}

/// The message with which this replica closes clients' connections while it waits to be admitted. Unreadable files are ignored
/// here, because the home thread reports them.
pub(crate) fn introduction(home: &Path, shared: &NodeState) -> Option<String> {
    shared.members.is_outsider().then(|| {
        let owner = OwnerFile::of_home(home).ok().flatten().map(|file| file.owner.value.key);
        Introduction::new(owner, owner_file::first_keys(home).ok().flatten().as_ref()).to_string()
    })
}

impl<M> HomeThread<M> {
    pub(crate) fn run(mut self) {
        let (mut seen, mut due) = (HomeThreadState::default(), Instant::now());
        loop {
            let event = self.events.recv_timeout(due.saturating_duration_since(Instant::now()));
            if self.handle.is_stopped() {
                return;
            }
            if let Ok(HomeEvent::Fetched(bytes)) = event {
                self.known.take_fetched(&bytes);
            }
            let mut done = Ok(());
            if Instant::now() >= due {
                done = self.look(&mut seen);
                due = Instant::now() + PAUSE;
            }
            if let Err(error) = done.and_then(|()| self.follow_members(&mut seen)) {
                return self.shared.failure.storage(&error);
            }
        }
    }

    /// Does what is due after each pause.
    fn look(&mut self, seen: &mut HomeThreadState) -> Result<(), StorageError> {
        self.disconnect_revoked(seen);
        if let Some(consent) = self.changed(seen, consent_file::FILE_NAME, ConsentFile::of_home) {
            self.consent(&consent)?;
        }
        if let Some(file) = self.changed(seen, owner_file::FILE_NAME, OwnerFile::of_home) {
            self.shared.home.lock().status.owner = Some(file.owner.value.key);
            let event = ReplicaEvent::Owner(file.number, Box::new(file.owner));
            // The queues refuse an event of the process only when the run is ending.
            let _ = self.replica.push(InboxSource::Internal, 0, event);
        }
        // The next start reports a file that is not valid.
        let config = |home: PathBuf| Ok(NodeConfig::load(&home).ok());
        if let Some(config) = self.changed(seen, node_config::FILE_NAME, config) {
            self.shared.metrics.archive.note_setting(config.archive);
        }
        self.changed(seen, owner_file::FIRST_KEYS_NAME, owner_file::first_keys);
        self.clients.set_introduction(introduction(&self.identity.home, &self.shared));
        let read = |home| MembersFile::of_home(home, self.known.genesis()).map(Some);
        if let Some(file) = self.changed(seen, members_file::FILE_NAME, read) {
            self.known.take_file(file);
        }
        if let Some((_, keys)) = seen.retiring.take_if(|(due, _)| *due <= Instant::now()) {
            self.directory.set_retired(keys);
        }
        if self.lockout.is_due(&self.shared) {
            self.lockout.ask(&self.identity, &self.directory, &self.mesh, &self.handle);
        }
        let read = |home| {
            let key = replica_keys::next_key(home).map(|key| key.map(|key| key.public()));
            self.shared.home.lock().status.next_key = key.as_ref().ok().copied().flatten();
            key
        };
        self.changed(seen, replica_keys::NEXT_KEY_NAME, read);
        self.report_identities();
        self.look_at_data(seen)
    }

    fn look_at_data(&mut self, seen: &mut HomeThreadState) -> Result<(), StorageError> {
        self.instances.iter().try_for_each(|instance| instance.check_place())?;
        if seen.files_checked.is_none_or(|last| last.elapsed() >= FILES_PAUSE) {
            seen.files_checked = Some(Instant::now());
            self.instances.iter().try_for_each(|instance| instance.check_files())?;
        }
        if let Some(ledger) = self.instances.iter().find(|it| it.kind() == Kind::Ledger) {
            let findings = self.survey.step(&self.reader, &**ledger)?;
            self.shared.home.lock().survey = findings;
        }
        Ok(())
    }

    fn report_identities(&self) {
        let (shared, own) = (&self.shared, &self.identity.member);
        let sizes = self.known.genesis().faults().of(shared.members.voters());
        let entry = self.known.entry(own.id).map(|entry| entry.key);
        let mut refused_by = self.mesh.refusing_own_key();
        // Peers also refuse a replica that they have yet to admit.
        if entry.is_none()
            || refused_by.len() < sizes.f_plus_one()
            || shared.voters_up() >= sizes.quorum()
        {
            refused_by.clear();
        }
        let is_replaced =
            |key: &PublicKey| *key != own.key && self.known.retired_keys().contains(&own.key);
        let twins = self.mesh.twins();
        let mut report = shared.home.lock();
        let was_known = report.key_trouble().is_some();
        (report.replaced_by, report.refused_by, report.twins) =
            (entry.filter(is_replaced), refused_by, twins);
        if let Some(reason) =
            report.key_trouble().filter(|_| !was_known && report.status.next_key.is_none())
        {
            tracing::error!(%reason, "this replica cannot connect");
        }
    }

    /// Disconnects the clients that were revoked by the last look. The pause lets a key that revoked itself get its reply.
    fn disconnect_revoked(&self, seen: &mut HomeThreadState) {
        let roster = self.shared.members.roster();
        let [last, applied] = &mut seen.rosters;
        if last.as_ref().map(Arc::as_ptr) != applied.as_ref().map(Arc::as_ptr) {
            let was_client = |key: &PublicKey| last.iter().any(|it| it.admits(key));
            self.clients.retain(|key| roster.admits(key) || was_client(key));
        }
        *applied = last.replace(roster);
    }

    /// Reads a file of the home if it has changed since the last look. An invalid one is reported once.
    fn changed<T>(
        &self,
        seen: &mut HomeThreadState,
        name: &'static str,
        read: impl FnOnce(PathBuf) -> Result<Option<T>, ConfigError>,
    ) -> Option<T> {
        let stamp = self.identity.home.join(name).metadata().ok();
        let stamp = stamp.map(|file| (file.ino(), file.ctime(), file.ctime_nsec()));
        if seen.files.insert(name, stamp) == Some(stamp) {
            return None;
        }
        self.shared.home.lock().status.ignored.remove(name);
        let report = |error: &_| {
            tracing::error!(%error, "a file of the home is ignored");
            self.shared.home.lock().status.ignored.insert(name.to_owned());
        };
        read(self.identity.home.clone()).inspect_err(report).ok().flatten()
    }

    /// Raises the formats, and only then lets the ledger store the consent and the engine announce it.
    fn consent(&self, file: &ConsentFile) -> Result<(), StorageError> {
        self.instances.iter().try_for_each(|instance| instance.raise_format(file.version))?;
        let Identity { member, key, .. } = &self.identity;
        let consent = Signed::sign(file.consent(member.id), key, &self.known.cluster());
        let _ = self.executor.push(
            InboxSource::Internal,
            0,
            LedgerTask::Consent(consent.into()).into(),
        );
        Ok(())
    }

    /// Passes the newest members on to the mesh and the home, and ends the run if this replica's own entry has changed.
    fn follow_members(&mut self, seen: &mut HomeThreadState) -> Result<(), StorageError> {
        self.known.follow_ledger(&self.reader, &self.shared.members.roster())?;
        if seen.published.as_ref() != Some(self.known.file()) {
            seen.published = Some(self.known.file().clone());
            seen.retiring = Some((Instant::now() + RETIREMENT, self.known.retired_keys()));
            self.directory.set_newest(self.known.replicas());
            self.mesh.serve_members_file(self.known.encode().into());
            self.known.store(&self.identity.home);
        }
        let Identity { home, member, listens_by_entry, .. } = &self.identity;
        let Some(own) = self.known.entry(member.id).filter(|own| *own != member) else {
            return Ok(());
        };
        // A file that is behind may still name an earlier key, so only the next key of the home counts as a rotation.
        let starts_again = if own.key == member.key {
            *listens_by_entry
        } else {
            replica_keys::next_key(home).ok().flatten().is_some_and(|key| key.public() == own.key)
        };
        if starts_again {
            self.shared.failure.end(StopReason::EntryChanged(Box::new(own.clone())));
        }
        Ok(())
    }
}

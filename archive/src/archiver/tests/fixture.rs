//! A ledger whose checkpoints are stable at once, and a folder for its archive.

use crate::{Access, Archive, ArchiveError, Archiver, Bookmark, Schedule, Store, Verified};
use conclave_config::archive::Location;
use conclave_consensus::agreement::engine::Committed;
use conclave_consensus::clients::frames::client_wire::ArchiveStatus;
use conclave_consensus::clients::server::reads::Reads;
use conclave_consensus::common::membership::{
    ClientEntry, Genesis, Limits, Member, Membership, Role,
};
use conclave_consensus::common::message::{
    Batch, Change, Checkpoint, CheckpointCertificate, CheckpointVote, Request, RequestBody,
    SignedRequest,
};
use conclave_consensus::common::types::{
    Epoch, ReplicaId, RequestNumber, Sequence, SessionId, Timestamp,
};
use conclave_consensus::common::version::{ClusterVersion, Consent, LeftBehind, Switch};
use conclave_consensus::execution::executor::Executor;
use conclave_consensus::execution::kv::{KeyValueStore, Transaction};
use conclave_consensus::execution::ledger::{CheckpointJob, LedgerHandle};
use conclave_consensus::execution::memory_storage::MemoryStorage;
use conclave_consensus::host::{LedgerHost, LedgerOutput, LedgerTask};
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::Signed;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

const CLIENT: u8 = 100;

/// The block that switches to the newest version, and so ends the first epoch.
const SWITCH: u64 = 2;

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed([seed; 32])
}

fn genesis(protocol: &str) -> Genesis {
    let member = |id: u8| Member {
        id: ReplicaId(id.into()),
        organization: format!("o{id}"),
        key: key(id).public(),
        address: format!("127.0.0.1:100{id}"),
        client_address: format!("127.0.0.1:200{id}"),
    };
    let client = ClientEntry {
        key: key(CLIENT).public(),
        organization: "o0".to_owned(),
        role: Role::Admin,
        prefix: Vec::new(),
    };
    Genesis {
        name: "archived".to_owned(),
        protocol: protocol.to_owned(),
        limits: Limits { checkpoint_interval: 4, window: 8, ..Limits::default() },
        organizations: (0..4).map(|id| format!("o{id}")).collect(),
        membership: Membership { epoch: Epoch(0), first: 0, members: (0..4).map(member).collect() },
        clients: vec![client],
    }
}

fn consent(id: u8, genesis: &Genesis) -> Signed<Consent> {
    let (version, leaves_behind) = (ClusterVersion::NEWEST, LeftBehind::Anybody);
    Signed::sign(
        Consent { replica: ReplicaId(id.into()), version, leaves_behind },
        &key(id),
        &genesis.cluster(),
    )
}

/// An archive in a temporary folder.
pub(super) struct Folder {
    directory: TempDir,
    pub(super) genesis: Arc<Genesis>,
}

impl Folder {
    pub(super) fn new(protocol: &str, first_block: u64) -> Self {
        let folder =
            Self { directory: tempfile::tempdir().unwrap(), genesis: Arc::new(genesis(protocol)) };
        std::fs::create_dir(folder.path("")).unwrap();
        crate::init(&folder.store(), folder.genesis.cluster(), Sequence(first_block)).unwrap();
        folder
    }

    pub(super) fn path(&self, object: &str) -> PathBuf {
        self.directory.path().join("archive").join(object)
    }

    pub(super) fn read(&self, object: &str) -> Vec<u8> {
        std::fs::read(self.path(object)).unwrap()
    }

    /// The paths of all files and folders, in order.
    pub(super) fn objects(&self) -> Vec<PathBuf> {
        let (mut found, mut folders) = (Vec::new(), vec![self.path("")]);
        while let Some(folder) = folders.pop() {
            let paths = Vec::from_iter(
                std::fs::read_dir(folder).into_iter().flatten().map(|it| it.unwrap().path()),
            );
            found.extend(paths.clone());
            folders.extend(paths);
        }
        found.sort();
        found
    }

    pub(super) fn store(&self) -> Store {
        Store::open(&Location::Folder(self.path("")), &Access::default()).unwrap()
    }

    pub(super) fn open(&self) -> Archive {
        Archive::open(self.store(), &self.genesis).unwrap()
    }

    pub(super) fn verify(&self, bookmark: Option<&Bookmark>) -> Result<Verified, ArchiveError> {
        crate::verify(&mut self.open(), &self.genesis, bookmark, &[], &|_, _| {})
    }

    fn archiver(&self, ledger: LedgerHandle<MemoryStorage>) -> Archiver<MemoryStorage> {
        let schedule = Schedule { interval: Duration::ZERO, snapshot_after_bytes: 0 };
        Archiver::new(
            (Location::Folder(self.path("")), Access::default()),
            self.genesis.clone(),
            ledger,
            schedule,
            Default::default(),
        )
    }
}

pub(super) struct Replica {
    genesis: Arc<Genesis>,
    storage: Arc<MemoryStorage>,
    host: LedgerHost<MemoryStorage, KeyValueStore, u8>,
    ledger: LedgerHandle<MemoryStorage>,
    archiver: Archiver<MemoryStorage>,
    /// The byte that its writes repeat. Another one makes another history.
    pub(super) value: u8,
    /// The lowest of the three replicas that sign its certificates.
    pub(super) first_signer: u8,
}

impl Replica {
    pub(super) fn new(folder: &Folder) -> Self {
        let (genesis, storage) = (folder.genesis.clone(), Arc::new(MemoryStorage::new()));
        let executor = Executor::open(
            storage.clone(),
            KeyValueStore,
            &genesis,
            ReplicaId(0),
            Arc::new(key(0)),
        )
        .unwrap();
        let (ledger, archiver) = (executor.reader(), folder.archiver(executor.reader()));
        let mut host = LedgerHost::new(executor, Arc::new(Reads::new(0)));
        host.handle(LedgerTask::Consent(Box::new(consent(0, &genesis)))).unwrap();
        Self { genesis, storage, host, ledger, archiver, value: 0, first_signer: 0 }
    }

    pub(super) fn restart(&mut self, folder: &Folder) {
        self.archiver = folder.archiver(self.ledger.clone());
    }

    pub(super) fn wait_an_hour_between_segments(&mut self) {
        self.archiver.writer.as_mut().unwrap().replica.schedule.interval =
            Duration::from_secs(3600);
    }

    pub(super) fn status(&self) -> ArchiveStatus {
        self.archiver.replica.status.lock().clone()
    }

    pub(super) fn floor(&self) -> u64 {
        self.ledger.floor().unwrap().0
    }

    /// Lets the archiver do all that it can, which includes its look for lost segments.
    pub(super) fn archive(&mut self) -> Result<(), ArchiveError> {
        while self.archiver.step()? {}
        (0..10).try_for_each(|_| self.archiver.step().map(drop))
    }

    /// Prunes as far towards this floor as the archiver allows.
    pub(super) fn prune_below(&mut self, floor: u64) -> Result<(), ArchiveError> {
        let (clearance, wanted) = (self.archiver.replica.clearance.clone(), Some(Sequence(floor)));
        let mut done = self.archive();
        assert_eq!(clearance.allow(wanted), None);
        done = self.archive().and(done);
        clearance.allow(wanted).into_iter().for_each(|it| self.prune_without_asking(it.0));
        assert_eq!(clearance.allow(None), None);
        done
    }

    pub(super) fn prune_without_asking(&mut self, floor: u64) {
        self.host.handle(LedgerTask::Prune(Sequence(floor))).unwrap();
    }

    pub(super) fn grow_to(&mut self, height: u64) {
        for height in self.ledger.height().unwrap().0 + 1..=height {
            let epoch = Epoch(u64::from(height > SWITCH));
            let committed = Committed {
                sequence: Sequence(height),
                epoch,
                batch: Arc::new(self.batch(height)),
                proof: vec![self.first_signer; 8],
            };
            self.host.handle(LedgerTask::Commit(Box::new(committed))).unwrap();
            while let Some(output) = self.host.poll().unwrap() {
                if let LedgerOutput::Checkpoint(job) = output {
                    self.certify(epoch, &job);
                }
            }
        }
    }

    fn batch(&self, height: u64) -> Batch {
        let (time, cluster, version) =
            (Timestamp(height), self.genesis.cluster(), ClusterVersion::NEWEST);
        let body = match height {
            1 => RequestBody::OpenSession { opened: 0, close: None, nonce: [7; 16] },
            SWITCH => {
                let consents = (0..4).map(|id| consent(id, &self.genesis)).collect();
                return Batch::new(
                    time,
                    false,
                    Some(Change::Version(Switch { version, consents })),
                    Vec::new(),
                );
            }
            _ => RequestBody::Submit {
                session: SessionId(1),
                number: RequestNumber(height),
                acknowledged: RequestNumber(height - 1),
                operations: Transaction::put(format!("k{}", height % 50), vec![self.value; 200])
                    .encode(),
            },
        };
        let request = SignedRequest::sign(
            &Request { client: key(CLIENT).public(), body },
            &key(CLIENT),
            &cluster,
        );
        Batch::new(time, false, None, vec![Arc::new(request)])
    }

    fn certify(&mut self, epoch: Epoch, job: &CheckpointJob) {
        let done = job.run(&*self.storage).unwrap().unwrap();
        let checkpoint = Checkpoint {
            epoch,
            height: done.height,
            header: done.header,
            state_root: done.state_root,
        };
        let vote = |id: u8| {
            let vote =
                CheckpointVote { checkpoint: checkpoint.clone(), replica: ReplicaId(id.into()) };
            (vote.replica, Signed::sign(vote, &key(id), &self.genesis.cluster()).signature)
        };
        let signatures = (self.first_signer..)
            .take(self.genesis.sizes().checkpoint_signatures())
            .map(vote)
            .collect();
        self.host
            .handle(LedgerTask::Checkpointed(Box::new(done), job.state(&*self.storage).unwrap()))
            .unwrap();
        self.host
            .handle(LedgerTask::Stable(Box::new(CheckpointCertificate { checkpoint, signatures })))
            .unwrap();
    }
}

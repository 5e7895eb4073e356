//! A ledger whose checkpoints are stable at once, and a folder for its archive.

use crate::archiver::PROBE_INTERVAL;
use crate::{
    Access, Archive, ArchiveError, Archiver, Bookmark, Memory, PriorKnowledge, Schedule, Store,
    Verified,
};
use conclave_config::archive::Location;
use conclave_consensus::host::{LedgerHost, LedgerOutput, LedgerTask};
use conclave_consensus::server::reads::Reads;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::Signed;
use conclave_ledger::blocks::{CheckpointJob, LedgerHandle};
use conclave_ledger::executor::Executor;
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_protocol::decision::Committed;
use conclave_protocol::frames::client_wire::ArchiveStatus;
use conclave_protocol::governance::{Notice, Operation};
use conclave_protocol::join::Join;
use conclave_protocol::kv::Transaction;
use conclave_protocol::membership::{ClientEntry, Genesis, Limits, Member, Membership, Role};
use conclave_protocol::message::{
    Batch, BatchChange, Checkpoint, CheckpointCertificate, CheckpointVote, Request, RequestBody,
    SignedRequest,
};
use conclave_protocol::types::{Epoch, ReplicaId, RequestNumber, Sequence, SessionId, Timestamp};
use conclave_protocol::version::{ClusterVersion, Consent, LeftBehind, Switch};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The seeds of the clients' keys, one for each organization.
const CLIENTS: [u8; 4] = [100, 101, 102, 103];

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
    let client = |(id, seed)| ClientEntry {
        key: key(seed).public(),
        organization: format!("o{id}"),
        role: Role::Admin,
        prefix: Vec::new(),
    };
    Genesis {
        name: "archived".to_owned(),
        protocol: protocol.to_owned(),
        limits: Limits { checkpoint_interval: 4, window: 8, ..Limits::default() },
        organizations: (0..4).map(|id| format!("o{id}")).collect(),
        membership: Membership { epoch: Epoch(0), first: 0, members: (0..4).map(member).collect() },
        clients: CLIENTS.into_iter().enumerate().map(client).collect(),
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
        let known = PriorKnowledge { bookmark, ..PriorKnowledge::default() };
        crate::verify(&mut self.open(), &self.genesis, known, &|_, _| {})
    }

    /// Verifies it as the command does, which compares it with the last passed check.
    pub(super) fn check(&self, bookmark: Option<&Bookmark>) -> Result<Verified, ArchiveError> {
        let (mut archive, memory) = (Archive::open(self.store(), &self.genesis)?, self.memory());
        let known = PriorKnowledge { memory: Some(&memory), bookmark, pins: &[] };
        let verified = crate::verify(&mut archive, &self.genesis, known, &|_, _| {})?;
        memory.keep(&verified.bookmark.seen()).unwrap();
        Ok(verified)
    }

    pub(super) fn memory(&self) -> Memory {
        Memory::in_files([self.directory.path().join("memory")]).unwrap()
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
    pub(super) storage: Arc<MemoryStorage>,
    host: LedgerHost<MemoryStorage, KeyValueStore, u8>,
    pub(super) ledger: LedgerHandle<MemoryStorage>,
    pub(super) archiver: Archiver<MemoryStorage>,
    /// The seed of each voter's key.
    voters: [u8; 4],
    /// The seeds of the keys that have a session.
    sessions: BTreeSet<u8>,
    /// How many clients take turns at writing.
    pub(super) writers: usize,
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
        Self {
            genesis,
            storage,
            host,
            ledger,
            archiver,
            voters: [0, 1, 2, 3],
            sessions: BTreeSet::new(),
            writers: 1,
            value: 0,
            first_signer: 0,
        }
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
        let (prune_gate, wanted) =
            (self.archiver.replica.prune_gate.clone(), Some(Sequence(floor)));
        let mut done = self.archive();
        assert_eq!(prune_gate.allow(wanted), None);
        done = self.archive().and(done);
        prune_gate.allow(wanted).into_iter().for_each(|it| self.prune_without_asking(it.0));
        assert_eq!(prune_gate.allow(None), None);
        done
    }

    pub(super) fn prune_without_asking(&mut self, floor: u64) {
        self.host.handle(LedgerTask::Prune(Sequence(floor))).unwrap();
    }

    /// Does at once what an idle archiver does each minute.
    pub(super) fn probe(&mut self) -> Result<(), ArchiveError> {
        if let Some(writer) = &mut self.archiver.writer {
            writer.probed = Instant::now() - PROBE_INTERVAL;
        }
        self.archiver.step().map(drop)
    }

    pub(super) fn height(&self) -> u64 {
        self.ledger.height().unwrap().0
    }

    pub(super) fn grow_to(&mut self, last: u64) {
        for height in self.height() + 1..=last {
            let client = CLIENTS[height as usize % self.writers];
            if height == SWITCH {
                let consents = (0..4).map(|id| consent(id, &self.genesis)).collect();
                self.append(
                    Some(BatchChange::Version(Switch {
                        version: ClusterVersion::NEWEST,
                        consents,
                    })),
                    None,
                );
            } else if !self.open_session(client) {
                self.submit(
                    client,
                    Transaction::put(format!("k{}", height % 50), vec![self.value; 200]).encode(),
                );
            }
        }
    }

    /// Gives a voter another key, through its owner. This ends the epoch.
    pub(super) fn rotate(&mut self, id: u8) {
        let (old, owner) = (self.voters[usize::from(id)], 200 + id);
        let join = |seed| Join::sign(&key(seed), &format!("o{id}"), None);
        if !self.sessions.contains(&owner) {
            self.open_session(old);
            self.submit(
                old,
                Operation::Notice(Notice::Owner { number: 1, owner: Box::new(join(owner)) })
                    .encode(),
            );
            self.open_session(owner);
        }
        let (replica, key) = (ReplicaId(id.into()), Some(join(old + 4)));
        self.submit(
            owner,
            Operation::ChangeReplica { replica, key, address: None, client_address: None }.encode(),
        );
        let pending = self.host.executor().roster().pending.remove(0);
        self.append(Some(BatchChange::Configure(pending)), None);
        self.voters[usize::from(id)] += 4;
    }

    /// Returns whether that has taken a block.
    fn open_session(&mut self, seed: u8) -> bool {
        let is_new = self.sessions.insert(seed);
        if is_new {
            self.append(
                None,
                Some((seed, RequestBody::OpenSession { opened: 0, close: None, nonce: [7; 16] })),
            );
        }
        is_new
    }

    fn submit(&mut self, seed: u8, operations: Vec<u8>) {
        let (number, acknowledged) =
            (RequestNumber(self.height() + 1), RequestNumber(self.height()));
        self.append(
            None,
            Some((
                seed,
                RequestBody::Submit { session: SessionId(1), number, acknowledged, operations },
            )),
        );
    }

    fn append(&mut self, change: Option<BatchChange>, request: Option<(u8, RequestBody)>) {
        let (height, epoch) =
            (self.height() + 1, self.host.executor().registry().membership().epoch);
        let signed = request.map(|(seed, body)| {
            Arc::new(SignedRequest::sign(
                &Request { client: key(seed).public(), body },
                &key(seed),
                &self.genesis.cluster(),
            ))
        });
        // A key can be rotated only once a day.
        let days = self.voters.iter().map(|it| u64::from(it / 4)).sum::<u64>();
        let time = Timestamp(height + days * 24 * 3_600_000);
        let batch = Arc::new(Batch::new(time, false, change, Vec::from_iter(signed)));
        let committed = Committed {
            sequence: Sequence(height),
            epoch,
            batch,
            proof: vec![self.first_signer; 8],
        };
        self.host.handle(LedgerTask::Commit(Box::new(committed))).unwrap();
        while let Some(output) = self.host.poll().unwrap() {
            if let LedgerOutput::Checkpoint(job) = output {
                self.certify(epoch, &job);
            }
        }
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
            (
                vote.replica,
                Signed::sign(vote, &key(self.voters[usize::from(id)]), &self.genesis.cluster())
                    .signature,
            )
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

//! Slow work, off the replica and executor threads: checkpoints, supplies (decided batches for
//! replicas that are behind), evidence.

use super::Failure;
use super::evidence::EvidenceFiles;
use super::executor_thread::Task;
use super::inbox::{Inbox, InboxSource, Portion};
use crate::storage::RocksStorage;
use crate::transport::{Class, PeerMeshHandle};
use conclave_consensus::host::{BackgroundHost, BackgroundTask};
use conclave_engines::engine::{Engine, To};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::ReplicaId;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A peer's task follows each of this replica's own: checkpoints may take all the time that there is.
const PORTION: Portion = Portion { internal: 1, others: 1, bytes: usize::MAX };

/// A ledger without writes for so long logs again.
const IDLE: Duration = Duration::from_secs(1);

pub(crate) struct Background<E: Engine> {
    pub inbox: Arc<Inbox<BackgroundTask>>,
    pub executor: Arc<Inbox<Task>>,
    pub ledger: Arc<RocksStorage>,
    pub host: BackgroundHost<RocksStorage>,
    /// Start of the clock by which the rates of supplies to peers are limited.
    pub started: Instant,
    pub mesh: PeerMeshHandle,
    pub evidence: EvidenceFiles,
    pub failure: Arc<Failure>,
    pub engine: PhantomData<fn() -> E>,
}

impl<E: Engine> Background<E> {
    pub(crate) fn run(mut self) {
        let mut taken = Vec::new();
        while self.inbox.drain_portion(IDLE, PORTION, &mut taken) {
            let done = if taken.is_empty() {
                self.ledger.resume_log_if_idle()
            } else {
                taken.drain(..).try_for_each(|task| self.carry_out(task))
            };
            if let Err(error) = done {
                return self.failure.storage(&error);
            }
        }
    }

    fn carry_out(&mut self, task: BackgroundTask) -> Result<(), StorageError> {
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        match task {
            BackgroundTask::Checkpoint(job) => {
                if let Some(task) = self.host.checkpoint(&job)? {
                    tracing::debug!(height = job.height().0, "made a checkpoint");
                    let _ = self.executor.push(InboxSource::Internal, 0, task.into());
                }
            }
            BackgroundTask::Supply { to, after } => {
                for message in self.host.supply::<E>(to, after, now_ms)? {
                    self.send(to, &message);
                }
            }
            BackgroundTask::SupplyEpochEnd { to, epoch } => {
                if let Some(message) = self.host.epoch_end::<E>(to, epoch, now_ms)? {
                    self.send(to, &message);
                }
            }
            BackgroundTask::Evidence(evidence) => self.evidence.keep(*evidence)?,
        }
        Ok(())
    }

    fn send(&self, to: ReplicaId, message: &E::Message) {
        self.mesh.send_message::<E>(To::One(to), Class::Body, message);
    }
}

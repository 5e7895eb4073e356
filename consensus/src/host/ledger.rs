//! The owner of the ledger: executes decided batches, keeps certificates, installs fetched states and answers reads.

use super::independence::{self, Independence};
use super::leases::{LeaseNews, LeaseTimers};
use super::ledger_task::LedgerTask;
use super::pages::{self, Paging};
use super::{Offence, ReplicaEvent, TransferTask};
use crate::server::read_parts::PartialReply;
use crate::server::reads::{QueuedRead, Reads};
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_crypto::{mistake, reached};
use conclave_engines::engine::Input;
use conclave_engines::request_verifier::RequestVerifier;
use conclave_ledger::blocks::{CheckpointJob, FillError, Lookup, StateAt, StoredBlock};
use conclave_ledger::executor::{Executed, Executor};
use conclave_ledger::own_snapshot::OwnSnapshot;
use conclave_ledger::staging::FetchNumber;
use conclave_ledger::state_machine::StateMachine;
use conclave_ledger::storage::Storage;
use conclave_protocol::decision::{Checkpointed, Committed};
use conclave_protocol::frames::read_batch::ReadBatch;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::message::{CheckpointCertificate, EpochEnd, SignedRequest};
use conclave_protocol::outcome::ReadOutcome;
use conclave_protocol::roster::Roster;
use conclave_protocol::table::StorageError;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ClientId, ReadToken, Sequence};
use conclave_protocol::version::Consent;
use std::collections::VecDeque;
use std::sync::Arc;

/// An organization's turn ends after a question whose queries of applications used this much fuel.
const TURN_FUEL: u64 = 100_000;

/// News of the ledger for the replica.
#[derive(Debug)]
pub enum LedgerNews {
    /// The disk holds a checkpoint.
    Checkpointed(Box<Checkpointed>),
    /// The disk holds a stable checkpoint, and the ledger has its certificate.
    StableStored(Sequence),
    /// A certified state is installed.
    Installed {
        /// The installed state.
        target: Box<TransferTarget>,
        /// The engine's proof that its block was decided.
        proof: Vec<u8>,
    },
    /// No peer serves the state that was asked for; the ledger goes on from its own tip.
    Unserved,
    /// The ledger executes nothing more, for this reason.
    Halted(String),
    /// The participants or the pending changes are others now.
    Roster(Arc<Roster>),
    /// The disk holds the operator's consent.
    Consented(Box<Signed<Consent>>),
    /// News of the timers of leases.
    Leases(LeaseNews),
}

impl LedgerNews {
    /// The news that a replica must get before any other event: the roster, and the operator's consent.
    #[must_use]
    pub fn at_start<S: Storage, M: StateMachine>(executor: &Executor<S, M>) -> Vec<Self> {
        let consent = executor.consent().cloned().map(Box::new).map(Self::Consented);
        consent.into_iter().chain([Self::Roster(Arc::new(executor.roster()))]).collect()
    }
}

impl<M> From<LedgerNews> for ReplicaEvent<M> {
    fn from(news: LedgerNews) -> Self {
        Self::Input(match news {
            LedgerNews::StableStored(height) => return Self::StableStored(height),
            LedgerNews::Checkpointed(checkpointed) => Input::Checkpointed(*checkpointed),
            LedgerNews::Halted(reason) => return Self::Halt(reason),
            LedgerNews::Leases(news) => return Self::Leases(news),
            LedgerNews::Unserved => Input::Unserved,
            LedgerNews::Roster(roster) => Input::Roster(roster),
            LedgerNews::Consented(consent) => Input::Consent(*consent),
            LedgerNews::Installed { target, proof } => {
                let next = target.header.next_epoch;
                Input::Installed { certificate: target.certificate, next, proof }
            }
        })
    }
}

/// An action that the caller of [`LedgerHost`] carries out; `C` identifies clients' connections.
#[derive(Debug)]
pub enum LedgerOutput<C> {
    /// Answer the clients that wait for this block.
    Executed(Box<Executed>),
    /// Run this job in the background; jobs run in order.
    Checkpoint(Box<CheckpointJob>),
    /// Tell the replica.
    News(LedgerNews),
    /// Give this task to the transfer.
    Transfer(TransferTask),
    /// This replica cannot answer this read: refer the client to another one.
    Elsewhere(QueuedRead<C>),
}

/// The facts that decide whether a replica may answer reads at this moment.
#[derive(Clone, Copy, Debug)]
pub struct ReadPermission {
    /// Whether it lost its journal and has not rejoined yet: until then it vouches for nothing.
    pub rejoining: bool,
    /// Whether it leads and its lease has not expired.
    pub holds_lease: bool,
}

/// The outcome of a read that was due.
#[derive(Debug)]
pub enum ReadOutput<C> {
    /// Send this answer.
    Found(QueuedRead<C>, ReadOutcome),
    /// Send this answer to a batch of reads, or to a part of one.
    Batch {
        /// The question that is answered.
        read: QueuedRead<C>,
        /// The answer.
        found: ReadOutcome,
        /// The number of reads that ran.
        reads: usize,
        /// The charge for them.
        charge: Offence,
    },
    /// Send the reply to the short queries for pages, and have the long ones run on another thread.
    Pages(Paging<C>),
    /// Ask the replica by [`Input::Read`] from which height on the read may run.
    Ask(ReadToken),
    /// This replica cannot answer the read: refer the client to another one.
    Elsewhere(QueuedRead<C>),
}

/// The ledger's record of a request that was sent before.
#[derive(Debug)]
pub enum Recorded {
    /// It was executed, and this is the answer.
    Answer(Box<Lookup>),
    /// The ledger has no answer to it up to this height; 0 while this replica rejoins, or its ledger has diverged or
    /// is disputed. The request may have been executed all the same, if the answer was forgotten.
    NoAnswerThrough(Sequence),
}

/// The owner of a ledger.
///
/// After each call of [`Self::handle`], the caller carries out at once what [`Self::poll`] returns, until that is
/// `None`.
pub struct LedgerHost<S, M, C> {
    executor: Executor<S, M>,
    reads: Arc<Reads<C>>,
    outputs: VecDeque<LedgerOutput<C>>,
    /// Decided batches that are not executed yet.
    blocks: VecDeque<Committed>,
    /// The height of the state that was last asked for. Parts of it may be staged, and are of use until the ledger is as
    /// high.
    sought: Sequence,
    /// Whether decided batches are dropped, after [`LedgerNews::Halted`].
    halted: bool,
    lease_timers: LeaseTimers,
    independence: Option<Independence>,
}

impl<S: Storage, M: StateMachine, C> LedgerHost<S, M, C> {
    /// Owns this ledger and answers these reads.
    #[must_use]
    pub fn new(executor: Executor<S, M>, reads: Arc<Reads<C>>) -> Self {
        Self {
            executor,
            reads,
            outputs: VecDeque::new(),
            blocks: VecDeque::new(),
            sought: Sequence(0),
            halted: false,
            lease_timers: LeaseTimers::default(),
            independence: None,
        }
    }

    /// Makes this an independent replica. It checks each request with the engine's `verifier` before it executes it, takes no
    /// state from its peers, and halts where a stable checkpoint differs from its own.
    pub fn make_independent(&mut self, verifier: Arc<RequestVerifier>, cluster: Digest) {
        self.independence = Some(Independence { verifier, cluster });
    }

    /// Read access to the executor.
    #[must_use]
    pub fn executor(&self) -> &Executor<S, M> {
        &self.executor
    }

    /// Handles a task.
    ///
    /// # Errors
    /// When the storage fails: then the process ends.
    pub fn handle(&mut self, task: LedgerTask) -> Result<(), StorageError> {
        match task {
            LedgerTask::Commit(committed) => self.blocks.push_back(*committed),
            LedgerTask::ReadFrom(token, Some(height)) => self.reads.ready(token, height),
            LedgerTask::ReadFrom(token, None) => {
                self.outputs.extend(self.reads.refused(token).map(LedgerOutput::Elsewhere));
            }
            LedgerTask::Stable(certificate) => self.stable(*certificate)?,
            LedgerTask::Checkpointed(done, state) => {
                if let Some(state) = state {
                    self.executor.keep_state(done.height, state);
                }
                self.tell(LedgerNews::Checkpointed(done));
            }
            LedgerTask::Diverged(certificate)
                if self.independence.is_some() && !mistake!("independent-sets-aside") =>
            {
                reached!("an independent replica halts at another ledger");
                self.halt(independence::difference(&certificate));
            }
            LedgerTask::Diverged(certificate) => {
                self.executor.set_aside(&certificate)?;
                self.fetch(certificate.checkpoint.height)?;
            }
            LedgerTask::Disputed(dispute) => self.executor.store_dispute(*dispute)?,
            LedgerTask::Fetch(_)
                if self.independence.is_some() && !mistake!("independent-fetches-state") =>
            {
                self.refuse_fetch();
            }
            LedgerTask::Fetch(least) => self.fetch(least)?,
            LedgerTask::Unserved(number) => {
                if let Some(held) = self.executor.give_up_fetch(number) {
                    self.outputs.push_back(LedgerOutput::Transfer(TransferTask::EndFetch));
                    self.look_for_missing(true)?;
                    self.tell(LedgerNews::Unserved);
                    self.blocks.extend(held);
                }
            }
            LedgerTask::Install(target, number) => self.install(target, number)?,
            LedgerTask::Fill(blocks) => self.fill(&blocks)?,
            LedgerTask::Prune(floor) => self.prune(floor)?,
            LedgerTask::Tick(monotonic_ms) => {
                let overdue = self.lease_timers.on_tick(&self.executor, monotonic_ms)?;
                self.tell_of_leases(overdue);
            }
            LedgerTask::EpochEnds(ends) => self.store_epoch_ends(&ends)?,
            LedgerTask::Consent(consent) => {
                self.executor.store_consent(Signed::clone(&consent))?;
                self.tell(LedgerNews::Consented(consent));
            }
        }
        Ok(())
    }

    /// Returns the next action. Blocks are executed here, one at a time.
    ///
    /// # Errors
    /// When the storage fails: then the process ends.
    pub fn poll(&mut self) -> Result<Option<LedgerOutput<C>>, StorageError> {
        loop {
            if let Some(output) = self.outputs.pop_front() {
                return Ok(Some(output));
            }
            let Some(committed) = self.blocks.pop_front() else { return Ok(None) };
            if self.halted {
                continue;
            }
            if self.executor.is_of_another_epoch(&committed) {
                self.halt_at_epoch(&committed);
            } else if let Some(reason) = self.forgery_in(&committed) {
                self.halt(reason);
            } else if let Some(version) = self.executor.unconsented_switch(&committed.batch) {
                self.halt(version.lacks_consent());
            } else if let Some(executed) = self.executor.execute(committed)? {
                if let Some(roster) = self.executor.changed_roster() {
                    self.tell(LedgerNews::Roster(Arc::new(roster)));
                }
                let job = executed.checkpoint.clone().map(Box::new);
                let news = self.lease_timers.on_executed(&mut self.executor, job.is_some())?;
                self.outputs.push_back(LedgerOutput::Executed(Box::new(executed)));
                self.tell_of_leases(news);
                self.outputs.extend(job.map(LedgerOutput::Checkpoint));
            } else if let Some(version) = self.executor.lacking() {
                self.halt(self.executor.why_lacking(version, self.executor.height().next()));
            }
        }
    }

    /// Stores proven ends of epochs. They come before any state of a later epoch, so a replica that stops here never
    /// installs a state of a version without its operator's consent.
    fn store_epoch_ends(&mut self, ends: &[EpochEnd]) -> Result<(), StorageError> {
        for end in ends.iter().filter(|_| self.independence.is_some()) {
            if self
                .executor
                .reader()
                .header(end.header.height)?
                .is_some_and(|own| own != end.header)
            {
                self.halt(independence::difference(&end.certificate));
                return Ok(());
            }
        }
        match ends.iter().find_map(|end| self.executor.unconsented_end(end)) {
            Some(version) => self.halt(version.lacks_consent()),
            None if self.halted => {}
            None => self.executor.store_epoch_ends(ends)?,
        }
        Ok(())
    }

    fn halt(&mut self, reason: String) {
        self.halted = true;
        self.tell(LedgerNews::Halted(reason));
    }

    /// The reason why an independent replica does not execute this batch, if it is the next one.
    fn forgery_in(&self, committed: &Committed) -> Option<String> {
        let is_next = committed.sequence == self.executor.height().next();
        self.independence.as_ref().filter(|_| is_next)?.forgery_in(committed)
    }

    /// Lets the engine of an independent replica go on with blocks, as if no peer served a state.
    fn refuse_fetch(&mut self) {
        if self.executor.diverged().is_some() {
            return self.halt(independence::AWAITS_STATE.to_owned());
        }
        reached!("an independent replica fetches blocks in place of a state");
        self.tell(LedgerNews::Unserved);
    }

    /// Stops at a batch of an epoch that no executed block began: a quorum has certified an invented end of an epoch.
    fn halt_at_epoch(&mut self, Committed { sequence, epoch, .. }: &Committed) {
        self.halt(format!(
            "block {sequence} was decided in epoch {epoch}, which does not follow from this ledger: either the ledger is \
             damaged (`conclave-node ledger verify` tells), or more than f replicas are faulty"
        ));
    }

    fn tell(&mut self, news: LedgerNews) {
        self.outputs.push_back(LedgerOutput::News(news));
    }

    fn tell_of_leases(&mut self, news: impl IntoIterator<Item = LeaseNews>) {
        news.into_iter().for_each(|news| self.tell(LedgerNews::Leases(news)));
    }

    fn stable(&mut self, certificate: CheckpointCertificate) -> Result<(), StorageError> {
        // An engine reports only checkpoints that this ledger has made, and those are durable.
        self.executor.store_stable(&certificate, true)?;
        let height = certificate.checkpoint.height;
        if (self.sought..=self.executor.height()).contains(&height) {
            self.executor.drop_staged()?;
        }
        self.serve_state(certificate)?;
        self.tell(LedgerNews::StableStored(height));
        Ok(())
    }

    /// Offers the state that this certificate proves to peers, if this replica has it.
    fn serve_state(&mut self, certificate: CheckpointCertificate) -> Result<(), StorageError> {
        let state = self.executor.state_to_serve(certificate)?;
        self.offer(state);
        Ok(())
    }

    fn offer(&mut self, state: Option<(TransferTarget, StateAt)>) {
        let Some(state) = state else { return };
        self.executor.reader().keep_certified(&state);
        self.outputs.push_back(LedgerOutput::Transfer(TransferTask::Serve(Box::new(state))));
    }

    /// Begins to fetch a certified state of height `least` or above it. Nothing is executed until the fetch ends. If a
    /// fetch is in progress already, only the height that it has to reach changes.
    fn fetch(&mut self, least: Sequence) -> Result<(), StorageError> {
        let number = self.executor.begin_fetch()?;
        self.sought = least;
        self.outputs.push_back(LedgerOutput::Transfer(TransferTask::Fetch(least, number)));
        Ok(())
    }

    fn install(
        &mut self,
        target: Box<TransferTarget>,
        number: FetchNumber,
    ) -> Result<(), StorageError> {
        if self.halted {
            return Ok(());
        }
        let Some(held) = self.executor.install_fetched(&target, number)? else { return Ok(()) };
        self.tell(LedgerNews::Roster(Arc::new(self.executor.roster())));
        // This may soon be the only replica that has the state, and others may need it before they can vote for the next
        // checkpoint. The blocks below it are not here yet.
        self.serve_state(target.certificate.clone())?;
        self.look_for_missing(true)?;
        let proof = self.executor.proof()?;
        self.tell(LedgerNews::Installed { target, proof });
        let news = self.lease_timers.reload(&self.executor)?;
        self.tell_of_leases(news);
        self.blocks.extend(held);
        Ok(())
    }

    /// Stores blocks below a transferred state. While another state is fetched they are dropped, and asked for again
    /// afterwards if they are still missing.
    fn fill(&mut self, blocks: &[StoredBlock]) -> Result<(), StorageError> {
        if self.executor.is_fetching() {
            return Ok(());
        }
        let reader = self.executor.reader();
        let mut proven = true;
        for block in blocks {
            if reader.missing()? != Some(block.header.height) {
                break;
            }
            match reader.fill(block) {
                Ok(()) => {}
                Err(FillError::Unproven(_)) => {
                    proven = false;
                    break;
                }
                Err(FillError::Storage(error)) => return Err(error),
            }
        }
        self.look_for_missing(proven)
    }

    /// Deletes the blocks below `floor`, which may end the filling. A ledger that has diverged keeps all that it has.
    fn prune(&mut self, floor: Sequence) -> Result<(), StorageError> {
        if self.executor.diverged().is_some() {
            return Ok(());
        }
        reached!("blocks are pruned");
        let reader = self.executor.reader();
        let missing = reader.missing()?;
        self.executor.prune(floor)?;
        if reader.missing()? == missing { Ok(()) } else { self.look_for_missing(true) }
    }

    /// Tells the transfer what an earlier process left: blocks that are still to be fetched, and a state that peers
    /// may need. The timers of leases go on where that process left them.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn begin(&mut self) -> Result<(), StorageError> {
        let news = self.lease_timers.resume(&self.executor)?;
        self.tell_of_leases(news);
        self.look_for_missing(true)?;
        let tip = self.executor.height();
        let stable = self.executor.reader().stable(tip)?;
        // The engine reports this checkpoint once more. The parts that an earlier process staged are still of use then.
        self.sought = stable.as_ref().map_or(self.sought, |it| it.checkpoint.height.next());
        let mut state = stable.map_or(Ok(None), |it| self.executor.state_to_serve(it))?;
        if state.is_none() && self.executor.reader().missing()?.is_some() {
            // The state at the last checkpoint went with the earlier process, and this replica cannot send all blocks
            // instead. The cluster may reach no further checkpoint until a peer has caught up from here.
            state = self.executor.unsigned_state_to_serve()?;
        }
        if state.is_none() && !mistake!("snapshot-not-served") {
            state = OwnSnapshot::open(self.executor.reader().storage())?;
        }
        self.offer(state);
        Ok(())
    }

    /// Tells the transfer which block is missing, and whether the last blocks to be stored were proven.
    fn look_for_missing(&mut self, proven: bool) -> Result<(), StorageError> {
        let highest = self.executor.reader().missing()?;
        self.outputs.push_back(LedgerOutput::Transfer(TransferTask::Missing { highest, proven }));
        Ok(())
    }

    /// Looks up a request that was sent before.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn recorded(
        &self,
        request: &SignedRequest,
        rejoining: bool,
    ) -> Result<Recorded, StorageError> {
        if rejoining || self.executor.diverged().is_some() || self.executor.is_disputed() {
            return Ok(Recorded::NoAnswerThrough(Sequence(0)));
        }
        let found = self.executor.lookup(request)?;
        Ok(found.map_or_else(
            || Recorded::NoAnswerThrough(self.executor.height()),
            |found| Recorded::Answer(Box::new(found)),
        ))
    }

    /// Whether [`Self::read`] has a read to run.
    #[must_use]
    pub fn has_reads(&self) -> bool {
        self.reads.is_due(self.executor.height())
    }

    /// Runs the next read that is due, if there is one. While a state is being fetched, this replica rejoins or its
    /// ledger is disputed, reads are referred to other replicas.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn read(
        &self,
        permission: impl FnOnce() -> ReadPermission,
    ) -> Result<Option<ReadOutput<C>>, StorageError>
    where
        C: Clone,
    {
        let Some(mut read) = self.reads.next_at(self.executor.height()) else { return Ok(None) };
        let permission = permission();
        let rejoining = permission.rejoining && !mistake!("read-served-without-journal");
        let is_disputed = self.executor.is_disputed() && !mistake!("disputed-replica-serves-reads");
        Ok(Some(if self.executor.is_fetching() || rejoining || is_disputed {
            ReadOutput::Elsewhere(read)
        } else if read.question.consistency == Consistency::Lease && !permission.holds_lease {
            // Without a lease a read costs a round of heartbeats.
            read.question.consistency = Consistency::Linearizable;
            self.reads.ask(read).map_or_else(ReadOutput::Elsewhere, ReadOutput::Ask)
        } else if ReadBatch::is_in(&read.question) {
            self.read_batch(read)?
        } else if let Some(timer) =
            self.lease_timers.read(&self.executor, &read.question.operations)
        {
            ReadOutput::Found(read, timer)
        } else if let Some(batch) = pages::batch_in(&self.executor, &read) {
            ReadOutput::Pages(pages::serve(&self.executor, read, batch)?)
        } else {
            let mut fuel = 0;
            let operations = &read.question.operations;
            let found = self.executor.read_metered(&read.client, operations, &mut fuel)?;
            self.take_turns(&read.client, fuel);
            ReadOutput::Found(read, found)
        }))
    }

    /// Runs the first reads of a batch. The rest waits behind the reads that are due.
    fn read_batch(&self, mut read: QueuedRead<C>) -> Result<ReadOutput<C>, StorageError>
    where
        C: Clone,
    {
        let PartialReply { found, reads, bytes, fuel, split } =
            PartialReply::run(&self.executor, &read.client, &read.question)?;
        let charge = Offence::Read { operations: read.question.operations.len(), result: bytes };
        if let Some((answered, question)) = split {
            read.question = answered;
            let rest =
                QueuedRead { connection: read.connection.clone(), client: read.client, question };
            // If too many reads wait the rest is dropped, and its client asks other replicas.
            if let Ok(token) = self.reads.ask(rest) {
                self.reads.ready(token, self.executor.height());
            }
        }
        self.take_turns(&read.client, fuel);
        Ok(ReadOutput::Batch { read, found, reads, charge })
    }

    /// Lets all other organizations read after a long query. Serving clients in turn is not enough, since an organization can add
    /// as many clients as it likes. All owners count as one. Within an organization, this client's reads go last.
    fn take_turns(&self, client: &ClientId, fuel: u64) {
        if fuel >= TURN_FUEL {
            let (registry, height) = (self.executor.registry(), self.executor.height());
            let organization = |key: &ClientId| registry.client(key).map(|it| &it.organization);
            let own = organization(client);
            self.reads.end_turn(|it| it == client, height);
            self.reads.end_turn(|key| organization(key) == own, height);
        }
    }
}

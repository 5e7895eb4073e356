//! PBFT after Castro and Liskov, "Practical Byzantine Fault Tolerance" (OSDI'99), with reservations.
//!
//! [`Pbft`] is one replica's protocol state: no clock, no socket, no disk. [`Engine::handle`] is one
//! `match`; the handlers live in files named after the paper's sections:
//!
//! | file                         | what                                                                      |
//! |------------------------------|---------------------------------------------------------------------------|
//! | `normal`                     | §4.2 batching, PRE-PREPARE, PREPARE, COMMIT, in-order delivery            |
//! | `checkpoint`                 | §4.3 CHECKPOINT, stable certificates, the window, when to fetch a state   |
//! | `view_change`                | §4.4 VIEW-CHANGE, when to join one                                        |
//! | `new_view`, `proposals`      | §4.4 NEW-VIEW: building, checking and entering                            |
//! | `suspect`                    | §4.5.2 how long every timeout is, request timers, SUSPECT, slow primaries |
//! | `progress`                   | the state by which decoders refuse messages that are out of date          |
//! | `checked_votes`              | the votes in VIEW-CHANGEs, and the consents, that need no second check    |
//! | `vouching`                   | which backups check the clients' signatures in a batch                    |
//! | `catch_up`, `fetching`       | §4.6 STATUS, what replicas that are behind are sent and ask for           |
//! | `reading`                    | from which height on this replica replies to a quorum read                |
//! | `epoch`                      | how an epoch ends and the next begins; Rejoin                             |
//! | `switch`                     | consents, and the switch to a higher cluster version                      |
//! | `reconfiguration`            | pending changes of voters and limits; the configuration of an epoch       |
//! | `seats`                      | learners, observers and leavers, which follow without a vote              |
//! | `own_votes`                  | after a start: asking peers for this replica's earlier votes              |
//! | `recovery`, `record`         | restoring this state from journal and ledger; the journal's records       |
//! | `inspection`                 | what the journal of a stopped replica holds beyond a ledger               |
//! | `decode`, `message`, `frame` | from bytes to a verified message                                          |
//! | `certificate`, `evidence`    | proofs of decisions; proofs of faults                                     |
//! | `log`, `signer`              | the slots in memory; this replica's signatures                            |
//! | `invariants`                 | assertions on this state                                                  |
//! | `rules`                      | conditions and single steps, in which the simulator can plant mistakes    |
//!
//! # Durability
//! A replica journals reservations, not votes: a record says "in this view I may have voted up to
//! here", and is renewed together with each prepared certificate. So one sync lies on a request's
//! path, the one before COMMIT. After a start the replica abstains where it may have voted.

mod catch_up;
pub mod certificate;
mod checked_votes;
mod checkpoint;
mod decode;
mod epoch;
pub(crate) mod evidence;
mod fetching;
mod frame;
mod inspection;
mod invariants;
mod left_behind;
mod log;
pub mod message;
mod new_view;
mod normal;
mod own_votes;
mod progress;
mod proposals;
mod reading;
mod reconfiguration;
mod record;
mod recovery;
mod rules;
mod seats;
mod signer;
mod suspect;
mod switch;
mod view_change;
mod vouching;

use self::catch_up::CatchUp;
use self::certificate::{CommitCertificate, Keys, Statement};
use self::checkpoint::Checkpoints;
use self::epoch::Epochs;
use self::log::Instance;
use self::message::Message;
use self::own_votes::Probe;
use self::seats::Seats;
use self::signer::Signer;
use self::suspect::Suspecting;
use self::switch::Switching;
use self::view_change::ViewChanges;
use crate::agreement::checkpoint_lag::CheckpointLag;
use crate::agreement::engine::{
    After, Committed, DecodeContext, Effect, Engine, EngineStatus, Input, JournalKey, Record,
    Reject, SlotStep, StepKind, To, Verifier, ViewStep,
};
use crate::agreement::evidence::Subject;
use crate::agreement::requests::{Pace, RequestQueue};
use crate::common::configuration::Configuration;
use crate::common::epoch_ends::EpochEnds;
use crate::common::membership::{Genesis, Limits, Member, Membership};
use crate::common::message::{Batch, EpochEnd};
use crate::common::quorum::Quorums;
use crate::common::roster::Roster;
use crate::common::types::{Epoch, ReplicaId, Sequence, Timestamp, View};
use crate::common::version::Consent;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::reached;
use conclave_crypto::versions::Feature;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

pub use self::certificate::verify_commit_certificate;
pub use self::checked_votes::CheckedVotes;
pub use self::progress::{PastEpoch, Phase, Progress};
#[cfg(test)]
pub(crate) use self::proposals::SLOTS_COMPUTED;
pub use self::recovery::RecoverError;

/// The configuration with which a replica recovers.
pub struct PbftConfig {
    /// Which member this replica is.
    pub id: ReplicaId,
    /// Its key.
    pub key: Arc<SecretKey>,
    /// The genesis, on which the cluster agreed.
    pub genesis: Arc<Genesis>,
    /// Seeds the tokens of OWN-VOTES queries, which only need to differ from start to start.
    pub seed: u64,
}

/// A vote reserves this many sequences beyond its own.
const RESERVE_AHEAD: u64 = 16;
/// Batches are kept in memory for this many sequences above the last decided one.
const BODIES_AHEAD: u64 = 16;
/// Batches are kept in memory for this many delivered sequences, for peers a little behind.
const BODIES_BEHIND: u64 = 8;
/// The most batches that the ledger was given and has not executed yet.
const UNEXECUTED_MAX: u64 = 64;
/// The null batch of OSDI'99 §4.4, which fills a gap in O.
fn null_batch() -> Arc<Batch> {
    Arc::new(Batch::null())
}

/// The work that handlers leave to the end of the step. It is done in this order.
#[derive(Default, PartialEq, Eq)]
struct Due {
    /// CHECKPOINTs for checkpoints of this replica's ledger that lie in the window by now.
    sign_checkpoints: bool,
    /// The NEW-VIEW of a view that this replica leads.
    new_view: bool,
    /// Messages of later views that were kept for the view that was entered.
    replay: bool,
    /// Decided batches for the ledger.
    deliver: bool,
    /// Batches for the free slots of the primary.
    propose: bool,
}

/// Rounds of due work in one step. Two are usual. Work that is left after the last round is done in the next step,
/// which comes with the next Tick at the latest.
const DUE_ROUNDS_MAX: usize = 16;

/// The PBFT state of one replica.
pub struct Pbft {
    cluster: Digest,
    verifier: Arc<Verifier>,
    /// The ledger's newest roster. It may be of an earlier or a later epoch than the engine.
    roster: Arc<Roster>,
    signer: Signer,

    // The epoch.
    membership: Arc<Membership>,
    keys: Arc<Keys>,
    configuration: Arc<Configuration>,
    /// The limits of `configuration`.
    limits: Arc<Limits>,
    seats: Seats,
    /// The epoch's base: 0, or the last block of the epoch before.
    base: Sequence,
    /// How earlier epochs ended: the newest ones, and those whose batches the ledger lacks.
    epoch_ends: EpochEnds,

    // The view.
    view: View,
    /// Whether this replica votes in `view`; false while it changes to it.
    active: bool,

    // The log.
    /// h of OSDI'99 §4.2: the last stable checkpoint this replica has proof of.
    low: Sequence,
    log: BTreeMap<Sequence, Instance>,
    /// The sequence of the primary's next proposal.
    next: Sequence,
    /// Everything up to here is decided or below h.
    decided_through: Sequence,
    /// The last batch handed to the ledger.
    delivered: Sequence,
    executed: Sequence,
    /// The last batch handed to the ledger, if it carries a change. No further batch is handed over until the ledger
    /// says whether the change took effect.
    awaiting_change: Option<Sequence>,

    reserved: VecDeque<(Sequence, u64)>,
    queue: RequestQueue,
    /// How many bytes of batches this replica may have under way as the primary.
    pace: Pace,
    /// How far the stable checkpoint is behind the log.
    checkpoint_lag: CheckpointLag,
    checkpoints: Checkpoints,
    catch_up: CatchUp,
    suspicion: Suspecting,
    changes: ViewChanges,
    epochs: Epochs,
    switching: Switching,
    /// Set after a start, while this replica asks its peers for its earlier votes. It signs nothing until a quorum has
    /// answered.
    probe: Option<Probe>,
    rolled_back: bool,

    // Time: monotonic. Of a long pause only a part counts, see `on_tick`.
    now_ms: u64,
    tick_ms: Option<u64>,
    wall: Timestamp,

    persists: u64,
    out: Vec<Effect<Message>>,
    due: Due,
    accused: BTreeSet<(ReplicaId, u8, Subject)>,
    halted: bool,
    /// The last slot that the journal held at the start.
    journaled: Sequence,
    /// Replicas that lately did not vouch for a batch in time.
    absent: Arc<vouching::Absent>,
    checked_votes: Arc<CheckedVotes>,
}

impl Pbft {
    fn id(&self) -> ReplicaId {
        self.signer.id
    }

    fn epoch(&self) -> Epoch {
        self.membership.epoch
    }

    fn sizes(&self) -> Quorums {
        self.membership.sizes()
    }

    fn primary(&self) -> ReplicaId {
        certificate::primary(&self.membership, self.view)
    }

    fn is_primary(&self) -> bool {
        self.primary() == self.id()
    }

    /// Whether this replica may sign anything but a Rejoin.
    fn can_sign(&self) -> bool {
        self.probe.is_none() && !self.rolled_back && !self.rejoining() && self.is_voter()
    }

    fn high(&self) -> Sequence {
        self.low.plus(self.limits.window)
    }

    fn send(&mut self, to: To, message: Message) {
        self.out.push(Effect::Send { to, message, after: After::All });
    }

    /// Sends a message that depends on the first `persists` records only, or with 0 on none.
    fn send_after(&mut self, to: To, message: Message, persists: u64) {
        self.out.push(Effect::Send { to, message, after: After::Persists(persists) });
    }

    fn persist(&mut self, key: JournalKey, bytes: Vec<u8>) {
        self.persists += 1;
        self.out.push(Effect::Persist(Record { key, bytes, lazy: false }));
    }

    fn persist_lazily(&mut self, key: JournalKey, bytes: Vec<u8>) {
        self.out.push(Effect::Persist(Record { key, bytes, lazy: true }));
    }

    fn reject(&mut self, from: ReplicaId, reason: Reject) {
        self.out.push(Effect::Reject { from, reason });
    }

    fn halt(&mut self, reason: String) {
        self.halted = true;
        let reason = format!(
            "more than f replicas are proven faulty: {reason}; the operators have to decide together"
        );
        self.out.push(Effect::Halt { reason });
    }

    fn on_message(&mut self, from: ReplicaId, message: Message) {
        // The message may have been decoded in an epoch in which its sender still had a vote.
        if !self.membership.contains(from) && rules::needs_a_vote(&message) {
            return self.reject(from, Reject::Sender);
        }
        if from == self.primary() {
            self.heard_primary();
        }
        match message {
            Message::PrePrepare(message) => self.on_pre_prepare(from, message),
            Message::Prepare(vote) => self.on_prepare(from, vote),
            Message::Commit(vote) => self.on_commit(from, vote),
            Message::Checkpoint(vote) => self.on_checkpoint(from, vote),
            Message::ViewChange(message) => self.on_view_change(from, message),
            Message::NewView(message) => self.on_new_view(from, message),
            Message::Suspect { epoch, view } => self.on_suspect(from, epoch, view),
            Message::Status(report) => self.on_status(from, report),
            Message::Forward(requests) => self.on_forward(from, requests),
            Message::FetchBatch { sequence, digest } => self.on_fetch_batch(from, sequence, digest),
            Message::Body { sequence, batch } => self.on_body(from, sequence, batch),
            Message::FetchViewChange { name } => self.on_fetch_view_change(from, name),
            Message::FetchDecided { after } => self.on_fetch_decided(from, after),
            Message::Decided(message) => self.on_decided(from, &message),
            Message::Stable(certificate) => self.on_stable(from, certificate),
            Message::EpochEnd(end) => self.on_epoch_end(from, end),
            Message::Rejoin(rejoin) => self.on_rejoin(from, rejoin),
            Message::OwnVotesQuery { token } => self.on_own_votes_query(from, token),
            Message::Proposed(vote) => self.on_proposed(from, vote),
            Message::OwnVotes(own) => self.on_own_votes(from, &own),
            Message::Consents(consents) => self.on_consents(from, consents),
        }
    }

    fn on_tick(&mut self, monotonic_ms: u64, wall: Timestamp) {
        let step = self.tick_ms.map_or(0, |last| monotonic_ms.saturating_sub(last));
        self.tick_ms = Some(monotonic_ms);
        // After a pause nothing counts as late yet: the messages that came meanwhile still wait in the queues.
        let step = step.min(self.base_timeout_ms() / 4);
        self.now_ms += step;
        self.wall = wall;
        self.tick_probe();
        self.finish_epoch();
        self.tick_rejoin();
        self.tick_switch();
        self.tick_leavers();
        self.time_pending_change();
        self.tick_view_change();
        self.tick_new_view();
        self.tick_suspicion(step);
        self.tick_catch_up();
        self.consider_install();
        self.tick_left_behind();
        self.tick_vouching();
        // The last batch that O names may have arrived in any way, or lie below a checkpoint that became stable.
        self.due.new_view = true;
        self.due.propose = true;
    }

    /// Does the work that the handlers left, at the end of every step. A checkpoint that becomes stable here moves the
    /// window, which makes room to deliver and to propose, and a proposed batch may be decided at once: so this repeats
    /// until nothing is due.
    fn do_what_is_due(&mut self) {
        for _ in 0..DUE_ROUNDS_MAX {
            let due = std::mem::take(&mut self.due);
            if due == Due::default() || self.halted {
                return;
            }
            if due.sign_checkpoints {
                self.sign_checkpoints();
            }
            if due.new_view {
                self.try_new_view();
            }
            if due.replay {
                self.replay_buffered();
            }
            if due.deliver {
                self.deliver();
            }
            if due.propose {
                self.propose();
            }
        }
    }

    /// Phases of h+1, h+2, … in the current view.
    fn phases(&self) -> Vec<Phase> {
        let last = self.log.last_key_value().map_or(self.low, |(sequence, _)| *sequence);
        let length = usize::try_from(last.0.saturating_sub(self.low.0)).unwrap_or(0);
        let mut phases = vec![Phase::Open; length];
        for (sequence, instance) in &self.log {
            let index = sequence.0.saturating_sub(self.low.0.saturating_add(1));
            if let Some(phase) = usize::try_from(index).ok().and_then(|i| phases.get_mut(i)) {
                *phase = instance.phase(self.view);
            }
        }
        phases
    }
}

impl Engine for Pbft {
    type Message = Message;
    type Progress = Progress;

    fn handle(&mut self, input: Input<Message>) -> Vec<Effect<Message>> {
        if self.halted {
            return Vec::new();
        }
        match input {
            Input::Requests(requests) => self.on_requests(requests),
            Input::Unanswered(request, executed) => self.on_unanswered(request, executed),
            Input::Message { from, message } => self.on_message(from, message),
            Input::Tick { monotonic_ms, wall } => self.on_tick(monotonic_ms, wall),
            Input::Read(token) => self.on_read(token),
            // A stopped primary is replaced like a silent one.
            Input::TransferLeadership => {}
            Input::Executed(sequence) => self.on_executed(sequence),
            Input::Checkpointed(checkpointed) => self.on_checkpointed(checkpointed),
            Input::Installed { certificate, next, .. } => self.on_installed(certificate, next),
            Input::Unserved => self.on_unserved(),
            Input::Connected(peer) => self.on_connected(peer),
            Input::Checked { batch, valid } => self.on_checked(&batch, valid),
            Input::Proven(culprit) => self.on_proven(culprit),
            Input::Roster(roster) => self.on_roster(roster),
            Input::Consent(consent) => self.on_consent(consent),
        }
        self.checkpoint_lag.on_checkpoint(self.low, self.now_ms);
        self.do_what_is_due();
        if !self.halted {
            self.assert_order();
            self.assert_caps();
        }
        std::mem::take(&mut self.out)
    }

    fn decode(
        decode_context: &DecodeContext<Progress>,
        from: ReplicaId,
        bytes: &[u8],
    ) -> Result<Message, Reject> {
        decode::decode(decode_context, from, bytes)
    }

    fn encode(message: &Message) -> Vec<u8> {
        crate::common::wire::encode(message)
    }

    fn bulky(message: &Message) -> bool {
        message.bulky()
    }

    fn feature(message: &Message) -> Option<Feature> {
        message.needs_governance().then_some(Feature::Governance)
    }

    fn view_step(message: &Message) -> Option<ViewStep> {
        let (message, view) = if let Message::Suspect { view, .. } = message {
            ("suspect", view.0.saturating_add(1))
        } else if let Message::ViewChange(change) = message {
            ("view-change", change.value().view.0)
        } else if let Message::NewView(new) = message {
            ("new-view", new.value().view.0)
        } else {
            return None;
        };
        Some(ViewStep { message, view })
    }

    fn slot_step(message: &Message) -> Option<SlotStep> {
        let (kind, vote) = if let Message::PrePrepare(proposal) = message {
            (StepKind::Proposed, &proposal.vote)
        } else if let Message::Prepare(vote) = message {
            (StepKind::Prepared, vote)
        } else if let Message::Commit(vote) = message {
            (StepKind::Committed, vote)
        } else {
            return None;
        };
        let sequence = vote.statement.sequence;
        Some(SlotStep { kind, first: sequence, last: sequence })
    }

    fn decided(committed: Committed) -> Message {
        let Committed { sequence, epoch, batch, proof } = committed;
        // If the ledger lost the proof, the message has a certificate without COMMITs, and the receiver refuses it.
        let certificate =
            crate::common::wire::decode(&proof, crate::common::wire::CONTROL_BYTES_MAX)
                .unwrap_or_else(|_| CommitCertificate {
                    statement: Statement { epoch, view: View(0), sequence, digest: batch.digest() },
                    commits: Vec::new(),
                });
        Message::Decided(Arc::new(message::Decided { certificate, batch }))
    }

    fn epoch_ended(end: EpochEnd) -> Option<Message> {
        Some(Message::EpochEnd(Arc::new(end)))
    }

    fn membership(&self) -> Arc<Membership> {
        Arc::clone(&self.membership)
    }

    fn peers(&self) -> Vec<Member> {
        let mut peers = Vec::new();
        for member in self.known_replicas() {
            if !peers.contains(member) {
                peers.push(member.clone());
            }
        }
        peers
    }

    fn consents(&self) -> Vec<Consent> {
        self.switching.consents()
    }

    fn is_ready_to_vote(&self) -> bool {
        !self.is_voter() && self.could_vote()
    }

    fn status(&self) -> EngineStatus {
        EngineStatus {
            epoch: self.epoch(),
            view: self.view.0,
            role: self.role().name().to_owned(),
            primary: Some(self.primary()),
            normal: self.active && self.can_sign() && !self.halted,
            decided: self.decided_through.min(self.delivered.max(self.low)),
            stable: self.low,
            proven: self.decided_through,
            pending: self.queue.len(),
            view_changes: self.changes.count,
            suspicion: self.suspicion.last,
        }
    }

    fn decode_context(&self) -> DecodeContext<Progress> {
        DecodeContext {
            me: self.id(),
            cluster: self.cluster,
            membership: Arc::clone(&self.membership),
            limits: Arc::clone(&self.limits),
            verifier: Arc::clone(&self.verifier),
            clients: Arc::clone(&self.roster.senders),
            full: Arc::clone(self.queue.full()),
            progress: Progress {
                keys: Arc::clone(&self.keys),
                configuration: Arc::clone(&self.configuration),
                epoch: self.epoch(),
                view: self.view,
                low: self.low,
                high: self.high(),
                phases: Arc::new(self.phases()),
                delivered: self.delivered,
                earlier: Arc::clone(&self.epochs.past_epochs),
                absent: Arc::clone(&self.absent),
                changes: self.changes.known(),
                checked_votes: Arc::clone(&self.checked_votes),
            },
        }
    }

    /// At a clean stop this replica knows for which sequences it voted, and its reservation shrinks to them. It never
    /// shrinks below a reservation that the start found, which may cover votes that this process does not know.
    fn shutdown(&mut self) -> Vec<Record> {
        if !self.active {
            return Vec::new();
        }
        let voted = self.may_have_voted_through();
        reached!("a clean stop narrows the reservation");
        let through = voted.unwrap_or(self.base).max(self.low);
        let reserved = record::Reserved { epoch: self.epoch(), view: self.view, through };
        let bytes = crate::common::wire::encode(&reserved);
        vec![Record { key: record::RESERVED, bytes, lazy: false }]
    }
}

impl fmt::Display for Pbft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "r{} e{} v{}{} h={} decided={} executed={}",
            self.id(),
            self.epoch(),
            self.view,
            if self.active { "" } else { " changing" },
            self.low,
            self.decided_through,
            self.executed
        )
    }
}

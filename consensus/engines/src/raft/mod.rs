//! Raft after Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm (Extended
//! Version)", cited as §x, and Ongaro's thesis, cited as thesis §x. Replicas crash; none lies.
//!
//! [`Raft`] is one replica's protocol state: no clock, no socket, no disk. [`Engine::handle`] is one `match`; the
//! handlers are in files named after the parts of the protocol:
//!
//! | file          | what                                                                     |
//! |---------------|--------------------------------------------------------------------------|
//! | `election`    | §5.2, §5.4.1 terms, votes, pre-votes                                      |
//! | `false_alarms` | a longer election timeout where links are slow                           |
//! | `leading`     | §5.3, §5.4.2 what a leader sends to each follower, and what is committed  |
//! | `following`   | §5.3 what a follower takes from its leader                                |
//! | `entry_fetch` | decided entries for a follower whose leader's log lacks them              |
//! | `installing`  | §7 the ledger's state for a follower that lacks too many blocks           |
//! | `proposing`   | requests, batches, handing decided batches to the ledger                  |
//! | `checkpoint`  | §7 where the log begins; ledgers that differ                              |
//! | `contradiction`, `lost_entries` | what follows when a replica forgot what it acknowledged  |
//! | `read_index`  | §8 linearizable reads without an entry, and the leader's lease            |
//! | `transfer`    | thesis §3.10 handing leadership over; far leaders                         |
//! | `changing`    | thesis §4 when a leader orders a change of voters, limits or version      |
//! | `epochs`      | thesis §4.1 the voters that follow from the log                           |
//! | `peers`       | the list of replicas that peers pass on; learning of one's own removal    |
//! | `consenting`  | consents to a higher cluster version                                      |
//! | `log`, `record`, `recovery` | the log in memory, on disk, and back                        |
//! | `inspection`  | what the journal of a stopped replica holds beyond a ledger               |
//! | [`family`]    | Paxos, VSR and ZAB, which replace `election` and share the rest           |
//! | `rules`       | the conditions of all these, in which the simulator can plant mistakes   |
//!
//! | Figure 2      | here                                                                     |
//! |---------------|--------------------------------------------------------------------------|
//! | `currentTerm`, `votedFor`, `log[]` | `Raft::term`, `Raft::vote`, `Raft::log`              |
//! | `commitIndex` | `Raft::decided`                                                          |
//! | `lastApplied` | `Raft::executed`                                                         |
//! | `nextIndex[]`, `matchIndex[]` | `leading::Follower`                                      |
//!
//! # Durability
//! A message waits until its sender's term is durable, a vote also until the vote is, and APPENDED until the entries
//! that it acknowledges are; no message waits for more. A leader sends an entry before its own disk holds it, and
//! counts itself at once. In exchange, it executes an entry only when this entry and all before it are durable on its
//! own disk, and tells its followers that an entry is committed only after it has executed it. Otherwise a follower
//! could execute an entry that the leader then loses in a power failure, and that no majority holds.
//!
//! # Members
//! Voters change one at a time, and a change is in force as soon as it is in the log. Learners and observers are
//! followers that do not count and never stand for election. They do grant votes, because a candidate's log may hold a
//! promotion that theirs lacks. Timeouts follow the ledger instead of the log: a leader knows every committed timeout,
//! but not one that only a follower's log holds.
//!
//! A replica that lost its journal forgot its votes and must not vote again; see [`RecoverError`]. It is replaced by one
//! with a new id.

mod adoption;
mod changing;
mod checkpoint;
mod consenting;
mod contradiction;
mod election;
mod entry_fetch;
mod epochs;
mod false_alarms;
pub mod family;
mod following;
mod inspection;
mod installing;
mod invariants;
mod leading;
mod log;
mod lost_entries;
pub mod message;
mod peers;
mod proposing;
mod read_index;
mod record;
mod recovery;
mod rules;
mod transfer;

use self::checkpoint::Checkpoints;
use self::consenting::Consenting;
use self::election::{Manner, Random};
use self::entry_fetch::EntryFetch;
use self::epochs::Epochs;
use self::following::Following;
use self::log::Log;
use self::message::{Append, Entry, Message};
use self::peers::Peers;
use self::proposing::{CHECKPOINTS_BEHIND_MAX, UNEXECUTED_MAX};
use crate::checkpoint_lag::CheckpointLag;
use crate::downlink::Downlink;
use crate::early_checkpoints::Marks;
use crate::engine::{
    After, DecodeContext, Effect, Engine, Input, JournalKey, Record, Reject, SlotStep, StepKind,
    To, ViewStep,
};
use crate::links::Links;
use crate::request_verifier::RequestVerifier;
use crate::requests::RequestQueue;
use crate::round_trips::RoundTrips;
use crate::state_transfer_policy::StateTransferPolicy;
use crate::successors::Successors;
use conclave_crypto::digest::Digest;
use conclave_protocol::candidacy::{Candidacy, TransferRefusal};
use conclave_protocol::commit_proof::verify_proof;
use conclave_protocol::decision::Committed;
use conclave_protocol::engine_status::{EngineStatus, ReplicaRole};
use conclave_protocol::in_flight::Payload;
use conclave_protocol::membership::{Genesis, Member, Membership};
use conclave_protocol::roster::{LearnerStage, Roster};
use conclave_protocol::types::{ClientId, Epoch, ReplicaId, Sequence, SessionId, Term, Timestamp};
use conclave_protocol::version::Consent;
use conclave_protocol::wire;
use leading::Leadership;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

pub use self::adoption::Adopted;
pub use self::message::Position;
pub use self::record::BASE_EPOCH;
pub use self::recovery::RecoverError;

/// The configuration with which a replica recovers.
pub struct RaftConfig {
    /// Which member this replica is.
    pub id: ReplicaId,
    /// The genesis, on which the cluster agreed.
    pub genesis: Arc<Genesis>,
    /// Seeds election timeouts, which need to differ from replica to replica and nothing more.
    pub seed: u64,
}

/// The Raft state of one replica.
pub struct Raft {
    id: ReplicaId,
    cluster: Digest,
    /// The ledger's roster. Its configuration may be older than that of the log.
    roster: Arc<Roster>,
    /// The voters of the ledger's epoch.
    membership: Arc<Membership>,
    verifier: Arc<RequestVerifier>,
    manner: Manner,

    // Persistent state on all servers (Figure 2).
    term: Term,
    vote: Option<ReplicaId>,
    log: Log,
    epochs: Epochs,
    peers: Peers,

    // Volatile state on all servers.
    /// The log is decided up to here.
    decided: Sequence,
    /// The last batch handed to the ledger.
    delivered: Sequence,
    /// The epoch of the next batch that is handed to the ledger.
    delivering: Epoch,
    /// The last batch executed. The log up to it is durable, in the journal or in the ledger.
    executed: Sequence,
    role: Role,
    /// The leader of this term, when it is known.
    leader: Option<ReplicaId>,
    following: Following,
    fetching: EntryFetch,
    downlink: Downlink,
    round_trips: RoundTrips,
    successors: Successors,
    checkpoints: Checkpoints,
    checkpoint_lag: CheckpointLag,
    installation: StateTransferPolicy,
    queue: RequestQueue,
    consenting: Consenting,
    /// Followers that had less than they acknowledged while this replica led.
    lost_entries: BTreeSet<ReplicaId>,
    /// Whether this replica stopped because its ledger differs from another's.
    halted: bool,

    // Time: monotonic. Of a long pause only a part counts, see `on_tick`.
    now_ms: u64,
    tick_ms: Option<u64>,
    wall: Timestamp,
    /// This replica grants no vote before then: it heard a leader, or it started lately and may have promised a leader
    /// to vote for no other.
    no_votes_before_ms: u64,
    /// When this replica gives up its leader and asks for votes.
    election_due_ms: u64,
    /// When a candidate next repeats its request for votes.
    ask_again_ms: u64,
    /// When this follower next looks for requests that its leader may not have received.
    forward_again_ms: u64,
    /// When the ledger last executed something, or had nothing to execute.
    executed_ms: u64,
    /// When this leader last asked for a checkpoint because it was idle.
    marked_ms: u64,
    /// How often it did so since the newest checkpoint.
    idle_marks: u32,
    marks: Marks,
    random: Random,
    elections: u64,
    /// Terms that executed nothing. Each but the first doubles the election timeout, and progress lowers the number
    /// again.
    terms_in_vain: u32,
    /// When `terms_in_vain` last changed.
    backoff_changed_ms: u64,
    false_alarms: false_alarms::FalseAlarms,
    /// The last term in which this replica ended its pre-vote in favour of a rival.
    gave_way_in: Option<Term>,

    /// Records emitted so far.
    persists: u64,
    /// The current term and vote are durable once this many records are.
    term_written: u64,
    /// All batches handed to the ledger are durable once this many records are.
    delivered_written: u64,
    out: Vec<Effect<Message>>,
}

/// The role of a replica in its term.
enum Role {
    /// Takes entries from a leader, or waits for one.
    Follower,
    /// Asks who would vote for it.
    PreCandidate(BTreeSet<ReplicaId>),
    /// Asks for votes.
    Candidate {
        /// The replicas that voted for it, itself included.
        votes: BTreeSet<ReplicaId>,
        /// The other candidates of this term, which voted for themselves.
        rivals: BTreeSet<ReplicaId>,
        /// Whether the previous leader asked for this election.
        transfer: bool,
    },
    /// Collects promises and a log, as the candidate of a [relative](self::family) does.
    Claimant,
    /// Replicates its log.
    Leader(Box<Leadership>),
}

impl Raft {
    /// Where the log ends.
    #[must_use]
    pub fn last(&self) -> Position {
        self.log.last()
    }

    fn others(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.peers.others.iter().copied()
    }

    fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Sends a message that depends on the current term and on no entry.
    fn send(&mut self, to: To, message: Message) {
        self.send_after(to, message, self.term_written);
    }

    fn send_after(&mut self, to: To, message: Message, persists: u64) {
        if to == To::Others && self.peers.others.is_empty() {
            return;
        }
        let after = After::Persists(self.rests_on(persists));
        self.out.push(Effect::Send { to, message, after });
    }

    fn persist(&mut self, key: JournalKey, bytes: Vec<u8>) {
        self.persists += 1;
        self.out.push(Effect::Persist(Record { key, bytes, lazy: false }));
    }

    fn reject(&mut self, from: ReplicaId, reason: Reject) {
        self.out.push(Effect::Reject { from, reason });
    }

    /// Adds entries to the log and to the journal.
    fn append(&mut self, entries: Vec<Entry>) {
        let mut index = self.log.last().index;
        for entry in &entries {
            index = index.next();
            self.persist(record::entry(index), wire::encode(entry));
        }
        self.persist(record::LAST, wire::encode(&index));
        let mut has_change = false;
        for entry in entries {
            has_change |= self.epochs.push(self.log.last().index.next(), &entry.batch);
            self.log.push(entry, self.persists);
        }
        if has_change {
            self.on_configuration();
        }
    }

    /// Takes one step, checks the invariants, and returns the effects.
    fn step(&mut self, act: impl FnOnce(&mut Self)) -> Vec<Effect<Message>> {
        if self.halted {
            return Vec::new();
        }
        let before = self.before_step();
        act(self);
        if !self.halted {
            self.assert_step(&before);
        }
        std::mem::take(&mut self.out)
    }

    fn on_input(&mut self, input: Input<Message>) {
        match input {
            Input::Requests(requests) => self.on_requests(requests),
            Input::Unanswered(request, executed) => self.on_unanswered(request, executed),
            Input::Message { from, message } => self.on_message(from, message),
            Input::Tick { monotonic_ms, wall } => self.on_tick(monotonic_ms, wall),
            Input::Read(token) => self.on_read(token),
            Input::TransferLeadership => self.on_transfer_leadership(),
            Input::Executed(sequence) => self.on_executed(sequence),
            Input::Checkpointed(checkpointed) => self.on_checkpointed(&checkpointed),
            Input::Connected(peer) => {
                self.false_alarms.on_connected(peer);
                self.on_connected(peer);
            }
            Input::Installed { certificate, next, proof } => {
                self.on_installed(certificate, next, &proof)
            }
            Input::Roster(roster) => self.on_roster(roster),
            Input::Consent(consent) => self.on_own_consent(consent),
            Input::Unserved => self.on_unserved(),
            // This engine never emits a Check, and its `decode` proves nothing against anybody.
            Input::Checked { .. } | Input::Proven(_) => {}
        }
    }

    fn on_message(&mut self, from: ReplicaId, message: Message) {
        self.false_alarms.on_message(from, self.now_ms);
        match message {
            Message::Append(append) => self.on_append(from, append),
            Message::Appended { term, through } => self.on_appended(from, term, through),
            Message::Refused { term, previous, hint, decided } => {
                self.on_refused(from, term, previous, hint, decided);
            }
            Message::Heartbeat { term, executed, round, agreed } => {
                self.on_heartbeat(from, term, executed, round, agreed);
            }
            Message::Alive { term, round, received, decided, checkpoint } => {
                self.on_alive(from, term, round, (received, decided), checkpoint);
            }
            Message::PreVote { term, last } => self.on_pre_vote(from, term, last),
            Message::PreVoted { term } => self.on_pre_voted(from, term),
            Message::RequestVote { term, last, transfer } => {
                self.on_request_vote(from, term, last, transfer);
            }
            Message::Voted { term } => self.on_voted(from, term),
            Message::NewerTerm { term } => self.adopt_term(term),
            Message::TimeoutNow { term } => self.on_timeout_now(from, term),
            Message::Forward(requests) => self.on_forward(from, requests),
            Message::Fetch { after } => self.on_fetch(from, after),
            Message::Decided { index, entry } => self.on_decided(from, index, entry),
            Message::NoBlocks { after } => self.on_no_blocks(from, after),
            Message::Consents(consents) => self.on_consents(from, consents),
            Message::Replicas { height, members } => self.on_replicas(from, height, members),
            Message::ReplicasStored { height, checkpointed } => {
                self.on_replicas_stored(from, height, checkpointed);
            }
        }
    }

    fn on_tick(&mut self, monotonic_ms: u64, wall: Timestamp) {
        let step = self.tick_ms.map_or(0, |last| monotonic_ms.saturating_sub(last));
        self.tick_ms = Some(monotonic_ms);
        // After a pause nothing counts as late yet: the messages that came meanwhile still wait in the queues.
        let step = step.min(self.shortest_election_timeout_ms() / 2);
        self.now_ms += step;
        self.wall = wall;
        self.downlink.tick(step);
        self.excuse_fetching(step);
        self.tick_backoff();
        self.queue.on_tick(1, self.now_ms);
        if self.is_leader() {
            self.tick_leader();
        } else {
            self.tick_following();
            self.tick_forwarding();
            self.tick_fetching();
            if self.manner.holds_elections {
                self.tick_election();
            }
        }
        self.tick_peers();
        self.propose();
    }

    fn on_roster(&mut self, roster: Arc<Roster>) {
        let configuration = &roster.configuration;
        if roster.epoch != self.membership.epoch {
            let members = configuration.members.clone();
            self.membership = Arc::new(Membership { epoch: roster.epoch, first: 0, members });
        }
        let limits = &configuration.limits;
        if *limits != self.roster.configuration.limits {
            self.checkpoint_lag =
                CheckpointLag::new(limits, CHECKPOINTS_BEHIND_MAX * limits.window);
        }
        self.roster = roster;
        if self.roster.configuration.is_governed() {
            let Roster { senders, configuration, .. } = &*self.roster;
            self.queue.restrict(Arc::clone(senders), Arc::clone(configuration));
            self.list_roster();
        }
    }

    fn reported_role(&self) -> ReplicaRole {
        let observes =
            self.roster.learner(self.id).is_some_and(|it| it.stage == LearnerStage::Observing);
        match self.role {
            Role::Leader(_) => ReplicaRole::Leader,
            Role::PreCandidate(_) | Role::Candidate { .. } | Role::Claimant => {
                ReplicaRole::Candidate
            }
            Role::Follower if self.has_left() => ReplicaRole::Removed,
            Role::Follower if observes || self.is_removed() => ReplicaRole::Observer,
            Role::Follower if self.is_voter(self.id) => ReplicaRole::Follower,
            Role::Follower => ReplicaRole::Learner,
        }
    }

    fn on_connected(&mut self, peer: ReplicaId) {
        self.send_consents(To::One(peer));
        self.send_list(To::One(peer));
        self.following.expect_heartbeat();
        self.resume_follower(peer);
        if self.leader == Some(peer) {
            self.forward_all(peer);
        }
    }
}

impl Engine for Raft {
    type Message = Message;
    type Progress = ();

    fn handle(&mut self, input: Input<Message>) -> Vec<Effect<Message>> {
        self.step(|raft| raft.on_input(input))
    }

    fn observe_links(&mut self, links: &dyn Links) {
        self.downlink.observe(links, self.peers.others.iter().copied());
        self.round_trips.observe(links, self.peers.others.iter().copied());
        let others = Vec::from_iter(self.voters().filter(|it| *it != self.id)).into_iter();
        self.successors.observe(links, others, self.majority(), self.now_ms);
        self.successors.note_view((self.membership.epoch, self.term.0), self.distant_timeout_ms());
        self.await_slow_entries(links);
        self.false_alarms.tick(links, self.election_timeout_ms(), self.now_ms);
        if self.false_alarms.doublings() > 0
            && self.leader.is_some_and(|it| it != self.id && !links.is_connected(it))
        {
            self.wait_no_longer_than_plain();
        }
    }

    fn order_transfer(
        &mut self,
        to: Option<ReplicaId>,
    ) -> Result<Vec<Effect<Message>>, TransferRefusal> {
        self.on_transfer_order(to)?;
        Ok(if to == Some(self.id) { Vec::new() } else { self.handle(Input::TransferLeadership) })
    }

    fn is_handing_over(&self) -> bool {
        self.awaits_successor()
    }

    fn candidacy(&self) -> Option<Candidacy> {
        Some(self.successors.candidacy(self.may_lead()))
    }

    fn abandon_session(&mut self, client: ClientId, session: SessionId) {
        self.queue.abandon(client, session);
    }

    fn decode(
        decode_context: &DecodeContext<()>,
        from: ReplicaId,
        bytes: &[u8],
    ) -> Result<Message, Reject> {
        // The sender may be a voter that this replica's log does not have yet. The transport has authenticated it.
        if from == decode_context.me {
            return Err(Reject::Sender);
        }
        let message = wire::decode(bytes, wire::FRAME_BYTES_MAX)
            .map_err(|_| Reject::Malformed("no message"))?;
        following::check(&message)?;
        Ok(message)
    }

    fn encode(message: &Message) -> Vec<u8> {
        wire::encode(message)
    }

    fn bulky(message: &Message) -> bool {
        message.bulky()
    }

    fn payloads(message: &Message) -> Vec<Payload> {
        message.payloads()
    }

    fn view_step(message: &Message) -> Option<ViewStep> {
        let (message, view) = if let Message::PreVote { term, .. } = message {
            ("pre-vote", term.0.saturating_add(1))
        } else if let Message::PreVoted { term } = message {
            ("pre-voted", term.0.saturating_add(1))
        } else if let Message::RequestVote { term, .. } = message {
            ("request-vote", term.0)
        } else if let Message::Voted { term } = message {
            ("voted", term.0)
        } else if let Message::Append(Append { term, .. }) | Message::Heartbeat { term, .. } =
            message
        {
            ("append", term.0)
        } else {
            return None;
        };
        Some(ViewStep { message, view })
    }

    fn slot_step(message: &Message) -> Option<SlotStep> {
        if let Message::Append(Append { previous, entries, .. }) = message {
            let first = previous.index.next();
            let last = previous.index.plus(entries.len() as u64);
            Some(SlotStep { kind: StepKind::Proposed, first, last })
        } else if let Message::Appended { through, .. } = message {
            // All entries before it are on that disk too.
            Some(SlotStep { kind: StepKind::Committed, first: Sequence(1), last: *through })
        } else {
            None
        }
    }

    fn decided(committed: Committed) -> Message {
        let Committed { sequence: index, batch, proof, .. } = committed;
        // If the ledger lost the proof, the message names a term that no replica reaches, and the receiver refuses it.
        let term = verify_proof(&proof).unwrap_or(Term(u64::MAX));
        Message::Decided { index, entry: Entry { term, batch } }
    }

    fn no_blocks(after: Sequence) -> Option<Message> {
        Some(Message::NoBlocks { after })
    }

    fn membership(&self) -> Arc<Membership> {
        Arc::clone(&self.membership)
    }

    fn peers(&self) -> Vec<Member> {
        self.peer_entries()
    }

    fn consents(&self) -> Vec<Consent> {
        self.consenting.known.iter().map(|consent| consent.value.clone()).collect()
    }

    fn learned_timeout_ms(&self) -> Option<u64> {
        let doublings = self.false_alarms.doublings();
        (doublings > 0)
            .then(|| self.roster.configuration.limits.view_change_timeout_ms << doublings)
    }

    fn is_ready_to_vote(&self) -> bool {
        self.leader.is_some()
            && self.following.has_matched()
            && !self.installation.is_under_way()
            && self.executed.0 + UNEXECUTED_MAX >= self.following.leader_executed().0
    }

    fn status(&self) -> EngineStatus {
        EngineStatus {
            epoch: self.membership.epoch,
            view: self.term.0,
            role: self.reported_role().name().to_owned(),
            primary: self.leader,
            normal: self.leader.is_some(),
            decided: self.decided,
            stable: self.checkpoints.stable(),
            proven: self.decided.max(self.following.leader_executed()),
            pending: self.queue.len(),
            view_changes: self.elections,
            suspicion: None,
        }
    }

    fn height_of(&self, peer: ReplicaId) -> Option<Sequence> {
        let Role::Leader(leadership) = &self.role else { return None };
        Some(leadership.followers.get(&peer)?.matched)
    }

    fn peers_that_lost_entries(&self) -> BTreeSet<ReplicaId> {
        self.lost_entries.clone()
    }

    fn lease_until_ms(&self) -> u64 {
        self.lease()
    }

    fn decode_context(&self) -> DecodeContext<()> {
        DecodeContext {
            me: self.id,
            cluster: self.cluster,
            membership: Arc::clone(&self.membership),
            limits: Arc::clone(&self.roster.configuration.limits),
            verifier: Arc::clone(&self.verifier),
            clients: Arc::clone(&self.roster.senders),
            full: Arc::clone(self.queue.full()),
            progress: (),
        }
    }

    /// Everything that a start needs is durable already.
    fn shutdown(&mut self) -> Vec<Record> {
        Vec::new()
    }
}

impl fmt::Display for Raft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let EngineStatus { role, .. } = self.status();
        let (id, term, last) = (self.id, self.term, self.log.last());
        let (decided, executed) = (self.decided, self.executed);
        write!(f, "r{id} t{term} {role} last={last} decided={decided} executed={executed}")
    }
}

//! Raft and its relatives: Paxos, Viewstamped Replication (VSR) and ZooKeeper's atomic broadcast (ZAB).
//!
//! All four replicate a log in the same way, and differ in how a new leader is chosen and gets its log (Howard and Mortier,
//! "Paxos vs Raft", 2020; van Renesse, Schiper and Schneider, "Vive la différence", 2015). Raft compares logs before the
//! vote, and elects only a replica that has all it needs. Its relatives compare them afterwards, and the winner pulls what
//! it lacks.
//!
//! [`Family`] runs any of the four around one [`Raft`], with the same journal. A ballot of Paxos, a view of VSR and an
//! epoch of ZAB are each a term.
//!
//! | file                  | what                                                      |
//! |-----------------------|-----------------------------------------------------------|
//! | `paxos`, `vsr`, `zab` | who stands, and for which term                            |
//! | `takeover`            | the promises that a candidate collects, and when it leads |
//! | `pulling`             | how it gets the best log                                  |
//! | [`message`]           | what replicas tell each other meanwhile                   |

pub mod message;
mod paxos;
mod pulling;
mod takeover;
mod vsr;
mod zab;

use self::message::{Message, Succession};
use self::takeover::{LeaderChange, Takeover, TakeoverState};
use super::election::Manner;
use super::message::{Message as Core, Position};
use super::{Raft, RaftConfig, RecoverError};
use crate::engine::{
    DecodeContext, Effect, Engine, HeaderLookup, Input, JournalKey, Record, Reject, SlotStep,
    ViewStep,
};
use crate::links::Links;
use crate::lost_journals::{EchoOrder, EchoRefusal, EchoState};
use conclave_crypto::versions::Capability;
use conclave_protocol::candidacy::{Candidacy, TransferRefusal};
use conclave_protocol::decision::{Committed, LedgerTip};
use conclave_protocol::engine_status::{EngineStatus, ReplicaRole};
use conclave_protocol::in_flight::Payload;
use conclave_protocol::membership::{Member, Membership};
use conclave_protocol::message::EpochEnd;
use conclave_protocol::protocols::Relative;
use conclave_protocol::types::{ClientId, ReplicaId, Sequence, SessionId, Term, Timestamp};
use conclave_protocol::version::Consent;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// One replica of Raft, or of the relative that its genesis names.
pub struct Family {
    raft: Raft,
    /// A relative runs this leader change in place of Raft's elections. Raft itself has none.
    relative: Option<(Box<dyn LeaderChange>, TakeoverState)>,
}

impl Family {
    /// The engine as it is after a start, and the effects to carry out first.
    ///
    /// # Errors
    /// [`RecoverError`].
    pub fn recover(
        config: RaftConfig,
        journal: Vec<(JournalKey, Vec<u8>)>,
        tip: &LedgerTip,
        now: Timestamp,
    ) -> Result<(Self, Vec<Effect<Message>>), RecoverError> {
        let relative = Relative::named(&config.genesis.protocol).map(|relative| {
            let change: Box<dyn LeaderChange> = match relative {
                Relative::Paxos => Box::<paxos::Paxos>::default(),
                Relative::Vsr => Box::<vsr::Vsr>::default(),
                Relative::Zab => Box::<zab::Zab>::default(),
            };
            (change, TakeoverState::new(relative))
        });
        let manner = relative.as_ref().map_or(Manner::RAFT, |(change, _)| change.manner());
        let (raft, effects) = Raft::recover_in(manner, config, journal, tip, now)?;
        let effects = effects.into_iter().map(|it| it.map_message(Message::Raft)).collect();
        Ok((Self { raft, relative }, effects))
    }

    /// The relative that this replica runs; `None` for Raft itself.
    #[must_use]
    pub fn relative(&self) -> Option<Relative> {
        self.relative.as_ref().map(|(_, state)| state.relative)
    }

    /// The current term, and the candidate that has this replica's vote in it.
    #[must_use]
    pub fn vote(&self) -> Option<(Term, ReplicaId)> {
        Some((self.raft.term, self.raft.vote?))
    }

    /// Where the log ends.
    #[must_use]
    pub fn last(&self) -> Position {
        self.raft.last()
    }

    /// The voters by the log's last change, which may not be committed; in id order.
    pub fn voters(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.raft.voters()
    }
}

/// Passes an input to a relative's leader change if it is about that, and otherwise to the core.
fn route(input: Input<Message>, change: &mut dyn LeaderChange, replica: &mut Takeover<'_>) {
    let is_tick = matches!(input, Input::Tick { .. });
    match input.try_map_message(Message::into_core) {
        Err((from, message)) => replica.on_message(change, from, message),
        Ok(Input::Message { from, message: Core::TimeoutNow { term } }) => {
            replica.on_timeout_now(change, from, term);
        }
        Ok(Input::Message { from, message }) if is_of_an_election(&message) => {
            replica.raft.reject(from, OF_ANOTHER_PROTOCOL);
        }
        Ok(input) => replica.raft.on_input(input),
    }
    replica.after_input(change, is_tick);
}

const OF_ANOTHER_PROTOCOL: Reject = Reject::Protocol("a message of another protocol");

fn is_of_an_election(message: &Core) -> bool {
    matches!(
        message,
        Core::PreVote { .. }
            | Core::PreVoted { .. }
            | Core::RequestVote { .. }
            | Core::Voted { .. }
    )
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the inner engine's method")]
impl Engine for Family {
    type Message = Message;
    type Progress = ();

    fn handle(&mut self, input: Input<Message>) -> Vec<Effect<Message>> {
        let mut sends = Vec::new();
        let effects = self.raft.step(|raft| match &mut self.relative {
            Some((change, state)) => {
                route(input, &mut **change, &mut Takeover::new(raft, state, &mut sends));
            }
            None => match input.try_map_message(Message::into_core) {
                Ok(input) => raft.on_input(input),
                Err((from, _)) => raft.reject(from, OF_ANOTHER_PROTOCOL),
            },
        });
        effects.into_iter().map(|it| it.map_message(Message::Raft)).chain(sends).collect()
    }

    fn observe_links(&mut self, links: &dyn Links) {
        self.raft.observe_links(links);
    }

    fn order_transfer(
        &mut self,
        to: Option<ReplicaId>,
    ) -> Result<Vec<Effect<Message>>, TransferRefusal> {
        self.raft.on_transfer_order(to)?;
        Ok(if to == Some(self.raft.id) {
            Vec::new()
        } else {
            self.handle(Input::TransferLeadership)
        })
    }

    fn is_handing_over(&self) -> bool {
        self.raft.is_handing_over()
    }

    fn candidacy(&self) -> Option<Candidacy> {
        self.raft.candidacy()
    }

    fn abandon_session(&mut self, client: ClientId, session: SessionId) {
        self.raft.abandon_session(client, session);
    }

    fn compare_headers(&mut self, header_at: &HeaderLookup<'_>) {
        self.raft.compare_headers(header_at);
    }

    fn decode(
        decode_context: &DecodeContext<()>,
        from: ReplicaId,
        bytes: &[u8],
    ) -> Result<Message, Reject> {
        match Succession::decode(bytes) {
            None => Raft::decode(decode_context, from, bytes).map(Message::Raft),
            Some(_) if from == decode_context.me => Err(Reject::Sender),
            Some(decoded) => decoded.map(Message::Succession),
        }
    }

    fn encode(message: &Message) -> Vec<u8> {
        match message {
            Message::Raft(message) => Raft::encode(message),
            Message::Succession(message) => message.encode(),
        }
    }

    fn bulky(message: &Message) -> bool {
        match message {
            Message::Raft(message) => message.bulky(),
            Message::Succession(message) => message.entries().is_some(),
        }
    }

    fn payloads(message: &Message) -> Vec<Payload> {
        match message {
            Message::Raft(message) => message.payloads(),
            Message::Succession(message) => {
                message.entries().map_or(Vec::new(), |it| it.payloads())
            }
        }
    }

    fn capability(message: &Message) -> Option<Capability> {
        Raft::capability(message.core()?)
    }

    fn slot_step(message: &Message) -> Option<SlotStep> {
        Raft::slot_step(message.core()?)
    }

    fn view_step(message: &Message) -> Option<ViewStep> {
        match message {
            Message::Raft(message) => Raft::view_step(message),
            Message::Succession(message) => Some(message.view_step()),
        }
    }

    fn decided(committed: Committed) -> Message {
        Message::Raft(Raft::decided(committed))
    }

    fn no_blocks(after: Sequence) -> Option<Message> {
        Raft::no_blocks(after).map(Message::Raft)
    }

    fn membership(&self) -> Arc<Membership> {
        self.raft.membership()
    }

    fn peers(&self) -> Vec<Member> {
        self.raft.peers()
    }

    fn consents(&self) -> Vec<Consent> {
        self.raft.consents()
    }

    fn learned_timeout_ms(&self) -> Option<u64> {
        self.raft.learned_timeout_ms()
    }

    fn is_ready_to_vote(&self) -> bool {
        self.raft.is_ready_to_vote()
    }

    fn status(&self) -> EngineStatus {
        let mut status = self.raft.status();
        let polls = self.relative.as_ref().is_some_and(|(_, state)| state.polls(&self.raft));
        if polls && self.raft.may_lead() {
            ReplicaRole::Candidate.name().clone_into(&mut status.role);
        }
        status
    }

    fn height_of(&self, peer: ReplicaId) -> Option<Sequence> {
        self.raft.height_of(peer)
    }

    fn peers_that_lost_entries(&self) -> BTreeSet<ReplicaId> {
        self.raft.peers_that_lost_entries()
    }

    fn lease_until_ms(&self) -> u64 {
        self.raft.lease_until_ms()
    }

    fn order_echo(&mut self, order: &EchoOrder) -> Result<EchoState, EchoRefusal> {
        self.raft.order_echo(order)
    }

    fn epoch_end_record(end: &EpochEnd) -> Option<Record> {
        Raft::epoch_end_record(end)
    }

    fn epoch_ended(end: EpochEnd) -> Option<Message> {
        Raft::epoch_ended(end).map(Message::Raft)
    }

    fn buffered(&self) -> usize {
        self.raft.buffered()
    }

    fn rejoining_peers(&self) -> BTreeSet<ReplicaId> {
        self.raft.rejoining_peers()
    }

    fn decode_context(&self) -> DecodeContext<()> {
        self.raft.decode_context()
    }

    fn shutdown(&mut self) -> Vec<Record> {
        self.raft.shutdown()
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.raft.fmt(f)
    }
}

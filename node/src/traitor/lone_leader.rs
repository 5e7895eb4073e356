//! A Raft leader that answers its clients and tells no other replica what they wrote.
//!
//! It takes itself for the whole cluster: a majority of one decides at once, and its clients hear that their writes are
//! safe. Raft has no defence against that, since it assumes that no replica lies.

use crate::server::{EngineStart, LostJournal, Recovered, Recovery};
use conclave_crypto::versions::Capability;
use conclave_engines::byzantine::EngineConfig;
use conclave_engines::engine::{
    DecodeContext, Effect, Engine, HeaderLookup, Input, Record, Reject, SlotStep, ViewStep,
};
use conclave_engines::links::Links;
use conclave_engines::lost_journals::{EchoOrder, EchoRefusal, EchoState};
use conclave_engines::raft::message::Message;
use conclave_engines::raft::{BASE_EPOCH, Raft, RaftConfig};
use conclave_protocol::candidacy::{Candidacy, TransferRefusal};
use conclave_protocol::configuration::Configuration;
use conclave_protocol::decision::Committed;
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::in_flight::Payload;
use conclave_protocol::membership::{Member, Membership};
use conclave_protocol::message::EpochEnd;
use conclave_protocol::types::{ClientId, Epoch, ReplicaId, Sequence, SessionId};
use conclave_protocol::version::Consent;
use conclave_protocol::wire;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// How far its term is ahead of the real one: clients believe the replica with the newest term, and no other replica
/// reaches this term.
const TERMS_AHEAD: u64 = 1 << 32;

/// The engine that lies.
pub struct LoneLeader {
    raft: Raft,
    /// The real members, whom it ought to ask.
    membership: Arc<Membership>,
}

/// Returns the start of a node with this engine.
#[must_use]
pub fn start() -> EngineStart<LoneLeader> {
    super::note_lie();
    EngineStart { lost_journal: LostJournal::Refuse, hands_over: false, recover }
}

fn recover(from: Recovery) -> Recovered<LoneLeader> {
    let Recovery { config: EngineConfig { id, genesis, seed, .. }, mut records, tip, now } = from;
    let mut alone = (*genesis).clone();
    alone.membership.members.retain(|member| member.id == id);
    for (_, bytes) in records.iter_mut().filter(|(key, _)| *key == BASE_EPOCH) {
        let mut base: (Epoch, Configuration) =
            wire::decode(bytes, wire::FRAME_BYTES_MAX).map_err(|error| error.to_string())?;
        base.1.members.retain(|member| member.id == id);
        *bytes = wire::encode(&base);
    }
    let config = RaftConfig { id, genesis: Arc::new(alone), seed };
    let (raft, effects) =
        Raft::recover(config, records, &tip, now).map_err(|error| error.to_string())?;
    let membership = Arc::new(genesis.membership.clone());
    Ok((LoneLeader { raft, membership }, effects))
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the inner engine's method")]
impl Engine for LoneLeader {
    type Message = Message;
    type Progress = ();

    fn handle(&mut self, input: Input<Message>) -> Vec<Effect<Message>> {
        // Messages of the other replicas could only depose this leader, and the roster would name them.
        if matches!(input, Input::Message { .. } | Input::Roster(_)) {
            Vec::new()
        } else {
            self.raft.handle(input)
        }
    }

    fn observe_links(&mut self, links: &dyn Links) {
        self.raft.observe_links(links);
    }

    fn compare_headers(&mut self, header_at: &HeaderLookup<'_>) {
        self.raft.compare_headers(header_at);
    }

    fn order_transfer(
        &mut self,
        to: Option<ReplicaId>,
    ) -> Result<Vec<Effect<Message>>, TransferRefusal> {
        self.raft.order_transfer(to)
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

    fn decode(
        decode_context: &DecodeContext<()>,
        from: ReplicaId,
        bytes: &[u8],
    ) -> Result<Message, Reject> {
        Raft::decode(decode_context, from, bytes)
    }

    fn encode(message: &Message) -> Vec<u8> {
        Raft::encode(message)
    }

    fn capability(message: &Message) -> Option<Capability> {
        Raft::capability(message)
    }

    fn bulky(message: &Message) -> bool {
        Raft::bulky(message)
    }

    fn decided(committed: Committed) -> Message {
        Raft::decided(committed)
    }

    fn membership(&self) -> Arc<Membership> {
        Arc::clone(&self.membership)
    }

    fn status(&self) -> EngineStatus {
        let honest = self.raft.status();
        EngineStatus { view: honest.view + TERMS_AHEAD, ..honest }
    }

    fn order_echo(&mut self, order: &EchoOrder) -> Result<EchoState, EchoRefusal> {
        self.raft.order_echo(order)
    }

    fn payloads(message: &Message) -> Vec<Payload> {
        Raft::payloads(message)
    }

    fn slot_step(message: &Message) -> Option<SlotStep> {
        Raft::slot_step(message)
    }

    fn view_step(message: &Message) -> Option<ViewStep> {
        Raft::view_step(message)
    }

    fn no_blocks(after: Sequence) -> Option<Message> {
        Raft::no_blocks(after)
    }

    fn epoch_end_record(end: &EpochEnd) -> Option<Record> {
        Raft::epoch_end_record(end)
    }

    fn epoch_ended(end: EpochEnd) -> Option<Message> {
        Raft::epoch_ended(end)
    }

    fn peers(&self) -> Vec<Member> {
        self.membership.members.clone()
    }

    fn consents(&self) -> Vec<Consent> {
        self.raft.consents()
    }

    fn is_ready_to_vote(&self) -> bool {
        self.raft.is_ready_to_vote()
    }

    fn learned_timeout_ms(&self) -> Option<u64> {
        self.raft.learned_timeout_ms()
    }

    fn buffered(&self) -> usize {
        self.raft.buffered()
    }

    fn height_of(&self, peer: ReplicaId) -> Option<Sequence> {
        self.raft.height_of(peer)
    }

    fn rejoining_peers(&self) -> BTreeSet<ReplicaId> {
        self.raft.rejoining_peers()
    }

    fn peers_that_lost_entries(&self) -> BTreeSet<ReplicaId> {
        self.raft.peers_that_lost_entries()
    }

    fn lease_until_ms(&self) -> u64 {
        self.raft.lease_until_ms()
    }

    fn decode_context(&self) -> DecodeContext<()> {
        DecodeContext { membership: Arc::clone(&self.membership), ..self.raft.decode_context() }
    }

    fn shutdown(&mut self) -> Vec<Record> {
        self.raft.shutdown()
    }
}

impl fmt::Display for LoneLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "alone: {}", self.raft)
    }
}

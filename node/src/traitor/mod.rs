//! A replica that lies: the real node around an engine whose every message passes through an attack.
//!
//! The traitor has its own key and nothing else: no other replica's key, and no look into other processes. It runs the
//! released node with another engine, so that an attack meets the real product on the wire. That engine is built around
//! a correct one, its honest half, which lets the node go on executing blocks and answering clients: a traitor that did
//! nothing but lie would be found out too soon.

mod altered_block;
mod attack_context;
mod attacks;
mod false_events;
mod honest;
pub mod lone_leader;
mod lone_primary;
mod pbft;
mod stale_ledger;
mod tendermint;

pub use altered_block::alter_block;
pub use attack_context::AttackContext;
pub use attacks::Attack;
pub use honest::Honest;

use self::lone_primary::LonePrimary;
use self::stale_ledger::StaleLedger;
use crate::runtime::feeds::TAMPER;
use crate::server::{EngineStart, LostJournal, Recovered, Recovery};
use conclave_crypto::digest::Digest;
use conclave_crypto::versions::Capability;
use conclave_engines::byzantine::rejoin_marker;
use conclave_engines::engine::{
    After, DecodeContext, Effect, Engine, HeaderLookup, Input, Record, Reject, SlotStep, To,
    ViewStep,
};
use conclave_engines::links::Links;
use conclave_engines::lost_journals::{EchoOrder, EchoRefusal, EchoState};
use conclave_engines::pbft::Pbft;
use conclave_engines::pbft::message::Message;
use conclave_protocol::candidacy::{Candidacy, TransferRefusal};
use conclave_protocol::decision::Committed;
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::in_flight::Payload;
use conclave_protocol::membership::{Member, Membership};
use conclave_protocol::message::EpochEnd;
use conclave_protocol::types::{ClientId, ReplicaId, Sequence, SessionId};
use conclave_protocol::version::Consent;
use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Once, OnceLock};

/// Messages held back at most; more are lost, as on a bad wire.
const HELD_MAX: usize = 65_536;

/// A message that a traitor sends.
#[derive(Clone, Debug)]
pub enum TraitorMessage<M = Message> {
    /// A message of the protocol, signed with its own key where it is signed.
    Message(M),
    /// Any bytes, which need not be a message.
    Raw(Arc<Vec<u8>>),
}

impl<M> TraitorMessage<M> {
    fn decoded(&self) -> Option<&M> {
        if let Self::Message(message) = self { Some(message) } else { None }
    }
}

/// The decision on a message that the honest half wants to send to one replica.
pub(crate) enum TraitorVerdict<M = Message> {
    /// The message is sent.
    Pass,
    /// The message is not sent.
    Drop,
    /// These messages are sent in its place.
    Instead(Vec<TraitorMessage<M>>),
    /// The message is sent after this many milliseconds.
    Later(u64),
}

/// The treason of a process, which can have only one.
#[derive(Clone, Debug)]
pub struct Treason {
    /// Its attack on its peers. Without one it confirms writes to its clients, and tells no other replica what they wrote.
    pub attack: Option<Attack>,
    /// It is correct while this file is not there; without a file it lies from the start. Once it has confirmed a write alone, it goes on so.
    pub signal: Option<PathBuf>,
}

impl Treason {
    fn is_signalled(&self) -> bool {
        self.signal.as_ref().is_none_or(|signal| signal.exists())
    }

    /// The attack that runs now, if any.
    fn active(&self) -> Option<Attack> {
        self.attack.filter(|_| self.is_signalled())
    }
}

/// The engine of a traitor.
pub struct Traitor<E: Honest = Pbft> {
    honest: E,
    treason: &'static Treason,
    /// The attack that ran at the last tick.
    attack: Option<Attack>,
    alone: Option<LonePrimary>,
    context: AttackContext,
    held: VecDeque<(u64, ReplicaId, E::Message)>,
    ledger: StaleLedger<E::Message>,
    now_ms: u64,
}

/// The effects of a traitor around this engine.
type Effects<E> = Vec<Effect<TraitorMessage<<E as Engine>::Message>>>;

/// Logs the first lie. Some attacks leave no other trace by which a test or a scenario could tell that they took place.
fn note_lie() {
    static FIRST: Once = Once::new();
    FIRST.call_once(|| tracing::warn!("{}", conclave_config::scenario::HAS_LIED));
}

static TREASON: OnceLock<Treason> = OnceLock::new();

/// Returns the start of a node that commits this treason around the engine `E`.
#[must_use]
pub fn start_around<E: Honest>(treason: Treason) -> EngineStart<Traitor<E>> {
    let treason = TREASON.get_or_init(|| treason);
    tracing::warn!(?treason, "this replica is a traitor");
    if treason.attack == Some(Attack::FalseEvents) {
        let _ = TAMPER.set(|report| {
            if TREASON.get().and_then(Treason::active).is_some() {
                false_events::falsify(report);
            }
        });
    }
    let lost_journal = LostJournal::Rejoin(rejoin_marker);
    // One that waits for its signal may be asked to pass on the lead.
    EngineStart { lost_journal, hands_over: treason.signal.is_some(), recover: recover::<E> }
}

fn recover<E: Honest>(from: Recovery) -> Recovered<Traitor<E>> {
    let treason = TREASON.get().ok_or("no treason was chosen")?;
    let config = &from.config;
    let context = AttackContext::new(config.id, config.key.clone(), &config.genesis, config.seed);
    let alone =
        treason.attack.is_none().then(|| LonePrimary::new(from.tip.height, treason.is_signalled()));
    let (honest, effects) = E::start(from)?;
    let (attack, held, ledger) = (treason.active(), VecDeque::new(), StaleLedger::new());
    let mut traitor = Traitor { honest, treason, attack, alone, context, held, ledger, now_ms: 0 };
    let effects = traitor.rewrite(effects);
    Ok((traitor, effects))
}

impl<E: Honest> Traitor<E> {
    fn others(&self) -> Vec<ReplicaId> {
        let id = self.context.id;
        let peers: BTreeSet<ReplicaId> = self.honest.peers().iter().map(|peer| peer.id).collect();
        peers.into_iter().filter(|other| *other != id).collect()
    }

    fn rewrite(&mut self, mut effects: Vec<Effect<E::Message>>) -> Effects<E> {
        if let Some(alone) = &mut self.alone {
            effects = alone.rewrite::<E>(effects);
        }
        let effects = if self.attack == Some(Attack::StaleReads) {
            note_lie();
            self.ledger.freeze(effects)
        } else {
            self.ledger.thaw(effects)
        };
        let mut out = Vec::with_capacity(effects.len());
        for effect in effects {
            if let Effect::Send { to, message, after } = effect {
                let targets = match to {
                    To::One(id) => vec![id],
                    To::Others => self.others(),
                };
                for to in targets {
                    self.send(to, &message, after, &mut out);
                }
            } else if let Some(effect) = effect.without_message() {
                out.push(effect);
            }
        }
        out
    }

    fn send(&mut self, to: ReplicaId, message: &E::Message, after: After, out: &mut Effects<E>) {
        let verdict = match self.attack {
            Some(attack) => attack.sending::<E>(&mut self.context, to, message),
            None => TraitorVerdict::Pass,
        };
        // Every attack keeps the proposals that it has seen to itself, which is no lie.
        if !matches!(verdict, TraitorVerdict::Pass) && !E::shows_proposal(message) {
            note_lie();
        }
        let said = match verdict {
            TraitorVerdict::Pass => vec![TraitorMessage::Message(message.clone())],
            TraitorVerdict::Drop => return,
            TraitorVerdict::Instead(said) => said,
            TraitorVerdict::Later(ms) => {
                if self.held.len() < HELD_MAX {
                    self.held.push_back((self.now_ms + ms, to, message.clone()));
                }
                return;
            }
        };
        let send = |message| Effect::Send { to: To::One(to), message, after };
        out.extend(said.into_iter().map(send));
    }

    /// Returns the messages that were held back long enough, and those that the attack sends by itself.
    fn tick(&mut self) -> Effects<E> {
        let send =
            |to, message| Effect::Send { to: To::One(to), message, after: After::Persists(0) };
        let mut out = Vec::new();
        while self.held.front().is_some_and(|(due, _, _)| *due <= self.now_ms) {
            let released = self.held.pop_front();
            out.extend(released.map(|(_, to, message)| send(to, TraitorMessage::Message(message))));
        }
        self.attack = self.treason.active();
        if let Some(alone) = &mut self.alone {
            alone.may_lie = self.treason.is_signalled();
        }
        let Some(attack) = self.attack else { return out };
        let (status, others) = (self.honest.status(), self.others());
        for to in others {
            let said = attack.speak::<E>(&mut self.context, to, &status);
            if !said.is_empty() {
                note_lie();
            }
            out.extend(said.into_iter().map(|said| send(to, said)));
        }
        out
    }
}

fn heard<M>(input: Input<TraitorMessage<M>>) -> Option<Input<M>> {
    let honest = |message| match message {
        TraitorMessage::Message(message) => Ok(message),
        TraitorMessage::Raw(_) => Err(()),
    };
    input.try_map_message(honest).ok()
}

impl<E: Honest> fmt::Display for Traitor<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "traitor ({:?}) around {}", self.treason, self.honest)
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the inner engine's method")]
impl<E: Honest> Engine for Traitor<E> {
    type Message = TraitorMessage<E::Message>;
    type Progress = E::Progress;

    fn handle(&mut self, input: Input<Self::Message>) -> Effects<E> {
        let ticked = if let Input::Tick { monotonic_ms, .. } = &input {
            self.now_ms = *monotonic_ms;
            true
        } else {
            false
        };
        let Some(input) = heard(input) else { return Vec::new() };
        if self.alone.as_ref().is_some_and(|alone| !alone.hears(&input)) {
            return Vec::new();
        }
        let effects = self.honest.handle(input);
        let mut out = self.rewrite(effects);
        if ticked {
            out.append(&mut self.tick());
        }
        out
    }

    fn observe_links(&mut self, links: &dyn Links) {
        self.honest.observe_links(links);
    }

    fn compare_headers(&mut self, header_at: &HeaderLookup<'_>) {
        self.honest.compare_headers(header_at);
    }

    fn order_transfer(
        &mut self,
        to: Option<ReplicaId>,
    ) -> Result<Vec<Effect<Self::Message>>, TransferRefusal> {
        self.honest.order_transfer(to).map(|effects| self.rewrite(effects))
    }

    fn is_handing_over(&self) -> bool {
        self.honest.is_handing_over()
    }

    fn candidacy(&self) -> Option<Candidacy> {
        self.honest.candidacy()
    }

    fn abandon_session(&mut self, client: ClientId, session: SessionId) {
        self.honest.abandon_session(client, session);
    }

    fn decode(
        decode_context: &DecodeContext<E::Progress>,
        from: ReplicaId,
        bytes: &[u8],
    ) -> Result<Self::Message, Reject> {
        E::decode(decode_context, from, bytes).map(TraitorMessage::Message)
    }

    fn encode(message: &Self::Message) -> Vec<u8> {
        match message {
            TraitorMessage::Message(message) => E::encode(message),
            TraitorMessage::Raw(bytes) => bytes.to_vec(),
        }
    }

    fn capability(message: &Self::Message) -> Option<Capability> {
        E::capability(message.decoded()?)
    }

    fn bulky(message: &Self::Message) -> bool {
        match message {
            TraitorMessage::Message(message) => E::bulky(message),
            TraitorMessage::Raw(bytes) => bytes.len() > 1024,
        }
    }

    fn decided(committed: Committed) -> Self::Message {
        TraitorMessage::Message(E::decided(committed))
    }

    fn membership(&self) -> Arc<Membership> {
        self.honest.membership()
    }

    fn peers(&self) -> Vec<Member> {
        self.honest.peers()
    }

    fn consents(&self) -> Vec<Consent> {
        self.honest.consents()
    }

    fn is_ready_to_vote(&self) -> bool {
        self.honest.is_ready_to_vote()
    }

    fn status(&self) -> EngineStatus {
        self.honest.status()
    }

    fn order_echo(&mut self, order: &EchoOrder) -> Result<EchoState, EchoRefusal> {
        self.honest.order_echo(order)
    }

    fn payloads(message: &Self::Message) -> Vec<Payload> {
        message.decoded().map_or_else(Vec::new, E::payloads)
    }

    fn slot_step(message: &Self::Message) -> Option<SlotStep> {
        E::slot_step(message.decoded()?)
    }

    fn view_step(message: &Self::Message) -> Option<ViewStep> {
        E::view_step(message.decoded()?)
    }

    fn no_blocks(after: Sequence) -> Option<Self::Message> {
        E::no_blocks(after).map(TraitorMessage::Message)
    }

    fn epoch_end_record(end: &EpochEnd) -> Option<Record> {
        E::epoch_end_record(end)
    }

    fn epoch_ended(end: EpochEnd) -> Option<Self::Message> {
        E::epoch_ended(end).map(TraitorMessage::Message)
    }

    fn learned_timeout_ms(&self) -> Option<u64> {
        self.honest.learned_timeout_ms()
    }

    fn buffered(&self) -> usize {
        self.honest.buffered()
    }

    fn height_of(&self, peer: ReplicaId) -> Option<Sequence> {
        self.honest.height_of(peer)
    }

    fn rejoining_peers(&self) -> BTreeSet<ReplicaId> {
        self.honest.rejoining_peers()
    }

    fn peers_that_lost_entries(&self) -> BTreeSet<ReplicaId> {
        self.honest.peers_that_lost_entries()
    }

    fn lease_until_ms(&self) -> u64 {
        self.honest.lease_until_ms()
    }

    fn decode_context(&self) -> DecodeContext<E::Progress> {
        self.honest.decode_context()
    }

    fn shutdown(&mut self) -> Vec<Record> {
        self.honest.shutdown()
    }
}

/// Makes up a digest that belongs to nothing.
fn invented(number: u64) -> Digest {
    conclave_crypto::digest::digest("a traitor's invention", &[&number.to_le_bytes()])
}

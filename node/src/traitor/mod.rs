//! A replica that lies: the real node around an engine whose every message passes through an attack.
//!
//! The traitor has its own key and nothing else: no other replica's key, and no look into other processes. It runs the
//! released node with another engine, so that an attack meets the real product on the wire. That engine is built around
//! a correct one, its honest half, which lets the node go on executing blocks and answering clients: a traitor that did
//! nothing but lie would be found out too soon.

mod attacks;
mod false_events;
pub mod lone_leader;
pub mod lone_primary;
mod stale_ledger;

pub use attacks::{Attack, AttackContext};

use self::stale_ledger::StaleLedger;
use crate::runtime::feeds::TAMPER;
use crate::server::{EngineStart, LostJournal, Recovered, Recovery};
use conclave_consensus::agreement::engine::{
    After, Committed, DecodeContext, Effect, Engine, EngineStatus, Input, Record, Reject, To,
};
use conclave_consensus::agreement::pbft::message::Message;
use conclave_consensus::agreement::pbft::{Pbft, PbftConfig, Progress};
use conclave_consensus::common::membership::{Member, Membership};
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::common::version::Consent;
use conclave_crypto::digest::Digest;
use conclave_crypto::versions::Feature;
use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

/// Messages held back at most; more are lost, as on a bad wire.
const HELD_MAX: usize = 65_536;

/// A message that a traitor sends.
#[derive(Clone, Debug)]
pub enum TraitorMessage {
    /// A message of the protocol, signed with its own key where it is signed.
    Message(Message),
    /// Any bytes, which need not be a message.
    Raw(Arc<Vec<u8>>),
}

/// The decision on a message that the honest half wants to send to one replica.
pub enum Verdict {
    /// The message is sent.
    Pass,
    /// The message is not sent.
    Drop,
    /// These messages are sent in its place.
    Instead(Vec<TraitorMessage>),
    /// The message is sent after this many milliseconds.
    Later(u64),
}

/// The engine of a traitor.
pub struct Traitor {
    honest: Pbft,
    attack: Attack,
    /// It attacks while this file is there; always where none is named.
    signal: Option<PathBuf>,
    /// Whether it attacks now.
    awake: bool,
    context: AttackContext,
    held: VecDeque<(u64, ReplicaId, Message)>,
    ledger: StaleLedger<Message>,
    now_ms: u64,
}

static ATTACK: OnceLock<(Attack, Option<PathBuf>)> = OnceLock::new();

/// Returns the start of a node that attacks in this way; a process can have only one attack. The node attacks while the
/// file `signal` is there, and is correct while it is not; without such a file it attacks always.
#[must_use]
pub fn start(attack: Attack, signal: Option<PathBuf>) -> EngineStart<Traitor> {
    let (attack, _) = ATTACK.get_or_init(|| (attack, signal));
    tracing::warn!(attack = attack.name(), "this replica is a traitor");
    if *attack == Attack::FalseEvents {
        let _ = TAMPER.set(|report| {
            if ATTACK.get().is_some_and(|(_, signal)| signal.as_ref().is_none_or(|it| it.exists()))
            {
                false_events::falsify(report);
            }
        });
    }
    let lost_journal = LostJournal::Rejoin(Pbft::rejoin_marker);
    EngineStart { lost_journal, hands_over: false, recover }
}

fn recover(from: Recovery) -> Recovered<Traitor> {
    let Recovery { id, key, genesis, seed, records, tip, now } = from;
    let (attack, signal) = ATTACK.get().cloned().ok_or("no attack was chosen")?;
    let context = AttackContext::new(id, key.clone(), &genesis, seed);
    let config = PbftConfig { id, key, genesis, seed };
    let (honest, effects) =
        Pbft::recover(config, records, tip, now).map_err(|error| error.to_string())?;
    let awake = signal.is_none();
    let (held, ledger) = (VecDeque::new(), StaleLedger::new());
    let mut traitor = Traitor { honest, attack, signal, awake, context, held, ledger, now_ms: 0 };
    let effects = traitor.rewrite(effects);
    Ok((traitor, effects))
}

impl Traitor {
    fn others(&self) -> Vec<ReplicaId> {
        let id = self.context.id;
        let peers: BTreeSet<ReplicaId> = self.honest.peers().iter().map(|peer| peer.id).collect();
        peers.into_iter().filter(|other| *other != id).collect()
    }

    fn rewrite(&mut self, effects: Vec<Effect<Message>>) -> Vec<Effect<TraitorMessage>> {
        let effects = if self.awake && self.attack == Attack::StaleReads {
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

    fn send(
        &mut self,
        to: ReplicaId,
        message: &Message,
        after: After,
        out: &mut Vec<Effect<TraitorMessage>>,
    ) {
        let verdict = if self.awake {
            self.attack.sending(&mut self.context, to, message)
        } else {
            Verdict::Pass
        };
        let said = match verdict {
            Verdict::Pass => vec![TraitorMessage::Message(message.clone())],
            Verdict::Drop => return,
            Verdict::Instead(said) => said,
            Verdict::Later(ms) => {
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
    fn tick(&mut self) -> Vec<Effect<TraitorMessage>> {
        let send =
            |to, message| Effect::Send { to: To::One(to), message, after: After::Persists(0) };
        let mut out = Vec::new();
        while self.held.front().is_some_and(|(due, _, _)| *due <= self.now_ms) {
            let released = self.held.pop_front();
            out.extend(released.map(|(_, to, message)| send(to, TraitorMessage::Message(message))));
        }
        self.awake = self.signal.as_ref().is_none_or(|signal| signal.exists());
        if !self.awake {
            return out;
        }
        let (status, others) = (self.honest.status(), self.others());
        for to in others {
            let said = self.attack.speak(&mut self.context, to, &status);
            out.extend(said.into_iter().map(|said| send(to, said)));
        }
        out
    }
}

fn heard(input: Input<TraitorMessage>) -> Option<Input<Message>> {
    Some(match input {
        Input::Message { from, message: TraitorMessage::Message(message) } => {
            Input::Message { from, message }
        }
        Input::Message { message: TraitorMessage::Raw(_), .. } => return None,
        Input::Requests(requests) => Input::Requests(requests),
        Input::Unanswered(request, executed) => Input::Unanswered(request, executed),
        Input::Tick { monotonic_ms, wall } => Input::Tick { monotonic_ms, wall },
        Input::Read(token) => Input::Read(token),
        Input::TransferLeadership => Input::TransferLeadership,
        Input::Executed(height) => Input::Executed(height),
        Input::Checkpointed(checkpointed) => Input::Checkpointed(checkpointed),
        Input::Installed { certificate, next, proof } => {
            Input::Installed { certificate, next, proof }
        }
        Input::Unserved => Input::Unserved,
        Input::Roster(roster) => Input::Roster(roster),
        Input::Consent(consent) => Input::Consent(consent),
        Input::Connected(peer) => Input::Connected(peer),
        Input::Checked { batch, valid } => Input::Checked { batch, valid },
        Input::Proven(culprit) => Input::Proven(culprit),
    })
}

impl fmt::Display for Traitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "traitor ({}) around {}", self.attack.name(), self.honest)
    }
}

impl Engine for Traitor {
    type Message = TraitorMessage;
    type Progress = Progress;

    fn handle(&mut self, input: Input<TraitorMessage>) -> Vec<Effect<TraitorMessage>> {
        let ticked = if let Input::Tick { monotonic_ms, .. } = &input {
            self.now_ms = *monotonic_ms;
            true
        } else {
            false
        };
        let Some(input) = heard(input) else { return Vec::new() };
        let effects = self.honest.handle(input);
        let mut out = self.rewrite(effects);
        if ticked {
            out.append(&mut self.tick());
        }
        out
    }

    fn decode(
        decode_context: &DecodeContext<Progress>,
        from: ReplicaId,
        bytes: &[u8],
    ) -> Result<TraitorMessage, Reject> {
        Pbft::decode(decode_context, from, bytes).map(TraitorMessage::Message)
    }

    fn encode(message: &TraitorMessage) -> Vec<u8> {
        match message {
            TraitorMessage::Message(message) => Pbft::encode(message),
            TraitorMessage::Raw(bytes) => bytes.to_vec(),
        }
    }

    fn feature(message: &TraitorMessage) -> Option<Feature> {
        match message {
            TraitorMessage::Message(message) => Pbft::feature(message),
            TraitorMessage::Raw(_) => None,
        }
    }

    fn bulky(message: &TraitorMessage) -> bool {
        match message {
            TraitorMessage::Message(message) => Pbft::bulky(message),
            TraitorMessage::Raw(bytes) => bytes.len() > 1024,
        }
    }

    fn decided(committed: Committed) -> TraitorMessage {
        TraitorMessage::Message(Pbft::decided(committed))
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

    fn decode_context(&self) -> DecodeContext<Progress> {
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

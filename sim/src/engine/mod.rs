//! The simulator's interface to an engine, beside [`Engine`]: how it starts, and how checkers read its messages.

pub mod signatures;
pub(crate) mod translation;

use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_engines::byzantine::{EngineConfig, RecoverError, SharedProgress, rejoin_marker};
use conclave_engines::engine::{DecodeContext, Effect, Engine, JournalKey, Record};
use conclave_engines::pbft::{self, Pbft};
use conclave_engines::raft::family::Family;
use conclave_engines::raft::family::message::{Message as FamilyMessage, Succession};
use conclave_engines::raft::{self, RaftConfig};
use conclave_engines::tendermint::{self, Tendermint, proposer};
use conclave_protocol::decision::LedgerTip;
use conclave_protocol::membership::{Genesis, Membership};
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::statements::prepared::primary;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, Timestamp, View};
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// The configuration and the state from which an engine starts.
pub struct Recovery {
    /// The id of the replica.
    pub id: ReplicaId,
    /// Its key.
    pub key: Arc<SecretKey>,
    /// The cluster's genesis.
    pub genesis: Arc<Genesis>,
    /// The seed for random timeouts.
    pub seed: u64,
    /// The journal as read.
    pub records: Vec<(JournalKey, Vec<u8>)>,
    /// The last block of the ledger.
    pub tip: LedgerTip,
    /// The wall clock.
    pub now: Timestamp,
}

/// An engine and the effects of its start, or why it cannot start.
pub type Recovered<E> = Result<(E, Vec<Effect<<E as Engine>::Message>>), StartError>;

/// The reason for which an engine cannot start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartError {
    /// The engine's words.
    pub reason: String,
    /// Whether the journal is at fault, and so counts as lost.
    pub of_the_journal: bool,
}

impl From<RecoverError> for StartError {
    fn from(error: RecoverError) -> Self {
        Self { reason: error.to_string(), of_the_journal: error.is_of_the_journal() }
    }
}

/// A message of any protocol, for checkers.
#[derive(Clone, Copy, Debug)]
pub enum AnyMessage<'a> {
    /// A message of PBFT.
    Pbft(&'a pbft::message::Message),
    /// A message of Tendermint.
    Tendermint(&'a tendermint::message::Message),
    /// A message of Raft.
    Raft(&'a raft::message::Message),
    /// A message by which a relative of Raft changes its leader.
    Succession(&'a Succession),
}

impl<'a> AnyMessage<'a> {
    /// The message of PBFT, or its counterpart there if it is one of Tendermint.
    pub(crate) fn in_pbft_terms(self) -> Option<Cow<'a, pbft::message::Message>> {
        match self {
            Self::Pbft(message) => Some(Cow::Borrowed(message)),
            Self::Tendermint(message) => translation::to_pbft(message).map(Cow::Owned),
            Self::Raft(_) | Self::Succession(_) => None,
        }
    }
}

/// The present knowledge of the honest half; while it is down, that of the genesis.
#[derive(Clone, Debug)]
pub struct Knowledge {
    /// The epoch's members.
    pub membership: Arc<Membership>,
    /// The epoch in force.
    pub epoch: Epoch,
    /// The view, or the round of the current height.
    pub view: View,
    /// Its primary or proposer.
    pub primary: ReplicaId,
    /// The low water mark, h.
    pub low: Sequence,
    /// The high water mark, h + L.
    pub high: Sequence,
    /// The sequence up to which everything is decided.
    pub decided: Sequence,
}

/// An engine that the simulator can run.
pub trait Simulated: Engine<Message: fmt::Display> + Sized + 'static {
    /// The protocol that the engine implements.
    const PROTOCOL: EngineKind;

    /// Starts the engine.
    ///
    /// # Errors
    /// If it cannot start; says why.
    fn recover(from: Recovery) -> Recovered<Self>;

    /// The record that replaces a lost journal; `None` if the replica must not vote again.
    fn rejoin_marker(nonce: Digest) -> Option<Record>;

    /// The message, for checkers and liars.
    fn said(message: &Self::Message) -> AnyMessage<'_>;

    /// The knowledge of a liar's honest half; `None` for a protocol that tolerates no liars.
    fn knowledge(_: &DecodeContext<Self::Progress>, _decided: Sequence) -> Option<Knowledge> {
        None
    }
}

impl Simulated for Pbft {
    const PROTOCOL: EngineKind = EngineKind::Pbft;

    fn recover(from: Recovery) -> Recovered<Self> {
        let Recovery { id, key, genesis, seed, records, tip, now } = from;
        Ok(Self::recover(EngineConfig { id, key, genesis, seed }, records, tip, now)?)
    }

    fn rejoin_marker(nonce: Digest) -> Option<Record> {
        Some(rejoin_marker(nonce))
    }

    fn said(message: &Self::Message) -> AnyMessage<'_> {
        AnyMessage::Pbft(message)
    }

    fn knowledge(context: &DecodeContext<pbft::Progress>, decided: Sequence) -> Option<Knowledge> {
        let pbft::Progress { shared: SharedProgress { epoch, low, high, .. }, view, .. } =
            context.progress;
        let membership = Arc::clone(&context.membership);
        let primary = primary(&membership, view);
        Some(Knowledge { membership, epoch, view, primary, low, high, decided })
    }
}

impl Simulated for Tendermint {
    const PROTOCOL: EngineKind = EngineKind::Tendermint;

    fn recover(from: Recovery) -> Recovered<Self> {
        let Recovery { id, key, genesis, seed, records, tip, now } = from;
        Ok(Self::recover(EngineConfig { id, key, genesis, seed }, records, tip, now)?)
    }

    fn rejoin_marker(nonce: Digest) -> Option<Record> {
        Some(rejoin_marker(nonce))
    }

    fn said(message: &Self::Message) -> AnyMessage<'_> {
        AnyMessage::Tendermint(message)
    }

    fn knowledge(context: &DecodeContext<Self::Progress>, decided: Sequence) -> Option<Knowledge> {
        let tendermint::Progress { shared, height, round, .. } = &context.progress;
        let (epoch, view, low, high) = (shared.epoch, *round, shared.low, shared.high);
        let membership = Arc::clone(&context.membership);
        let primary = proposer(&membership, *height, view);
        Some(Knowledge { membership, epoch, view, primary, low, high, decided })
    }
}

impl Simulated for Family {
    const PROTOCOL: EngineKind = EngineKind::Raft;

    fn recover(from: Recovery) -> Recovered<Self> {
        let Recovery { id, genesis, seed, records, tip, now, .. } = from;
        let config = RaftConfig { id, genesis, seed };
        Self::recover(config, records, &tip, now).map_err(|error| StartError {
            reason: error.to_string(),
            of_the_journal: error.is_of_the_journal(),
        })
    }

    fn rejoin_marker(_nonce: Digest) -> Option<Record> {
        None
    }

    fn said(message: &Self::Message) -> AnyMessage<'_> {
        match message {
            FamilyMessage::Raft(message) => AnyMessage::Raft(message),
            FamilyMessage::Succession(message) => AnyMessage::Succession(message),
        }
    }
}

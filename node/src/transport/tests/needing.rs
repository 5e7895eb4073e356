//! An engine of which the mesh sees only the messages.

use conclave_crypto::versions::Capability;
use conclave_engines::engine::{DecodeContext, Effect, Engine, Input, Record, Reject};
use conclave_protocol::decision::Committed;
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::membership::Membership;
use conclave_protocol::types::ReplicaId;
use std::fmt;
use std::sync::Arc;

/// Each message is the capability that it needs. The engine itself never runs, so it has no values.
pub(super) enum Needing {}

impl Engine for Needing {
    type Message = Option<Capability>;
    type Progress = ();

    fn capability(message: &Self::Message) -> Option<Capability> {
        *message
    }

    fn encode(_: &Self::Message) -> Vec<u8> {
        b"message".to_vec()
    }

    fn decode(_: &DecodeContext<()>, _: ReplicaId, _: &[u8]) -> Result<Self::Message, Reject> {
        Ok(None)
    }

    fn bulky(_: &Self::Message) -> bool {
        false
    }

    fn decided(_: Committed) -> Self::Message {
        None
    }

    fn handle(&mut self, _: Input<Self::Message>) -> Vec<Effect<Self::Message>> {
        match *self {}
    }

    fn membership(&self) -> Arc<Membership> {
        match *self {}
    }

    fn status(&self) -> EngineStatus {
        match *self {}
    }

    fn decode_context(&self) -> DecodeContext<()> {
        match *self {}
    }

    fn shutdown(&mut self) -> Vec<Record> {
        match *self {}
    }
}

impl fmt::Display for Needing {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {}
    }
}

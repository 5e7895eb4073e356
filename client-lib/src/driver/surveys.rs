//! Asks every voter a stale read whose result differs from replica to replica. The caller weighs the replies and keeps
//! the time.

use conclave_protocol::frames::read_wire::{self, Consistency, Question, ReadAnswer};
use conclave_protocol::outcome::{ReadOutcome, State};
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;
use tokio::sync::mpsc;

use super::Driver;

/// A question to all connected voters.
#[derive(Debug)]
pub(crate) struct Survey {
    pub(crate) operations: Vec<u8>,
    pub(crate) replies: mpsc::Sender<(ReplicaId, State)>,
}

/// The questions in flight, by replica and token. Each has a caller that waits, or is removed with the next survey.
pub(super) type Surveys = BTreeMap<(ReplicaId, u64), mpsc::Sender<(ReplicaId, State)>>;

impl Driver {
    pub(super) fn survey(&mut self, Survey { operations, replies }: Survey) {
        self.surveys.retain(|_, caller| !caller.is_closed());
        let token = self.take_token();
        let consistency = Consistency::Stale;
        let frame = read_wire::encode(&Question { token, consistency, operations });
        for id in Vec::from_iter(self.core.connected()) {
            self.surveys.insert((id, token), replies.clone());
            self.queue(id, &frame, None);
        }
    }

    /// Passes on the reply to a question of [`Self::surveys`].
    pub(super) fn on_survey_reply(
        &mut self,
        id: ReplicaId,
        ReadAnswer { token, found }: ReadAnswer,
    ) {
        if let (Some(caller), ReadOutcome::State(state)) =
            (self.surveys.remove(&(id, token)), found)
        {
            // A caller that is still busy with earlier replies asks again.
            let _ = caller.try_send((id, state));
        }
    }
}

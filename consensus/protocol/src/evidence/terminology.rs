//! Evidence in the words of a cluster's protocol. Tendermint signs its proposals and votes as PBFT does, so the evidence
//! itself does not tell the two apart.

use super::{Accusation, Subject, kind_name};
use crate::kind;
use crate::protocols::EngineKind;

impl EngineKind {
    /// Its name for a kind of signed message.
    #[must_use]
    pub fn message_name(self, kind: u8) -> &'static str {
        self.name_in_round(kind).unwrap_or_else(|| kind_name(kind))
    }

    /// The statements that an accusation is about, in words that complete "it signed".
    #[must_use]
    pub fn statement(self, accusation: &Accusation) -> String {
        let Some(name) = self.name_in_round(accusation.kind) else {
            return accusation.to_string();
        };
        let Subject { view, sequence } = &accusation.subject;
        let place = format!("at height {sequence} in round {view}, epoch {}", accusation.epoch);
        if accusation.unfounded {
            format!("a {name} of a request that its client did not sign, {place}")
        } else {
            format!("two different {name}s {place}")
        }
    }

    fn name_in_round(self, kind: u8) -> Option<&'static str> {
        match (self, kind) {
            (Self::Tendermint, kind::PRE_PREPARE) => Some("PROPOSAL"),
            (Self::Tendermint, kind::PREPARE) => Some("PREVOTE"),
            (Self::Tendermint, kind::COMMIT) => Some("PRECOMMIT"),
            (Self::Tendermint | Self::Pbft | Self::Raft, _) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Epoch, ReplicaId, Sequence, View};

    #[test]
    fn only_proposals_and_votes_of_tendermint_have_other_words() {
        let accusation = |kind| Accusation {
            culprit: ReplicaId(3),
            epoch: Epoch(1),
            kind,
            unfounded: false,
            subject: Subject { view: View(2), sequence: Sequence(7) },
        };
        let (vote, checkpoint) = (accusation(kind::PREPARE), accusation(kind::CHECKPOINT));
        assert_eq!(
            EngineKind::Tendermint.statement(&vote),
            "two different PREVOTEs at height 7 in round 2, epoch 1"
        );
        assert_eq!(EngineKind::Pbft.statement(&vote), vote.to_string());
        assert_eq!(EngineKind::Tendermint.statement(&checkpoint), checkpoint.to_string());
    }
}

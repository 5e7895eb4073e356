//! Chooses among the certified states that replicas send for one query.

use super::{BrowserCore, NoReply};
use conclave_protocol::membership::Member;
use conclave_protocol::proven_header::ProvenHeader;
use conclave_protocol::state_proof::{ProvenState, StateProofError};

/// The verified states that distinct replicas have sent.
#[derive(Debug, Default)]
pub struct StateTally {
    heard: Vec<(Member, ProvenHeader)>,
    /// The newest trusted state, which has to do if the replies end early.
    pub newest: Option<ProvenState>,
}

impl StateTally {
    /// Counts a state, and returns the result once there is one. A liar may reply first with an old state. So if no state
    /// `suffices`, this waits for a quorum of replies and returns the newest.
    pub fn count(
        &mut self,
        core: &BrowserCore,
        (replica, state): (Member, ProvenState),
        suffices: impl Fn(&ProvenState) -> bool,
    ) -> Option<ProvenState> {
        self.heard.push((replica, state.header().clone()));
        // Former members can certify any state of their time, so the present voters have to confirm such a state.
        let same = self.heard.iter().filter(|(_, it)| it == state.header()).map(|(by, _)| by);
        // A colluding quorum can certify any state, so a client with own replicas needs one of them to confirm it.
        let is_trusted = same.clone().any(|by| core.takes_word_of(by))
            && (state.checkpoint().height() > core.last_change()
                || core.agreement(same).is_some()
                || core.observes);
        if is_trusted && suffices(&state) {
            return Some(state);
        }
        let trusted = self.newest.take().into_iter().chain(is_trusted.then_some(state));
        self.newest = trusted.max_by_key(|it| it.checkpoint().height());
        self.newest.take_if(|_| self.heard.len() >= core.chain.members().sizes().quorum())
    }
}

impl From<StateProofError> for NoReply {
    fn from(error: StateProofError) -> Self {
        match error {
            StateProofError::Checkpoint(_) => Self::Unproven,
            StateProofError::Old(_) | StateProofError::Row(_) => {
                Self::Wrong(format!("sent a false proof ({error})"))
            }
        }
    }
}

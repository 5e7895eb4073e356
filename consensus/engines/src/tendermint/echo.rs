//! Tendermint's part in echoing the survivors, see [`crate::lost_journals`].
//!
//! At each height the replica first signs an *opening*: a nil precommit in a round in which it cannot have voted before. The
//! survivors count that as having reached every lower step, so their timers bring them up to it. Above it, the replica takes each
//! step after all of them, and votes nil unless they agree.

use super::Tendermint;
use super::message::{Message, PRECOMMIT, PREVOTE, Precommit};
use crate::byzantine::{highest_credible, unanimous};
use crate::engine::To;
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{ReplicaId, View};

/// The most rounds by which one survivor counts as ahead of another. Timeouts grow with the round.
const LEAD_MAX: u64 = 64;

/// A round, and the kind of a vote in it.
type Step = (View, u8);

/// The state of an echoing replica at one height.
#[derive(Default)]
pub(super) struct Echoes {
    /// The step of its last vote; `None` before the opening.
    last: Option<Step>,
    /// Its votes of that round.
    sent: Vec<Message>,
    /// Since when it lacks the batch on which the survivors agree.
    lacking_ms: Option<u64>,
}

impl Tendermint {
    /// Signs the opening or the next echo, if one is due. Returns whether it did.
    pub(super) fn echo(&mut self) -> bool {
        let Some((step, digest)) = self.next_echo() else { return false };
        let (round, kind) = step;
        let statement = Statement { view: round, ..self.statement(digest) };
        let polka = self.height.polkas.values().find(|it| it.statement == statement).cloned();
        if kind == PRECOMMIT && !statement.is_nil() && polka.is_none() {
            // A survivor has shown the polka of a later round since.
            return false;
        }
        let vote = self.signature(kind, statement);
        let message = if kind == PREVOTE {
            Message::Prevote(vote)
        } else {
            Message::Precommit(Precommit { vote, polka })
        };
        let echoes = &mut self.height.echoes;
        if echoes.last.replace(step).is_some_and(|(last, _)| last < round) {
            echoes.sent.clear();
        }
        echoes.sent.push(message.clone());
        echoes.lacking_ms = None;
        self.core.send_echo(message);
        self.count(self.core.id, kind, vote);
        true
    }

    fn next_echo(&mut self) -> Option<(Step, Digest)> {
        let (survivors, height) = (self.core.echoed()?, &self.height);
        if height.certificate.is_some()
            || !self.core.in_window(height.number)
            || !self.core.in_epoch(height.number)
        {
            return None;
        }
        let steps: Vec<Step> =
            survivors.iter().map(|id| height.tally.last_step(*id)).collect::<Option<_>>()?;
        let Some(last) = height.echoes.last else {
            let rounds = steps.iter().map(|(round, _)| *round);
            let highest = highest_credible(rounds, LEAD_MAX)
                .filter(|_| self.core.opening_awaits(&survivors).is_none())?;
            let round = super::rules::opening_round(highest)?;
            reached!("a nil precommit opens the echo");
            return Some(((round, PRECOMMIT), Statement::NIL));
        };
        let step = steps.into_iter().min().filter(|step| *step > last && step.1 >= PREVOTE)?;
        Some((step, self.value_to_echo(&survivors, step)?))
    }

    /// The survivors' common batch in a step that all of them have reached, or else nil. `None` while that batch may still arrive.
    fn value_to_echo(&mut self, survivors: &[ReplicaId], (round, kind): Step) -> Option<Digest> {
        let common = unanimous(survivors, |id| {
            Some(self.height.tally.get(id, round, kind)?.statement.digest)
        });
        let Some(digest) = common.filter(|digest| *digest != Statement::NIL) else {
            return (common.is_some() || !mistake!("split-votes-not-echoed"))
                .then_some(Statement::NIL);
        };
        if let Some(batch) = self.height.batch(&digest) {
            reached!("a vote for a batch is echoed");
            return Some(if self.core.lacks_consent_for(batch) { Statement::NIL } else { digest });
        }
        let since_ms = *self.height.echoes.lacking_ms.get_or_insert(self.core.now_ms);
        (self.core.now_ms - since_ms >= self.propose_timeout_ms()).then_some(Statement::NIL)
    }

    /// Sends the newest votes again, since a survivor forgets them when it restarts.
    pub(super) fn resend_echoes(&mut self, to: ReplicaId) {
        if self.core.repeats_votes() {
            for message in &self.height.echoes.sent {
                self.core.send(To::One(to), message.clone());
            }
        }
    }
}

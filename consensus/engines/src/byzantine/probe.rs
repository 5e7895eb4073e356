//! After a start, asks the peers which votes of this replica they know, before it votes again.
//!
//! A journal can be an old copy. Peers hold what this replica signed lately. A vote for which its journal does not
//! account proves that the journal was rolled back, and then this replica may not vote before its Rejoin is ordered. It
//! waits for quorum−1 answers: with itself that is a quorum, which meets every quorum that counted one of its votes.
//!
//! A replica without a vote asks only when an epoch gives it one. Its journal may be a copy from before that epoch.

use super::message::SharedMessage;
use super::{Core, Hooks};
use crate::engine::{Effect, Reject, To};
use conclave_crypto::digest::digest;
use conclave_crypto::reached;
use conclave_crypto::signature::{Signable, Signed};
use conclave_protocol::message::{CheckpointCertificate, CheckpointVote};
use conclave_protocol::statements::certificate::Vote;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use std::collections::BTreeSet;

/// Unanswered peers are asked again after this, milliseconds.
const ASK_MS: u64 = 250;
/// The bytes that an answer counts for in the rate at which a peer is served.
const ANSWER_COST: usize = 64 << 10;

/// The refusal of a reply with a vote that this replica did not sign.
const FORGED: Reject = Reject::Signature("a vote said to be ours");

/// The question to the peers, with what journal and ledger said at the start.
pub(super) struct Probe {
    token: u64,
    answers: BTreeSet<ReplicaId>,
    asked_ms: Option<u64>,
    epoch: Epoch,
    checkpoint: Sequence,
}

impl<E: Hooks> Core<E> {
    /// Prepares the question to the peers. A replica that is rejoining does not ask.
    pub(super) fn start_probe(&mut self, seed: u64) {
        if self.rejoining() {
            return;
        }
        let parts: [&[u8]; 2] = [&seed.to_le_bytes(), &self.id.0.to_le_bytes()];
        let token = digest("own-votes", &parts).as_bytes()[..8].try_into().expect("eight bytes");
        self.probe = Some(Probe {
            token: u64::from_le_bytes(token),
            answers: BTreeSet::new(),
            asked_ms: None,
            epoch: self.epoch(),
            checkpoint: self.checkpoints.last.max(self.low),
        });
    }

    /// Whether this replica waits for its peers' replies.
    pub(crate) fn probing(&self) -> bool {
        self.probe.is_some() && self.is_voter()
    }

    /// Whether this epoch began after the last one that the journal knew at the start, as long as this replica asks its
    /// peers. The journal accounts for no vote in it then.
    pub(crate) fn journal_predates(&self, epoch: Epoch) -> bool {
        self.probe.as_ref().is_some_and(|probe| epoch > probe.epoch)
    }

    /// Reports a vote for which the journal does not account, under the key that the epoch names for this replica.
    pub(crate) fn roll_back(&mut self, reason: String) {
        // A quorum could invent a key for this replica, sign with it, and so make it discard its votes.
        if !self.has_other_key() {
            self.report_rollback(reason);
        }
    }

    /// Reports that the journal is proven to be an old copy. This replica signs nothing from here on.
    pub(super) fn report_rollback(&mut self, reason: String) {
        reached!("the journal is proven rolled back");
        if !self.rolled_back {
            self.rolled_back = true;
            self.out.push(Effect::RolledBack { reason });
        }
    }

    pub(super) fn tick_probe(&mut self) {
        let now = self.now_ms;
        let Some(probe) = &mut self.probe else { return };
        if probe.asked_ms.is_some_and(|last| now < last + ASK_MS) {
            return;
        }
        probe.asked_ms = Some(now);
        let answered = probe.answers.clone();
        let id = self.id;
        let peers: Vec<ReplicaId> =
            self.membership.ids().filter(|it| *it != id && !answered.contains(it)).collect();
        for peer in peers {
            self.ask_own_votes(peer);
        }
    }

    /// Asks at once in an epoch that has just begun. The answers of those that have left count no longer.
    pub(super) fn probe_new_members(&mut self) {
        if let Some(probe) = &mut self.probe
            && self.configuration.is_governed()
        {
            probe.answers.retain(|peer| self.membership.contains(*peer));
            probe.asked_ms = None;
            self.tick_probe();
        }
    }

    pub(super) fn ask_own_votes(&mut self, peer: ReplicaId) {
        if let Some(probe) = &self.probe
            && self.is_voter()
            && self.membership.contains(peer)
            && !probe.answers.contains(&peer)
        {
            let token = probe.token;
            self.send_after(To::One(peer), SharedMessage::OwnVotesQuery { token }, 0);
        }
    }

    /// Answers a peer that asks for its own votes, which only a replica with a journal does.
    pub(super) fn on_own_votes_query(engine: &mut E, from: ReplicaId, token: u64) {
        engine.core_mut().withdraw_rejoin(from);
        if engine.core_mut().may_serve(from, ANSWER_COST) {
            let reply = engine.own_votes(from, token);
            engine.core_mut().send_after(To::One(from), reply, 0);
        }
    }

    /// Takes a peer's reply. `judge` looks in the engine's part of it for a vote for which the journal does not account,
    /// and checks the signature of one that it finds.
    pub(crate) fn on_own_votes(
        engine: &mut E,
        from: ReplicaId,
        token: u64,
        checkpoint: Option<&Signed<CheckpointVote>>,
        judge: impl FnOnce(&E) -> Result<Option<String>, Reject>,
    ) {
        let core = engine.core();
        if core.probe.as_ref().is_none_or(|it| it.token != token || it.answers.contains(&from)) {
            return engine.core_mut().reject(from, Reject::Known);
        }
        let verdict = match core.keys.contains_key(&core.id).then(|| judge(engine)) {
            Some(Ok(None)) => core.rollback_in_own_checkpoint(checkpoint),
            Some(verdict) => verdict,
            None => Ok(None),
        };
        let core = engine.core_mut();
        match verdict {
            Ok(None) => {}
            Ok(Some(reason)) => return core.roll_back(reason),
            Err(reason) => return core.reject(from, reason),
        }
        let needed = core.sizes().quorum() - 1;
        let Some(probe) = &mut core.probe else { return };
        probe.answers.insert(from);
        if probe.answers.len() >= needed {
            reached!("a quorum knows of no forgotten vote");
            core.probe = None;
            core.due.sign_checkpoints = true;
            core.due.propose = true;
            engine.on_probe_ended();
            Self::report(engine);
        }
    }

    /// Checks that this replica signed a vote of this kind.
    pub(crate) fn verify_own(&self, kind: u8, vote: &Vote) -> Result<(), Reject> {
        let key = self.keys.get(&self.id).ok_or(FORGED)?;
        let covered = vote.statement.covered(&self.cluster, kind);
        key.verify(&covered, &vote.signature).map_err(|_| FORGED)
    }

    /// Checks that this replica signed any other message.
    pub(crate) fn verify_own_message<T: Signable>(&self, signed: &Signed<T>) -> Result<(), Reject> {
        signed.verify(self.keys.get(&self.id).ok_or(FORGED)?, &self.cluster).map_err(|_| FORGED)
    }

    fn rollback_in_own_checkpoint(
        &self,
        vote: Option<&Signed<CheckpointVote>>,
    ) -> Result<Option<String>, Reject> {
        let Some((probe, vote)) = self.probe.as_ref().zip(vote) else { return Ok(None) };
        let height = vote.value.checkpoint.height;
        if height <= probe.checkpoint {
            return Ok(None);
        }
        self.verify_own_message(vote)?;
        Ok(Some(format!("a peer holds our CHECKPOINT {height}, above our ledger")))
    }

    /// Finds a CHECKPOINT of this replica in a certificate, above all checkpoints that its ledger holds or that its
    /// journal knows to be stable. A ledger that differed does not count: it was put back on purpose.
    pub(super) fn rollback_in_checkpoint(&self, stable: &CheckpointCertificate) -> Option<String> {
        let (id, height) = (self.id, stable.checkpoint.height);
        let own = stable.signatures.iter().any(|(signer, _)| *signer == id);
        let held = height <= self.checkpoints.last.max(self.low);
        (own && !held && !self.rejoining() && !self.checkpoints.diverged())
            .then(|| format!("a certificate holds our CHECKPOINT {height}, above our ledger"))
    }
}

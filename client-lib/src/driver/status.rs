//! Asks all replicas for their status, and waits for those that may still reply.

use conclave_protocol::frames::client_wire::{ClientFrame, NodeStatus};
use conclave_protocol::types::ReplicaId;
use conclave_protocol::wire;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Instant;
use tokio::sync::oneshot;

use super::Driver;
use crate::connection::{Down, Mismatch};
use crate::status::ReplicaStatus;

/// Failed attempts to connect after which a status question no longer waits for a replica. A single attempt may fail
/// because either side is busy.
const FAILURES_MAX: u32 = 3;

/// A status question to all replicas that waits for answers.
pub(super) struct PendingStatus {
    deadline: RangeInclusive<Instant>,
    /// Failed attempts to connect to each replica since the question was asked.
    pub(super) failures: BTreeMap<ReplicaId, u32>,
    pub(super) answers: BTreeMap<ReplicaId, Box<NodeStatus>>,
    reply: oneshot::Sender<Vec<ReplicaStatus>>,
}

impl Driver {
    pub(super) fn ask_status(
        &mut self,
        deadline: RangeInclusive<Instant>,
        reply: oneshot::Sender<Vec<ReplicaStatus>>,
    ) {
        let token = self.take_token();
        for id in Vec::from_iter(self.core.connected()) {
            self.queue(id, &wire::encode(&ClientFrame::Status { token }), None);
        }
        let (failures, answers) = (BTreeMap::new(), BTreeMap::new());
        self.pending_status.insert(token, PendingStatus { deadline, failures, answers, reply });
    }

    /// Asks a replica that has connected the questions that it has missed.
    pub(super) fn ask_status_again(&mut self, id: ReplicaId) {
        for token in Vec::from_iter(self.pending_status.keys().copied()) {
            self.queue(id, &wire::encode(&ClientFrame::Status { token }), None);
        }
    }

    pub(super) fn deadline_of(&self, question: &PendingStatus) -> Instant {
        (*question.deadline.start() + self.distance()).min(*question.deadline.end())
    }

    pub(super) fn answer_late_questions(&mut self, now: Instant) {
        let late =
            self.pending_status.iter().filter(|(_, question)| self.deadline_of(question) <= now);
        for token in Vec::from_iter(late.map(|(token, _)| *token)) {
            self.answer_question(token);
        }
    }

    pub(super) fn on_status(&mut self, replica: ReplicaId, token: u64, status: Box<NodeStatus>) {
        let Some(question) = self.pending_status.get_mut(&token) else { return };
        question.answers.insert(replica, status);
        self.answer_if_settled(token);
    }

    /// Counts a failed attempt to connect for each status question, so that the question does not wait much longer for
    /// this replica. After a rejection it does not wait for it at all.
    pub(super) fn on_unreached(&mut self, replica: ReplicaId, rejected: bool) {
        for question in self.pending_status.values_mut() {
            let failures = question.failures.entry(replica).or_default();
            *failures = if rejected { FAILURES_MAX } else { failures.saturating_add(1) };
        }
        self.answer_settled_questions();
    }

    pub(super) fn answer_settled_questions(&mut self) {
        for token in self.pending_status.keys().copied().collect::<Vec<_>>() {
            self.answer_if_settled(token);
        }
    }

    fn answer_if_settled(&mut self, token: u64) {
        let Some(question) = self.pending_status.get(&token) else { return };
        let failed = |id| question.failures.get(id).is_some_and(|count| *count >= FAILURES_MAX);
        let settled = |id| question.answers.contains_key(id) || failed(id);
        if self.replicas.keys().all(settled) && !self.core.is_behind() {
            self.answer_question(token);
        }
    }

    fn answer_question(&mut self, token: u64) {
        let Some(mut question) = self.pending_status.remove(&token) else { return };
        let rows = self.replicas.values().map(|replica| {
            let status = question.answers.remove(&replica.member.id).ok_or_else(|| {
                let reason = replica.down.as_ref().map(Down::reason);
                reason.unwrap_or("no reply in time").to_owned()
            });
            let details = replica.details.clone().filter(|_| status.is_ok());
            let rejected = matches!(replica.down, Some(Down::Rejected { .. }));
            let unknown_key =
                matches!(replica.down, Some(Down::Rejected { cause: Mismatch::UnknownKey, .. }));
            ReplicaStatus {
                unknown_key: unknown_key && status.is_err(),
                is_full: matches!(replica.down, Some(Down::Full(_))) && status.is_err(),
                mismatched: rejected && status.is_err(),
                member: replica.member.clone(),
                status,
                details,
            }
        });
        let _ = question.reply.send(rows.collect());
    }
}

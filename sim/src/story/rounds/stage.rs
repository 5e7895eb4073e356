//! A cluster of four replicas as the steps of a story see it.

use crate::fabric::End;
use crate::node::Node;
use crate::story::is_sound;
use conclave_engines::tendermint::{Tendermint, proposer};
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{ReplicaId, Sequence, View};
use std::collections::BTreeSet;

/// A replica, by its turn at the story's height: A proposes in round 0, B in round 1, and so on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    A,
    B,
    C,
    D,
}

impl Role {
    pub(super) const ALL: &[Self] = &[Self::A, Self::B, Self::C, Self::D];
}

/// The state of a story that its conditions may look at. Times in milliseconds.
#[derive(Default)]
pub(super) struct Course {
    /// The height that the story is about.
    pub(super) height: u64,
    /// The replica that proposes in its round 0.
    pub(super) proposer: u16,
    /// The epoch in which that height was chosen.
    pub(super) epoch: u64,
    /// The writes to each journal until then.
    pub(super) writes: Vec<u64>,
    /// The rounds that had failed at each replica until then.
    pub(super) failed: Vec<u64>,
    /// How long the last wait took.
    pub(super) waited_ms: u64,
    /// Since when no request has waited at any replica, and the highest decided height at that time.
    pub(super) idle: Option<(u64, u64)>,
}

/// The replicas, and the course of the story so far.
pub(super) struct RoundsStage<'a> {
    pub(super) nodes: &'a [Node<Tendermint>],
    pub(super) course: &'a Course,
    pub(super) now_ms: u64,
    /// The time since the last step.
    pub(super) waiting_ms: u64,
}

impl RoundsStage<'_> {
    /// Chooses the first height that no replica has begun, once all vote and have decided a batch.
    pub(super) fn aim(&self) -> Option<Course> {
        if !self.nodes.iter().all(is_sound) || self.highest() == 0 {
            return None;
        }
        let height = self.highest() + 2;
        let members = &self.nodes[0].process.as_ref()?.decode_context.membership;
        Some(Course {
            height,
            proposer: proposer(members, Sequence(height), View(0)).0,
            epoch: members.epoch.0,
            writes: self.nodes.iter().map(|node| node.journal.number()).collect(),
            failed: self.statuses().map(|status| status.view_changes).collect(),
            ..*self.course
        })
    }

    pub(super) fn id(&self, role: Role) -> u16 {
        (self.course.proposer + role as u16) % self.nodes.len() as u16
    }

    pub(super) fn end(&self, role: Role) -> End {
        self.id(role).into()
    }

    pub(super) fn node(&self, role: Role) -> &Node<Tendermint> {
        &self.nodes[self.end(role)]
    }

    /// The base timeout; 0 while all replicas are down.
    pub(super) fn timeout_ms(&self) -> u64 {
        let process = self.nodes.iter().find_map(|node| node.process.as_ref());
        process.map_or(0, |process| process.decode_context.limits.view_change_timeout_ms)
    }

    /// The highest height that a running replica knows to be decided.
    pub(super) fn highest(&self) -> u64 {
        self.statuses().map(|status| status.proven.0).max().unwrap_or(0)
    }

    /// Whether no request waits at any replica.
    pub(super) fn is_idle(&self) -> bool {
        self.statuses().all(|status| status.pending == 0)
    }

    /// How long no request has waited at any replica.
    pub(super) fn idle_ms(&self) -> u64 {
        self.course.idle.map_or(0, |(since_ms, _)| self.now_ms - since_ms)
    }

    /// The blocks that were decided in that time.
    pub(super) fn idle_blocks(&self) -> u64 {
        self.course.idle.map_or(0, |(_, highest)| self.highest().saturating_sub(highest))
    }

    /// Whether these replicas have executed the story's height and `more` after it.
    pub(super) fn executed(&self, roles: &[Role], more: u64) -> bool {
        let least = Some(Sequence(self.course.height + more));
        roles.iter().all(|role| self.node(*role).height() >= least)
    }

    /// This replica's vote of this kind in a round of the story's height, if it has sent one.
    pub(super) fn vote(&self, role: Role, kind: u8, round: u64) -> Option<&Statement> {
        let at = (kind, self.course.height, round);
        let mut votes = self.node(role).votes.iter();
        votes.find(|(of, it)| (*of, it.sequence.0, it.view.0) == at).map(|(_, statement)| statement)
    }

    /// Whether all these replicas have sent a vote of this kind in this round, be it for nil.
    pub(super) fn voted(&self, roles: &[Role], kind: u8, round: u64) -> bool {
        roles.iter().all(|role| self.vote(*role, kind, round).is_some())
    }

    /// Whether this replica has sent a vote of this kind for a batch in this round.
    pub(super) fn voted_for_batch(&self, role: Role, kind: u8, round: u64) -> bool {
        self.vote(role, kind, round).is_some_and(|statement| !statement.is_nil())
    }

    /// Whether any running replica skips the turns of this one.
    pub(super) fn is_skipped(&self, role: Role) -> bool {
        let mut running = self.nodes.iter().filter_map(|node| node.process.as_ref());
        running.any(|it| it.replica.engine().engine().is_absent(ReplicaId(self.id(role))))
    }

    /// The most writes to one journal since the height was chosen.
    pub(super) fn writes(&self) -> u64 {
        let since = self.nodes.iter().zip(&self.course.writes);
        since.map(|(node, before)| node.journal.number().saturating_sub(*before)).max().unwrap_or(0)
    }

    /// The most rounds that have failed at one running replica since the height was chosen.
    pub(super) fn failed_rounds(&self) -> u64 {
        let since = self.nodes.iter().zip(&self.course.failed);
        let failed = since.filter_map(|(node, it)| node.status()?.view_changes.checked_sub(*it));
        failed.max().unwrap_or(0)
    }

    /// Whether a request is in two blocks of this replica from the story's height on.
    pub(super) fn has_duplicates(&self, role: Role) -> bool {
        let Some(process) = &self.node(role).process else { return false };
        let block = |height| process.reader.block(Sequence(height)).expect("memory can be read");
        let mut seen = BTreeSet::new();
        let mut blocks = (self.course.height..).map_while(block);
        blocks.any(|block| block.batch.requests.iter().any(|it| !seen.insert(it.digest())))
    }

    fn statuses(&self) -> impl Iterator<Item = &EngineStatus> {
        self.nodes.iter().filter_map(Node::status)
    }
}

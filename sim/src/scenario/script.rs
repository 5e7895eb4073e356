//! The course of a scenario of Raft: steps that wait for each other.
//!
//! Which replica stands for election first is random. A step that finds another order than the scenario needs asks for
//! another seed; the course of things after an election is never a reason for that.

use super::diagram::{Diagram, Election};
use crate::check::raft::Log;
use crate::fault::Fault;
use crate::node::Node;
use crate::story::{Next, Story};
use conclave_engines::raft::family::Family;
use conclave_protocol::engine_status::ReplicaRole;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The result of a step.
pub(super) enum Then {
    /// The step waits for the cluster to reach another state.
    Wait,
    /// Timers ran out in another order than the scenario needs.
    TryAnotherSeed,
    /// These faults happen. Nothing is drawn before the first text.
    Do(Vec<Fault>),
    /// These faults happen, and the diagram shows this text and all logs.
    Tell(&'static str, Vec<Fault>),
}

/// A step of a script. It is called after each event until it no longer waits.
pub(super) type Step = fn(&ClusterView<'_>) -> Then;

/// The cluster as a step sees it.
pub(super) struct ClusterView<'a> {
    nodes: &'a [Node<Family>],
    elections: &'a BTreeMap<u64, Election>,
    /// Time since the last step, milliseconds.
    pub(super) waited_ms: u64,
}

impl ClusterView<'_> {
    /// The newest term that has a leader, and that leader.
    pub(super) fn leader(&self) -> Option<(u64, u16)> {
        let leads = |node: &Node<Family>| {
            node.status().filter(|it| it.has_role(ReplicaRole::Leader)).map(|it| (it.view, node.id))
        };
        self.nodes.iter().filter_map(leads).max()
    }

    /// The index at which this replica's log ends, while it runs.
    pub(super) fn last(&self, id: u16) -> u64 {
        self.nodes[usize::from(id)].last().map_or(0, |last| last.index.0)
    }

    /// The height that this replica executed, while it runs.
    pub(super) fn executed(&self, id: u16) -> u64 {
        self.nodes[usize::from(id)].height().map_or(0, |height| height.0)
    }

    /// Whether there is a leader, and all running replicas have executed the same log, which ends at `least` or later.
    pub(super) fn agree(&self, least: u64) -> bool {
        let mut running = self.nodes.iter().filter(|node| node.is_up());
        let end = running.clone().find_map(Node::<Family>::last);
        let executed =
            |node: &Node<Family>| node.last() == end && node.height() == end.map(|end| end.index);
        self.leader().is_some() && self.last_of_all() >= least && running.all(executed)
    }

    fn last_of_all(&self) -> u64 {
        self.nodes.iter().map(|node| self.last(node.id)).max().unwrap_or(0)
    }

    /// The election of a term.
    pub(super) fn election(&self, term: u64) -> Election {
        self.elections.get(&term).cloned().unwrap_or_default()
    }

    /// The elections in which any replica has polled or stood, oldest first.
    pub(super) fn elections(&self) -> Vec<&Election> {
        self.elections.values().collect()
    }

    /// Waits until this replica is the first leader, and all logs end at `last` or later.
    pub(super) fn led_by(&self, id: u16, last: u64, then: impl FnOnce() -> Then) -> Then {
        match self.leader() {
            Some((_, leader)) if leader != id || self.elections.len() > 1 => Then::TryAnotherSeed,
            Some(_) if self.agree(last) => then(),
            Some(_) | None => Then::Wait,
        }
    }

    /// Begins most scenarios of Raft: waits until replica 0 leads the first term and all logs end at `last` or later.
    pub(super) fn begins(&self, last: u64, then: impl FnOnce() -> Then) -> Then {
        match self.leader() {
            Some((1, 0)) if self.agree(last) => then(),
            Some((1, 0)) | None => Then::Wait,
            Some(_) => Then::TryAnotherSeed,
        }
    }

    /// Waits until all running replicas have executed one log, which ends at `least` or later.
    pub(super) fn agreed(
        &self,
        least: u64,
        text: &'static str,
        faults: fn() -> Vec<Fault>,
    ) -> Then {
        if self.agree(least) { Then::Tell(text, faults()) } else { Then::Wait }
    }

    /// The same after the term of replica 0. At most `asking` replicas may ask for pre-votes for the next one.
    pub(super) fn succeeded(
        &self,
        asking: usize,
        least: u64,
        text: &'static str,
        faults: fn() -> Vec<Fault>,
    ) -> Then {
        if self.election(2).asked.len() > asking {
            return Then::TryAnotherSeed;
        }
        self.agreed(least, text, faults)
    }

    /// Cuts the power of replica 0 and repairs all links, once the log of `holder` has the client's write.
    pub(super) fn dies(&self, holder: u16, text: &'static str) -> Then {
        if self.waited_ms < 5 || self.last(holder) < 3 {
            return Then::Wait;
        }
        Then::Tell(text, vec![Fault::Mend, Fault::Crash { id: 0, boundary: None, down: LONG }])
    }

    /// Waits until exactly the replicas `by` have voted for `id` in this term, and acts before it leads.
    pub(super) fn elected(
        &self,
        term: u64,
        id: u16,
        by: &[u16],
        faults: fn() -> Vec<Fault>,
    ) -> Then {
        let Election { votes, leader, .. } = self.election(term);
        if leader.is_some() || votes.keys().any(|candidate| *candidate != id) {
            return Then::TryAnotherSeed;
        }
        match votes.get(&id) {
            Some(votes) if votes.iter().eq(by) => Then::Do(faults()),
            _ => Then::Wait,
        }
    }

    /// Waits until replicas 1 and 2 both ask for pre-votes for this term, and then lets them hear each other, but late.
    pub(super) fn both_ask(&self, term: u64) -> Then {
        if self.election(term).asked.len() < 2 {
            return Then::Wait;
        }
        let late = |from, to| Fault::SlowLink { from, to, by: LATE };
        Then::Do(vec![Fault::Mend, late(1, 2), late(2, 1)])
    }

    /// Waits until both are candidates in this term.
    pub(super) fn both_stand(
        &self,
        term: u64,
        text: &'static str,
        faults: fn() -> Vec<Fault>,
    ) -> Then {
        if self.election(term).votes.len() < 2 { Then::Wait } else { Then::Tell(text, faults()) }
    }
}

/// Longer than any scenario, microseconds.
pub(super) const LONG: u64 = 60_000_000;

/// Longer than the time between two questions of a candidate, microseconds.
const LATE: u64 = 15_000;

/// A script that is being played.
pub(super) struct Script {
    steps: &'static [Step],
    diagram: Arc<Mutex<Diagram>>,
    /// When the last step was taken, microseconds.
    since: u64,
    /// Whether the diagram has a text already.
    told: bool,
    /// The term and role of each replica as last seen.
    roles: Vec<(u64, String)>,
}

impl Script {
    pub(super) fn new(steps: &'static [Step], replicas: u16, diagram: Arc<Mutex<Diagram>>) -> Self {
        let roles = vec![(0, ReplicaRole::Follower.name().to_owned()); usize::from(replicas)];
        Self { steps, diagram, since: 0, told: false, roles }
    }

    /// Draws each change of a replica's term and role. A replica that only asks for pre-votes is not drawn as a
    /// candidate.
    fn see_roles(&mut self, nodes: &[Node<Family>], now: u64) {
        for (node, known) in nodes.iter().zip(&mut self.roles) {
            let Some(status) = node.status() else { continue };
            if (status.view, &status.role) == (known.0, &known.1) {
                continue;
            }
            let (term, role) = std::mem::replace(known, (status.view, status.role.clone()));
            let asks = status.has_role(ReplicaRole::Candidate)
                || role == ReplicaRole::Candidate.name() && status.has_role(ReplicaRole::Follower);
            if term != status.view || !asks {
                let text = format!("{}, term {}", status.role, status.view);
                self.diagram.lock().happened(now, node.id.into(), text);
            }
        }
    }
}

fn logs(nodes: &[Node<Family>]) -> Vec<Log> {
    let read = |node: &Node<Family>| Log::read(&node.journal.read(0).unwrap_or_default());
    nodes.iter().map(read).collect()
}

impl Story<Family> for Script {
    fn look(&mut self, nodes: &[Node<Family>], now: u64) -> Next {
        self.see_roles(nodes, now);
        let Some((step, later)) = self.steps.split_first() else { return Next::Over(Vec::new()) };
        let mut diagram = self.diagram.lock();
        let waited_ms = (now - self.since) / 1000;
        let then = step(&ClusterView { nodes, elections: &diagram.elections, waited_ms });
        // The consequences of the step are drawn below it.
        let at = now + 1;
        let faults = match then {
            Then::Wait => return Next::Wait,
            Then::TryAnotherSeed => {
                diagram.unfit = true;
                return Next::Over(Vec::new());
            }
            Then::Do(faults) => faults,
            Then::Tell(text, faults) => {
                if !std::mem::replace(&mut self.told, true) {
                    diagram.drawn.0 = at;
                }
                diagram.tell(at, text);
                diagram.show_logs(at, &logs(nodes));
                faults
            }
        };
        (self.steps, self.since) = (later, now);
        if later.is_empty() {
            diagram.drawn.1 = at;
            return Next::Over(faults);
        }
        Next::Strike(faults)
    }
}

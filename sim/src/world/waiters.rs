//! Who keeps a run from ending, and what each of them waits for.

use super::World;
use crate::engine::Simulated;
use crate::node::Node;
use conclave_protocol::protocols::EngineKind;

impl<E: Simulated> World<E> {
    /// Reports a broken property of liveness, and names everybody who still waits.
    pub(super) fn report_waiters(&mut self, property: &'static str, what: &str) {
        let mut waiters = Vec::new();
        for client in &mut self.clients {
            let waits = client.waits_for(&self.fabric);
            if !waits.is_empty() {
                waiters.push(format!("c{} waits for {}", client.index, waits.join(" and ")));
            }
        }
        let operators = self.awaited_by_operators().into_iter();
        waiters.extend(operators.map(|what| format!("the operators wait for {what}")));
        waiters.extend(self.lagging().map(|(id, what)| format!("r{id} waits for {what}")));
        if self.healed_at.is_none() {
            waiters.push("the cluster waits for the faults to end".to_owned());
        } else if waiters.is_empty() {
            waiters.push("the run waits for the replicas' timers to expire".to_owned());
        }
        self.report(property, format!("{what}: {}", waiters.join("; ")));
    }

    /// Whether every correct member votes if it is a voter, is at the same height as all others, and has nothing to fetch.
    pub(super) fn all_caught_up(&self) -> bool {
        self.correct_members().next().is_some() && self.lagging().next().is_none()
    }

    /// The correct members that have not caught up, each with the first thing that it lacks.
    fn lagging(&self) -> impl Iterator<Item = (u16, &'static str)> {
        let is_voter = |node: &&Node<E>| self.fabric.chronicle.is_voter(node.id);
        let statuses = self.correct_members().filter(is_voter).filter_map(Node::status);
        let view = statuses.filter(|it| it.normal).map(|it| it.view).max().unwrap_or(u64::MAX);
        let height = self.correct_members().filter_map(Node::height).max();
        // With PBFT, a replica stays alone in a later view only if those that it has followed have lost their journals.
        let may_wait =
            E::PROTOCOL != EngineKind::Pbft || !self.fabric.checks.roles().forgetful.is_empty();
        self.correct_members().filter_map(move |node| {
            let what = if node.height().is_none() {
                "its process to start"
            } else if !node.follows() {
                "a state"
            } else if is_voter(&node) && !node.is_settled(view, may_wait) {
                "its vote in the newest view"
            } else if node.height() < height {
                "blocks"
            } else {
                return None;
            };
            Some((node.id, what))
        })
    }

    /// The replicas that are no liars, and that the ledger lists.
    pub(super) fn correct_members(&self) -> impl Iterator<Item = &Node<E>> {
        self.nodes.iter().filter(|node| {
            let is_member = self.fabric.chronicle.replica(node.id).is_some();
            node.traitor.is_none() && !node.is_gone() && is_member
        })
    }

    fn awaited_by_operators(&self) -> Vec<String> {
        let Some(changing) = &self.changing else { return Vec::new() };
        let chronicle = &self.fabric.chronicle;
        let mut awaited = changing.operators.wait_for();
        if !chronicle.is_governed() {
            awaited.push("the switch of versions".to_owned());
        } else if !chronicle.governance.pending.is_empty() {
            awaited.push("a pending change".to_owned());
        }
        awaited
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Attackers, Options, Plan, Switch};
    use crate::wish::Wish;

    #[test]
    fn a_report_of_liveness_names_the_clients_operators_and_replicas_that_wait() {
        let (changes, attackers, wish) = (Switch::Always, Attackers::None, Some(Wish::Add));
        let options =
            Options { changes, attackers, wish, calm: true, plain: true, ..Options::default() };
        let mut world: World = World::new(Plan::new(1, &options));
        world.crash(1);
        world.report_waiters("liveness", "the run does not end");
        let what = &world.fabric.checks.violation().expect("it was reported").what;
        for waiter in [
            "the run does not end: c0 waits for its session",
            "the operators wait for their turn to try Add",
            "the operators wait for the switch of versions",
            "r1 waits for its process to start",
            "the cluster waits for the faults to end",
        ] {
            assert!(what.contains(waiter), "{what}");
        }
    }
}

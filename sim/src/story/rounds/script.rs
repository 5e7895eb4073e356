//! The steps of which the stories of Tendermint consist, and the story that takes them one after the other.

use super::stage::{Course, Role, RoundsStage};
use crate::fabric::losses::{Losses, Lost};
use crate::fault::Fault;
use crate::node::Node;
use crate::story::{Next, Story, ask};
use conclave_engines::tendermint::Tendermint;

/// The longest wait of one step, in timeouts and milliseconds: enough for three rounds, and for two STATUS messages.
const WAIT_TIMEOUTS: u64 = 8;
const WAIT_MS: u64 = 3_000;

/// A busy cluster that has nothing to do is given requests this often, milliseconds.
const ASK_MS: u64 = 100;

/// A condition on the cluster.
pub(super) type Condition = fn(&RoundsStage<'_>) -> bool;

/// One step of a story.
#[derive(Clone, Copy)]
pub(super) enum StoryStep {
    /// Chooses the height that the next steps are about: the first one that no replica has begun.
    Aim,
    /// Whether the clients are kept busy from now on. They are at the beginning.
    Busy(bool),
    /// These messages of this round are lost on the way from the first replicas to the second.
    Lose(&'static [Lost], u64, &'static [Role], &'static [Role]),
    /// These faults happen.
    Strike(fn(&RoundsStage<'_>) -> Vec<Fault>),
    /// Waits for a condition. If it does not come about, the story is over.
    Await(Condition),
    /// Waits for a condition. If it does not come about, the property is broken as the text says.
    Demand(&'static str, &'static str, Condition),
    /// Unless the condition holds now, the property is broken as the text says.
    Require(&'static str, &'static str, Condition),
}

/// A story that is being told.
pub(super) struct Script {
    steps: &'static [StoryStep],
    course: Course,
    is_busy: bool,
    /// When the last step was taken, and when the clients were last given requests.
    stepped_ms: u64,
    asked_ms: u64,
}

impl Script {
    pub(super) fn new(steps: &'static [StoryStep]) -> Self {
        Self { steps, course: Course::default(), is_busy: true, stepped_ms: 0, asked_ms: 0 }
    }

    fn stage<'a>(&'a self, nodes: &'a [Node<Tendermint>], now_ms: u64) -> RoundsStage<'a> {
        RoundsStage { nodes, course: &self.course, now_ms, waiting_ms: now_ms - self.stepped_ms }
    }

    /// Takes a step. Returns what happens, or `None` if the step waits.
    fn take(&mut self, step: StoryStep, nodes: &[Node<Tendermint>], now_ms: u64) -> Option<Next> {
        let stage = self.stage(nodes, now_ms);
        let waited_ms = stage.waiting_ms;
        let is_overdue = waited_ms > WAIT_TIMEOUTS * stage.timeout_ms() + WAIT_MS;
        match step {
            StoryStep::Aim => match stage.aim() {
                Some(course) => self.course = course,
                None => return is_overdue.then(|| Next::Over(vec![Fault::Mend])),
            },
            StoryStep::Busy(is_busy) => self.is_busy = is_busy,
            StoryStep::Lose(kinds, round, from, to) => {
                let ends = |roles: &[Role]| roles.iter().map(|it| stage.end(*it)).collect();
                let (height, from, to) = (self.course.height, ends(from), ends(to));
                let losses = Losses { kinds, height, round, from, to };
                return Some(Next::Strike(vec![Fault::Lose(losses)]));
            }
            StoryStep::Strike(faults) => return Some(Next::Strike(faults(&stage))),
            StoryStep::Await(holds) | StoryStep::Demand(.., holds) if holds(&stage) => {
                self.course.waited_ms = waited_ms;
            }
            StoryStep::Await(_) => return is_overdue.then(|| Next::Over(vec![Fault::Mend])),
            StoryStep::Demand(..) if !is_overdue => return None,
            StoryStep::Require(.., holds) if holds(&stage) => {}
            StoryStep::Demand(property, what, _) | StoryStep::Require(property, what, _) => {
                let what = format!("{what} (height {})", self.course.height);
                return Some(Next::Broken(property, what));
            }
        }
        Some(Next::Strike(Vec::new()))
    }
}

impl Story<Tendermint> for Script {
    fn look(&mut self, nodes: &[Node<Tendermint>], now: u64) -> Next {
        if nodes.len() != Role::ALL.len() {
            return Next::Over(Vec::new());
        }
        let now_ms = now / 1000;
        let stage = self.stage(nodes, now_ms);
        let idle = self.course.idle.or(Some((now_ms, stage.highest())));
        self.course.idle = idle.filter(|_| stage.is_idle());
        // Steps that do not wait are taken together, so that no message slips between two losses.
        let mut faults = Vec::new();
        while let Some((step, later)) = self.steps.split_first() {
            let waits = matches!(
                step,
                StoryStep::Await(_) | StoryStep::Demand(..) | StoryStep::Require(..)
            );
            if waits && !faults.is_empty() {
                return Next::Strike(faults);
            }
            match self.take(*step, nodes, now_ms) {
                Some(Next::Strike(more)) => faults.extend(more),
                Some(end) => return end,
                None => {
                    if self.is_busy
                        && self.course.idle.is_some()
                        && now_ms >= self.asked_ms + ASK_MS
                    {
                        self.asked_ms = now_ms;
                        faults.push(ask(1));
                    }
                    return Next::Strike(faults);
                }
            }
            (self.steps, self.stepped_ms) = (later, now_ms);
        }
        faults.push(Fault::Mend);
        Next::Over(faults)
    }
}

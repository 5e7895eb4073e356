//! The story that a seed tells, and what that story needs of the plan.

use super::options::{Options, StoryChoice};
use super::{Plan, crashes, rounds};
use crate::random::Random;
use crate::story::narrow_window::TALE;
use crate::story::{self, StoryEntry};
use conclave_protocol::protocols::EngineKind;

/// The narrowest window that a genesis allows.
const WINDOW_MS: u64 = 100;

impl Options {
    /// Returns the story of this seed. A run without other faults has only one that was asked for.
    pub(super) fn story_of(&self, seed: u64) -> Option<(StoryEntry, Random)> {
        match self.story {
            StoryChoice::Story(name) => story::of(seed, Some(name)),
            StoryChoice::Nothing | StoryChoice::Rare if self.calm || self.lost_journals => None,
            StoryChoice::Nothing | StoryChoice::Rare if self.protocol == EngineKind::Raft => {
                crashes::story(seed)
            }
            StoryChoice::Nothing | StoryChoice::Rare if self.protocol.rotates() => {
                rounds::story(seed)
            }
            StoryChoice::Nothing | StoryChoice::Rare => story::of(seed, None),
        }
    }
}

/// Narrows the clock window of a plan with the story `narrow-window`. Its clocks agree, so that only the delay matters.
pub(super) fn narrow_the_window(plan: &mut Plan) {
    if plan.story.as_ref().is_some_and(|(tale, _)| tale.name == TALE.name) {
        (plan.limits.clock_window_ms, plan.limits.view_change_timeout_ms) = (WINDOW_MS, 1_000);
        plan.skews.fill(0);
    }
}

//! The slow primary: it sends each proposal just before its backups would replace it.
//!
//! Tries: as primary it holds back each PRE-PREPARE for nearly the view-change timeout, one after the other, and slows
//! down further as the timeout grows, so that the cluster crawls under a leader that nobody replaces (Amir et al.,
//! "Prime", DSN 2008, and Clement et al., "Aardvark", NSDI 2009, call it the performance attack).
//! Stopped by: request timers run from a request's arrival, not from the last proposal, and a request may wait for a few
//! times the best latency of the last views only.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_protocol::types::{ReplicaId, Sequence, View};
use std::collections::BTreeMap;

/// The attack's name.
pub(crate) const NAME: &str = "slow-primary";

/// Proposals whose release is remembered: more than are in flight.
const RELEASES_MAX: usize = 64;

/// The largest factor by which timeouts grow.
const GROWTH_MAX: u64 = 8;

pub(super) fn attack() -> Attack {
    Attack {
        name: NAME,
        tries: "sends each proposal just before its backups would replace it",
        make: Make::Replica(|random| {
            let part = *random.pick(&[300, 700, 950]);
            let (releases, progress) = (BTreeMap::new(), (Sequence(0), View(0)));
            Box::new(SlowPrimary { part, free_ms: 0, releases, progress })
        }),
    }
}

struct SlowPrimary {
    /// The delay of each proposal, in thousandths of the timeout.
    part: u64,
    /// When the last proposal leaves, milliseconds.
    free_ms: u64,
    releases: BTreeMap<(View, Sequence), u64>,
    /// The last decided sequence, and the view in which it was first seen.
    progress: (Sequence, View),
}

impl SlowPrimary {
    fn delay_ms(&mut self, context: &TraitorContext<'_>) -> u64 {
        if context.knows.decided > self.progress.0 {
            self.progress = (context.knows.decided, context.knows.view);
        }
        let changes = context.knows.view.0.saturating_sub(self.progress.1.0).min(3);
        let growth = (1_u64 << changes).min(GROWTH_MAX);
        context.genesis.limits.view_change_timeout_ms * growth * self.part / 1000
    }
}

impl Adversary for SlowPrimary {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        let Message::PrePrepare(proposal) = message else { return SendVerdict::Pass };
        let statement = proposal.vote.statement;
        let slot = (statement.view, statement.sequence);
        let release = match self.releases.get(&slot) {
            Some(release) => *release,
            None => {
                let release = self.free_ms.max(context.now_ms) + self.delay_ms(context);
                self.free_ms = release;
                if self.releases.len() >= RELEASES_MAX {
                    self.releases.pop_first();
                }
                self.releases.insert(slot, release);
                release
            }
        };
        context.send_later(to, message, release.saturating_sub(context.now_ms));
        SendVerdict::Drop
    }
}

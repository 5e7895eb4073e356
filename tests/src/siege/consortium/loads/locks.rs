//! Harbor and Carrier share a lock. Each job appends its fencing token to one file when it begins, and when it ends.

use super::{Load, Workers};
use crate::siege::consortium::verdict::{Verdict, require};
use crate::siege::consortium::world::{CARRIER, HARBOR, World};
use std::sync::Arc;
use std::time::Duration;

const LOCK: &str = "Harbor/locks/crane";
const TTL: Duration = Duration::from_secs(30);
const JOB: &str = "echo $CONCLAVE_LOCK_TOKEN begins >>exchange/crane; sleep $SECONDS_HELD; echo $CONCLAVE_LOCK_TOKEN ends >>exchange/crane";

#[derive(Default)]
pub(crate) struct Locks;

impl Load for Locks {
    fn prepare(&self, world: &mut World) {
        world.pass(HARBOR, "organization Carrier --prefix Carrier/ --prefix Harbor/locks/");
        world.organization(CARRIER).add_client("crane", "Harbor/locks/");
    }

    fn start(self: Arc<Self>, world: &World, workers: &mut Workers) {
        let fence = if world.faults.replicas_may_lie() {
            format!(
                "conclave token verify $CONCLAVE_LOCK_RECEIPT --lock {LOCK} --genesis genesis.toml --strict;"
            )
        } else {
            String::new()
        };
        for (index, home, pause_ms) in [(HARBOR, "client", 500), (CARRIER, "crane", 3_000)] {
            let holder = world.organization(index);
            let fence = fence.clone();
            workers.repeat(pause_ms, move |round| {
                // Some jobs outlast their lease unless it is renewed.
                let held = if round % 32 == 31 { TTL.as_secs() + 5 } else { 1 };
                let arguments = format!(
                    "lock {LOCK} --ttl {TTL:?} -- sh -ec 'SECONDS_HELD={held}; {fence} {JOB}'"
                );
                let start = holder.timeline.now();
                let outcome = holder.long_command(home, &arguments);
                // An independent organization cannot renew its lease while its replica is down.
                let downtime =
                    holder.timeline.downtime(&holder.name, &(start..holder.timeline.now()));
                if outcome.code != 5 || downtime < TTL / 2 {
                    outcome.succeeds();
                }
            });
        }
    }

    fn check(&self, world: &World) -> Vec<(&'static str, Verdict)> {
        let log = std::fs::read_to_string(world.path("exchange/crane")).expect("a job has run");
        vec![("locks", are_exclusive(&log))]
    }
}

/// Each job has a higher token than the one before, and none ends after the next has begun.
fn are_exclusive(log: &str) -> Verdict {
    let (mut highest, mut jobs) = (0, 0);
    for line in log.lines() {
        let (token, what) = line.split_once(' ').expect("two words");
        let (token, begins) = (token.parse::<u64>().expect("a token"), what == "begins");
        require(if begins { token > highest } else { token == highest }, || {
            format!("job {line} after job {highest} began")
        })?;
        (highest, jobs) = (token, jobs + usize::from(begins));
    }
    Ok(format!("{jobs} jobs, one at a time and with rising tokens"))
}

//! Names an application that does not return. It cannot end the run, for which [`Activity`] gives the reason.

use conclave_ledger::applications::{ActiveRun, Activity};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A run is reported after this time, several hundred times what its fuel should take.
const RUN_TIME_MAX: Duration = Duration::from_secs(3);

/// Watches the executor's runs of applications from another thread.
pub(crate) struct Watchdog {
    activity: Arc<Activity>,
    seen: Mutex<Option<ObservedRun>>,
}

/// The run that the last tick found.
struct ObservedRun {
    number: u64,
    since: Instant,
    trouble: Option<String>,
}

impl Watchdog {
    pub(crate) fn new(activity: Arc<Activity>) -> Self {
        Self { activity, seen: Mutex::new(None) }
    }

    /// Looks at the executor, and logs a run once when it has become overdue.
    pub(crate) fn tick(&self, now: Instant) {
        let mut seen = self.seen.lock();
        let current = self.activity.current();
        seen.take_if(|seen| current.is_none_or(|(number, _)| number != seen.number));
        let Some((number, ActiveRun { application, version, height, client })) = current else {
            return;
        };
        let seen = seen.get_or_insert(ObservedRun { number, since: now, trouble: None });
        if seen.trouble.is_none() && now.duration_since(seen.since) >= RUN_TIME_MAX {
            tracing::error!(application, version, height = height.0, %client, "an application does not return");
            seen.trouble = Some(format!(
                "version {version} of the application {application} does not return from a request of the key {client} \
                 at height {height}"
            ));
        }
    }

    /// The overdue run, in words.
    pub(crate) fn trouble(&self) -> Option<String> {
        self.seen.lock().as_ref()?.trouble.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::keys::PublicKey;
    use conclave_protocol::types::Sequence;

    #[test]
    fn one_long_run_is_named_until_it_ends_and_many_short_ones_are_not() {
        let activity = Arc::new(Activity::default());
        let (watchdog, start) = (Watchdog::new(activity.clone()), Instant::now());
        let client = PublicKey::from_bytes([1; 32]);
        let running = ActiveRun { application: "bank", version: 2, height: Sequence(7), client };
        for step in 0..3 {
            activity.during(running, || watchdog.tick(start + step * RUN_TIME_MAX));
            assert_eq!(watchdog.trouble(), None);
        }
        activity.during(running, || {
            (3..5).for_each(|step| watchdog.tick(start + step * RUN_TIME_MAX));
        });
        let trouble = watchdog.trouble().unwrap();
        assert!(trouble.starts_with("version 2 of the application bank does not return"));
        watchdog.tick(start + 5 * RUN_TIME_MAX);
        assert_eq!(watchdog.trouble(), None);
    }
}

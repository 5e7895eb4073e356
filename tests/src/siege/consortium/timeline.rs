//! Records the operators' steps and the organizations' waits, and checks that the steps explain the waits.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The name under which an outage of the whole cluster is recorded.
pub(super) const EVERYBODY: &str = "everybody";

/// An interval of time, counted from the start of the siege.
pub(super) type Span = Range<Duration>;

/// The record of one siege. It prints as the list of the steps.
pub(super) struct Timeline {
    start: Instant,
    slack: Duration,
    steps: Mutex<Vec<TimelineStep>>,
    /// The times in which an organization could not be served because of its own processes.
    outages: Mutex<Vec<(String, Span)>>,
    waits: Mutex<Vec<Wait>>,
}

struct TimelineStep {
    text: String,
    span: Span,
    explains: Duration,
}

struct Wait {
    organization: String,
    what: String,
    span: Span,
}

impl Timeline {
    pub(super) fn new(slack: Duration) -> Self {
        let (steps, outages, waits) = Default::default();
        Self { start: Instant::now(), slack, steps, outages, waits }
    }

    pub(super) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Takes a step, which may delay every request that it overlaps by `explains`.
    pub(super) fn step(&self, text: String, explains: Duration, take: impl FnOnce()) {
        self.steps.lock().push(TimelineStep { text, span: self.now()..Duration::MAX, explains });
        take();
        self.steps.lock().last_mut().expect("just added").span.end = self.now();
    }

    /// Runs `work`, during which this organization cannot be served. Outages must not be nested.
    pub(super) fn outage(&self, organization: &str, work: impl FnOnce()) {
        self.outages.lock().push((organization.to_owned(), self.now()..Duration::MAX));
        work();
        self.outages.lock().last_mut().expect("just added").1.end = self.now();
    }

    /// How much of `span` lies in outages of this organization.
    pub(super) fn downtime(&self, organization: &str, span: &Span) -> Duration {
        let outages = self.outages.lock();
        let own = outages.iter().filter(|(name, _)| name == organization || name == EVERYBODY);
        own.map(|(_, outage)| overlap(outage, span)).sum()
    }

    /// Records that an organization has waited for something.
    pub(super) fn waited(&self, organization: &str, what: &str, span: Span) {
        let (organization, what) = (organization.to_owned(), what.to_owned());
        self.waits.lock().push(Wait { organization, what, span });
    }

    /// Checks that no wait is longer than the slack, the organization's own outages and the steps meanwhile explain.
    pub(super) fn check(&self) -> Result<String, String> {
        let (steps, waits) = (self.steps.lock(), self.waits.lock());
        let (mut longest, mut faults) = (BTreeMap::<&str, Duration>::new(), Vec::new());
        for Wait { organization, what, span } in waits.iter() {
            let waited = span.end - span.start - self.downtime(organization, span);
            let meanwhile = steps.iter().filter(|step| !overlap(&step.span, span).is_zero());
            // The maximum and not the sum, or a request that hangs would be excused by the steps that pass it by.
            let limit = self.slack + meanwhile.map(|step| step.explains).max().unwrap_or_default();
            if waited > limit {
                faults.push(format!("{organization} waited {waited:.1?} in {span:.1?} for {what}, but only {limit:?} are explained"));
            }
            let known = longest.entry(organization).or_default();
            *known = waited.max(*known);
        }
        if !faults.is_empty() {
            return Err(faults.join("\n    "));
        }
        let longest = Vec::from_iter(longest.iter().map(|(name, it)| format!("{name} {it:.1?}")));
        Ok(format!("all explained in {} steps; the longest: {}", steps.len(), longest.join(", ")))
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.steps.lock().iter().try_for_each(|TimelineStep { text, span, .. }| match span.end {
            Duration::MAX => writeln!(out, "{:>9.1?}  {text}, unfinished", span.start),
            end => writeln!(out, "{:>9.1?}  {text}, in {:.1?}", span.start, end - span.start),
        })
    }
}

fn overlap(one: &Span, other: &Span) -> Duration {
    one.end.min(other.end).saturating_sub(one.start.max(other.start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_explained_only_by_a_step_meanwhile_or_by_an_outage_of_its_own_organization() {
        let seconds = Duration::from_secs;
        for (organization, from, to, is_explained) in [
            ("Harbor", 0, 2, true),
            ("Harbor", 0, 3, false),
            ("Harbor", 10, 15, true),
            ("Harbor", 10, 16, false),
            ("Harbor", 14, 17, false),
            ("Harbor", 30, 42, false),
            ("Carrier", 30, 42, true),
            ("Carrier", 30, 43, false),
        ] {
            let timeline = Timeline::new(seconds(2));
            let step = |at| TimelineStep {
                text: String::new(),
                span: seconds(at)..seconds(at + 2),
                explains: seconds(3),
            };
            timeline.steps.lock().extend([10, 12].map(step));
            timeline.outages.lock().push(("Carrier".to_owned(), seconds(25)..seconds(40)));
            timeline.waited(organization, "a payment", seconds(from)..seconds(to));
            assert_eq!(timeline.check().is_ok(), is_explained, "{organization}, {from} to {to}");
        }
    }
}

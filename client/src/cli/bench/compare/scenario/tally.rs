//! Counts the requests of a scenario's clients, by their site and by the second.

use conclave_config::scenario::Scenario;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Run;
use crate::cli::bench::recorder::{Recorder, Summary, Window};

const SECOND: Duration = Duration::from_secs(1);

/// The kinds of requests whose latencies are told apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    /// A put or a call.
    Write,
    Read,
    /// A put with its receipt.
    Receipt,
}

/// An acknowledged write, by the number of its entry.
#[derive(Clone, Copy, Debug)]
pub(super) enum Written {
    Put(u64),
    Call { number: u64, step: usize, member: usize },
}

/// The requests of one kind at one site.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Latency {
    pub(super) site: usize,
    pub(super) kind: Kind,
    #[serde(flatten)]
    pub(super) summary: Summary,
}

/// One second of the run with the events.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Second {
    /// The requests that got their reply in it.
    pub(super) replies: u64,
    /// The writes that were due in it.
    pub(super) writes: Summary,
}

/// The requests of one load.
pub(super) struct Tally {
    pub(super) window: Window,
    pub(super) all: Recorder,
    by_site: BTreeMap<(usize, Kind), Recorder>,
    /// The parts of each [`Second`].
    seconds: Vec<(u64, Recorder)>,
    /// The time of each event, and the longest pause that is put down to it.
    pauses: Vec<(Instant, Duration)>,
    last_write: Instant,
    pub(super) acknowledged: Vec<Written>,
}

impl Tally {
    pub(super) fn new(window: Window) -> Self {
        let (all, by_site) = (Recorder::new(window), BTreeMap::new());
        Self {
            window,
            all,
            by_site,
            seconds: Vec::new(),
            pauses: Vec::new(),
            last_write: window.start,
            acknowledged: Vec::new(),
        }
    }

    pub(super) fn with_events(window: Window, scenario: &Scenario) -> Self {
        let at = Duration::from_secs;
        let seconds = (0..scenario.seconds)
            .map(|it| (0, Recorder::new(Window::new(window.start, at(it), SECOND))));
        let pauses =
            scenario.events.iter().map(|it| (window.start + at(it.second), Duration::ZERO));
        Self { seconds: seconds.collect(), pauses: pauses.collect(), ..Self::new(window) }
    }

    /// Records a request that has succeeded.
    pub(super) fn record(
        &mut self,
        (site, kind): (usize, Kind),
        [due, now]: [Instant; 2],
        written: Option<Written>,
    ) {
        let window = self.window;
        let second = |time: Instant| (time - window.start).as_secs() as usize;
        self.all.record(due, now, 1);
        self.by_site
            .entry((site, kind))
            .or_insert_with(|| Recorder::new(window))
            .record(due, now, 1);
        self.seconds.get_mut(second(now)).into_iter().for_each(|(replies, _)| *replies += 1);
        let Some(written) = written else { return };
        self.seconds
            .get_mut(second(due))
            .into_iter()
            .for_each(|(_, writes)| writes.record(due, now, 1));
        self.acknowledged.push(written);
        self.end_pause(now);
    }

    /// A pause is put down to the first event within it, or else to the last one before it.
    fn end_pause(&mut self, now: Instant) {
        let began = std::mem::replace(&mut self.last_write, now);
        let within = self.pauses.iter().position(|(time, _)| (began..=now).contains(time));
        if let Some(event) =
            within.or_else(|| self.pauses.iter().rposition(|(time, _)| *time < began))
        {
            self.pauses[event].1 = self.pauses[event].1.max(now - began);
        }
    }

    pub(super) fn latencies(&self) -> Vec<Latency> {
        let all = self.by_site.iter().map(|(&(site, kind), it)| Latency {
            site,
            kind,
            summary: it.summary(),
        });
        all.filter(|it| it.summary.operations > 0).collect()
    }

    /// Its part of a run's figures.
    pub(super) fn into_run(mut self) -> Run {
        self.end_pause(self.window.end);
        Run {
            seconds: self
                .seconds
                .iter()
                .map(|(replies, it)| Second { replies: *replies, writes: it.summary() })
                .collect(),
            pauses_ms: self.pauses.iter().map(|(_, pause)| pause.as_millis() as f64).collect(),
            failed: self.all.summary().errors + self.all.unsent,
            first_failure: self.all.first_failure,
            acknowledged: self.acknowledged.len(),
            ..Run::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_config::scenario::{Event, Fault};

    #[test]
    fn a_pause_belongs_to_the_event_that_began_it_and_may_last_to_the_end() {
        let events =
            [1, 2, 4, 6].map(|second| Event { second, member: None, fault: Fault::Crashes }).into();
        let start = Instant::now();
        let window = Window::new(start, Duration::ZERO, 8 * SECOND);
        let mut tally =
            Tally::with_events(window, &Scenario { seconds: 8, events, ..Scenario::default() });
        for ms in [900, 2500, 2600, 3990, 4010, 4700, 5400, 5950] {
            let now = start + Duration::from_millis(ms);
            tally.record((0, Kind::Write), [start, now], Some(Written::Put(ms)));
        }
        tally.record((0, Kind::Read), [start, start + 7 * SECOND], None);
        let run = tally.into_run();
        assert_eq!((run.pauses_ms, run.acknowledged), (vec![1600.0, 1390.0, 700.0, 2050.0], 8));
        assert_eq!(
            Vec::from_iter(run.seconds.iter().map(|it| it.replies)),
            [1, 0, 2, 1, 2, 2, 0, 1]
        );
    }
}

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
    /// A write that has got a receipt. It counts as both.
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
    /// The longest pause that lies in it, at least in part. In a pause writes wait, and none is acknowledged.
    pub(super) pause_ms: f64,
    /// The writes that were acknowledged in it, and then lost.
    pub(super) lost: u64,
}

/// The requests of one load.
pub(super) struct Tally {
    pub(super) window: Window,
    pub(super) all: Recorder,
    by_site: BTreeMap<(usize, Kind), Recorder>,
    seconds: Vec<(Second, Recorder)>,
    writes_in_flight: usize,
    /// The start of the present pause.
    paused_since: Option<Instant>,
    /// Each acknowledged write, with its second.
    pub(super) acknowledged: Vec<(Written, usize)>,
}

impl Tally {
    pub(super) fn new(window: Window) -> Self {
        let (all, by_site, acknowledged) = (Recorder::new(window), BTreeMap::new(), Vec::new());
        Self {
            window,
            all,
            by_site,
            seconds: Vec::new(),
            writes_in_flight: 0,
            paused_since: None,
            acknowledged,
        }
    }

    /// One that also counts by the second.
    pub(super) fn over_time(window: Window, scenario: &Scenario) -> Self {
        let empty = Second { replies: 0, writes: Summary::default(), pause_ms: 0.0, lost: 0 };
        let recorder =
            |second| Recorder::new(Window::new(window.start, Duration::from_secs(second), SECOND));
        Self {
            seconds: (0..scenario.seconds).map(|it| (empty.clone(), recorder(it))).collect(),
            ..Self::new(window)
        }
    }

    /// Records the latency of a request that has succeeded, as each of these kinds.
    pub(super) fn record(&mut self, site: usize, kinds: &[Kind], [due, now]: [Instant; 2]) {
        let (window, first, last) = (self.window, self.second(due), self.second(now));
        self.all.record(due, now, 1);
        for kind in kinds {
            self.by_site
                .entry((site, *kind))
                .or_insert_with(|| Recorder::new(window))
                .record(due, now, 1);
        }
        if let Some((second, _)) = self.seconds.get_mut(last) {
            second.replies += 1;
        }
        if let Some((_, writes)) =
            self.seconds.get_mut(first).filter(|_| kinds.contains(&Kind::Write))
        {
            writes.record(due, now, 1);
        }
    }

    pub(super) fn begin_write(&mut self, now: Instant) {
        self.writes_in_flight += 1;
        self.paused_since.get_or_insert(now);
    }

    /// Ends a write, which has failed unless it was `written`.
    pub(super) fn end_write(&mut self, now: Instant, written: Option<Written>) {
        self.writes_in_flight -= 1;
        let Some(written) = written else { return };
        self.acknowledged.push((written, self.second(now)));
        self.end_pause(now);
        self.paused_since = (self.writes_in_flight > 0).then_some(now);
    }

    fn end_pause(&mut self, now: Instant) {
        let Some(since) = self.paused_since else { return };
        let (first, last) = (self.second(since), self.second(now));
        for (second, _) in self.seconds.iter_mut().take(last + 1).skip(first) {
            second.pause_ms = second.pause_ms.max((now - since).as_millis() as f64);
        }
    }

    fn second(&self, time: Instant) -> usize {
        (time - self.window.start).as_secs() as usize
    }

    pub(super) fn latencies(&self) -> Vec<Latency> {
        let all = self.by_site.iter().map(|(&(site, kind), it)| Latency {
            site,
            kind,
            summary: it.summary(),
        });
        all.filter(|it| it.summary.operations > 0).collect()
    }

    /// The requests that failed or never started.
    pub(super) fn failed(&self) -> u64 {
        self.all.summary().errors + self.all.unsent
    }

    /// Its part of a run's figures, once all requests have ended. `lost` has the second of each lost write, if those are known.
    pub(super) fn into_run(mut self, lost: Option<Vec<usize>>) -> Run {
        self.end_pause(self.window.end);
        let last = self.seconds.len() - 1;
        lost.iter().flatten().for_each(|second| self.seconds[last.min(*second)].0.lost += 1);
        Run {
            // A single write may fail in the last second of any run.
            stopped_s: self.paused_since.map(|it| self.second(it)).filter(|second| *second < last),
            seconds: self
                .seconds
                .iter()
                .map(|(it, writes)| Second { writes: writes.summary(), ..*it })
                .collect(),
            failed: self.failed(),
            first_failure: self.all.first_failure,
            acknowledged: self.acknowledged.len(),
            lost: lost.map(|it| it.len()),
            ..Run::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_needs_a_write_that_waits_and_the_last_one_may_never_end() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let window = Window::new(start, Duration::ZERO, 8 * SECOND);
        let mut tally = Tally::over_time(window, &Scenario { seconds: 8, ..Scenario::default() });
        for (begun, ended) in [(&[100][..], &[120][..]), (&[2900, 4400], &[4500, 4510])] {
            begun.iter().for_each(|ms| tally.begin_write(at(*ms)));
            ended.iter().for_each(|ms| tally.end_write(at(*ms), Some(Written::Put(*ms))));
        }
        tally.begin_write(at(6500));
        tally.end_write(at(6600), None);
        let run = tally.into_run(Some(vec![4, 4]));
        let pauses = Vec::from_iter(run.seconds.iter().map(|it| it.pause_ms as u64));
        assert_eq!(pauses, [20, 0, 1600, 1600, 1600, 0, 1500, 1500]);
        assert_eq!((run.stopped_s, run.acknowledged, run.seconds[4].lost), (Some(6), 3, 2));
    }
}

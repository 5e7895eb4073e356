//! The sentences with which the report on a scenario begins. Each figure in them is a cell of the table.

use conclave_config::program::words::listed;
use conclave_config::scenario::Fault;
use std::collections::BTreeSet;

use super::super::rows::{BUSY_PERCENT, Row};
use super::Run;
use super::results::Results;
use crate::cli::bench::runner::statistics::{Spread, number};

/// The rows on the run with the events.
pub(super) struct Outcomes {
    pub(super) acknowledged: Row,
    pub(super) lost: Row,
    pub(super) failed: Row,
    pub(super) pause: Row,
}

impl Results<'_> {
    /// Says how long a write takes at each site. `failed` has the requests that these times leave out.
    pub(super) fn cost(&self, writes: &[(usize, Row)], failed: &Row) -> String {
        self.by_side(|side, label| {
            let known = || writes.iter().filter(|(_, row)| row.medians[side].is_some());
            let times = listed(
                known().map(|(site, row)| format!("{} ms in {}", row.cell(side), self.site(*site))),
            );
            if times.is_empty() {
                return format!(
                    "With {label}, no write was measured; give it a longer --duration."
                );
            }
            let mut text = format!("With {label}, a write takes {times}.");
            if let Some(ratios) = Spread::of(
                known().filter_map(|(_, row)| Some(row.ratios[side.checked_sub(1)?]?.median)),
            ) {
                let [least, most] = [ratios.least, ratios.most].map(number);
                let range =
                    if least == most { most } else { format!("between {least} and {most}") };
                text += &format!(" That is {range} times as long as with {}.", self.sides[0].label);
            }
            if failed.medians[side] > Some(0.0) {
                text +=
                    &format!(" Even without faults, {} of its requests failed.", failed.cell(side));
            }
            text
        })
    }

    /// Lists the faults, and says how many writes each side lost and how long they paused.
    pub(super) fn losses(
        &self,
        Outcomes { acknowledged, lost, failed, pause }: &Outcomes,
    ) -> String {
        let faults = self.scenario.events.iter().filter(|it| it.fault != Fault::Returns);
        let faults = listed(faults.map(|it| format!("{} at {} s", self.event(it), it.second)));
        let (seconds, rounds) = (self.scenario.seconds, self.runs[0].len());
        let runs = if rounds == 1 {
            format!("a run of {seconds} s")
        } else {
            format!("each of {rounds} runs of {seconds} s")
        };
        let faults = if faults.is_empty() { "nothing goes wrong" } else { &faults };
        let sentences = self.by_side(|side, label| {
            let (runs, all) = (
                &self.runs[side],
                format!("of its {} acknowledged writes", acknowledged.cell(side)),
            );
            let first_loss =
                runs.iter().filter_map(|run| run.seconds.iter().position(|it| it.lost > 0)).min();
            let mut text = match (lost.medians[side], first_loss) {
                (None, _) => {
                    format!("{label} may have lost some {all}, which could not be read back.")
                }
                (_, None) => format!("{label} lost none {all}."),
                (_, Some(second)) => {
                    format!("{label} lost {} {all}, all of them after {second} s.", lost.cell(side))
                }
            };
            text += &match runs.iter().filter_map(|it| it.stopped_s).min() {
                Some(second) => {
                    format!(" Its writes stopped after {second} s, and did not resume.")
                }
                None => format!(" Its writes paused for up to {} ms.", pause.cell(side)),
            };
            if failed.medians[side] > Some(0.0) {
                text += &format!(" {} of its requests failed.", failed.cell(side));
            }
            if runs.iter().any(|run| self.most_faulty(run) > self.sides[side].crashes()) {
                text += " More members failed at once than it survives.";
            }
            let idle = self
                .scenario
                .events
                .iter()
                .enumerate()
                .filter(|(index, _)| runs.iter().any(|it| it.struck[*index].is_empty()));
            let idle =
                listed(idle.map(|(_, it)| format!("“{}” at {} s", self.event(it), it.second)));
            if idle.is_empty() {
                text
            } else {
                format!("{text} It was not tested against {idle}, which did not come about.")
            }
        });
        format!("In {runs}, {faults}.\n{sentences}")
    }

    /// Says for how long the processors were too busy while the faults were played.
    pub(super) fn busy_seconds(&self) -> String {
        let busy = self.runs.iter().map(|runs| {
            runs[0].busy_percent.iter().filter(|it| **it >= Some(BUSY_PERCENT)).count()
        });
        let limited = busy.zip(self.labels()).filter(|(seconds, _)| *seconds > 0);
        let limited = listed(limited.map(|(seconds, label)| format!("{seconds} s with {label}")));
        if limited.is_empty() {
            limited
        } else {
            format!(
                "\nIn the run with the faults, they were too busy for {limited}, which affects the plots over time."
            )
        }
    }

    /// The most members that had crashed, were cut off or lied at one time.
    fn most_faulty(&self, run: &Run) -> usize {
        let mut faulty = BTreeSet::new();
        let counts = self.scenario.events.iter().zip(&run.struck).map(|(event, members)| {
            if event.fault == Fault::Returns {
                faulty.retain(|it| !members.contains(it))
            } else {
                faulty.extend(members.iter().copied())
            }
            faulty.len()
        });
        counts.max().unwrap_or(0)
    }

    /// A line for each side, from its number and its label.
    fn by_side(&self, line: impl Fn(usize, &str) -> String) -> String {
        Vec::from_iter(self.sides.iter().enumerate().map(|(side, it)| line(side, &it.label)))
            .join("\n")
    }
}

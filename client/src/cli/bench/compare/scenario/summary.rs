//! The report on a scenario.

use conclave_config::program::words::listed;
use conclave_config::scenario::{Fault, LIE_ALONE, Scenario, Work};

use super::super::page::{Plot, Report, table};
use super::super::rows::{Row, machine_limit};
use super::super::sides::survival;
use super::answer::Outcomes;
use super::results::Results;
use super::tally::{Kind, Second};
use super::{FaultFree, Run};
use crate::cli::bench::loops::Loops;
use crate::cli::bench::recorder::Summary;
use crate::cli::bench::runner::chart::{Chart, Line, Mark, bars};

pub(super) fn report(results: &Results<'_>, loops: &Loops) -> Report {
    let Results { scenario, sides, runs } = results;
    let [writes, receipts, reads] = [Kind::Write, Kind::Receipt, Kind::Read]
        .map(|kind| results.by_site(kind, "p50", |it| it.p50_ms));
    // A median could hide a loss or a long pause.
    let sum = |figure, value: fn(&Run) -> Option<f64>| {
        Row::plain(figure, runs.iter().map(|it| it.iter().map(value).sum()).collect())
    };
    let pause = |figure: String, from: usize, to: usize| {
        let longest = |runs: &Vec<Run>| {
            runs.iter().flat_map(|it| &it.seconds[from..to]).map(|it| it.pause_ms).reduce(f64::max)
        };
        Row::plain(figure, runs.iter().map(longest).collect())
    };
    let (moments, end) = (results.moments(), scenario.seconds as usize);
    let ends = moments.iter().skip(1).map(|(second, _)| *second).chain([end]);
    let pauses = moments.iter().zip(ends).map(|((from, what), to)| {
        pause(format!("pause ms from {from} s on, when {what}"), *from, to)
    });
    let outcomes = Outcomes {
        acknowledged: sum("acknowledged writes", |it| Some(it.acknowledged as f64)),
        lost: sum("of those, lost", |it| Some(it.lost? as f64)),
        failed: sum("failed requests", |it| Some(it.failed as f64)),
        pause: pause("longest pause ms".to_owned(), 0, end),
    };
    let failed = sum("failed requests without faults", |it| {
        Some(it.fault_free.iter().map(|it| it.failed as f64).sum())
    });
    let busy = Row::new("% of the processors busy without faults", runs, |it| {
        it.fault_free.iter().filter_map(|it| it.measured.busy_percent).reduce(f64::max)
    });
    let machine = machine_limit(&results.labels(), &busy, "the figures without faults")
        + &results.busy_seconds();
    let answer =
        vec![results.cost(&writes, &failed), survival(sides), results.losses(&outcomes), machine];
    let (plots, tails) =
        (results.plots(&writes), results.by_site(Kind::Write, "p99", |it| it.p99_ms));
    let mut summary =
        Vec::from_iter([writes, tails, receipts, reads].into_iter().flatten().map(|(_, row)| row));
    summary.push(Row::new("requests per second", runs, |it| {
        Some(it.fault_free[0].measured.load.ops_per_second)
    }));
    summary.extend([failed, outcomes.acknowledged, outcomes.lost, outcomes.failed, outcomes.pause]);
    summary.extend(pauses.chain([busy]));
    summary.push(Row::new("ms by which the proxies were late", runs, |it| {
        Some(it.fault_free[0].proxies_late_ms)
    }));
    summary
        .extend(Row::costs("request", runs, |it| it.fault_free[0].measured.per_operation.as_ref()));
    Report {
        title: scenario.title.clone(),
        answer,
        plots,
        summary,
        conditions: results.conditions(loops),
        missing: Vec::new(),
    }
}

fn latency(fault_free: &FaultFree, site: usize, kind: Kind) -> Option<&Summary> {
    Some(&fault_free.latencies.iter().find(|it| (it.site, it.kind) == (site, kind))?.summary)
}

impl Results<'_> {
    /// A row for each site that has sent such requests, without faults and with the first member as leader.
    fn by_site(
        &self,
        kind: Kind,
        percentile: &str,
        value: fn(&Summary) -> f64,
    ) -> Vec<(usize, Row)> {
        let rows = (0..self.scenario.sites.len()).map(|site| {
            let figure = format!(
                "{percentile} ms of a {} in {}",
                format!("{kind:?}").to_lowercase(),
                self.site(site)
            );
            (
                site,
                Row::new(figure, self.runs, |it| latency(&it.fault_free[0], site, kind).map(value)),
            )
        });
        rows.filter(|(_, row)| row.has_figures()).collect()
    }

    fn plots(&self, writes: &[(usize, Row)]) -> Vec<Plot> {
        let lines = |mark: Mark, value: fn(&Second) -> f64| {
            self.labels().into_iter().enumerate().zip(self.runs).map(move |(side, runs)| {
                let points = (0..)
                    .zip(&runs[0].seconds)
                    .map(|(second, it)| (f64::from(second) + 0.5, value(it)));
                Line { side, mark: mark.clone(), points: points.collect() }
            })
        };
        let over_time = |title, unit, lines| {
            let moments =
                self.moments().into_iter().map(|(second, what)| (second as f64, what)).collect();
            Chart { moments, is_wide: true, ..Chart::new(title, ["seconds", unit], lines) }
        };
        let lost = lines(Mark::Thin, |it| if it.lost > 0 { it.lost as f64 } else { f64::NAN });
        let replies = lines(Mark::Thick, |it| it.replies as f64);
        let throughput = over_time(
            "Throughput over time",
            "per second: replies thick, lost writes thin",
            replies.chain(lost).collect(),
        );
        let median =
            lines(
                Mark::Thick,
                |it| if it.writes.operations > 0 { it.writes.p50_ms } else { f64::NAN },
            );
        let longest =
            lines(
                Mark::Thin,
                |it| if it.writes.operations > 0 { it.writes.max_ms } else { f64::NAN },
            );
        let latency = over_time(
            "Latency of writes over time",
            "ms: median thick, longest thin",
            longest.chain(median).collect(),
        );
        let title = "Latency of a write by site".to_owned();
        let groups = Vec::from_iter(
            writes.iter().map(|(site, row)| (self.site(*site), row.medians.clone())),
        );
        let caption =
            "The median in ms, without faults. Where there is one leader, it is the first member.";
        vec![
            Plot::of(
                &throughput,
                "After a pause, the requests that have waited get their replies together.",
            ),
            Plot::of(
                &Chart { is_logarithmic: true, ..latency },
                "A write counts in the second in which it was due. A gap means that none of them succeeded. Writes that were lost later count too.",
            ),
            Plot { content: bars(&title, &self.labels(), &groups), title, caption, is_wide: false },
            self.by_leader(writes),
        ]
    }

    fn by_leader(&self, writes: &[(usize, Row)]) -> Plot {
        let header = ["leader"].into_iter().chain(writes.iter().map(|(site, _)| self.site(*site)));
        let rows = self.labels().into_iter().enumerate().flat_map(|(side, label)| {
            self.runs[side][0].fault_free.iter().enumerate().map(move |(index, fault_free)| {
                let leader = fault_free.leader_site.map_or_else(
                    || "each in turn".to_owned(),
                    |site| format!("in {}", self.site(site)),
                );
                let cell = |site| {
                    Row::new("", self.runs, |it| {
                        Some(latency(it.fault_free.get(index)?, site, Kind::Write)?.p50_ms)
                    })
                    .cell(side)
                };
                [format!("{label}, {leader}")]
                    .into_iter()
                    .chain(writes.iter().map(|(site, _)| cell(*site)))
                    .collect()
            })
        });
        let has_leaders = self.runs.iter().any(|runs| runs[0].fault_free.len() > 1);
        let content = has_leaders.then(|| table(&Vec::from_iter(header.map(str::to_owned)), rows));
        let caption = "The median in ms for the clients at each site, without faults.";
        Plot {
            title: "Latency of a write by the leader's site".to_owned(),
            content,
            caption,
            is_wide: false,
        }
    }

    fn conditions(&self, loops: &Loops) -> Vec<String> {
        let Scenario { members, sites, clients, events, .. } = self.scenario;
        let placed = members.iter().map(|it| format!("{} in {}", it.name, self.site(it.site)));
        let pairs = (0..sites.len())
            .flat_map(|to| (0..=to).map(move |from| (from, to, sites[from].round_trips[to])));
        let trips = pairs.filter(|(from, to, time)| from != to || !time.is_zero()).map(
            |(from, to, time)| {
                let place = if from == to {
                    format!("within {}", self.site(to))
                } else {
                    format!("from {} to {}", self.site(from), self.site(to))
                };
                format!("{} ms {place}", time.as_micros() as f64 / 1000.0)
            },
        );
        let bandwidths = sites
            .iter()
            .filter_map(|it| Some(format!("{} Mbit/s for {}", it.mbit_per_second?, it.name)));
        let groups = clients.iter().map(|it| {
            let load = it.rate.map_or_else(
                || format!("{} closed loops", it.loops),
                |rate| format!("{rate} a second"),
            );
            format!(
                "{} in {} ({load}, signing keys: {})",
                members[it.member].name,
                self.site(it.site),
                it.keys
            )
        });
        let lists = [
            ("members", listed(placed)),
            ("simulated round trips", listed(trips)),
            ("bandwidths", listed(bandwidths)),
            ("clients", listed(groups)),
        ];
        let mut conditions = Vec::from_iter(
            lists
                .iter()
                .filter(|(_, it)| !it.is_empty())
                .map(|(name, it)| format!("The {name}: {it}.")),
        );
        let (duration, warm_up, first) =
            (loops.duration.as_secs_f64(), loops.warm_up.as_secs_f64(), &members[0].name);
        conditions.push(format!(
            "Latencies and costs were measured without faults, for {duration} s after {warm_up} s of warm-up, and with {first} as leader where there is one. \
             The faults came in a run of their own, after which each acknowledged write was read back. The plots over time show the first round, counts are sums, and pauses are the longest."
        ));
        if events.iter().any(|it| it.fault == Fault::Lies(LIE_ALONE.to_owned())) {
            conditions.push("The member that lies confirms writes to its clients as their leader, and tells no other member.".to_owned());
        }
        if self.scenario.load.iter().any(|it| matches!(it.work, Work::Receipt(_))) {
            conditions.push("A put with a receipt also counts as a write. Protocols that survive no liar have no receipts.".to_owned());
        }
        for (label, runs) in self.labels().iter().zip(self.runs) {
            let leaders = events
                .iter()
                .zip(&runs[0].struck)
                .filter(|(it, _)| it.member.is_none() && it.fault != Fault::Returns);
            let leaders = listed(leaders.filter_map(|(it, struck)| {
                Some(format!("{} at {} s", members[*struck.first()?].name, it.second))
            }));
            conditions.extend(
                (!leaders.is_empty()).then(|| format!("With {label}, the leader was {leaders}.")),
            );
            conditions.extend(
                runs.iter()
                    .find_map(|it| it.first_failure.as_ref())
                    .map(|why| format!("With {label}, the first failure was: {why}")),
            );
        }
        conditions
    }
}

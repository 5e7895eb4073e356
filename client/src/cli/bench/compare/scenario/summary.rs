//! The report on a scenario.

use conclave_config::scenario::{Event, Fault, LIE_ALONE, Scenario};

use super::super::page::{Plot, Report, table};
use super::super::rows::{BUSY_PERCENT, Row, listed, machine_limit};
use super::super::sides::{Side, survival};
use super::faults::can_tell;
use super::tally::{Kind, Second};
use super::{Calm, Run};
use crate::cli::bench::loops::Loops;
use crate::cli::bench::recorder::Summary;
use crate::cli::bench::runner::chart::{Chart, Line, Mark, bars};
use crate::cli::bench::runner::statistics::{Spread, number};

/// The runs of each side, by round.
struct Results<'a> {
    scenario: &'a Scenario,
    sides: &'a [Side],
    labels: Vec<String>,
    runs: &'a [Vec<Run>],
}

pub(super) fn report(
    scenario: &Scenario,
    sides: &[Side],
    runs: &[Vec<Run>],
    loops: &Loops,
) -> Report {
    let results = Results {
        scenario,
        sides,
        labels: sides.iter().map(|it| it.label.clone()).collect(),
        runs,
    };
    let [writes, receipts, reads] = [Kind::Write, Kind::Receipt, Kind::Read]
        .map(|kind| results.by_site(kind, "p50", |it| it.p50_ms));
    let quoted = if writes.is_empty() { &receipts } else { &writes };
    let pauses = Vec::from_iter(scenario.events.iter().enumerate().map(|(index, it)| {
        Row::new(
            format!("pause ms after {} s, when {}", it.second, results.event(it)),
            runs,
            |run| Some(run.pauses_ms[index]),
        )
    }));
    // A median could hide a loss.
    let sum = |figure, value: fn(&Run) -> Option<f64>| {
        Row::plain(figure, runs.iter().map(|it| it.iter().map(value).sum()).collect())
    };
    let counts = [
        sum("acknowledged writes", |it| Some(it.acknowledged as f64)),
        sum("of those, lost", |it| Some(it.lost? as f64)),
        sum("failed requests", |it| Some(it.failed as f64)),
    ];
    let busy = Row::new("% of the processors busy", runs, |it| it.calm[0].measured.busy_percent);
    let answer = vec![
        results.cost(quoted),
        survival(sides),
        results.losses(&counts, &pauses),
        machine_limit(&results.labels, &busy) + &results.busy_seconds(),
    ];
    let plots = results.plots(quoted);
    let tails = results.by_site(Kind::Write, "p99", |it| it.p99_ms);
    let mut summary =
        Vec::from_iter([writes, tails, receipts, reads].into_iter().flatten().map(|(_, row)| row));
    summary.push(Row::new("requests per second", runs, |it| {
        Some(it.calm[0].measured.load.ops_per_second)
    }));
    summary.extend(pauses.into_iter().chain(counts).chain([busy]));
    summary.push(Row::new("ms by which the proxies were late", runs, |it| {
        Some(it.calm[0].proxies_late_ms)
    }));
    summary.extend(Row::costs("request", runs, |it| it.calm[0].measured.per_operation.as_ref()));
    Report {
        title: scenario.title.clone(),
        answer,
        plots,
        summary,
        conditions: results.conditions(loops),
        missing: Vec::new(),
    }
}

fn latency(calm: &Calm, site: usize, kind: Kind) -> Option<&Summary> {
    Some(&calm.latencies.iter().find(|it| (it.site, it.kind) == (site, kind))?.summary)
}

impl Results<'_> {
    fn site(&self, site: usize) -> &str {
        &self.scenario.sites[site].name
    }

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
            (site, Row::new(figure, self.runs, |it| latency(&it.calm[0], site, kind).map(value)))
        });
        rows.filter(|(_, row)| row.has_figures()).collect()
    }

    fn event(&self, Event { member, fault, .. }: &Event) -> String {
        let who = member.map_or("the leader", |it| &self.scenario.members[it].name);
        match fault {
            Fault::Crashes => format!("{who} crashes"),
            Fault::IsCutOff => format!("{who} is cut off"),
            Fault::Lies(lie) if lie == LIE_ALONE => format!("{who} lies"),
            Fault::Lies(lie) => format!("{who} lies ({lie})"),
            Fault::Returns if member.is_none() => "the old leader returns".to_owned(),
            Fault::Returns => format!("{who} returns"),
        }
    }

    /// What a write costs at each site.
    fn cost(&self, writes: &[(usize, Row)]) -> String {
        let sentences = self.labels.iter().enumerate().map(|(side, label)| {
            let known = || writes.iter().filter(|(_, row)| row.medians[side].is_some());
            let times = listed(
                known().map(|(site, row)| format!("{} ms in {}", row.cell(side), self.site(*site))),
            );
            let ratios = Spread::of(
                known().filter_map(|(_, row)| Some(row.ratios[side.checked_sub(1)?]?.median)),
            );
            let ratio = ratios.map_or(String::new(), |Spread { least, most, .. }| {
                let range = if number(least) == number(most) {
                    number(most)
                } else {
                    format!("{} to {}", number(least), number(most))
                };
                format!(", which is {range} times as long as with {}", self.labels[0])
            });
            if times.is_empty() {
                format!("With {label}, no write was measured; give it a longer --duration.")
            } else {
                format!("With {label}, a write takes {times}{ratio}.")
            }
        });
        Vec::from_iter(sentences).join("\n")
    }

    /// How many writes each side has lost, and how long they paused.
    fn losses(&self, [acknowledged, lost, failed]: &[Row; 3], pauses: &[Row]) -> String {
        let sentences = self.sides.iter().enumerate().map(|(side, it @ Side { label, .. })| {
            let all = format!("of {} acknowledged writes", acknowledged.cell(side));
            let mut parts = vec![match lost.medians[side] {
                None => format!("lost an unknown part {all}"),
                Some(0.0) => format!("lost none {all}"),
                Some(_) => format!("lost {} {all}", lost.cell(side)),
            }];
            let longest = pauses.iter().max_by(|a, b| {
                a.medians[side].unwrap_or(0.0).total_cmp(&b.medians[side].unwrap_or(0.0))
            });
            parts.extend(longest.map(|row| format!("paused for up to {} ms", row.cell(side))));
            parts.extend(
                (failed.medians[side] > Some(0.0))
                    .then(|| format!("failed {} requests", failed.cell(side))),
            );
            let is_spared = self
                .scenario
                .events
                .iter()
                .any(|event| matches!(&event.fault, Fault::Lies(lie) if !can_tell(it, lie)));
            let spared = if is_spared {
                "; it was spared a lie that the traitor cannot tell in this protocol"
            } else {
                ""
            };
            format!("{label} {}{spared}.", listed(parts))
        });
        let seconds = self.scenario.seconds;
        let when = if pauses.is_empty() {
            format!("In {seconds} s without faults")
        } else {
            format!("In {seconds} s with the faults below")
        };
        format!("{when}:\n{}", Vec::from_iter(sentences).join("\n"))
    }

    /// Says for how long the processors limited the plots over time.
    fn busy_seconds(&self) -> String {
        let busy = self.runs.iter().map(|runs| {
            runs[0].busy_percent.iter().filter(|it| **it >= Some(BUSY_PERCENT)).count()
        });
        let limited = busy.zip(&self.labels).filter(|(seconds, _)| *seconds > 0);
        let limited = listed(limited.map(|(seconds, label)| format!("{seconds} s with {label}")));
        if limited.is_empty() {
            limited
        } else {
            format!(" In the plots over time, they were the limit for {limited}.")
        }
    }

    fn plots(&self, writes: &[(usize, Row)]) -> Vec<Plot> {
        let lines = |mark: Mark, value: fn(&Second) -> f64| {
            self.labels.iter().cloned().enumerate().zip(self.runs).map(move |(side, runs)| {
                let points = (0..)
                    .zip(&runs[0].seconds)
                    .map(|(second, it)| (f64::from(second) + 0.5, value(it)));
                Line { side, mark: mark.clone(), points: points.collect() }
            })
        };
        let over_time = |title, unit, lines| {
            let moments =
                self.scenario.events.iter().map(|it| (it.second as f64, self.event(it))).collect();
            Chart { moments, is_wide: true, ..Chart::new(title, ["seconds", unit], lines) }
        };
        let throughput = over_time(
            "Throughput over time",
            "replies per second",
            lines(Mark::Thick, |it| it.replies as f64).collect(),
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
        let caption = "The median in ms, without faults, while the first member leads.";
        vec![
            Plot::of(
                &throughput,
                "After a pause, the requests that have waited get their replies together.",
            ),
            Plot::of(
                &Chart { is_logarithmic: true, ..latency },
                "A write counts in the second in which it was due. A gap means that none of them succeeded. Writes that were lost later count too.",
            ),
            Plot { content: bars(&title, &self.labels, &groups), title, caption, is_wide: false },
            self.by_leader(writes),
        ]
    }

    fn by_leader(&self, writes: &[(usize, Row)]) -> Plot {
        let header = ["leader"].into_iter().chain(writes.iter().map(|(site, _)| self.site(*site)));
        let rows = self.labels.iter().enumerate().flat_map(|(side, label)| {
            self.runs[side][0].calm.iter().enumerate().map(move |(index, calm)| {
                let leader = calm.leader_site.map_or_else(
                    || "each in turn".to_owned(),
                    |site| format!("in {}", self.site(site)),
                );
                let cell = |site| {
                    Row::new("", self.runs, |it| {
                        Some(latency(it.calm.get(index)?, site, Kind::Write)?.p50_ms)
                    })
                    .cell(side)
                };
                [format!("{label}, {leader}")]
                    .into_iter()
                    .chain(writes.iter().map(|(site, _)| cell(*site)))
                    .collect()
            })
        });
        let has_leaders = self.runs.iter().any(|runs| runs[0].calm.len() > 1);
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
            "Latencies and costs were measured without faults, for {duration} s after {warm_up} s of warm-up, with {first} as leader. \
             The faults came in a run of their own, after which each acknowledged write was read back. The plots show the first round, and counts are sums."
        ));
        if events.iter().any(|it| it.fault == Fault::Lies(LIE_ALONE.to_owned())) {
            conditions.push("The member that lies confirms writes to its clients as their leader, and tells no other member.".to_owned());
        }
        for (label, runs) in self.labels.iter().zip(self.runs) {
            let leaders = events
                .iter()
                .zip(&runs[0].struck)
                .filter(|(it, _)| it.member.is_none() && it.fault != Fault::Returns);
            let leaders = listed(
                leaders
                    .map(|(it, struck)| format!("{} at {} s", members[struck[0]].name, it.second)),
            );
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

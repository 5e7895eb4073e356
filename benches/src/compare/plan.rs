//! The rows and plots, and the cases that have to be measured for them.

use clap::{Args, ValueEnum, value_parser};
use conclave_client::cli::for_demo::{CURVE_CLIENTS, Keys, KeysOrder, Level, Loops};
use conclave_protocol::message::REQUEST_WINDOW;
use conclave_protocol::protocols::Protocol;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// Bytes of each value.
pub(super) const VALUE_BYTES: usize = 512;

/// The same while a ledger grows. They are small, so that the number of keys decides and not the disk.
pub(super) const GROWTH_VALUE_BYTES: usize = 64;

/// The time to live of leases and locks.
pub(super) const LEASE_TTL: Duration = Duration::from_secs(10);

/// The time from any distant host to any other.
pub(super) const DELAY: Duration = Duration::from_millis(25);

/// The puts a second of steady arrivals.
pub(super) const STEADY_RATE: u32 = 500;

/// The clients that each write once a second beside a busy one.
pub(super) const OCCASIONAL_WRITERS: u32 = 3;

/// A row of the table or a plot, as `--only` names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum ComparisonPart {
    /// PBFT against etcd, 256 clients
    Puts,
    /// The same with receipts
    Receipts,
    /// 64 clients, each with its own key
    Identities,
    /// 100 puts in a transaction
    Transactions,
    /// The latency of a single client
    OneClient,
    /// Linearizable reads
    Reads,
    /// Raft against etcd
    Raft,
    /// `fast-pbft` against etcd, near and distant
    FastPbft,
    /// PBFT and Tendermint against CometBFT
    Cometbft,
    /// All systems, with 25 ms between any two hosts
    Distant,
    /// 256 clients of one key beside three keys that write once a second, near and distant
    Unequal,
    /// The latency of puts that arrive at a fixed rate, between distant hosts
    Steady,
    /// One `conclave put` and one `conclave get`, between distant hosts
    Commands,
    /// Raft against PBFT
    Price,
    /// CPU time on each of 31 replicas against each of 4
    Cpu,
    /// Puts through `conclave gateway` against etcd, 256 clients
    Gateway,
    /// The same against the library
    GatewayPrice,
    /// Calls of the bank by the gateway's JSON against those by the library
    JsonCalls,
    /// Calls of the bank as a module against those of its native code
    Module,
    /// The p99 of one client's puts beside another organization's endless calls
    Endless,
    /// The same beside its largest payrolls in native code
    Payrolls,
    /// The latency of watchers' events against that of their puts
    Watchers,
    /// CPU time for leases that are kept alive
    Leases,
    /// The handover of a lock against a put
    Handover,
    /// The longest wait of a put while each node in turn is restarted
    Restarts,
    /// Rows and a plot of throughput against members, each with a limited uplink. It needs user namespaces, so it has to be named
    Links,
    /// Latency against throughput
    LatencyPlot,
    /// Throughput against the size of the ledger
    GrowthPlot,
    /// Throughput against the number of replicas
    ReplicasPlot,
}

/// A system that is measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum System {
    #[default]
    Pbft,
    Raft,
    Etcd,
    Tendermint,
    /// CometBFT, tuned for speed.
    Comet,
    CometDefaults,
    #[serde(rename = "fast-pbft")]
    FastPbft,
}

impl System {
    /// Those that the plots show.
    pub(super) const PLOTTED: [Self; 3] = [Self::Pbft, Self::Raft, Self::Etcd];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Comet => "CometBFT",
            Self::CometDefaults => "CometBFT with its defaults",
            Self::Etcd => "etcd",
            Self::Pbft | Self::FastPbft | Self::Tendermint | Self::Raft => {
                self.protocol().unwrap_or_default().title()
            }
        }
    }

    /// `None` if it is not Conclave.
    pub(super) fn protocol(self) -> Option<Protocol> {
        match self {
            Self::Pbft => Some(Protocol::Pbft),
            Self::FastPbft => Some(Protocol::FastPbft),
            Self::Tendermint => Some(Protocol::Tendermint),
            Self::Raft => Some(Protocol::Raft),
            Self::Etcd | Self::Comet | Self::CometDefaults => None,
        }
    }

    /// Closed loops of single puts, on the smallest cluster that tolerates one fault.
    pub(super) fn with(self, clients: u32) -> Case {
        let replicas = if matches!(self, Self::Raft | Self::Etcd) { 3 } else { 4 };
        Case { system: self, replicas, clients, puts: 1, identities: 1, ..Case::default() }
    }

    /// The same between distant hosts.
    fn far_away(self, clients: u32) -> Case {
        Case { distant: true, ..self.with(clients) }
    }

    /// Full load on so many members with limited uplinks.
    pub(super) fn on_links(self, replicas: usize) -> Case {
        Case { replicas, limited: true, ..self.with(256) }
    }

    /// Closed loops of large transactions.
    pub(super) fn in_bulk(self) -> Case {
        Case { puts: 100, ..self.with(16) }
    }
}

/// A cluster and its load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Case {
    pub(super) system: System,
    pub(super) replicas: usize,
    /// Closed loops.
    pub(super) clients: u32,
    /// Puts in each transaction.
    pub(super) puts: u32,
    /// Keys that sign the requests.
    pub(super) identities: u32,
    pub(super) receipts: bool,
    /// Whether the clients make linearizable reads instead of puts.
    pub(super) reads: bool,
    pub(super) load: Load,
    /// Whether all hosts are behind proxies.
    pub(super) distant: bool,
    /// Whether each node has a limited uplink.
    pub(super) limited: bool,
    /// Whether the programs are those of `--baseline`.
    pub(super) baseline: bool,
}

/// The work of a case's clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Load {
    /// Puts or reads, by the system's own protocol.
    #[default]
    Requests,
    /// The same by etcd's protocol, through `conclave gateway`.
    Gateway,
    /// Puts of CometBFT's clients that do not wait for them.
    Flood,
    /// Puts at a fixed rate, each of which one watcher gets.
    Watchers,
    /// Renewals of leases.
    Leases,
    /// A lock that passes back and forth.
    Handovers,
    /// Transfers of the bank, by the library.
    Calls,
    /// The same by the gateway's JSON.
    Json,
    /// The same by the library, with the bank as a module.
    Module,
    /// Puts, while another organization calls a module that never ends.
    Endless,
    /// Puts, while another organization has the native bank pay its largest payrolls.
    Payrolls,
    /// Puts, while other clients write now and then.
    Unequal,
    /// Puts at a fixed rate.
    Steady,
    /// Puts or reads, each by a process of its own.
    Commands,
    /// Puts at a fixed rate, during a rolling restart.
    Restarts,
}

impl Load {
    pub(super) fn calls_the_bank(self) -> bool {
        matches!(self, Self::Calls | Self::Json | Self::Module | Self::Endless | Self::Payrolls)
    }
}

/// The sizes of the loads on watches and leases.
#[derive(Clone, Copy, Debug, Default, Args, Serialize, Deserialize)]
pub(super) struct Sizes {
    /// The number of watchers in the row `watchers`
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u64).range(1..), value_name = "N")]
    pub(super) watchers: u64,
    /// The puts a second in that row
    #[arg(long, default_value_t = 3_000, value_parser = value_parser!(u32).range(1..), value_name = "N")]
    pub(super) write_rate: u32,
    /// The number of leases in the row `leases`
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..), value_name = "N")]
    pub(super) leases: u32,
}

impl Case {
    /// PBFT with this many replicas, under full load.
    pub(super) fn of_replicas(replicas: usize) -> Self {
        Self { replicas, ..System::Pbft.with(256) }
    }

    pub(super) fn of_baseline(self) -> Self {
        Self { baseline: true, ..self }
    }

    /// Whether its protocol allows so many replicas.
    fn is_possible(&self) -> bool {
        self.system.protocol().is_none_or(|it| it.engine().replicas().contains(&self.replicas))
    }

    /// How many times as long as others its run is. A run needs many blocks, and these may take a second each.
    pub(super) fn duration_factor(&self) -> u32 {
        if self.system == System::CometDefaults || self.load == Load::Flood || self.limited {
            return 3;
        }
        u32::try_from(self.replicas / 8).unwrap_or(u32::MAX).max(1)
    }

    /// Its puts or reads, for so long.
    pub(super) fn loops(&self, warm_up: Duration, duration: Duration) -> Loops {
        let Self { clients, puts, identities, receipts, reads, .. } = *self;
        let (size, reads) = (VALUE_BYTES, reads.then_some(Level::Linearizable));
        Loops {
            clients,
            identities,
            size,
            puts,
            reads,
            receipts,
            warm_up,
            duration,
            ..Loops::default()
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { system, replicas, clients, puts, identities, load, .. } = *self;
        let plural = if clients == 1 { "" } else { "s" };
        write!(f, "{} on {replicas} replicas, {clients} client{plural}", system.name())?;
        let details = [
            (puts > 1, format!("{puts} puts in a transaction")),
            (identities > 1, format!("{identities} identities")),
            (self.receipts, "receipts".to_owned()),
            (self.reads, "reads".to_owned()),
            (load != Load::Requests, format!("{load:?}").to_lowercase()),
            (self.distant, "distant".to_owned()),
            (self.limited, "limited links".to_owned()),
            (self.baseline, "baseline".to_owned()),
        ];
        details.iter().filter(|(applies, _)| *applies).try_for_each(|(_, it)| write!(f, ", {it}"))
    }
}

/// The same puts at a fixed rate.
pub(super) fn at_rate(rate: u32, loops: &Loops) -> Loops {
    Loops { clients: REQUEST_WINDOW as u32, rate: Some(rate.into()), ..*loops }
}

/// The figure that a row compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Metric {
    Throughput,
    Latency,
    /// The p99.
    TailLatency,
    LongestWait,
    CpuOfEachReplica,
    WrittenBytes,
    /// Of one case: the p99 of its events, and that of its puts.
    EventLatency,
    /// Of one case: the CPU time of replicas and client together, and that of one core.
    Cores,
    /// The p50 of the first case's occasional writers, and that of the second case.
    OthersLatency,
    /// Of one case: its p50, and the time from one distant host to another.
    Delays,
}

/// A row of the table: the ratio of a metric in the first case to that in the second.
#[derive(Clone)]
pub(super) struct Row {
    pub(super) part: ComparisonPart,
    pub(super) title: String,
    pub(super) metric: Metric,
    pub(super) cases: [Case; 2],
}

impl Row {
    /// The rows that compare its first case with the same case of the baseline.
    fn against_baseline(self) -> Vec<Self> {
        use ComparisonPart::{
            Distant, Endless, Gateway, Identities, OneClient, Puts, Raft, Reads, Transactions,
        };
        let Self { part, title, metric, cases: [case, other] } = self;
        let row = |title, metric| Self { part, title, metric, cases: [case, case.of_baseline()] };
        let mut rows = Vec::new();
        // Distant PBFT has rows beside two systems.
        let is_repeated = case.system == System::Pbft && other.system == System::Comet;
        if [Puts, Identities, Transactions, OneClient, Reads, Raft, Distant, Gateway, Endless]
            .contains(&part)
            && !is_repeated
            && let Some((first, _)) = title.rsplit_once(" / ")
        {
            rows.push(row(format!("{first} / baseline"), metric));
        }
        if part == Transactions {
            let title = "bytes that a replica writes for a put of such a transaction / baseline";
            rows.push(row(title.to_owned(), Metric::WrittenBytes));
        }
        rows
    }
}

/// Each protocol of Conclave, with the system that a user would weigh it against.
const RIVALS: [[System; 2]; 4] = {
    use System::{Comet, Etcd, Pbft, Raft, Tendermint};
    [[Pbft, Comet], [Tendermint, Comet], [Pbft, Etcd], [Raft, Etcd]]
};

impl ComparisonPart {
    /// Those that are measured unless `--only` names others.
    pub(super) fn usual() -> Vec<Self> {
        Self::value_variants().iter().copied().filter(|part| *part != Self::Links).collect()
    }

    /// A plot has no rows. `members` are the sizes of the clusters on limited links.
    fn rows(self, members: &[usize]) -> Vec<Row> {
        use System::{Comet, CometDefaults, Etcd, FastPbft, Pbft, Raft, Tendermint};
        let row = |title: &str, metric, cases| {
            vec![Row { part: self, title: title.to_owned(), metric, cases }]
        };
        let throughput = |title, cases| row(title, Metric::Throughput, cases);
        match self {
            Self::Puts => throughput("PBFT, 256 clients / etcd", [Pbft.with(256), Etcd.with(256)]),
            Self::Receipts => throughput(
                "PBFT, 256 clients with `--receipts` / etcd",
                [Case { receipts: true, ..Pbft.with(256) }, Etcd.with(256)],
            ),
            Self::Identities => throughput(
                "PBFT, 64 identities that each sign for themselves / etcd",
                [Case { identities: 64, ..Pbft.with(64) }, Etcd.with(64)],
            ),
            Self::Transactions => throughput(
                "PBFT, 100 puts in a transaction / etcd",
                [Pbft, Etcd].map(System::in_bulk),
            ),
            Self::OneClient => {
                row("PBFT, one client, p50 / etcd", Metric::Latency, [Pbft.with(1), Etcd.with(1)])
            }
            Self::Reads => throughput(
                "PBFT, linearizable reads, 64 clients / etcd",
                [Pbft, Etcd].map(|system| Case { reads: true, ..system.with(64) }),
            ),
            Self::Raft => throughput("Raft, 256 clients / etcd", [Raft.with(256), Etcd.with(256)]),
            Self::FastPbft => [false, true].map(|far| self.pair([FastPbft, Etcd], far)).concat(),
            Self::Cometbft => [
                self.pair([Pbft, Comet], false),
                self.pair([Tendermint, Comet], false),
                self.pair([Pbft, CometDefaults], false),
                throughput(
                    "PBFT, 64 identities that each sign for themselves / CometBFT",
                    [Case { identities: 64, ..Pbft.with(64) }, Comet.with(64)],
                ),
                throughput(
                    "PBFT, 256 clients / CometBFT with clients that do not wait",
                    [Pbft.with(256), Case { load: Load::Flood, ..Comet.with(4) }],
                ),
            ]
            .concat(),
            Self::Distant => RIVALS.map(|systems| self.pair(systems, true)).concat(),
            Self::Unequal | Self::Steady | Self::Commands => {
                [Pbft, Tendermint, Raft, Etcd].map(|system| self.rows_of(system)).concat()
            }
            Self::Price => throughput(
                "the price: Raft / PBFT at 256 clients",
                [Raft.with(256), Pbft.with(256)],
            ),
            Self::Cpu => row(
                "CPU for a put on each replica, 31 replicas / 4",
                Metric::CpuOfEachReplica,
                [31, 4].map(Case::of_replicas),
            ),
            Self::Gateway => throughput(
                "PBFT, 256 clients through `conclave gateway` / etcd",
                [Case { load: Load::Gateway, ..Pbft.with(256) }, Etcd.with(256)],
            ),
            Self::GatewayPrice => throughput(
                "PBFT, 256 clients through `conclave gateway` / the library",
                [Load::Gateway, Load::Requests].map(|load| Case { load, ..Pbft.with(256) }),
            ),
            Self::JsonCalls => throughput(
                "PBFT, 256 clients call the bank by JSON / by the library",
                [Load::Json, Load::Calls].map(|load| Case { load, ..Pbft.with(256) }),
            ),
            Self::Module => throughput(
                "PBFT, 256 clients call the bank as a module / as native code",
                [Load::Module, Load::Calls].map(|load| Case { load, ..Pbft.with(256) }),
            ),
            Self::Endless => row(
                "PBFT, one client's p99 beside 64 callers of an endless loop / alone",
                Metric::TailLatency,
                [Case { load: Load::Endless, ..Pbft.with(1) }, Pbft.with(1)],
            ),
            Self::Payrolls => row(
                "PBFT, one client's p99 beside 64 callers of the largest payrolls / alone",
                Metric::TailLatency,
                [Case { load: Load::Payrolls, ..Pbft.with(1) }, Pbft.with(1)],
            ),
            Self::Watchers => row(
                "PBFT, p99 of watchers' events / of their puts",
                Metric::EventLatency,
                [Case { load: Load::Watchers, ..Pbft.with(2) }; 2],
            ),
            Self::Leases => row(
                "PBFT, CPU of all replicas and a client that keeps leases alive / one core",
                Metric::Cores,
                [Case { load: Load::Leases, ..Pbft.with(1) }; 2],
            ),
            Self::Handover => row(
                "PBFT, handover of a lock, p50 / put",
                Metric::Latency,
                [Case { load: Load::Handovers, ..Pbft.with(2) }, Pbft.with(1)],
            ),
            Self::Restarts => RIVALS.map(|systems| self.restarted(systems)).into(),
            Self::Links => members
                .iter()
                .flat_map(|members| RIVALS.map(|systems| self.linked(systems, *members)))
                .filter(|row| row.cases[0].is_possible())
                .collect(),
            Self::LatencyPlot | Self::GrowthPlot | Self::ReplicasPlot => Vec::new(),
        }
    }

    /// The rows in which a system is compared with itself.
    fn rows_of(self, system: System) -> Vec<Row> {
        let row = |title: &str, metric, cases: [Case; 2]| {
            let place = if cases[0].distant { "distant " } else { "" };
            Row { part: self, title: format!("{place}{}, {title}", system.name()), metric, cases }
        };
        let in_delays = |what: &str, load, reads| {
            let case = Case { load, reads, ..system.far_away(1) };
            row(&format!("{what}, p50 / one message"), Metric::Delays, [case; 2])
        };
        let unequal = |case| Case { load: Load::Unequal, ..case };
        let busy = |alone| {
            let title = "256 clients beside occasional writers / alone";
            row(title, Metric::Throughput, [unequal(alone), alone])
        };
        if self == Self::Unequal {
            let cases = [unequal(system.far_away(256)), system.far_away(1)];
            let others = row("those writers, p50 / alone", Metric::OthersLatency, cases);
            vec![busy(system.with(256)), busy(system.far_away(256)), others]
        } else if self == Self::Steady {
            vec![in_delays("steady arrivals", Load::Steady, false)]
        } else if system == System::Etcd {
            // TCP ends at the proxies, so its handshake would cost nothing.
            Vec::new()
        } else {
            let put = in_delays("`conclave put`", Load::Commands, false);
            vec![put, in_delays("`conclave get`", Load::Commands, true)]
        }
    }

    fn restarted(self, systems: [System; 2]) -> Row {
        let [first, second] = systems.map(System::name);
        let title = format!("{first}, longest wait in a rolling restart / {second}");
        let cases = systems.map(|system| Case { load: Load::Restarts, ..system.with(1) });
        Row { part: self, title, metric: Metric::LongestWait, cases }
    }

    fn linked(self, systems: [System; 2], members: usize) -> Row {
        let [first, second] = systems.map(System::name);
        let title = format!("{first}, {members} members on limited links / {second}");
        let cases = systems.map(|system| system.on_links(members));
        Row { part: self, title, metric: Metric::Throughput, cases }
    }

    /// The rows for the throughput and the latency of two systems.
    fn pair(self, systems: [System; 2], distant: bool) -> Vec<Row> {
        let ([first, second], place) =
            (systems.map(System::name), if distant { "distant " } else { "" });
        let row = |load, metric, clients| Row {
            part: self,
            title: format!("{place}{first}, {load} / {second}"),
            metric,
            cases: systems.map(|system| Case { distant, ..system.with(clients) }),
        };
        vec![
            row("256 clients", Metric::Throughput, 256),
            row("one client, p50", Metric::Latency, 1),
        ]
    }
}

/// The choices of one comparison.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) parts: Vec<ComparisonPart>,
    /// The sizes in the plot of replicas.
    pub(super) replicas: Vec<usize>,
    /// The same on limited links.
    #[serde(default)]
    pub(super) members: Vec<usize>,
    pub(super) rounds: u32,
    pub(super) warm_up_s: f64,
    pub(super) duration_s: f64,
    #[serde(default)]
    pub(super) sizes: Sizes,
    /// The order of the keys with which ledgers grow.
    #[serde(default)]
    pub(super) keys_order: KeysOrder,
    /// The bytes of their values; `None` in the file of a release whose ledgers grew with [`VALUE_BYTES`].
    pub(super) growth_value_bytes: Option<usize>,
    /// The version of the other build, if one is measured.
    pub(super) baseline: Option<String>,
}

impl Plan {
    pub(super) fn has(&self, part: ComparisonPart) -> bool {
        self.parts.contains(&part)
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row> {
        let rows = || self.parts.iter().flat_map(|part| part.rows(&self.members));
        rows().chain(rows().filter(|_| self.baseline.is_some()).flat_map(Row::against_baseline))
    }

    /// The cases of one round, each once. Those with the same load follow each other, since they are compared.
    pub(super) fn cases(&self) -> Vec<Case> {
        let mut cases: Vec<Case> = self.rows().flat_map(|row| row.cases).collect();
        if self.has(ComparisonPart::LatencyPlot) {
            cases.extend(
                CURVE_CLIENTS
                    .iter()
                    .flat_map(|clients| System::PLOTTED.map(|it| it.with(*clients))),
            );
        }
        if self.has(ComparisonPart::ReplicasPlot) {
            cases.extend(self.replicas.iter().copied().map(Case::of_replicas));
        }
        cases.sort_by_key(|it| {
            let load = (it.limited, it.distant, it.reads, it.puts, it.clients, it.replicas);
            (load, it.system as u8, it.identities, it.receipts, it.load as u8, it.baseline)
        });
        cases.dedup();
        cases
    }

    /// The cases whose ledgers grow, once each.
    pub(super) fn growth(&self) -> Vec<Case> {
        let baseline = self.baseline.iter().map(|_| System::Pbft.in_bulk().of_baseline());
        let cases = baseline.chain(System::PLOTTED.map(System::in_bulk));
        cases.filter(|_| self.has(ComparisonPart::GrowthPlot)).collect()
    }

    /// One of the runs that make a ledger grow.
    pub(super) fn growth_loops(&self, case: &Case) -> Loops {
        let loops = case.loops(Duration::ZERO, Duration::from_secs_f64(self.duration_s));
        let size = self.growth_value_bytes.unwrap_or(VALUE_BYTES);
        Loops { size, keys: Keys { order: self.keys_order, overwrite: None }, ..loops }
    }
}

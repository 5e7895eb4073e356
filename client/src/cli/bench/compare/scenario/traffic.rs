//! The clients of a scenario: they send its load, and afterwards look for the writes that were acknowledged.

use conclave_client_lib::Client;
use conclave_client_lib::internal::random_value;
use conclave_config::home::client_config::ClientConfig;
use conclave_config::scenario::{CallStep, LoadEntry, Scenario, Work};
use conclave_protocol::frames::page_wire::PageQuery;
use conclave_protocol::kv::call::{Bounds, KeyRange};
use conclave_protocol::message::REQUEST_WINDOW;
use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use rand::seq::IndexedRandom as _;
use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use super::super::application;
use super::tally::{Kind, Tally, Written};
use crate::cli::bench::loops::{Start, repeat};
use crate::cli::bench::recorder::Window;
use crate::cli::bench::runner::testnet::Testnet;
use crate::cli::bench::workload::Call;
use crate::cli::cluster::Cluster;
use crate::cli::common::sealed_for::SealedFor;
use crate::cli::common::secret_fields::SecretFields;
use crate::cli::output::Failure;

/// The prefix of the puts, each of which is followed by its number.
const PUTS: &str = "put/";

/// The pause of a loop after a failure, which may come at once.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// The failure of a client that has caught a liar.
const HALTED: &str =
    "a client noticed that the member which it trusts lacks earlier writes, and stopped";

/// The lookups of calls that are in flight together.
const LOOKUPS_MAX: usize = 64;

/// The clients of all groups.
pub(super) struct Traffic<'a> {
    scenario: &'a Scenario,
    /// The numbers of each group's homes. A testnet gives its clients to the members in turn. The first two of each member are
    /// not the scenario's, and reach the replicas directly.
    pub(super) homes: Vec<Vec<usize>>,
    /// A client for each of those homes, and one that gets receipts.
    clients: Vec<Vec<[Client; 2]>>,
    /// The number of the next entry that is sent.
    next: Cell<u64>,
}

impl<'a> Traffic<'a> {
    pub(super) fn new(scenario: &'a Scenario) -> Self {
        let members = scenario.members.len();
        let mut free =
            Vec::from_iter((0..members).map(|member| (2 * members + member..).step_by(members)));
        let homes =
            scenario.clients.iter().map(|it| free[it.member].by_ref().take(it.keys).collect());
        Self { scenario, homes: homes.collect(), clients: Vec::new(), next: Cell::new(0) }
    }

    pub(super) fn last_home(&self) -> usize {
        self.homes.iter().flatten().copied().max().unwrap_or(0)
    }

    /// Deploys the application, and makes the seals that its calls need.
    pub(super) async fn install(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        let Scenario { application: Some(module), clients, load, members, .. } = self.scenario
        else {
            return Ok(());
        };
        let steps = load
            .iter()
            .flat_map(|it| if let Work::Calls(steps) = &it.work { &steps[..] } else { &[] });
        let calls = Vec::from_iter(
            steps.filter_map(|it| Some((clients[it.clients?].member, self.call(it)))),
        );
        let secrets = Vec::from_iter(calls.iter().map(|(member, call)| (*member, &call.secrets)));
        let homes =
            Vec::from_iter(self.homes.iter().flatten().map(|home| (home % members.len(), *home)));
        let installed = application::install(cluster, module, &secrets, &homes).await;
        installed.map_err(|why| {
            self.scenario
                .mistake(module.line, format!("the application cannot be set up: {why}"))
                .into()
        })
    }

    /// Connects all clients again. Each sends each entry of its mix once, which opens its sessions and finds mistakes early.
    pub(super) async fn connect(&mut self, testnet: &Testnet) -> Result<(), Failure> {
        join_all(self.clients.iter().flatten().flatten().map(Client::close)).await;
        let has_receipts = self.scenario.load.iter().any(|it| matches!(it.work, Work::Receipt(_)));
        let connect = |home: &usize| {
            let timeout = Duration::from_millis(ClientConfig::TIMEOUT_MS);
            // The values of puts are random, and no secrets.
            let client = |receipts| {
                testnet
                    .connect(*home, receipts)
                    .map(|it| it.with_timeout(timeout).with_public_prefix(""))
            };
            let plain = client(false)?;
            Ok::<_, Failure>([plain.clone(), if has_receipts { client(true)? } else { plain }])
        };
        self.clients = self
            .homes
            .iter()
            .map(|homes| homes.iter().map(connect).collect())
            .collect::<Result<_, _>>()?;
        let tally =
            RefCell::new(Tally::new(Window::new(Instant::now(), Duration::ZERO, Duration::ZERO)));
        let keys = self
            .homes
            .iter()
            .enumerate()
            .flat_map(|(group, homes)| (0..homes.len()).map(move |key| [group, key]));
        let trials = keys
            .flat_map(|sender| self.mix(sender[0]).into_iter().map(move |entry| (entry, sender)));
        let trials = trials.map(async |(entry, sender)| {
            let tried = async {
                if let Work::Read(bytes) = entry.work {
                    let (client, key) = (&self.clients[sender[0]][0][0], key_to_read(bytes));
                    client
                        .put(&key, &random_value(bytes))
                        .await
                        .map_err(|it| (entry.line, it.into()))?;
                }
                self.send(entry, sender, Instant::now(), &tally).await
            };
            tried.await.map_err(|(line, why)| {
                self.scenario.mistake(line, format!("this request fails: {why}"))
            })
        });
        Ok(try_join_all(trials).await.map(drop)?)
    }

    /// Sends the load until the end of the tally's window.
    pub(super) async fn run(&self, tally: &RefCell<Tally>) {
        let window = tally.borrow().window;
        let groups = self.scenario.clients.iter().enumerate().map(async |(group, it)| {
            let mix = &self.mix(group);
            let client = async |Start { number, due }| {
                if window.is_over() {
                    tally.borrow_mut().all.unsent(due, Instant::now());
                } else if let Ok(entry) = mix.choose_weighted(&mut rand::rng(), |it| it.weight)
                    && let Err((_, failure)) =
                        self.send(entry, [group, number as usize], due, tally).await
                {
                    // The client's own words name a file that is gone when the report is read.
                    let has_halted = self
                        .clients
                        .iter()
                        .flatten()
                        .flatten()
                        .any(|it| it.ledger_went_back().is_some());
                    let failure = if has_halted { Failure::invalid(HALTED) } else { failure };
                    tally.borrow_mut().all.failed(due, &failure);
                    tokio::time::sleep(FAILURE_PAUSE).await;
                }
                Ok::<_, Infallible>(())
            };
            // Groups with the same rate would otherwise always share their blocks.
            let phase = it.rate.map_or(0.0, |rate| group as f64 / self.homes.len() as f64 / rate);
            tokio::time::sleep(Duration::from_secs_f64(phase)).await;
            let in_flight = if it.rate.is_some() { REQUEST_WINDOW as usize } else { it.loops };
            repeat(vec![client; in_flight], it.rate, |due| due < window.end).await
        });
        join_all(groups).await;
    }

    /// Closes the clients, and returns the second of each write that the ledger lacks.
    pub(super) async fn find_lost(
        &self,
        testnet: &Testnet,
        acknowledged: &[(Written, usize)],
    ) -> Result<Vec<usize>, Failure> {
        join_all(self.clients.iter().flatten().flatten().map(Client::close)).await;
        // These homes have never heard a liar.
        let members = self.scenario.members.len();
        let readers = (members..2 * members)
            .map(|home| testnet.connect(home, false))
            .collect::<Result<Vec<_>, _>>()?;
        let (keys, all) = (KeyRange::prefix(PUTS), Bounds::default());
        let query = PageQuery {
            keys,
            revision: None,
            entries_max: u64::MAX,
            counts: false,
            values: false,
            created: all,
            modified: all,
        };
        let (mut pages, mut present) = (readers[0].pages(query), HashSet::<u64>::new());
        while let Some(paged) = pages.next_despite_compaction().await? {
            let numbers =
                paged.page.entries.iter().map(|it| {
                    str::from_utf8(&it.entry.key[PUTS.len()..]).ok()?.parse::<u64>().ok()
                });
            present.extend(numbers.flatten());
        }
        let is_lost = async |written: &Written| match *written {
            Written::Put(number) => Ok::<_, Failure>(!present.contains(&number)),
            Written::Call { number, step, member } => Ok(readers[member]
                .position_of_call(self.application(), &idempotency_key(number, step))
                .await?
                .is_none()),
        };
        let check = async |(written, second): &(Written, usize)| {
            Ok::<_, Failure>(is_lost(written).await?.then_some(*second))
        };
        stream::iter(acknowledged)
            .map(check)
            .buffer_unordered(LOOKUPS_MAX)
            .try_filter_map(async |it| Ok(it))
            .try_collect()
            .await
    }

    fn mix(&self, group: usize) -> Vec<&'a LoadEntry> {
        self.scenario
            .load
            .iter()
            .filter(|it| it.is_for(self.scenario.clients[group].member))
            .collect()
    }

    /// Sends the requests of one entry, and records those that succeed. The keys of a group take turns. A failure comes with its line.
    async fn send(
        &self,
        entry: &LoadEntry,
        [group, turn]: [usize; 2],
        mut due: Instant,
        tally: &RefCell<Tally>,
    ) -> Result<(), (Option<usize>, Failure)> {
        let number = self.next.replace(self.next.get() + 1);
        let clients_of = |group: usize| &self.clients[group][turn % self.clients[group].len()];
        let record = |group: usize, kinds: &[Kind], due| {
            tally.borrow_mut().record(
                self.scenario.clients[group].site,
                kinds,
                [due, Instant::now()],
            )
        };
        match &entry.work {
            Work::Put(bytes) | Work::Receipt(bytes) => {
                let client =
                    &clients_of(group)[usize::from(matches!(entry.work, Work::Receipt(_)))];
                let (key, value) = (format!("{PUTS}{number}"), random_value(*bytes));
                let put = write(tally, Written::Put(number), client.put(key.as_bytes(), &value));
                let (_, committed) = put.await.map_err(|it| (entry.line, it.into()))?;
                record(
                    group,
                    if committed.receipt().is_some() {
                        &[Kind::Write, Kind::Receipt]
                    } else {
                        &[Kind::Write]
                    },
                    due,
                );
            }
            Work::Read(bytes) => {
                clients_of(group)[0]
                    .get(&key_to_read(*bytes))
                    .await
                    .map_err(|it| (entry.line, it.into()))?;
                record(group, &[Kind::Read], due);
            }
            Work::Calls(steps) => {
                for (step, call) in steps.iter().enumerate() {
                    let (group, key) =
                        (call.clients.unwrap_or(group), idempotency_key(number, step));
                    let (caller, json) = self.call(call).numbered(&clients_of(group)[0], number);
                    let caller = caller.with_remedy(|field| {
                        format!(
                            "give its step `by`, `wrap = [{field:?}]`, `about` and `sealed_for`"
                        )
                    });
                    let written =
                        Written::Call { number, step, member: self.scenario.clients[group].member };
                    let called = write(
                        tally,
                        written,
                        caller.call_json_once(self.application(), &key, &json),
                    );
                    called.await.map_err(|it| (call.line, it.into()))?;
                    record(group, &[Kind::Write], due);
                    due = Instant::now();
                }
            }
        }
        Ok(())
    }

    fn application(&self) -> &str {
        self.scenario.application.as_ref().map_or("", |it| &it.name)
    }

    fn call(&self, CallStep { json, wrap, about, sealed_for, .. }: &CallStep) -> Call {
        let sealed_for = SealedFor {
            readers: sealed_for.iter().map(|it| self.scenario.members[*it].name.clone()).collect(),
        };
        let secrets = SecretFields {
            wrap: wrap.clone(),
            about: Some(about.clone()),
            sealed_for,
            ..SecretFields::default()
        };
        Call { application: self.application().to_owned(), json: json.clone(), secrets }
    }
}

/// Awaits a write, and tells the tally for how long.
async fn write<T, E>(
    tally: &RefCell<Tally>,
    written: Written,
    request: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    tally.borrow_mut().begin_write(Instant::now());
    let result = request.await;
    tally.borrow_mut().end_write(Instant::now(), result.is_ok().then_some(written));
    result
}

fn key_to_read(bytes: usize) -> Vec<u8> {
    format!("read/{bytes}").into_bytes()
}

fn idempotency_key(number: u64, step: usize) -> String {
    format!("{number}.{step}")
}

//! Golden scripts: commands and what replicas answer, in one reviewable text file.
//!
//! A line that starts with `> ` is a command; the lines below it are what happened. Messages wait
//! in order until a command delivers or drops them, so a script is one chosen schedule. STATUS and
//! the questions for own votes are delivered too, but not shown, unless `show` names them.
//!
//! | command                        | what it does                                               |
//! |--------------------------------|------------------------------------------------------------|
//! | `ask R client#number`          | hands a client's request to replica R                      |
//! | `ask all client#number`        | hands it to every replica                                  |
//! | `read R`                       | asks replica R from which height on a read may run         |
//! | `deliver`                      | delivers everything, and what follows from it              |
//! | `deliver NAME..`               | delivers waiting messages of these names only              |
//! | `drop NAME.. [from R] [to R]`  | drops waiting messages; NAME `*` stands for all            |
//! | `tick MS`                      | lets this much time pass, in steps, without deliveries      |
//! | `run MS`                       | lets this much time pass and delivers everything meanwhile  |
//! | `kill R`, `start R`            | stops a replica; starts it from its journal                |
//! | `state`                        | one line per replica                                       |
//! | `show NAME..`                  | shows these messages from now on; JOURNAL shows writes     |

use super::Ledger;
use super::driver::{Driver, Journal, journal_of};
use super::fixture::{EPOCH_MS, genesis, limits, request};
use super::start::{Start, Startable};
use conclave_consensus::host::{BackgroundTask, LedgerTask, ReplicaEvent, ReplicaOutput};
use conclave_engines::engine::{Engine, Input, Record, Reject, To};
use conclave_engines::pbft::Pbft;
use conclave_engines::raft::Raft;
use conclave_protocol::membership::Genesis;
use conclave_protocol::types::{ReadToken, ReplicaId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Display, Write as _};
use std::path::Path;
use std::sync::Arc;

/// An engine that scripts can be written for.
pub trait Scripted: Startable<Message: Display> {
    /// Messages that are not shown, unless a script asks for them.
    const QUIET: &'static [&'static str];

    /// A journal record in words, if scripts show it.
    fn describe(_record: &Record) -> Option<String> {
        None
    }
}

impl Scripted for Pbft {
    const QUIET: &'static [&'static str] = &["STATUS", "OWN-VOTES?", "OWN-VOTES", "FORWARD"];
}

impl Scripted for Raft {
    const QUIET: &'static [&'static str] = &["HEARTBEAT", "ALIVE", "FORWARD"];
}

struct Waiting<M> {
    from: u16,
    to: u16,
    name: String,
    message: M,
}

pub struct Script<E: Engine> {
    pub genesis: Arc<Genesis>,
    n: u16,
    pub now: u64,
    pub replicas: BTreeMap<u16, Driver<E>>,
    pub journals: BTreeMap<u16, Journal>,
    pub ledgers: BTreeMap<u16, Ledger>,
    waiting: Vec<Waiting<E::Message>>,
    shown: BTreeSet<String>,
    out: String,
}

/// Runs the script of this name and compares, or rewrites it when `UPDATE_GOLDEN` is set.
pub fn check<E: Scripted>(name: &str, n: u16) {
    check_with(name, n, Script::<E>::command);
}

/// As [`check`], with an interpreter that knows further commands.
pub fn check_with<E: Scripted>(
    name: &str,
    n: u16,
    mut interpret: impl FnMut(&mut Script<E>, &str) -> String,
) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    let text = std::fs::read_to_string(&path).expect("a golden script");
    let mut script = Script::<E>::new(n);
    let mut fresh = String::new();
    let mut commented = false;
    for line in text.lines().filter(|line| line.starts_with('#') || line.starts_with("> ")) {
        if !fresh.is_empty() && !commented {
            fresh.push('\n');
        }
        commented = line.starts_with('#');
        writeln!(fresh, "{line}").expect("a string");
        if let Some(command) = line.strip_prefix("> ") {
            fresh.push_str(&interpret(&mut script, command));
        }
    }
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return std::fs::write(&path, &fresh).expect("the golden script is writable");
    }
    assert!(text == fresh, "{name} differs; UPDATE_GOLDEN=1 rewrites it. It is now:\n{fresh}");
}

impl<E: Scripted> Script<E> {
    fn new(n: u16) -> Self {
        let genesis = Arc::new(genesis(n, limits()));
        let journal = journal_of(E::initial());
        let mut script = Self {
            n,
            now: 0,
            replicas: BTreeMap::new(),
            journals: (0..n).map(|id| (id, journal.clone())).collect(),
            ledgers: (0..n).map(|id| (id, Ledger::new(&genesis))).collect(),
            waiting: Vec::new(),
            shown: BTreeSet::new(),
            out: String::new(),
            genesis,
        };
        for id in 0..n {
            script.start(id);
        }
        script.tick(10);
        script.deliver(&[]);
        script.out.clear();
        script
    }

    /// Carries out a command, and returns what happened.
    pub fn command(&mut self, command: &str) -> String {
        let words: Vec<&str> = command.split_whitespace().collect();
        match words[..] {
            ["ask", replica, what] => {
                let (client, number) = what.split_once('#').expect("client#number");
                let client = client.parse().expect("a client");
                let number = number.parse().expect("a number");
                let request = request(&self.genesis.cluster(), client, number);
                for id in (0..self.n).filter(|id| replica == "all" || *id == parse(replica)) {
                    self.input(id, Input::Requests(vec![Arc::clone(&request)]));
                }
            }
            ["read", replica] => self.input(parse(replica), Input::Read(ReadToken(self.now))),
            ["deliver", ..] => self.deliver(&words[1..]),
            ["drop", ..] => self.drop(&words[1..]),
            ["tick", ms] => self.tick(ms.parse().expect("milliseconds")),
            ["run", ms] => {
                for _ in 0..ms.parse::<u64>().expect("milliseconds") / 10 {
                    self.tick(10);
                    self.deliver(&[]);
                }
            }
            ["kill", replica] => {
                let id = parse(replica);
                self.replicas.remove(&id);
                self.waiting.retain(|it| it.to != id);
            }
            ["start", replica] => self.start(parse(replica)),
            ["state"] => {
                for engine in self.replicas.values().map(Driver::engine) {
                    writeln!(self.out, "  {engine}").expect("a string");
                }
            }
            ["show", ..] => self.shown.extend(words[1..].iter().map(|it| (*it).to_owned())),
            _ => panic!("no such command: {command}"),
        }
        std::mem::take(&mut self.out)
    }

    /// Hands a replica a message as a frame. Returns what happened, or why the decoder refused it.
    pub fn receive(&mut self, from: u16, to: u16, message: &E::Message) -> String {
        if let Err(reason) = self.decode_and_handle(from, to, message) {
            self.say(&format!("r{to} refuses: {reason}"));
        }
        std::mem::take(&mut self.out)
    }

    /// The messages that were sent and not delivered, the oldest first.
    pub fn waiting(&self) -> impl DoubleEndedIterator<Item = &E::Message> {
        self.waiting.iter().map(|it| &it.message)
    }

    fn decode_and_handle(&mut self, from: u16, to: u16, sent: &E::Message) -> Result<(), Reject> {
        let Some(engine) = self.replicas.get(&to).map(Driver::engine) else { return Ok(()) };
        let from = ReplicaId(from);
        let message = E::decode(&engine.decode_context(), from, &E::encode(sent))?;
        self.input(to, Input::Message { from, message });
        Ok(())
    }

    fn start(&mut self, id: u16) {
        let recovered = E::start(Start {
            id: ReplicaId(id),
            genesis: Arc::clone(&self.genesis),
            journal: self.journals[&id].clone().into_iter().collect(),
            tip: self.ledgers[&id].tip(),
            seed: self.now,
            wall: Timestamp(EPOCH_MS + self.now),
        });
        self.replicas.insert(id, Driver::new(recovered));
        self.drive(id);
    }

    fn input(&mut self, id: u16, input: Input<E::Message>) {
        let Some(replica) = self.replicas.get_mut(&id) else { return };
        replica.push(input);
        self.drive(id);
    }

    /// Runs a replica until it has nothing left to do. Its journal writes take no time.
    #[allow(clippy::wildcard_enum_match_arm, reason = "a script shows only these outputs")]
    fn drive(&mut self, id: u16) {
        while let Some(replica) = self.replicas.get_mut(&id)
            && let Some(output) = replica.poll()
        {
            match output {
                ReplicaOutput::Write(write) => {
                    replica.host.handle(ReplicaEvent::Written(write.number));
                    let records: Vec<_> = write.records.iter().filter_map(E::describe).collect();
                    if self.shown.contains("JOURNAL") && !records.is_empty() {
                        self.say(&format!("r{id} syncs {}", records.join("; ")));
                    }
                    self.journals.get_mut(&id).expect("known").extend(journal_of(write.records));
                }
                ReplicaOutput::Send { to, message } => self.post(id, to, &message),
                ReplicaOutput::Ledger(LedgerTask::Commit(committed)) => {
                    let requests = committed.batch.requests.len();
                    let sequence = committed.sequence;
                    let ledger = self.ledgers.get_mut(&id).expect("known");
                    replica.push(match ledger.execute(&committed) {
                        Some(checkpointed) => Input::Checkpointed(checkpointed),
                        None => Input::Executed(sequence),
                    });
                    self.say(&format!("r{id} executes n{sequence} requests={requests}"));
                }
                ReplicaOutput::Ledger(LedgerTask::Stable(certificate)) => {
                    let height = certificate.checkpoint.height;
                    self.say(&format!("r{id} stable n{height}"));
                    self.ledgers.get_mut(&id).expect("known").on_stable(&certificate);
                }
                ReplicaOutput::Ledger(LedgerTask::ReadFrom(_, Some(height))) => {
                    self.say(&format!("r{id} reads from n{height} on"));
                }
                ReplicaOutput::Ledger(LedgerTask::ReadFrom(_, None)) => {
                    self.say(&format!("r{id} refuses the read"));
                }
                ReplicaOutput::Background(BackgroundTask::Supply { to, after }) => {
                    let blocks = self.ledgers[&id].blocks.range(after.next()..).take(64);
                    let run: Vec<_> = blocks.map(|(_, (_, it))| E::decided(it.clone())).collect();
                    for message in run {
                        self.post(id, To::One(to), &message);
                    }
                }
                ReplicaOutput::Halted { reason } => self.say(&format!("r{id} HALTS: {reason}")),
                ReplicaOutput::Background(BackgroundTask::Evidence(it)) => {
                    self.say(&format!("r{id} accuses r{}", it.culprit))
                }
                ReplicaOutput::RolledBack { reason } => {
                    self.say(&format!("r{id} rolled back: {reason}"))
                }
                ReplicaOutput::Check(batch) => {
                    let valid = replica.engine().decode_context().check(&batch);
                    replica.push(Input::Checked { batch: batch.digest(), valid });
                    self.say(&format!("r{id} checks {} requests: {valid}", batch.requests.len()));
                }
                _ => {}
            }
        }
    }

    fn say(&mut self, line: &str) {
        writeln!(self.out, "  {line}").expect("a string");
    }

    fn post(&mut self, from: u16, to: To, message: &E::Message) {
        let name = message.to_string();
        let name = name.split_whitespace().next().unwrap_or_default().to_owned();
        let targets: Vec<u16> = match to {
            To::One(id) => vec![id.0],
            To::Others => (0..self.n).filter(|id| *id != from).collect(),
        };
        if self.visible(&name) {
            let to = match to {
                To::One(id) => format!("r{id}"),
                To::Others => "all".to_owned(),
            };
            self.say(&format!("r{from} -> {to}: {message}"));
        }
        for to in targets {
            let message = message.clone();
            self.waiting.push(Waiting { from, to, name: name.clone(), message });
        }
    }

    fn visible(&self, name: &str) -> bool {
        !E::QUIET.contains(&name) || self.shown.contains(name)
    }

    /// Delivers waiting messages in order. Without names it goes on until none is left; with names it delivers only
    /// those that wait at the start.
    fn deliver(&mut self, names: &[&str]) {
        let mut round = 0;
        loop {
            let (due, kept): (Vec<_>, Vec<_>) = std::mem::take(&mut self.waiting)
                .into_iter()
                .partition(|it| names.is_empty() || names.contains(&it.name.as_str()));
            self.waiting = kept;
            if due.is_empty() {
                return;
            }
            round += 1;
            assert!(round < 1_000, "messages without end");
            for Waiting { from, to, message, .. } in due {
                // Late votes are refused in every run.
                let _ = self.decode_and_handle(from, to, &message);
            }
            if !names.is_empty() {
                return;
            }
        }
    }

    fn drop(&mut self, words: &[&str]) {
        let mut names = Vec::new();
        let (mut from, mut to) = (None, None);
        let mut words = words.iter();
        while let Some(word) = words.next() {
            match *word {
                "from" => from = words.next().map(|it| parse(it)),
                "to" => to = words.next().map(|it| parse(it)),
                name => names.push(name),
            }
        }
        let before = self.waiting.len();
        self.waiting.retain(|it| {
            let named = names.contains(&"*") || names.contains(&it.name.as_str());
            !(named && from.is_none_or(|id| id == it.from) && to.is_none_or(|id| id == it.to))
        });
        let dropped = before - self.waiting.len();
        self.say(&format!("{dropped} dropped"));
    }

    fn tick(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            self.now += 10;
            for id in self.replicas.keys().copied().collect::<Vec<_>>() {
                let wall = Timestamp(EPOCH_MS + self.now);
                self.input(id, Input::Tick { monotonic_ms: self.now, wall });
            }
        }
    }
}

/// The id in a word such as `r2`.
pub fn parse(replica: &str) -> u16 {
    replica.trim_start_matches('r').parse().expect("a replica")
}

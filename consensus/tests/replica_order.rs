//! Tests of which effects wait for the disk: the gate and its host, with an engine that emits the effects it is told
//! to.

use crate::common::driver::Gated;
use conclave_consensus::host::{ReplicaEvent, ReplicaHost, ReplicaOutput};
use conclave_engines::durability_gate::WriteNumber;
use conclave_engines::engine::{
    After, DecodeContext, Effect, Engine, Input, JournalKey, Record, Reject, To,
};
use conclave_protocol::decision::Committed;
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::membership::Membership;
use conclave_protocol::message::Batch;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, Timestamp};
use std::fmt;
use std::sync::Arc;

/// A message is the list of effects that handling it yields.
#[derive(Clone, Debug)]
enum Said {
    Persist(u8),
    Lazy(u8),
    Send(u8),
    /// A Send that waits for the first so many Persists only.
    Early(u8, u64),
    Commit(u64),
    /// A Commit that waits for the first so many Persists only.
    EarlyCommit(u64, u64),
    Halt,
}

#[derive(Clone, Debug)]
struct Script(Vec<Said>);

struct Puppet;

impl fmt::Display for Puppet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "puppet")
    }
}

fn send(name: u8, after: After) -> Effect<Script> {
    Effect::Send { to: To::Others, message: Script(vec![Said::Send(name)]), after }
}

fn commit(n: u64, after: After) -> Effect<Script> {
    let committed = Committed {
        sequence: Sequence(n),
        epoch: Epoch(0),
        batch: Arc::new(Batch::null()),
        proof: Vec::new(),
    };
    Effect::Commit { committed, after }
}

fn record(name: u8, lazy: bool) -> Record {
    Record { key: JournalKey::Named(name), bytes: vec![name], lazy }
}

impl Engine for Puppet {
    type Message = Script;
    type Progress = ();

    fn handle(&mut self, input: Input<Script>) -> Vec<Effect<Script>> {
        let Input::Message { message: Script(said), .. } = input else { return Vec::new() };
        said.into_iter()
            .map(|s| match s {
                Said::Persist(name) => Effect::Persist(record(name, false)),
                Said::Lazy(name) => Effect::Persist(record(name, true)),
                Said::Send(name) => send(name, After::All),
                Said::Early(name, count) => send(name, After::Persists(count)),
                Said::Commit(n) => commit(n, After::All),
                Said::EarlyCommit(n, count) => commit(n, After::Persists(count)),
                Said::Halt => Effect::Halt { reason: "told to".to_owned() },
            })
            .collect()
    }

    fn decode(_: &DecodeContext<()>, _: ReplicaId, _: &[u8]) -> Result<Script, Reject> {
        Err(Reject::Malformed("a puppet hears nothing"))
    }

    fn encode(_: &Script) -> Vec<u8> {
        Vec::new()
    }

    fn bulky(_: &Script) -> bool {
        false
    }

    fn decided(_: Committed) -> Script {
        Script(Vec::new())
    }

    fn membership(&self) -> Arc<Membership> {
        Arc::new(Membership { epoch: Epoch(0), first: 0, members: Vec::new() })
    }

    fn status(&self) -> EngineStatus {
        EngineStatus {
            epoch: Epoch(0),
            view: 0,
            role: "puppet".into(),
            primary: None,
            normal: true,
            decided: Sequence(0),
            stable: Sequence(0),
            proven: Sequence(0),
            pending: 0,
            view_changes: 0,
            suspicion: None,
        }
    }

    fn decode_context(&self) -> DecodeContext<()> {
        DecodeContext {
            cluster: conclave_crypto::digest::Digest::ZERO,
            membership: self.membership(),
            verifier: Arc::default(),
            limits: Arc::default(),
            me: ReplicaId(0),
            clients: Arc::default(),
            full: Arc::default(),
            progress: (),
        }
    }

    fn shutdown(&mut self) -> Vec<Record> {
        vec![record(99, false)]
    }
}

fn say(said: Vec<Said>) -> Input<Script> {
    Input::Message { from: ReplicaId(1), message: Script(said) }
}

fn names(effects: &[Effect<Script>]) -> Vec<String> {
    let name = |effect: &Effect<Script>| {
        if let Effect::Send { message: Script(said), .. } = effect
            && let Some(Said::Send(name) | Said::Early(name, _)) = said.first()
        {
            format!("send {name}")
        } else if let Effect::Commit { committed, .. } = effect {
            format!("commit {}", committed.sequence)
        } else {
            format!("{effect:?}")
        }
    };
    effects.iter().map(name).collect()
}

fn slots(records: &[Record]) -> Vec<u8> {
    records.iter().map(|r| r.bytes[0]).collect()
}

#[test]
fn a_send_waits_for_the_persists_before_it_and_for_none_after_it() {
    let mut replica = Gated::new(Puppet);
    let step = replica.step([say(vec![Said::Send(1), Said::Persist(1), Said::Send(2)])]);
    assert_eq!(names(&step.ready), ["send 1"]);
    let write = step.write.expect("a record asks for a write");
    assert_eq!(write.number, WriteNumber(1));
    assert_eq!(names(&replica.written(WriteNumber(1))), ["send 2"]);
}

#[test]
fn an_early_send_waits_for_the_persists_it_names_and_overtakes_what_waits_for_more() {
    let mut replica = Gated::new(Puppet);
    let _ = replica.step([say(vec![Said::Persist(1), Said::Send(1), Said::Early(2, 1)])]);
    let step = replica.step([say(vec![Said::Early(3, 0), Said::Persist(2), Said::Early(4, 2)])]);
    assert_eq!(names(&step.ready), ["send 3"], "it waits for nothing");
    assert_eq!(replica.gate.waiting(), 3);
    assert_eq!(names(&replica.written(WriteNumber(1))), ["send 2", "send 1"]);
    let step = replica.step([say(vec![Said::Early(5, 1), Said::Send(6)])]);
    assert_eq!(names(&step.ready), ["send 5"], "the first write is durable");
    assert_eq!(names(&replica.written(WriteNumber(2))), ["send 4", "send 6"]);
}

#[test]
fn commits_that_name_their_records_keep_their_order_and_overtake_later_records() {
    let mut replica = Gated::new(Puppet);
    let _ = replica.step([say(vec![Said::Persist(1), Said::Persist(2)])]);
    let step = replica.step([say(vec![Said::Persist(3), Said::EarlyCommit(1, 2)])]);
    assert!(step.ready.is_empty());
    let step = replica.step([say(vec![Said::EarlyCommit(2, 2), Said::EarlyCommit(3, 3)])]);
    assert!(step.ready.is_empty());
    assert_eq!(names(&replica.written(WriteNumber(1))), ["commit 1", "commit 2"]);
    assert_eq!(names(&replica.written(WriteNumber(2))), ["commit 3"]);
}

#[test]
fn effects_keep_their_order_across_steps_and_writes() {
    let mut replica = Gated::new(Puppet);
    let first = replica.step([say(vec![Said::Persist(1), Said::Send(1)])]);
    let second =
        replica.step([say(vec![Said::Send(2)]), say(vec![Said::Persist(2), Said::Commit(3)])]);
    assert!(first.ready.is_empty() && second.ready.is_empty());
    assert_eq!(names(&replica.written(WriteNumber(1))), ["send 1", "send 2"]);
    assert_eq!(replica.gate.waiting(), 1);
    assert_eq!(names(&replica.written(WriteNumber(2))), ["commit 3"]);
}

#[test]
fn a_report_of_a_later_write_covers_the_earlier_ones() {
    let mut replica = Gated::new(Puppet);
    for name in 1..=3 {
        let _ = replica.step([say(vec![Said::Persist(name), Said::Send(name)])]);
    }
    assert_eq!(names(&replica.written(WriteNumber(3))), ["send 1", "send 2", "send 3"]);
    assert!(replica.written(WriteNumber(2)).is_empty());
}

#[test]
fn a_lazy_record_holds_nothing_back_and_rides_on_the_next_write() {
    let mut replica = Gated::new(Puppet);
    let step = replica.step([say(vec![Said::Commit(1), Said::Lazy(7), Said::Send(1)])]);
    assert_eq!(names(&step.ready), ["commit 1", "send 1"]);
    assert!(step.write.is_none());
    let step = replica.step([say(vec![Said::Persist(8)])]);
    assert_eq!(slots(&step.write.expect("a record asks for a write").records), [7, 8]);
}

#[test]
fn lazy_records_cannot_gather_without_bound() {
    let mut replica = Gated::new(Puppet);
    let mut written = 0;
    for _ in 0..5000 {
        if let Some(write) = replica.step([say(vec![Said::Lazy(1)])]).write {
            written += write.records.len();
        }
    }
    assert!(written >= 4000, "only {written} of 5000 lazy records left");
}

#[test]
fn the_last_write_of_a_clean_stop_holds_lazy_records_and_the_engines_last_ones() {
    let mut replica = Gated::new(Puppet);
    let _ = replica.step([say(vec![Said::Lazy(7)])]);
    let write = replica.gate.last_write(replica.engine.shutdown());
    assert_eq!(slots(&write.expect("the engine has a last record").records), [7, 99]);
}

#[test]
#[should_panic(expected = "never issued")]
fn a_report_of_a_write_that_was_never_issued_panics() {
    let mut replica = Gated::new(Puppet);
    let _ = replica.written(WriteNumber(1));
}

/// Gives the host a message with these effects, and returns the names of its outputs.
fn outputs(host: &mut ReplicaHost<Puppet>, said: Vec<Said>) -> Vec<String> {
    host.handle(ReplicaEvent::Input(say(said)));
    host.step(None::<fn() -> (u64, Timestamp)>);
    let name = |output| {
        if let ReplicaOutput::Write(write) = output {
            format!("write {:?}", slots(&write.records))
        } else if let ReplicaOutput::Send { message: Script(said), .. } = output {
            format!("{said:?}")
        } else {
            format!("{output:?}")
        }
    };
    std::iter::from_fn(|| host.poll()).map(name).collect()
}

#[test]
fn a_halted_replica_sends_and_writes_nothing() {
    let mut host = ReplicaHost::new(Puppet, Vec::new());
    let said = vec![Said::Send(1), Said::Persist(7)];
    assert_eq!(outputs(&mut host, said), ["write [7]", "[Send(1)]"], "the disk is the slower one");
    host.handle(ReplicaEvent::Written(WriteNumber(1)));
    let said = vec![Said::Send(2), Said::Halt, Said::Send(3)];
    assert_eq!(outputs(&mut host, said), ["[Send(2)]", "Halted { reason: \"told to\" }"]);
    assert!(outputs(&mut host, vec![Said::Send(4), Said::Persist(8)]).is_empty());
    assert!(host.last_write().is_none(), "a halted engine has no last record");
    host.handle(ReplicaEvent::Stop { clean: false });
    assert_eq!(host.stop(), Some(false));
}

#[test]
fn a_ledger_that_halts_ends_the_replica_with_its_reason() {
    let mut host = ReplicaHost::new(Puppet, Vec::new());
    host.handle(ReplicaEvent::Halt("first".to_owned()));
    host.handle(ReplicaEvent::Halt("second".to_owned()));
    assert!(matches!(host.poll(), Some(ReplicaOutput::Halted { reason }) if reason == "first"));
    assert!(host.poll().is_none());
}

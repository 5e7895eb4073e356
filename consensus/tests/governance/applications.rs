//! The rules of applications, each with the sequence that would break it.

use super::*;
use conclave_application::{Application, Applications, Caller, Refused, State, fuel};
use conclave_consensus::host::{LedgerHost, LedgerNews, LedgerOutput, LedgerTask};
use conclave_consensus::server::read_parts::PartialReply;
use conclave_ledger::kv::lease_records::Record;
use conclave_ledger::storage::{Durability, Storage, TableReader, WriteBatch};
use conclave_protocol::applications::{self, Answer, Deploy, Failure, RequestKind, Version};
use conclave_protocol::fixture::{ADMIN, READER, WRITER};
use conclave_protocol::frames::read_batch::ReadBatch;
use conclave_protocol::governance::Closing;
use conclave_protocol::key_changes::{KeyChange, changes};
use conclave_protocol::kv::call::{
    self, Call, Delete, KeyRange, LeaseCall, LeaseId, Put, PutLease,
};
use conclave_protocol::kv::limits::ANSWER_BYTES_MAX;
use conclave_protocol::kv::{self, Row, Transaction};
use conclave_protocol::outcome::{ReadOutcome, Refusal};
use conclave_protocol::table::Table;
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;

mod builds;
mod idempotency;
mod modules;
mod version_4;

/// Runs the steps that it is given, and replies with the keys that it listed.
struct Script<const VERSION: u32>;

#[derive(Serialize, Deserialize)]
enum Step {
    Put(String, u64),
    Delete(String),
    /// Lists a range without an end.
    List,
    /// Reads a key and ignores an error.
    Peek(String),
    Burn(u64),
    NeedOrganization(String),
    Refuse,
    Panic,
}

impl<const VERSION: u32> Application for Script<VERSION> {
    const NAME: &str = "script";
    const VERSION: u32 = VERSION;
    type Setup = Vec<Step>;
    type Call = Vec<Step>;
    /// The fuel to burn before the keys are listed.
    type Query = u64;
    type Reply = Vec<String>;

    fn deploy(
        state: &mut State<'_>,
        previous: Option<u32>,
        steps: Vec<Step>,
    ) -> Result<(), Refused> {
        previous.map_or(Ok(()), |previous| state.put("previous", &previous))?;
        Self::call(state, &Caller::of(""), steps).map(drop)
    }

    fn call(state: &mut State<'_>, _: &Caller, steps: Vec<Step>) -> Result<Vec<String>, Refused> {
        let mut listed = Vec::new();
        for step in steps {
            match step {
                Step::Put(key, value) => state.put(&key, &value)?,
                Step::Delete(key) => state.delete(key)?,
                Step::List => listed = Self::query(state, 0)?,
                Step::Peek(key) => _ = state.get_bytes(key.as_bytes()),
                Step::Burn(fuel) => state.burn(fuel)?,
                Step::NeedOrganization(name) if state.is_organization(&name) => {}
                Step::NeedOrganization(_) | Step::Refuse => return Err("no".into()),
                Step::Panic => panic!("as asked"),
            }
        }
        Ok(listed)
    }

    fn query(state: &State<'_>, fuel: u64) -> Result<Vec<String>, Refused> {
        state.burn(fuel)?;
        Ok(state.range::<u64>("", None, 9)?.into_iter().map(|(key, _)| key).collect())
    }

    fn check(state: &State<'_>) -> Result<(), Refused> {
        state.get_bytes(b"forbidden")?.map_or(Ok(()), |_| Err("it has that key".into()))
    }
}

impl Consortium {
    /// A cluster whose program has two versions of the script, neither of which is deployed.
    fn with_code() -> Self {
        let mut cluster = Self::new();
        cluster.restart(conclave_application::applications![Script<1>, Script<2>]);
        cluster
    }

    /// A cluster with the script under `w/app/`, within the prefixes of its admin and its writer.
    fn deployed() -> Self {
        let mut cluster = Self::with_code();
        assert!(cluster.deploy(deployment(1, "[]")).reply.is_ok());
        cluster
    }

    fn restart(&mut self, applications: Applications) {
        self.ledger = open(&self.storage, &self.genesis).with_applications(applications);
    }

    /// Proposes a deployment, and lets all but the last voter approve it.
    fn nearly_deploy(&mut self, deploy: Deploy) -> Operation {
        let approval = Operation::Approve(self.propose(Motion::Deploy(deploy)));
        for voter in [1, 2] {
            assert!(matches!(self.send(OWNER + voter, &approval), Reply::Voted { .. }));
        }
        approval
    }

    fn deploy(&mut self, deploy: Deploy) -> Answer {
        let approval = self.nearly_deploy(deploy);
        answer_of(self.send(OWNER + 3, &approval))
    }

    fn result(&mut self, seed: u8, operations: Vec<u8>) -> Vec<u8> {
        let outcome = self.submit(seed, operations);
        let Outcome::Executed(result) = outcome else { panic!("{outcome:?}") };
        result
    }

    fn call(&mut self, seed: u8, json: &str) -> Result<String, Failure> {
        Answer::decode(&self.result(seed, request(RequestKind::Call, json))).unwrap().reply
    }

    fn call_store(&mut self, call: impl Into<Call>) -> Result<call::Reply, call::CallError> {
        call::Reply::decode(&self.result(ADMIN, call.into().encode())).unwrap()
    }

    fn keys(&self) -> Vec<String> {
        let rows = self.storage.scan(Table::Store, b"", None, 99).unwrap();
        rows.into_iter().map(|(key, _)| String::from_utf8(key).unwrap()).collect()
    }

    fn version(&self) -> Option<u32> {
        self.ledger.registry().deployments().0.get("script")?.version
    }
}

fn deployment(version: u32, setup: &str) -> Deploy {
    let (application, prefix) = ("script".to_owned(), "w/app/".to_owned());
    Deploy { application, version, prefix, setup: setup.to_owned(), without: Vec::new() }
}

fn reservation(application: &str, prefix: &str) -> Motion {
    Motion::ReservePrefix { application: application.to_owned(), prefix: prefix.to_owned() }
}

fn request(kind: RequestKind, json: &str) -> Vec<u8> {
    applications::Request { kind, application: "script", json }.encode()
}

fn answer_of(reply: Reply) -> Answer {
    let Reply::Deployed { answer, .. } = reply else { panic!("{reply:?}") };
    answer
}

#[test]
fn before_the_switch_a_call_is_a_malformed_transaction() {
    let mut cluster = Consortium::unswitched(genesis());
    let refusal = cluster.result(ADMIN, vec![0xFF; 3]);
    assert_eq!(cluster.result(ADMIN, request(RequestKind::Call, "[]")), refusal);
}

#[test]
fn a_result_lists_the_writes_which_take_one_revision() {
    let mut cluster = Consortium::with_code();
    let deployed = cluster.deploy(deployment(1, r#"[{"Put":["a",1]},{"Put":["b",1]}]"#));
    assert_eq!(deployed.writes.len(), 2);
    let before = cluster.ledger.revisions().unwrap().current;
    let steps =
        r#"[{"Put":["a",2]},{"Put":["a",3]},{"Delete":"b"},{"Put":["c",1]},{"Delete":"c"}]"#;
    let call = cluster.request(WRITER, request(RequestKind::Call, steps));
    let executed = cluster.block(None, vec![call.clone()]);
    let put = KeyChange::Put { version: 2, value: b"3".to_vec() };
    let expected = [(b"w/app/a".to_vec(), put), (b"w/app/b".to_vec(), KeyChange::Delete)];
    assert_eq!(changes(&call, &executed.results[0].outcome), expected);
    assert_eq!(executed.changes.unwrap().changes().len(), 2, "watches get them");
    let row = cluster.storage.get(Table::Store, b"w/app/a").unwrap().unwrap();
    assert_eq!(Row::parse(&row).unwrap().mod_revision, before.next());
    let again = outcomes(&cluster.block(None, vec![call]));
    assert!(matches!(again[0], Outcome::Duplicate { .. }));
}

#[test]
fn a_broken_invariant_is_named_with_its_application() {
    let mut cluster = Consortium::deployed();
    assert_eq!(cluster.ledger.broken_invariant().unwrap(), None);
    cluster.call(WRITER, r#"[{"Put":["forbidden",1]}]"#).unwrap();
    let broken = cluster.ledger.broken_invariant().unwrap().unwrap();
    assert!(broken.starts_with("script: ") && broken.contains("it has that key"), "{broken}");
}

#[test]
fn a_call_that_fails_changes_nothing() {
    let mut cluster = Consortium::deployed();
    let before = cluster.ledger.revisions();
    for (seed, last, failure) in [
        (ADMIN, r#""Refuse""#, Failure::Refused("no".to_owned())),
        (ADMIN, r#""Panic""#, Failure::Panicked),
        (ADMIN, r#"{"Burn":10000000}"#, Failure::OutOfFuel),
        (ADMIN, "{", Failure::Malformed),
        (READER, r#""List""#, Failure::Reader),
    ] {
        assert_eq!(cluster.call(seed, &format!(r#"[{{"Put":["a",1]}},{last}]"#)), Err(failure));
    }
    let unknown =
        applications::Request { kind: RequestKind::Call, application: "other", json: "[]" };
    let answer = Answer::decode(&cluster.result(ADMIN, unknown.encode()));
    assert_eq!(answer, Some(Failure::Unknown.into()));
    assert_eq!((cluster.keys(), cluster.ledger.revisions()), (Vec::new(), before));
}

#[test]
fn a_range_without_an_end_stops_at_the_end_of_the_prefix() {
    let mut cluster = Consortium::deployed();
    for key in ["w/app", "w/app0", "x"] {
        cluster.call_store(Put::new(key, "1")).unwrap();
    }
    assert_eq!(cluster.call(ADMIN, r#"[{"Put":["a",1]},"List"]"#).unwrap(), r#"["a"]"#);
}

#[test]
fn no_request_of_the_store_writes_under_the_prefix() {
    let mut cluster = Consortium::deployed();
    cluster.call(ADMIN, r#"[{"Put":["a",1]}]"#).unwrap();
    let unreached =
        Transaction { otherwise: Transaction::delete("w/app/a").then, ..Transaction::default() };
    for (seed, transaction) in [(WRITER, Transaction::put("w/app/b", "9")), (ADMIN, unreached)] {
        let result = cluster.result(seed, transaction.encode());
        assert_eq!(result, wire::encode(&kv::Answer::Refused(Refusal::Prefix)));
    }
    let then = vec![Put::new("w/app/b", "9").into()];
    let calls: [Call; 4] = [
        Put::new("w/app/a", "9").into(),
        Delete::new(KeyRange::key("w/app/a")).into(),
        Delete::new(KeyRange::prefix("w/")).into(),
        call::Txn { compares: Vec::new(), then, otherwise: Vec::new() }.into(),
    ];
    for call in calls {
        assert_eq!(cluster.call_store(call), Err(Refusal::Prefix.into()));
    }
    let below = KeyRange { from: b"w/".to_vec(), to: Some(b"w/app/".to_vec()) };
    cluster.call_store(Delete::new(below)).unwrap();
    assert_eq!(cluster.keys(), ["w/app/a"]);
}

#[test]
fn a_lease_that_ends_leaves_the_keys_of_an_application() {
    let (mut cluster, lease) = (Consortium::with_code(), LeaseId(1));
    let lease_keys = |cluster: &mut Consortium, keys: &[&str]| {
        cluster.call_store(Call::Lease(LeaseCall::Grant { lease: Some(lease), ttl_s: 9 })).unwrap();
        for key in keys {
            cluster
                .call_store(Put { lease: PutLease::Attach(lease), ..Put::new(*key, "1") })
                .unwrap();
        }
    };
    lease_keys(&mut cluster, &["w/app/a", "x"]);
    cluster.pass(reservation("script", "w/app/"));
    cluster.call_store(Call::Lease(LeaseCall::Revoke(lease))).unwrap();
    assert_eq!(cluster.keys(), ["w/app/a"]);
    // The row still names the lease, whose id is given out again.
    lease_keys(&mut cluster, &["y"]);
    cluster.deploy(deployment(1, r#"[{"Put":["a",2]}]"#)).reply.unwrap();
    assert_eq!(Record::read(&*cluster.storage, lease).unwrap().unwrap().keys, 1);
}

#[test]
fn a_prefix_with_keys_has_to_be_reserved_first() {
    let mut cluster = Consortium::with_code();
    let approval = cluster.nearly_deploy(deployment(1, "[]"));
    cluster.call_store(Put::new("w/app/mine", "1000")).unwrap();
    assert_eq!(answer_of(cluster.send(OWNER + 3, &approval)), Failure::PrefixHasKeys.into());
    assert_eq!(cluster.denial(OWNER + 3, &approval), Denial::Closed(Closing::Failed));
    let again = proposal(Motion::Deploy(deployment(1, "[]")));
    assert_eq!(cluster.denial(OWNER, &again), Denial::PrefixHasKeys);
    cluster.pass(reservation("script", "w/app/"));
    assert!(cluster.call_store(Put::new("w/app/more", "1")).is_err());
    assert_eq!(cluster.call(ADMIN, "[]"), Err(Failure::Unknown));
    cluster.deploy(deployment(1, "[]")).reply.unwrap();
    assert_eq!(cluster.call(ADMIN, r#"["List"]"#).unwrap(), r#"["mine"]"#);
}

#[test]
fn a_motion_that_does_not_fit_the_applications_is_denied() {
    let mut cluster = Consortium::deployed();
    let upgrade = || deployment(2, "[]");
    for (motion, denial) in [
        (reservation("other", "w/"), Denial::ApplicationPrefix),
        (reservation("other", "w/app/inner/"), Denial::ApplicationPrefix),
        (reservation("other", "other"), Denial::ApplicationPrefix),
        (reservation("Other", "other/"), Denial::ApplicationName),
        (reservation("script", "w/app/"), Denial::NoChange),
        (Motion::Deploy(deployment(1, "[]")), Denial::VersionInForce(1)),
        (Motion::Deploy(deployment(2, &" ".repeat(9_000))), Denial::SetupTooLarge),
        (
            Motion::Deploy(Deploy { prefix: "new/".into(), ..upgrade() }),
            Denial::OtherPrefix("w/app/".into()),
        ),
        (
            Motion::Deploy(Deploy { without: vec![ReplicaId(9)], ..upgrade() }),
            Denial::NotVoter(ReplicaId(9)),
        ),
        (
            Motion::Suspend { application: "other".into(), suspended: true },
            Denial::UnknownApplication,
        ),
    ] {
        assert_eq!(cluster.denial(OWNER, &proposal(motion)), denial);
    }
}

#[test]
fn a_deployment_needs_all_voters_or_a_quorum_that_names_the_others() {
    let mut cluster = Consortium::with_code();
    let approval = cluster.nearly_deploy(deployment(1, "[]"));
    assert_eq!(cluster.version(), None, "three of four are a quorum");
    assert_eq!(cluster.denial(OWNER + 2, &approval), Denial::VotedTwice);
    let without = (1..4).map(ReplicaId).collect();
    let second = cluster.propose(Motion::Deploy(Deploy { without, ..deployment(1, "[]") }));
    let reply = cluster.send(OWNER + 1, &Operation::Approve(second));
    assert_eq!(reply, Reply::Voted { proposal: second, votes: 2, quorum: 3 });
    answer_of(cluster.send(OWNER + 2, &Operation::Approve(second))).reply.unwrap();
    assert_eq!(cluster.version(), Some(1));
    assert_eq!(cluster.denial(OWNER + 3, &approval), Denial::Closed(Closing::Void));
}

#[test]
fn an_upgrade_fails_with_its_deploy_and_a_suspension_outlasts_it() {
    let mut cluster = Consortium::deployed();
    let suspension = |suspended| Motion::Suspend { application: "script".into(), suspended };
    assert_eq!(cluster.deploy(deployment(2, r#"["Panic"]"#)), Failure::Panicked.into());
    assert_eq!((cluster.version(), cluster.keys()), (Some(1), Vec::new()));
    cluster.pass(suspension(true));
    cluster.deploy(deployment(2, "[]")).reply.unwrap();
    assert_eq!(cluster.call(ADMIN, "[]"), Err(Failure::Suspended));
    assert!(cluster.call_store(Put::new("w/app/a", "1")).is_err());
    cluster.pass(suspension(false));
    assert_eq!(cluster.call(ADMIN, r#"["List"]"#).unwrap(), r#"["previous"]"#);
    assert_eq!(cluster.version(), Some(2));
}

#[test]
fn the_clients_of_an_organization_share_its_fuel_in_a_block() {
    let mut cluster = Consortium::deployed();
    let (name, prefixes) = (organization(1), Some(vec![b"o/".to_vec()]));
    cluster.pass(Motion::SetOrganization { name, prefixes, quota: None, owner: None });
    let (role, prefix) = (conclave_protocol::membership::Role::Writer, b"o/".to_vec());
    let addition = Operation::AddClient { join: join(110, 1), role, prefix };
    assert_eq!(cluster.send(OWNER + 1, &addition), Reply::Done);
    let endless = request(RequestKind::Call, &format!(r#"[{{"Burn":{}}}]"#, u64::MAX));
    let senders = [ADMIN, WRITER, ADMIN, WRITER, ADMIN, 110];
    let block = senders.map(|seed| cluster.request(seed, endless.clone()));
    let is_busy = |it: &Outcome| *it == Outcome::Executed(Answer::from(Failure::Busy).encode());
    let busy = Vec::from_iter(outcomes(&cluster.block(None, block.into())).iter().map(is_busy));
    assert_eq!(busy, [false, false, false, false, true, false]);
    assert!(cluster.call(ADMIN, "[]").is_ok(), "the next block has new fuel");
}

#[test]
fn before_version_4_the_fuel_of_a_call_keeps_its_answer_below_the_cap() {
    let writes = fuel::CALL_MAX / fuel::WRITE;
    let envelope = (conclave_protocol::governance::TEXT_BYTES_MAX + 32) as u64;
    assert!(fuel::CALL_MAX / fuel::BYTE + writes * envelope < ANSWER_BYTES_MAX as u64);
}

#[test]
fn a_storage_error_stops_the_replica_even_if_the_application_ignores_it() {
    let mut cluster = Consortium::deployed();
    let call = cluster.request(ADMIN, request(RequestKind::Call, r#"[{"Peek":"a"}]"#));
    let mut damage = WriteBatch::default();
    damage.put(Table::Store, *b"w/app/a", [1]);
    cluster.storage.write(damage, Durability::Buffered).unwrap();
    assert!(cluster.ledger.execute(cluster.committed(None, vec![call])).is_err());
}

#[test]
fn a_replica_without_the_code_stops_before_the_block_that_deploys_it() {
    let mut cluster = Consortium::new();
    let approval = cluster.nearly_deploy(deployment(1, "[]"));
    let last = cluster.request(OWNER + 3, approval.encode());
    let (height, state) = (cluster.ledger.height(), cluster.state().clone());
    assert!(cluster.ledger.execute(cluster.committed(None, vec![last.clone()])).unwrap().is_none());
    let lacking = Version { application: "script".into(), number: 1 };
    assert_eq!(cluster.ledger.lacking(), Some(&lacking));
    assert_eq!((cluster.ledger.height(), cluster.state()), (height, &state));
    cluster.restart(conclave_application::applications![Script<1>]);
    cluster.block(None, vec![last]);
    assert_eq!(cluster.version(), Some(1));
}

#[test]
fn a_replica_without_the_version_in_force_halts_and_answers_no_query() {
    let mut cluster = Consortium::deployed();
    cluster.restart(conclave_application::applications![Script<2>]);
    let found = cluster.ledger.read(&key(READER).public(), &request(RequestKind::Query, "0"));
    assert_eq!(found.unwrap(), ReadOutcome::Elsewhere { leader: None });
    let next = cluster.committed(None, Vec::new());
    let expected = format!("block {} needs version 1 of the application script", next.sequence);
    let reads = Arc::new(conclave_consensus::server::reads::Reads::<u8>::new(0));
    let mut host = LedgerHost::new(cluster.ledger, reads);
    host.handle(LedgerTask::Commit(Box::new(next))).unwrap();
    let output = host.poll().unwrap();
    let Some(LedgerOutput::News(LedgerNews::Halted(reason))) = output else { panic!("{output:?}") };
    assert!(reason.starts_with(&expected), "{reason}");
}

#[test]
fn a_query_has_one_answer_ordered_or_not_and_a_call_is_never_a_read() {
    let mut cluster = Consortium::deployed();
    cluster.call(ADMIN, r#"[{"Put":["a",1]}]"#).unwrap();
    let (reader, query) = (key(READER).public(), request(RequestKind::Query, "0"));
    let ReadOutcome::State(state) = cluster.ledger.read(&reader, &query).unwrap() else { panic!() };
    assert_eq!(Answer::decode(&state.answer).unwrap().reply.unwrap(), r#"["a"]"#);
    assert_eq!(cluster.result(READER, query), state.answer);
    let call = cluster.ledger.read(&key(ADMIN).public(), &request(RequestKind::Call, "[]"));
    assert_eq!(call.unwrap(), ReadOutcome::NotReadOnly);
}

#[test]
fn a_batch_of_long_queries_is_answered_in_parts_between_which_others_read() {
    use conclave_consensus::host::{ReadOutput, ReadPermission};
    use conclave_consensus::server::reads::{QueuedRead, Reads};
    let cluster = Consortium::deployed();
    let long = request(RequestKind::Query, "5000000");
    let question =
        ReadBatch { digests: false, transactions: vec![Bytes::new(&long); 3] }.question(0);
    assert_eq!(
        PartialReply::run(&cluster.ledger, &key(READER).public(), &question).unwrap().reads,
        1
    );
    let reads = Arc::new(Reads::new(0));
    for seed in [READER, READER, READER, WRITER] {
        let read =
            QueuedRead { connection: seed, client: key(seed).public(), question: question.clone() };
        reads.ready(reads.ask(read).unwrap(), Sequence(0));
    }
    let host = LedgerHost::new(cluster.ledger, reads);
    let served = [(); 2].map(|()| {
        let output = host.read(|| ReadPermission { rejoining: false, holds_lease: false }).unwrap();
        let Some(ReadOutput::Batch { read, .. }) = output else { panic!("{output:?}") };
        read.connection
    });
    assert_eq!(served, [READER, WRITER]);
}

#[test]
fn the_name_of_a_removed_organization_never_becomes_valid_again() {
    let mut cluster = Consortium::deployed();
    let name = || "acme".to_owned();
    let admit =
        || Motion::SetOrganization { name: name(), prefixes: None, quota: None, owner: None };
    let need = r#"[{"NeedOrganization":"acme"}]"#;
    cluster.pass(admit());
    assert!(cluster.call(ADMIN, need).is_ok());
    cluster.pass(Motion::RemoveOrganization { name: name() });
    assert!(cluster.call(ADMIN, need).is_err());
    assert_eq!(cluster.denial(OWNER, &proposal(admit())), Denial::NameTaken(name()));
}

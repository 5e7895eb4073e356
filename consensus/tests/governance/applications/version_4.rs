//! Debts, events, configurations and dry runs. The simulator's application `module` tries these rules under faults.

use super::*;
use conclave_application::Input;
use conclave_consensus::host::{ReadOutput, ReadPermission};
use conclave_consensus::server::reads::{QueuedRead, Reads};
use conclave_protocol::applications::{Advice, Inquiry};
use conclave_protocol::frames::read_wire::{Consistency, Question};
use conclave_protocol::governance::{PROPOSAL_LIFE_MS, RecoveryPart, extended};

/// A call with an input of one byte never ends, and any other emits an event. A query replies with the time's lowest byte.
const MODULE: &str = r#"(module
    (import "conclave" "argument" (func $argument (param i32) (result i32)))
    (import "conclave" "number" (func $number (param i32) (result i64)))
    (import "conclave" "emit" (func $emit (param i32 i32 i32 i32) (result i32)))
    (import "conclave" "finish" (func $finish (param i32 i32 i32)))
    (memory (export "memory") 1) (data (i32.const 0) "e1")
    (func (export "run") (param $kind i32)
        (if (i32.eq (local.get $kind) (i32.const 2)) (then
            (i64.store8 (i32.const 0) (i64.rem_u (call $number (i32.const 1)) (i64.const 100)))
            (call $finish (i32.const 0) (i32.const 0) (i32.const 1))))
        (if (i32.eq (call $argument (i32.const 0)) (i32.const 1)) (then
            (loop (memory.fill (i32.const 2) (i32.const 0) (i32.const 60000)) (br 0))))
        (drop (call $emit (i32.const 0) (i32.const 1) (i32.const 1) (i32.const 1)))
        (call $finish (i32.shr_u (local.get $kind) (i32.const 1)) (i32.const 1) (i32.const 1))))"#;

const EVENTS: &str = "w/app.events/";

impl Consortium {
    fn fourth() -> Self {
        let mut cluster = Self::new();
        let switch =
            cluster.switch_to(ClusterVersion::FOURTH, &cluster.voters(), &LeftBehind::Anybody);
        assert!(cluster.change(switch));
        cluster
    }

    fn emitting() -> Self {
        let mut cluster = Self::fourth();
        cluster.deploy_emitting(1).unwrap();
        cluster
    }

    fn deploy_emitting(&mut self, version: u32) -> Result<String, Failure> {
        let evidence = wat::parse_str(MODULE).unwrap();
        let motion = Motion::DeployModule {
            deploy: deployment(version, "{}"),
            digest: conclave_module::digest(&evidence),
        };
        let Reply::Voted { proposal, .. } =
            self.send(OWNER, &Operation::Propose { motion, evidence })
        else {
            panic!("denied")
        };
        let [_, _, last] =
            [1, 2, 3].map(|voter| self.send(OWNER + voter, &Operation::Approve(proposal)));
        answer_of(last).reply
    }

    fn propose_setup(&mut self, seed: u8) -> Result<Digest, Denial> {
        let motion =
            extended::Motion::Configure { application: "script".into(), setup: "{}".into() };
        match Reply::decode(&self.result(seed, extended::Operation::Propose(motion).encode())) {
            Some(Reply::Voted { proposal, .. }) => Ok(proposal),
            Some(Reply::Denied(denial)) => Err(denial),
            other => panic!("{other:?}"),
        }
    }

    fn inquire(&self, seed: u8, inquiry: &Inquiry) -> Vec<u8> {
        let Ok(ReadOutcome::State(state)) =
            self.ledger.read(&key(seed).public(), &inquiry.encode())
        else {
            panic!("no answer")
        };
        state.answer
    }
}

#[test]
fn version_3_refuses_the_new_imports() {
    assert_eq!(Consortium::third().deploy_emitting(1), Err(Failure::BadModule));
}

#[test]
fn a_longest_call_makes_its_organization_wait_five_blocks_even_across_a_restart() {
    let mut cluster = Consortium::emitting();
    cluster.call(WRITER, "{}").unwrap();
    assert_eq!(cluster.call(ADMIN, "0"), Err(Failure::OutOfFuel));
    cluster.restart(Applications::default());
    let is_busy = [(); 6].map(|()| cluster.call(WRITER, "{}") == Err(Failure::Busy));
    assert_eq!(is_busy, [true, true, true, true, false, false]);
}

#[test]
fn no_module_emits_events_under_a_sealed_prefix() {
    let mut cluster = Consortium::fourth();
    assert_eq!(cluster.seal(EVENTS), Outcome::Executed(extended::Reply::Done.encode()));
    let deployed = cluster.deploy_emitting(1);
    assert!(
        matches!(&deployed, Err(Failure::Refused(why)) if why.contains("sealed")),
        "{deployed:?}"
    );
}

#[test]
fn nothing_but_the_module_writes_under_the_prefix_of_its_events() {
    let mut cluster = Consortium::fourth();
    let planted = format!("{EVENTS}00000000000000000002");
    cluster.call_store(Put::new(planted.clone(), "1")).unwrap();
    assert!(
        matches!(cluster.deploy_emitting(1), Err(Failure::Refused(why)) if why.contains("has keys"))
    );
    cluster.call_store(Delete::new(KeyRange::prefix(EVENTS))).unwrap();
    cluster.deploy_emitting(1).unwrap();
    cluster.restart(Applications::default());
    let keys = cluster.keys();
    assert_eq!(keys, [format!("{EVENTS}00000000000000000001"), format!("{EVENTS}head")]);

    assert!(cluster.call_store(Put::new(planted.clone(), "1")).is_err());
    assert!(cluster.call_store(Delete::new(KeyRange::prefix("w/app."))).is_err());
    assert_eq!(
        cluster.denial(OWNER, &proposal(reservation("other", EVENTS))),
        Denial::ApplicationPrefix
    );
    let sealed =
        cluster.ledger.registry().check_new_prefix(&*cluster.storage, "w/app.e", &organization(0));
    assert_eq!(sealed.unwrap(), Err(extended::Denial::Overlaps(EVENTS.into())));
    let part = RecoveryPart {
        rows: vec![(planted.into_bytes().into(), vec![1].into())],
        next: Digest::ZERO,
    };
    cluster.pass(Motion::Recover { state: part.digest(), keys: 1 });
    cluster.send(OWNER, &Operation::Recover(part));
    assert_eq!(cluster.keys(), keys);
    assert!(cluster.deploy_emitting(2).is_ok(), "its own events are no obstacle");
}

#[test]
fn a_quorum_configures_and_each_change_voids_the_other_proposals() {
    let mut cluster = Consortium::fourth();
    assert_eq!(cluster.propose_setup(OWNER), Err(Denial::UnknownApplication));
    cluster.deploy_emitting(1).unwrap();
    assert_eq!(cluster.propose_setup(ADMIN), Err(Denial::NotAuthorized));
    let [old, new] = [(); 2].map(|()| Operation::Approve(cluster.propose_setup(OWNER).unwrap()));
    cluster.restart(Applications::default());
    assert!(cluster.state().proposals.is_empty(), "release 0.5 decodes that list");
    cluster.send(OWNER + 1, &new);
    assert_eq!(cluster.denial(OWNER + 1, &new), Denial::VotedTwice);
    assert_eq!(answer_of(cluster.send(OWNER + 2, &new)).writes.len(), 2, "an event and the head");
    assert_eq!(cluster.denial(OWNER + 1, &old), Denial::Closed(Closing::Void));

    let before_upgrade = Operation::Approve(cluster.propose_setup(OWNER).unwrap());
    cluster.deploy_emitting(2).unwrap();
    assert_eq!(cluster.denial(OWNER + 1, &before_upgrade), Denial::Closed(Closing::Void));
}

#[test]
fn both_lists_share_the_limit_the_withdrawal_and_the_expiry() {
    let mut cluster = Consortium::emitting();
    cluster.propose(reservation("other", "other/"));
    let open = [(); 7].map(|()| cluster.propose_setup(OWNER).unwrap());
    assert_eq!(cluster.propose_setup(OWNER), Err(Denial::TooManyProposals(8)));
    assert_eq!(
        cluster.denial(OWNER, &proposal(reservation("third", "third/"))),
        Denial::TooManyProposals(8)
    );
    for id in [open[0], cluster.state().proposals[0].id] {
        assert_eq!(cluster.send(OWNER, &Operation::Withdraw(id)), Reply::Done);
    }
    cluster.wait(PROPOSAL_LIFE_MS);
    let closings = [0, 1].map(|at| cluster.denial(OWNER + 1, &Operation::Approve(open[at])));
    assert_eq!(closings, [Closing::Withdrawn, Closing::Expired].map(Denial::Closed));
}

#[test]
fn a_query_has_the_later_of_its_clients_time_and_the_ledgers() {
    let cluster = Consortium::emitting();
    let now = cluster.ledger.timestamp().0;
    for (asked, seen) in [(now + 7, now + 7), (now - 7, now)] {
        let query = Inquiry::Query {
            application: "script".into(),
            json: String::new(),
            time: Timestamp(asked),
        };
        let reply = Answer::decode(&cluster.inquire(READER, &query)).unwrap().reply.unwrap();
        assert_eq!(reply.as_bytes(), [(seen % 100) as u8]);
    }
}

#[test]
fn a_dry_run_changes_nothing_and_respects_roles_and_suspension() {
    let mut cluster = Consortium::emitting();
    let keys = cluster.keys();
    let events = |cluster: &Consortium, seed, input| {
        let inquiry = Inquiry::DryRun {
            application: "script".into(),
            input,
            json: "{}".into(),
            time: Timestamp(0),
        };
        let Advice::DryRun(run) = Advice::decode(&cluster.inquire(seed, &inquiry)) else {
            return None;
        };
        Some(run.reply.map(|_| run.events.len()))
    };
    let of_calls = [WRITER, READER, OWNER].map(|seed| events(&cluster, seed, Input::Call));
    assert_eq!(of_calls, [Some(Ok(1)), Some(Err(Failure::Reader)), None]);
    cluster.pass(Motion::Suspend { application: "script".into(), suspended: true });
    assert_eq!(events(&cluster, WRITER, Input::Call), Some(Err(Failure::Suspended)));
    assert_eq!(
        [OWNER, ADMIN].map(|seed| events(&cluster, seed, Input::Setup)),
        [Some(Ok(1)), None]
    );
    assert_eq!(cluster.keys(), keys);
}

#[test]
fn after_a_long_query_another_organization_reads_before_all_clients_of_this_one() {
    let mut cluster = Consortium::deployed();
    let (name, prefixes) = (organization(1), Some(vec![b"o/".to_vec()]));
    cluster.pass(Motion::SetOrganization { name, prefixes, quota: None, owner: None });
    let (role, prefix) = (conclave_protocol::membership::Role::Writer, b"o/".to_vec());
    assert_eq!(
        cluster.send(OWNER + 1, &Operation::AddClient { join: join(110, 1), role, prefix }),
        Reply::Done
    );
    let reads = Arc::new(Reads::new(0));
    for seed in [ADMIN, ADMIN, WRITER, 110] {
        let question = Question {
            token: 0,
            consistency: Consistency::Stale,
            operations: request(RequestKind::Query, "5000000"),
        };
        let token = reads
            .ask(QueuedRead { connection: seed, client: key(seed).public(), question })
            .unwrap();
        reads.ready(token, Sequence(0));
    }
    let host = LedgerHost::new(cluster.ledger, reads);
    let served = [(); 4].map(|()| {
        match host.read(|| ReadPermission { rejoining: false, holds_lease: false }) {
            Ok(Some(ReadOutput::Found(read, _))) => read.connection,
            _ => panic!("no answer"),
        }
    });
    assert_eq!(served, [ADMIN, 110, WRITER, ADMIN]);
}

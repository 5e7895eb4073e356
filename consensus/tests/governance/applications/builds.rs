//! Deployments that name their source, and the record of all deployments.

use super::*;
use conclave_ledger::blocks::StoredBlock;
use conclave_ledger::executor::Replay;
use conclave_protocol::applications::Build;

/// Version 1 of the script from one of several sources. The sources 0 and 1 behave alike, and all others refuse calls.
struct Built<const SOURCE: usize>;

impl<const SOURCE: usize> Application for Built<SOURCE> {
    const NAME: &str = "script";
    const VERSION: u32 = 1;
    const SOURCE: &[&str] = &[["voted", "fixed", "wrong"][SOURCE]];
    type Setup = Vec<Step>;
    type Call = Vec<Step>;
    type Query = u64;
    type Reply = Vec<String>;

    fn deploy(
        state: &mut State<'_>,
        previous: Option<u32>,
        steps: Vec<Step>,
    ) -> Result<(), Refused> {
        Script::<1>::deploy(state, previous, steps)
    }

    fn call(
        state: &mut State<'_>,
        caller: &Caller,
        steps: Vec<Step>,
    ) -> Result<Vec<String>, Refused> {
        if SOURCE < 2 { Script::<1>::call(state, caller, steps) } else { Err("no".into()) }
    }

    fn query(state: &State<'_>, fuel: u64) -> Result<Vec<String>, Refused> {
        Script::<1>::query(state, fuel)
    }
}

fn program<const SOURCE: usize>() -> Applications {
    conclave_application::applications![Built<SOURCE>]
}

fn digest<const SOURCE: usize>() -> Digest {
    Build::all_in(&program::<SOURCE>())[0].digest
}

fn motion<const SOURCE: usize>(setup: &str) -> Motion {
    Motion::DeployBuild { deploy: deployment(1, setup), digest: digest::<SOURCE>() }
}

impl Consortium {
    /// A cluster of version 3 with the source 0, and the last vote that a deployment of that source needs.
    fn nearly_built(setup: &str) -> (Self, Operation) {
        let mut cluster = Self::third();
        cluster.restart(program::<0>());
        let approval = Operation::Approve(cluster.propose(motion::<0>(setup)));
        for voter in [1, 2] {
            cluster.send(OWNER + voter, &approval);
        }
        (cluster, approval)
    }

    /// The version, digest, height and success of each recorded run.
    fn runs(&self) -> Vec<(u32, Option<Digest>, Sequence, bool)> {
        let runs = self.ledger.registry().deploy_runs("script").iter();
        runs.map(|run| (run.version, run.digest, run.position.height, run.succeeded)).collect()
    }

    fn halts(&mut self, requests: Vec<Arc<SignedRequest>>) -> bool {
        self.ledger.execute(self.committed(None, requests)).unwrap().is_none()
    }
}

#[test]
fn a_digest_is_motion_10_and_malformed_before_version_3() {
    let mut cluster = Consortium::with_code();
    let mut operations = proposal(motion::<0>("[]")).encode();
    let variant = 9 + 4;
    assert_eq!(operations[variant], 10);
    assert_eq!(
        cluster.result(OWNER, operations.clone()),
        Reply::Denied(Denial::Malformed).encode()
    );
    operations[variant] = 9;
    assert!(matches!(
        Operation::decode(&operations),
        Some(Operation::Propose { motion: Motion::DeployModule { .. }, .. })
    ));
    assert_eq!(cluster.result(OWNER, operations), Reply::Denied(Denial::Malformed).encode());
}

#[test]
fn the_switch_records_the_version_in_force_without_a_digest_and_any_build_runs_it() {
    let mut cluster = Consortium::deployed();
    cluster.pass(reservation("reserved", "r/"));
    assert_eq!(cluster.runs(), []);
    cluster.upgrade();
    assert_eq!(cluster.runs(), [(1, None, cluster.ledger.height(), true)]);
    assert_eq!(cluster.ledger.registry().deploy_runs("reserved"), []);
    cluster.restart(program::<1>());
    assert!(cluster.call(ADMIN, "[]").is_ok());
}

#[test]
fn a_replica_with_another_build_halts_unless_its_operator_accepts_that() {
    let (mut cluster, approval) = Consortium::nearly_built("[]");
    let last = cluster.request(OWNER + 3, approval.encode());
    cluster.restart(program::<1>());
    assert!(cluster.halts(vec![last.clone()]));
    cluster.restart(program::<0>());
    cluster.block(None, vec![last]);
    assert_eq!(cluster.runs(), [(1, Some(digest::<0>()), cluster.ledger.height(), true)]);

    for (other, says) in [
        (program::<1>(), digest::<1>().to_string()),
        (conclave_application::applications![Script<1>], "names no source".to_owned()),
    ] {
        cluster.restart(other.clone());
        assert!(cluster.halts(Vec::new()));
        let reason = cluster.ledger.why_lacking(cluster.ledger.lacking().unwrap(), Sequence(9));
        assert!(reason.contains(&says), "{reason}");
        let accepting = open(&cluster.storage, &cluster.genesis).with_applications(other);
        cluster.ledger = accepting.accepting_builds();
        assert!(cluster.call(ADMIN, "[]").is_ok());
    }
}

#[test]
fn a_version_that_has_failed_returns_only_with_the_same_source() {
    let (mut cluster, approval) = Consortium::nearly_built(r#"["Refuse"]"#);
    let rival = Operation::Approve(cluster.propose(motion::<1>("[]")));
    answer_of(cluster.send(OWNER + 3, &approval)).reply.unwrap_err();
    assert_eq!(cluster.runs(), [(1, Some(digest::<0>()), cluster.ledger.height(), false)]);
    assert_eq!(cluster.denial(OWNER + 1, &rival), Denial::Closed(Closing::Void));
    for other in [motion::<1>("[]"), Motion::Deploy(deployment(1, "[]"))] {
        assert_eq!(cluster.denial(OWNER, &proposal(other)), Denial::VersionRan(1));
    }
    let approval = Operation::Approve(cluster.propose(motion::<0>("[]")));
    for voter in [1, 2, 3] {
        cluster.send(OWNER + voter, &approval);
    }
    assert_eq!((cluster.version(), cluster.runs().len()), (Some(1), 2));
}

#[test]
fn an_audit_with_another_build_passes_if_that_gives_the_same_blocks_and_never_blames_the_ledger() {
    let (mut cluster, approval) = Consortium::nearly_built("[]");
    cluster.send(OWNER + 3, &approval);
    cluster.call(ADMIN, "[]").unwrap();
    let blocks = (1..=cluster.ledger.height().0).map(Sequence);
    let blocks: Vec<StoredBlock> =
        blocks.map(|height| cluster.ledger.reader().block(height).unwrap().unwrap()).collect();
    for (program, passes) in [(program::<1>(), true), (program::<2>(), false)] {
        let replay = Replay::new(MemoryStorage::new(), KeyValueStore, &cluster.genesis).unwrap();
        let mut replay = replay.with_applications(program);
        let difference = blocks.iter().find_map(|block| replay.execute(block, None).unwrap());
        assert_eq!((difference.is_none(), replay.lacking().is_none()), (passes, passes));
    }
}

//! Deployments of modules. The simulator's application `module` tries their other rules.

use super::*;
use conclave_protocol::applications::{Advice, Inquiry};

const BANK: &[u8] = include_bytes!("../../../../examples/modules/bank.wasm");

fn proposal_of(module: &[u8]) -> Operation {
    let deploy = Deploy { application: "bank".to_owned(), ..deployment(1, "{}") };
    Operation::Propose {
        motion: Motion::DeployModule { deploy, digest: conclave_module::digest(module) },
        evidence: module.to_vec(),
    }
}

impl Consortium {
    fn deploy_module(&mut self, module: &[u8]) -> Result<String, Failure> {
        let Reply::Voted { proposal, .. } = self.send(OWNER, &proposal_of(module)) else {
            panic!("denied")
        };
        let [_, _, last] =
            [1, 2, 3].map(|voter| self.send(OWNER + voter, &Operation::Approve(proposal)));
        answer_of(last).reply
    }

    /// The fuel of a query of the bank.
    fn fuel_of_query(&self) -> Result<u64, conclave_protocol::table::StorageError> {
        let query = applications::Request {
            kind: RequestKind::Query,
            application: "bank",
            json: r#""supply""#,
        };
        let mut fuel = 0;
        self.ledger.read_metered(&key(ADMIN).public(), &query.encode(), &mut fuel).map(|_| fuel)
    }
}

#[test]
fn before_version_3_the_new_variants_are_malformed() {
    let mut cluster = Consortium::new();
    for operation in [proposal_of(BANK), Operation::ListDeployRuns("bank".to_owned())] {
        assert_eq!(cluster.send(OWNER, &operation), Reply::Denied(Denial::Malformed));
    }
}

#[test]
fn a_bad_module_fails_at_the_last_vote_and_leaves_its_version_free() {
    let mut cluster = Consortium::third();
    for bad in [&[][..], &BANK[..1_000], &vec![0; 2 << 20]] {
        assert_eq!(cluster.deploy_module(bad), Err(Failure::BadModule));
        assert!(cluster.ledger.registry().deployments().0.is_empty());
    }
    assert!(cluster.deploy_module(BANK).is_ok());
    let runs = cluster.ledger.registry().deploy_runs("bank");
    assert_eq!((&runs[0].reason, runs[3].approved_by.len()), (&Failure::BadModule.to_string(), 4));
}

#[test]
fn translating_costs_no_fuel_and_its_failure_is_no_refusal() {
    let mut cluster = Consortium::third();
    cluster.deploy_module(BANK).unwrap();
    let warm = cluster.fuel_of_query().unwrap();
    cluster.restart(Applications::default());
    assert!(warm > 0 && cluster.fuel_of_query().unwrap() == warm);

    let mut damage = WriteBatch::default();
    damage.put(Table::Registry, b"module/bank", b"\0asm".to_vec());
    cluster.storage.write(damage, Durability::Synced).unwrap();
    cluster.restart(Applications::default());
    assert!(cluster.fuel_of_query().is_err());
}

#[test]
fn only_an_owner_has_native_code_rehearsed_and_no_block_does() {
    let mut cluster = Consortium::with_code();
    let inquiry = Inquiry::Rehearse(deployment(1, r#"[{"Put":["a",1]}]"#)).encode();
    let advice = |seed| {
        let Ok(ReadOutcome::State(state)) = cluster.ledger.read(&key(seed).public(), &inquiry)
        else {
            panic!("no answer")
        };
        Advice::decode(&state.answer)
    };
    assert_eq!([OWNER, ADMIN].map(advice), [Advice::Rehearsed(Ok(())), Advice::None]);
    assert_eq!(cluster.result(ADMIN, inquiry), cluster.result(ADMIN, vec![0xFF; 3]));
    assert!(cluster.keys().is_empty());
}

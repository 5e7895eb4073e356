//! Calls with an idempotency key.

use super::*;
use conclave_ledger::applications::IDEMPOTENCY_MS;
use conclave_protocol::types::RequestPosition;

const PAY: &str = r#"[{"Put":["a",1]}]"#;

impl Consortium {
    fn with_keys() -> Self {
        let mut cluster = Self::deployed();
        cluster.upgrade();
        cluster
    }

    fn call_once(&mut self, seed: u8, key: &str, json: &str) -> Result<String, Failure> {
        let application = &format!("script#{key}");
        let call = applications::Request { kind: RequestKind::Call, application, json };
        let answer = Answer::decode(&self.result(seed, call.encode())).unwrap();
        assert!(answer.reply.is_ok() || answer.writes.is_empty());
        answer.reply
    }

    fn last_position(&self) -> RequestPosition {
        RequestPosition { height: self.ledger.height(), index: 0 }
    }
}

#[test]
fn a_key_runs_one_call_for_all_clients_of_an_organization() {
    let mut cluster = Consortium::with_keys();
    cluster.call_once(ADMIN, "k", PAY).unwrap();
    let first = cluster.last_position();
    cluster.restart(conclave_application::applications![Script<1>]);
    assert_eq!(cluster.call_once(WRITER, "k", PAY), Err(Failure::Repeated(first)));
    assert_eq!(cluster.call_once(ADMIN, "k", "[]"), Err(Failure::KeyReused(first)));
    cluster.call_once(ADMIN, "other", PAY).unwrap();
    cluster.pass(Motion::Suspend { application: "script".to_owned(), suspended: true });
    assert_eq!(cluster.call_once(ADMIN, "k", PAY), Err(Failure::Repeated(first)));
}

#[test]
fn a_refusal_uses_up_a_key_only_if_the_application_has_run() {
    let mut cluster = Consortium::with_keys();
    assert_eq!(cluster.call_once(READER, "k", PAY), Err(Failure::Reader));
    let refuse = r#"["Refuse"]"#;
    assert_eq!(cluster.call_once(ADMIN, "k", refuse), Err(Failure::Refused("no".to_owned())));
    let first = cluster.last_position();
    assert_eq!(cluster.call_once(ADMIN, "k", refuse), Err(Failure::Repeated(first)));
}

#[test]
fn keys_are_kept_for_a_day_and_then_make_room() {
    let mut cluster = Consortium::with_keys();
    for key in ["a", "b"] {
        cluster.call_once(ADMIN, key, PAY).unwrap();
    }
    cluster.wait(IDEMPOTENCY_MS);
    cluster.call_once(ADMIN, "c", PAY).unwrap();
    assert!(cluster.call_once(ADMIN, "a", PAY).is_err());
    cluster.wait(1);
    cluster.call_once(ADMIN, "d", PAY).unwrap();
    let rows = cluster.storage.scan(Table::Coordination, b"i", Some(b"k"), 99).unwrap();
    assert_eq!(rows.len(), 1 + 2 * ["c", "d"].len());
    cluster.call_once(ADMIN, "b", PAY).unwrap();
    assert!(cluster.call_once(ADMIN, "c", PAY).is_err());
}

#[test]
fn before_version_3_a_call_with_a_key_does_not_run() {
    assert_eq!(Consortium::deployed().call_once(ADMIN, "k", PAY), Err(Failure::Unknown));
}

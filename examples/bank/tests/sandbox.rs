//! The bank without a cluster. The sandbox also checks after each call that the sum has not changed.
#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use bank::{Bank, Call, Query};
use conclave_application::{Application, Caller, Refused, Sandbox, State};
use std::collections::HashMap;

fn bank() -> Sandbox<Bank> {
    Sandbox::deploy(&["acme", "globex"], [("acme".into(), 100)].into()).unwrap()
}

fn transfer(from: &str, to: &str, amount: u64) -> Call {
    Call::Transfer { from: from.into(), to: to.into(), amount }
}

fn payroll(payees: usize, amount: u64) -> Call {
    let to = (0..payees).map(|payee| format!("globex/{payee}")).collect();
    Call::Payroll { from: "acme".into(), to, amount }
}

#[test]
fn payments_move_money_and_make_none() {
    let (mut bank, acme) = (bank(), Caller::of("acme"));
    assert_eq!(bank.call(&acme, transfer("acme", "globex", 30)), Ok(70));
    assert_eq!(bank.call(&acme, transfer("acme", "acme", 70)), Ok(70));
    assert_eq!(bank.call(&acme, payroll(3, 20)), Ok(10));
    assert_eq!(bank.query(Query::Balance("globex/2".into())), Ok(20));
    assert_eq!(bank.query(Query::Supply), Ok(100));
}

#[test]
fn a_refused_payment_changes_nothing() {
    let mut bank = bank();
    for (caller, call, reason) in [
        ("acme", transfer("acme", "globex", 101), "acme has 100, and cannot pay 101"),
        ("globex", transfer("acme", "globex", 1), "globex does not own the account acme"),
        ("acme", transfer("acme", "eve", 1), "the account eve belongs to no organization"),
        ("acme", payroll(2, u64::MAX), "the application panicked"),
        ("acme", payroll(2_000, 0), "the application ran out of fuel"),
    ] {
        assert_eq!(bank.call(&Caller::of(caller), call), Err(reason.into()));
        assert_eq!(bank.query(Query::Balance("acme".into())), Ok(100));
    }
}

/// A faulty bank. It pays claims until its funds end, in the order of a `HashMap`, which differs on each replica.
struct Liquidator;

impl Application for Liquidator {
    const NAME: &str = "liquidator";
    const VERSION: u32 = 1;
    type Setup = u64;
    type Call = HashMap<String, u64>;
    type Query = ();
    type Reply = ();

    fn deploy(state: &mut State<'_>, _: Option<u32>, funds: u64) -> Result<(), Refused> {
        state.put("funds", &funds)
    }

    fn call(state: &mut State<'_>, _: &Caller, claims: Self::Call) -> Result<(), Refused> {
        let mut funds: u64 = state.get("funds")?.unwrap_or(0);
        for (creditor, claim) in claims {
            let paid = claim.min(funds);
            state.put(&format!("paid/{creditor}"), &paid)?;
            funds -= paid;
        }
        state.put("funds", &funds)
    }

    fn query(_: &State<'_>, (): ()) -> Result<(), Refused> {
        Ok(())
    }
}

#[test]
#[should_panic(expected = "liquidator is not deterministic")]
fn the_sandbox_exposes_a_bank_that_iterates_over_a_hash_map() {
    let mut bank = Sandbox::<Liquidator>::deploy(&["acme"], 100).unwrap();
    let claims = (0..20).map(|creditor| (format!("creditor{creditor}"), 10)).collect();
    let _ = bank.call(&Caller::of("acme"), claims);
}

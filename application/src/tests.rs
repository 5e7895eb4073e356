use crate::{Application, Caller, Refused, Sandbox, State, applications, fuel};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// Runs the steps that its caller names. No value may be 13.
struct Script<const VERSION: u32>;

#[derive(Serialize, Deserialize)]
enum Step {
    Put(String, u64),
    Delete(String),
    Range(String, Option<String>, usize),
    /// Pays the account that a `HashMap` has first.
    PayFirst(HashMap<String, u64>),
    /// Ignores that the fuel ends.
    Burn(u64),
    Refuse,
    Panic,
}

impl<const VERSION: u32> Application for Script<VERSION> {
    const NAME: &str = "script";
    const VERSION: u32 = VERSION;
    type Setup = ();
    type Call = Vec<Step>;
    type Query = String;
    type Reply = Vec<(String, u64)>;

    fn deploy(state: &mut State<'_>, previous: Option<u32>, (): ()) -> Result<(), Refused> {
        previous.map_or(Ok(()), |previous| state.put("previous", &previous))
    }

    fn call(state: &mut State<'_>, _: &Caller, steps: Vec<Step>) -> Result<Self::Reply, Refused> {
        let mut read = Vec::new();
        for step in steps {
            match step {
                Step::Put(key, value) => state.put(&key, &value)?,
                Step::Delete(key) => state.delete(key)?,
                Step::Range(from, to, limit) => read = state.range(&from, to.as_deref(), limit)?,
                Step::PayFirst(accounts) => {
                    accounts.iter().take(1).try_for_each(|(key, value)| state.put(key, value))?;
                }
                Step::Burn(fuel) => _ = state.burn(fuel),
                Step::Refuse => return Err("no".into()),
                Step::Panic => panic!("as asked"),
            }
        }
        Ok(read)
    }

    fn query(state: &State<'_>, prefix: String) -> Result<Self::Reply, Refused> {
        state.list(&prefix)
    }

    fn check(state: &State<'_>) -> Result<(), Refused> {
        let is_broken = state.list::<u64>("")?.iter().any(|(_, value)| *value == 13);
        if is_broken { Err("a value is 13".into()) } else { Ok(()) }
    }
}

fn sandbox() -> Sandbox<Script<1>> {
    Sandbox::deploy(&["acme"], ()).unwrap()
}

fn call(sandbox: &mut Sandbox<Script<1>>, steps: Vec<Step>) -> Result<String, Refused> {
    let rows = sandbox.call(&Caller::of("acme"), steps)?;
    Ok(rows.iter().map(|(key, value)| format!("{key}{value}")).collect())
}

fn put(key: &str, value: u64) -> Step {
    Step::Put(key.to_owned(), value)
}

#[test]
fn a_range_sees_the_earlier_writes_of_its_call() {
    for (from, to, limit, expected) in [
        ("", None, 9, "a2b1c2d2g2"),
        ("", None, 1, "a2"),
        ("", None, 3, "a2b1c2"),
        ("b", Some("d"), 9, "b1c2"),
        ("e", None, 1, "g2"),
        ("d", Some("b"), 9, ""),
        ("", None, 0, ""),
    ] {
        let mut sandbox = sandbox();
        call(&mut sandbox, vec![put("b", 1), put("d", 1), put("f", 1)]).unwrap();
        let mut steps = Vec::from(["a", "c", "d", "g"].map(|key| put(key, 2)));
        steps.push(Step::Delete("f".into()));
        steps.push(Step::Range(from.into(), to.map(String::from), limit));
        assert_eq!(call(&mut sandbox, steps).unwrap(), expected, "{from:?} {to:?} {limit}");
    }
}

#[test]
fn a_call_that_fails_leaves_none_of_its_writes() {
    for (last, reason) in [
        (Step::Refuse, "no"),
        (Step::Panic, "the application panicked"),
        (Step::Burn(fuel::CALL_MAX), "the application ran out of fuel"),
        (put(&"k".repeat(5_000), 1), "a key is longer than the cluster allows"),
    ] {
        let mut sandbox = sandbox();
        assert_eq!(call(&mut sandbox, vec![put("a", 1), last]), Err(reason.into()));
        assert_eq!(sandbox.query(String::new()), Ok(Vec::new()));
    }
}

#[test]
#[should_panic(expected = "script is not deterministic")]
fn the_sandbox_exposes_an_iteration_over_a_hash_map() {
    let accounts = (0..10).map(|account| (account.to_string(), 1)).collect();
    let _ = call(&mut sandbox(), vec![Step::PayFirst(accounts)]);
}

#[test]
#[should_panic(expected = "a value is 13")]
fn the_sandbox_checks_the_invariant_after_each_call() {
    let _ = call(&mut sandbox(), vec![put("a", 13)]);
}

#[test]
fn an_upgrade_keeps_the_rows_and_learns_the_previous_version() {
    let mut sandbox = sandbox();
    call(&mut sandbox, vec![put("pa", 7), put("q", 8)]).unwrap();
    let upgraded = sandbox.upgrade::<Script<2>>(()).unwrap();
    assert_eq!(upgraded.query("p".into()), Ok(vec![("pa".into(), 7), ("previous".into(), 1)]));
}

#[test]
fn a_long_reason_is_cut_between_two_characters() {
    assert_eq!(Refused::new("€".repeat(100)).reason(), "€".repeat(85));
    assert_eq!(Refused::new("").reason(), "");
}

#[test]
fn a_table_has_each_version_once_and_checks_for_overflow() {
    assert_eq!(applications![Script<1>, Script<2>].check(), Ok(()));
    assert!(applications![Script<1>, Script<1>].check().unwrap_err().contains("twice"));
    let wrapping = crate::Applications::new(Vec::new(), |number| number.wrapping_add(1));
    assert!(wrapping.check().unwrap_err().contains("overflow-checks = true"));
}

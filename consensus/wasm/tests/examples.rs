//! The examples as modules give the replies and the writes of their native builds.

use crate::support::{ENVIRONMENT, Memory};
use bank::Bank;
use conclave_application::host::{Code, Environment, Fault, Invocation};
use conclave_application::{Application, Caller, Forms, Input, Sandbox};
use conclave_module::Module;
use custody::Custody;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

const ORGANIZATIONS: [&str; 4] = ["acme", "globex", "zürich", "nobody"];

/// A committed build, or a fresh one from the directory in `CONCLAVE_MODULES`.
pub(crate) fn bytes(file: &str) -> Vec<u8> {
    let directory =
        std::env::var("CONCLAVE_MODULES").unwrap_or_else(|_| "../../examples/modules".to_owned());
    std::fs::read(format!("{directory}/{file}.wasm")).unwrap()
}

/// Runs both builds on the same rows. `draw` makes a call and a query.
fn compare<A: Application>(file: &str, setup: &str, draw: fn(&mut StdRng, &str) -> [Value; 2]) {
    let (module, mut rows) =
        (Module::load(A::NAME, A::VERSION, &bytes(file)).unwrap(), Memory::default());
    assert_eq!(module.forms(), Some(Forms::of::<A>()));
    assert!(!module.wraps_on_overflow());
    let mut changes = 0;
    let mut run = |time_ms, what: Invocation<'_>| {
        let environment = Environment { time_ms, ..ENVIRONMENT };
        let (native, (run, remark)) = (
            Code::of::<A>().run(&rows, environment, what),
            module.run(&rows, environment, what).unwrap(),
        );
        assert_eq!(
            (&run.reply, &run.writes),
            (&native.reply, &native.writes),
            "{what:?}: {remark}"
        );
        if run.reply.is_ok() {
            changes += run.writes.len();
            rows.0.extend(run.writes.into_iter().map(|(key, value)| (key, value.unwrap())));
        }
    };
    run(0, Invocation::Deploy(None, setup));
    let random = &mut StdRng::seed_from_u64(1);
    for time_ms in 0..1_000 {
        let caller = Caller::of(ORGANIZATIONS.choose(random).unwrap());
        let [call, query] = draw(random, &caller.organization).map(|it| it.to_string());
        let left_out = random.random_range(0..4 * call.len());
        let call = String::from_iter(
            call.char_indices().filter(|(at, _)| *at != left_out).map(|(_, it)| it),
        );
        for what in [Invocation::Call(&caller, &call), Invocation::Query(&query), Invocation::Check]
        {
            run(time_ms, what);
        }
    }
    assert!(changes > 30, "{changes}");
}

fn compare_bank(file: &str) {
    compare::<Bank>(file, r#"{"globex":500,"acme":1000}"#, |random, own| {
        let long = "x".repeat(64);
        let mut account = || {
            format!(
                "{}{}",
                ORGANIZATIONS.choose(random).unwrap(),
                ["", "", "/\"😀\n", &format!("/{long}")].choose(random).unwrap()
            )
        };
        let (to, other) = (account(), account());
        let amount = [0, 1, 30, 2_000, 1 << 63, u64::MAX].choose(random);
        let from = if random.random_bool(0.8) { own } else { &other };
        if random.random() {
            [
                json!({"transfer": {"from": from, "to": to, "amount": amount}}),
                json!({"balance": to}),
            ]
        } else {
            [
                json!({"payroll": {"from": from, "to": [to, other], "amount": amount}}),
                json!("supply"),
            ]
        }
    });
}

#[test]
fn the_bank_is_the_same_as_a_module() {
    compare_bank("bank");
}

#[test]
fn the_bank_is_the_same_in_assemblyscript() {
    compare_bank("bank-assemblyscript");
}

#[test]
fn custody_is_the_same_as_a_module() {
    compare::<Custody>("custody", "null", |random, _| {
        let (shipment, to) = (random.random_range(0..5).to_string(), ORGANIZATIONS.choose(random));
        let calls = [
            json!({"register": {"shipment": shipment}}),
            json!({"offer": {"shipment": shipment, "to": to}}),
            json!({"accept": {"shipment": shipment}}),
        ];
        [calls.choose(random).unwrap().clone(), json!(shipment)]
    });
}

#[test]
fn a_module_is_deployed_only_as_what_it_is() {
    for (name, version) in [("bank", 1), ("custody", 2)] {
        let module = Module::load(name, version, &bytes("custody")).unwrap();
        let (run, _) =
            module.run(&Memory::default(), ENVIRONMENT, Invocation::Deploy(None, "null")).unwrap();
        assert_eq!(run.reply, Err(Fault::Refused("the module is version 1 of custody".into())));
    }
}

#[test]
fn a_module_shows_its_forms_and_names_a_malformed_field() {
    let module = Module::load("bank", 1, &bytes("bank")).unwrap();
    let forms = module.forms().unwrap();
    assert_eq!(forms.calls[1], r#"{"payroll":{"from":"text","to":["text"],"amount":1}}"#);
    assert_eq!(forms.queries, [r#"{"balance":"text"}"#, r#""supply""#]);
    assert_eq!(module.explain(Input::Call, &forms.calls[1]), None);
    let why = module.explain(Input::Call, &forms.calls[1].replace('1', "-1")).unwrap();
    assert!(why.starts_with("payroll.amount: "), "{why}");
}

#[test]
fn a_sandbox_shows_that_a_module_needs_more_fuel() {
    let funds = || [("acme".to_owned(), 9_000)].into();
    let pay = |bank: &mut Sandbox<Bank>, payees| {
        let to = (0..payees).map(|n| format!("acme/{n}")).collect();
        bank.call(&Caller::of("acme"), bank::Call::Payroll { from: "acme".into(), to, amount: 1 })
    };
    let module =
        &mut Sandbox::module(Module::load("bank", 1, &bytes("bank")).unwrap(), &["acme"], funds())
            .unwrap();
    assert_eq!(pay(module, 2_000), Ok(7_000));
    assert_eq!(pay(module, 6_500), Err("the application ran out of fuel".into()));
    let native = &mut Sandbox::deploy(&["acme"], funds()).unwrap();
    assert_eq!([&mut *module, native].map(|bank| pay(bank, 1_000)), [Ok(6_000), Ok(8_000)]);
    assert!(module.fuel() > 2 * native.fuel());
}

//! What a module can do in a run, and how each misdeed ends.

use crate::support::{ENVIRONMENT, Memory, call, load};
use conclave_application::host::{Fault, Invocation};

const REPLY: &str = "(call $finish #0 #0 #0)";

/// The four bytes of an `i32` that the module computes.
fn computed(definitions: &str, expression: &str) -> [u32; 2] {
    let module = load(
        definitions,
        &format!("(i32.store #0 {expression}) (drop (call $put #0 #0 #0 #4)) {REPLY}"),
    );
    [(); 2].map(|()| {
        u32::from_le_bytes(call(&module).writes[&[][..]].clone().unwrap().try_into().unwrap())
    })
}

#[test]
fn each_misdeed_gets_one_refusal() {
    for (body, fault) in [
        ("(loop (br 0))", Fault::OutOfFuel),
        ("(loop (drop (call $number #0)) (br 0))", Fault::OutOfFuel),
        ("(loop (drop (memory.grow #1)) (br 0))", Fault::OutOfFuel),
        ("(drop (memory.grow #-1))", Fault::OutOfFuel),
        ("(memory.fill #0 #0 #-1)", Fault::OutOfFuel),
        ("(drop (call $get #0 #-1))", Fault::OutOfFuel),
        ("unreachable", Fault::Panicked),
        ("return", Fault::Panicked),
        ("(drop (i32.div_u #1 #0))", Fault::Panicked),
        ("(drop (call $get #65535 #2))", Fault::Panicked),
        ("(drop (call $get #-1 #2))", Fault::Panicked),
        ("(drop (call $argument #5))", Fault::Panicked),
        ("(drop (call $number #5))", Fault::Panicked),
        ("(drop (call $argument #1)) (call $take #0) (call $take #0)", Fault::Panicked),
        ("(drop (call $argument #1)) (call $take #65533)", Fault::Panicked),
        ("(i32.store8 #0 #255) (call $finish #0 #0 #1)", Fault::Panicked),
        ("(call $finish #4 #0 #0)", Fault::Panicked),
        ("(call $finish #2 #0 #9)", Fault::Malformed),
        ("(call $finish #1 #0 #999)", Fault::Refused("\0".repeat(256).into())),
    ] {
        assert_eq!(call(&load("", &format!("{body} {REPLY}"))).reply, Err(fault), "{body}");
    }
}

#[test]
fn only_the_number_of_calls_ends_a_recursion() {
    for locals in [0, 997] {
        let deep = format!(
            "(func $deep (param i32) (local {}) (if (local.get 0) (then (call $deep (i32.sub (local.get 0) #1)))))",
            "i64 ".repeat(locals)
        );
        // `run` and the call with 0 count too.
        let succeeds = |depth: u32| {
            call(&load(&deep, &format!("(call $deep #{}) {REPLY}", depth - 2))).reply.is_ok()
        };
        assert_eq!([1_000, 1_001].map(succeeds), [true, false], "{locals} locals");
    }
}

#[test]
fn each_run_has_a_fresh_instance() {
    let count = r#"(global $n (mut i32) #0) (func (export "_initialize") (global.set $n (i32.add (global.get $n) #1)))"#;
    assert_eq!(computed(count, "(i32.add (global.get $n) (i32.load #0))"), [1; 2]);
}

#[test]
fn memory_grows_up_to_its_limit() {
    assert_eq!(computed("", "(memory.grow #255)"), [1; 2]);
    assert_eq!(computed("", "(memory.grow #256)"), [u32::MAX; 2]);
}

#[test]
fn nans_are_canonical() {
    let zero = "(f32.load #8)";
    for nan in [
        format!("(f32.div {zero} {zero})"),
        format!("(f32.add (f32.const -nan:0x1234) {zero})"),
        "(f32.sqrt (f32.const -1))".to_owned(),
    ] {
        assert_eq!(
            computed("", &format!("(i32.reinterpret_f32 {nan})")),
            [0x7fc0_0000; 2],
            "{nan}"
        );
    }
}

#[test]
fn queries_and_checks_cannot_write() {
    for write in ["(drop (call $put #0 #1 #0 #1))", "(call $delete #0 #1)"] {
        let module = load("", &format!("{write} {REPLY}"));
        assert_eq!(call(&module).writes.len(), 1);
        for what in [Invocation::Query(""), Invocation::Check] {
            let (run, _) = module.run(&Memory::default(), ENVIRONMENT, what).unwrap();
            assert_eq!((run.reply, run.writes.len()), (Err(Fault::Panicked), 0));
        }
    }
}

#[test]
fn a_range_lists_keys_and_values_after_their_lengths() {
    let rows = Memory(["a", "b"].map(|key| (key.into(), "xy".into())).into());
    let module = load(
        "",
        "(local.set 0 (call $range #0 #0 #0 #-1 #1)) (call $take #0) (call $finish #0 #0 (local.get 0))",
    );
    let (run, _) = module.run(&rows, ENVIRONMENT, Invocation::Query("")).unwrap();
    assert_eq!(run.reply.unwrap(), "\x01\0\0\0a\x02\0\0\0xy");
}

#[test]
fn a_build_that_wraps_is_recognized() {
    let wraps = |definitions| load(definitions, "").wraps_on_overflow();
    assert!(wraps(r#"(func (export "overflow") (call $finish #0 #0 #0))"#));
    assert_eq!(
        [r#"(func (export "overflow"))"#, r#"(func (export "overflow") unreachable)"#, ""]
            .map(wraps),
        [true, false, false]
    );
}

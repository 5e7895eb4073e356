//! The prices. Ledgers depend on these numbers, so none may ever change within a cluster version.

use crate::support::{call, load};

#[test]
fn each_step_has_its_price() {
    let base = call(&load("", "")).fuel;
    assert_eq!(base, 1_000 + 9 * 40 + 16_384 + 10 + 1);
    let thrice = "(loop (br_if 0 (i32.lt_u (local.tee 0 (i32.add (local.get 0) #1)) #4)))";
    for (definitions, body, fuel) in [
        ("", "nop", 1),
        ("", "(local i64 f32)", 2),
        ("", "(drop (f64.sqrt (f64.const 2)))", 2 + 4),
        ("", "(if #0 (then nop nop) (else nop))", 7),
        ("", "return (loop nop)", 2),
        ("", thrice, 1 + 3 * (10 + 8)),
        ("", "(loop (loop nop) nop)", 1 + 13 + 12),
        ("(func $f nop)", "(call $f) (call $f)", 40 + 2 + 2 * 12),
        ("", "(memory.fill #0 #1 #807)", 23 + 100),
        ("", "(memory.copy #0 #1 #800)", 23 + 100),
        ("", "(drop (memory.grow #2))", 22 + 2 * 16_384),
        ("", "(drop (memory.grow #256))", 22 + 256 * 16_384),
        ("(global i32 #0)", "", 40),
        (r#"(data #0 "0123456789abcdefg")"#, "", 40 + 2),
        ("(table 3 funcref) (elem #0 $get $put)", "", 6 * 40),
        ("", "(drop (call $argument #1)) (call $take #0)", 5 + 2 * 100 + 4),
        ("", "(drop (call $get #0 #3))", 4 + 100 + 3 + 2_000 + 3 * 8),
        ("", "(drop (call $put #0 #3 #0 #2))", 6 + 100 + 5 + 5_000 + 5 * 8),
        ("", "(drop (call $put #0 #60000 #0 #0))", 6 + 100 + 60_000 + 39),
        ("", "(call $finish #0 #0 #2)", 4 + 100 + 2 + 2 * 8),
    ] {
        let module = load(definitions, body);
        assert_eq!(
            [call(&module).fuel - base, call(&module).fuel - base],
            [fuel; 2],
            "{definitions} {body}"
        );
    }
}

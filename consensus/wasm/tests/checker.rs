//! Which modules are accepted, and that each of those can be run.

use crate::support::{ENVIRONMENT, Memory, assemble, call, load};
use conclave_application::host::{Environment, Fault, Invocation};
use conclave_module::{LoadError, Module};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use wasm_encoder::{ExportKind, ExportSection, RawSection, SectionId};

/// The checker's objection. Without one, the interpreter has to translate and to run the module.
fn objection(bytes: &[u8]) -> Option<String> {
    match Module::load("probe", 1, bytes) {
        Ok(module) => {
            let environment = Environment { fuel: 500_000, ..ENVIRONMENT };
            let run = || {
                module.run(&Memory::default(), environment, Invocation::Deploy(None, "{}")).unwrap()
            };
            assert_eq!(run(), run());
            None
        }
        Err(LoadError::Bad(why)) => Some(why.to_string()),
        Err(error) => panic!("{error}: {bytes:02x?}"),
    }
}

/// `CONCLAVE_MODULE_SEEDS` asks for more of them.
fn seeds() -> impl Iterator<Item = StdRng> {
    (0..std::env::var("CONCLAVE_MODULE_SEEDS").map_or(300, |it| it.parse().unwrap()))
        .map(StdRng::seed_from_u64)
}

#[test]
fn each_limit_is_exact_and_is_named() {
    let check = |limit: usize, what: &str, make: &dyn Fn(usize) -> Vec<u8>| {
        assert_eq!(objection(&make(limit)), None, "{what}");
        assert!(objection(&make(limit + 1)).is_some_and(|why| why.contains(what)), "{what}");
    };
    check(10_000, "functions", &|n| assemble(&"(func) ".repeat(n - 9), ""));
    check(1_000, "globals", &|n| assemble(&"(global i32 #0) ".repeat(n), ""));
    check(1_000, "types", &|n| assemble(&"(type (func)) ".repeat(n - 8), ""));
    check(1_000, "segments", &|n| assemble(&"(data #0) ".repeat(n), ""));
    check(10_000, "its table", &|n| assemble(&format!("(table {n} funcref)"), ""));
    check(20_000, "loops", &|n| assemble("", &"(loop) ".repeat(n)));
    check(32, "parameters", &|n| assemble(&format!("(func (param {}))", "i32 ".repeat(n)), ""));
    check(1_000, "locals", &|n| assemble("", &format!("(local {})", "i32 ".repeat(n - 1))));
    check(1_000, "operands", &|n| assemble("", &format!("{} return", "#0 ".repeat(n - 1))));
    check(1_000, "nested", &|n| assemble("", &("loop ".repeat(n) + &"end ".repeat(n))));
    check(256 << 10, "bytes in a function", &|n| assemble("", &"nop ".repeat(n - 2)));
    check(256, "of memory", &|n| {
        wat::parse_str(format!(
            r#"(memory (export "memory") {n}) (func (export "run") (param i32))"#
        ))
        .unwrap()
    });
    check(1 << 20, "bytes, and", &|n| {
        let mut bytes = assemble("", "");
        let padding = vec![0_u8; n - bytes.len() - 4];
        bytes.push(SectionId::Custom.into());
        wasm_encoder::Encode::encode(&padding[..], &mut bytes);
        bytes
    });
}

#[test]
fn what_replicas_do_not_offer_is_refused() {
    for (definitions, body, words) in [
        (r#"(import "wasi" "clock" (func))"#, "", "do not offer"),
        (r#"(import "conclave" "take" (func (param i32)))"#, "", "twice"),
        (r#"(import "conclave" "is_organization" (func))"#, "", "wrong type"),
        (r#"(func (export "_initialize") (param i32))"#, "", "wrong type"),
        ("(func $f) (start $f)", "", "start function"),
        (r#"(data "passive")"#, "", "passive"),
        (r#"(data #65535 "ab")"#, "", "outside"),
        ("(table 1 funcref) (elem #1 $get)", "", "outside"),
        ("(table 1 funcref)", "(drop (table.size))", "tables"),
        ("", "(local funcref)", "reference values"),
        ("", "(local v128)", "not valid"),
        ("(func (result i32 i32) #0 #0)", "", "not valid"),
        ("(func $f (return_call $f))", "", "not valid"),
        // The index that the counter would get.
        ("", "(global.set 0 (i64.const 9999999))", "not valid"),
    ] {
        let why = objection(&assemble(definitions, body));
        assert!(
            why.as_ref().is_some_and(|why| why.contains(words)),
            "{definitions} {body}: {why:?}"
        );
    }
    assert!(objection(b"\0asm\x01\0\0\0").unwrap().contains("does not export"));
    assert!(objection(b"(module)").unwrap().contains("not a WebAssembly binary"));
}

#[test]
fn a_module_cannot_bring_its_own_counter() {
    let module = load(
        r#"(global (export "fuel") (mut i64) (i64.const 0))"#,
        "(loop (global.set 0 (i64.const 9999999)) (br 0))",
    );
    assert_eq!(call(&module).reply, Err(Fault::OutOfFuel));
}

#[test]
fn whatever_passes_of_damaged_modules_also_runs() {
    let good = assemble(
        r#"(table 2 funcref) (elem #0 $take $f) (global (mut i32) #0) (data #8 "key") (func $f (param i32) (drop (memory.grow #1)))"#,
        "(loop (block (call_indirect (param i32) #0 #1) (memory.copy #0 #8 #3) (br_table 0 1 (call $get #0 #3))))",
    );
    let damaged = |random: &mut StdRng| {
        let mut bytes = good.clone();
        bytes[random.random_range(0..good.len())] =
            random.random::<u8>() >> random.random_range(0..8);
        objection(&bytes)
    };
    assert!(
        seeds()
            .flat_map(|mut random| [(); 20].map(|()| damaged(&mut random)))
            .filter(Option::is_none)
            .count()
            > 100
    );
}

#[test]
fn whatever_passes_of_generated_modules_also_runs() {
    let config = wasm_smith::Config {
        min_types: 12,
        min_funcs: 12,
        max_funcs: 20,
        max_imports: 0,
        min_memories: 1,
        max_memories: 1,
        max_memory32_bytes: 1 << 18,
        max_table_elements: 100,
        max_data_segments: 0,
        max_element_segments: 0,
        allow_start_export: false,
        export_everything: true,
        exceptions_enabled: false,
        gc_enabled: false,
        memory64_enabled: false,
        multi_value_enabled: false,
        reference_types_enabled: false,
        simd_enabled: false,
        relaxed_simd_enabled: false,
        tail_call_enabled: false,
        threads_enabled: false,
        extended_const_enabled: false,
        wide_arithmetic_enabled: false,
        custom_page_sizes_enabled: false,
        ..Default::default()
    };
    let generate = |mut random: StdRng| {
        let entropy = Vec::from_iter((0..8_000).map(|_| random.random::<u8>()));
        with_our_exports(
            &wasm_smith::Module::new(config.clone(), &mut arbitrary::Unstructured::new(&entropy))
                .ok()?
                .to_bytes(),
        )
    };
    let accepted = seeds().filter_map(generate).filter(|bytes| objection(bytes).is_none()).count();
    assert!(accepted > 20, "{accepted}");
}

/// Exports the memory, and as `run` a function that has its type.
fn with_our_exports(bytes: &[u8]) -> Option<Vec<u8>> {
    let types = wasmparser::validate(bytes).ok()?;
    let wanted = wasmparser::FuncType::new([wasmparser::ValType::I32], []);
    let run = (0..types.as_ref().function_count())
        .find(|it| *types[types.as_ref().core_function_at(*it)].unwrap_func() == wanted)?;
    let mut module = wasm_encoder::Module::new();
    for (id, range) in
        wasmparser::Parser::new(0).parse_all(bytes).filter_map(|it| it.ok()?.as_section())
    {
        if id == u8::from(SectionId::Export) {
            module.section(ExportSection::new().export("memory", ExportKind::Memory, 0).export(
                "run",
                ExportKind::Func,
                run,
            ));
        } else {
            module.section(&RawSection { id, data: &bytes[range] });
        }
    }
    Some(module.finish())
}

//! Modules from text, and rows in memory.

use conclave_application::host::{Environment, Invocation, Rows, Run, Visitor};
use conclave_application::{Caller, Refused, fuel};
use conclave_module::Module;
use std::collections::BTreeMap;

pub(crate) const ENVIRONMENT: Environment = Environment {
    height: 7,
    time_ms: 1_000,
    key_bytes_max: 64,
    value_bytes_max: 1_000,
    fuel: fuel::CALL_MAX,
};

const IMPORTS: &str = r#"
    (import "conclave" "argument" (func $argument (param i32) (result i32)))
    (import "conclave" "number" (func $number (param i32) (result i64)))
    (import "conclave" "take" (func $take (param i32)))
    (import "conclave" "get" (func $get (param i32 i32) (result i32)))
    (import "conclave" "range" (func $range (param i32 i32 i32 i32 i32) (result i32)))
    (import "conclave" "put" (func $put (param i32 i32 i32 i32) (result i32)))
    (import "conclave" "delete" (func $delete (param i32 i32)))
    (import "conclave" "finish" (func $finish (param i32 i32 i32)))"#;

#[derive(Default)]
pub(crate) struct Memory(pub(crate) BTreeMap<Vec<u8>, Vec<u8>>);

/// A module with one page, these definitions, and this body of `run`. `#7` stands for `(i32.const 7)`.
pub(crate) fn assemble(definitions: &str, body: &str) -> Vec<u8> {
    let text = format!(
        r#"(module {IMPORTS} {definitions} (memory (export "memory") 1) (func (export "run") (param i32) {body}))"#
    );
    let constant = |word: &str| {
        word.strip_prefix('#').map_or_else(|| word.to_owned(), |it| format!("(i32.const {it})"))
    };
    wat::parse_str(Vec::from_iter(text.split_whitespace().map(constant)).join(" ")).unwrap()
}

pub(crate) fn load(definitions: &str, body: &str) -> Module {
    Module::load("probe", 1, &assemble(definitions, body)).unwrap()
}

pub(crate) fn call(module: &Module) -> Run {
    module
        .run(&Memory::default(), ENVIRONMENT, Invocation::Call(&Caller::of("acme"), ""))
        .unwrap()
        .0
}

impl Rows for Memory {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
        Ok(self.0.get(key).cloned())
    }

    fn visit(&self, from: &[u8], to: Option<&[u8]>, visitor: Visitor<'_>) -> Result<(), Refused> {
        let mut rows =
            self.0.range(from.to_vec()..).take_while(|(key, _)| to.is_none_or(|to| key[..] < *to));
        let _ = rows.try_for_each(|(key, value)| visitor(key, value));
        Ok(())
    }

    fn is_organization(&self, name: &str) -> bool {
        ["acme", "globex", "zürich"].contains(&name)
    }
}

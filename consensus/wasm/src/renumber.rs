//! Lets one version of an application be deployed again and again while it is written.
//!
//! A cluster demands a higher number for each deployment, and a module accepts only its own. So its calls of the import `number`
//! are led through a new function, which reports the versions that its source expects. That works for every language.

use crate::validation::parser;
use conclave_application::interface::number;
use wasm_encoder::{
    BlockType, CodeSection, Function, FunctionSection, InstructionSink, RawSection,
};
use wasmparser::{FunctionBody, Operator, Payload, Result, TypeRef};

/// A copy of a valid module that sees itself deployed as `version` after `previous`, whatever the cluster's numbers are. `None`
/// if the bytes cannot be parsed.
#[must_use]
pub fn with_fixed_versions(bytes: &[u8], version: u32, previous: Option<u32>) -> Option<Vec<u8>> {
    let fixed =
        [(number::VERSION, version.into()), (number::PREVIOUS, previous.map_or(-1, i64::from))];
    rewrite(bytes, fixed).ok()
}

fn rewrite(bytes: &[u8], fixed: [(u32, i64); 2]) -> Result<Vec<u8>> {
    let (mut module, mut code) = (wasm_encoder::Module::new(), CodeSection::new());
    // The index and the type of `number`. A valid module imports only functions.
    let (mut found, mut imports, mut functions) = (None, 0, 0);
    for payload in parser().parse_all(bytes) {
        let payload = payload?;
        if let Payload::ImportSection(section) = &payload {
            for import in section.clone() {
                if let wasmparser::Import { name: "number", ty: TypeRef::Func(ty), .. } = import? {
                    found = Some((imports, ty));
                }
                imports += 1;
            }
        }
        match (payload, found) {
            (Payload::FunctionSection(types), Some((_, ty))) => {
                let mut section = FunctionSection::new();
                functions = types.count();
                for own in types {
                    section.function(own?);
                }
                module.section(section.function(ty));
            }
            (Payload::CodeSectionStart { .. }, Some(_)) => {}
            (Payload::CodeSectionEntry(body), Some((import, _))) => {
                if code.raw(&redirected(bytes, &body, import, imports + functions)?).len()
                    == functions
                {
                    module.section(code.function(&substitute(import, fixed)));
                }
            }
            (other, _) => {
                if let Some((id, range)) = other.as_section() {
                    module.section(&RawSection { id, data: &bytes[range] });
                }
            }
        }
    }
    Ok(module.finish())
}

/// A function's bytes, with calls of `to` in place of those of `from`.
fn redirected(bytes: &[u8], body: &FunctionBody<'_>, from: u32, to: u32) -> Result<Vec<u8>> {
    let (mut copy, mut copied) = (Vec::new(), body.range().start);
    let mut operators = body.get_operators_reader()?;
    while !operators.eof() {
        let (operator, offset) = operators.read_with_offset()?;
        if operator == (Operator::Call { function_index: from }) {
            copy.extend(&bytes[copied..offset]);
            InstructionSink::new(&mut copy).call(to);
            copied = operators.original_position();
        }
    }
    copy.extend(&bytes[copied..body.range().end]);
    Ok(copy)
}

fn substitute(import: u32, fixed: [(u32, i64); 2]) -> Function {
    let mut function = Function::new([]);
    let mut body = function.instructions();
    for (which, value) in fixed {
        body.local_get(0).i32_const(which.cast_signed()).i32_eq();
        body.if_(BlockType::Empty).i64_const(value).return_().end();
    }
    body.local_get(0).call(import).end();
    function
}

//! Inserts the fuel counter into a checked module.
//!
//! Only a call or a branch to a loop lets an operator run twice. So each function and each loop pays at its head for all
//! its operators outside inner loops. The counter is a new global, which the module cannot name: its code was validated
//! without it.

use crate::price;
use crate::validation::{Outline, parser};
use wasm_encoder::{
    BlockType, CodeSection, ConstExpr, Encode as _, ExportKind, ExportSection, GlobalType,
    InstructionSink, RawSection, SectionId, ValType,
};
use wasmparser::{ExternalKind, FunctionBody, Operator, Payload, Result};

/// The name under which the counter is exported.
pub(crate) const COUNTER: &str = "fuel";

/// A payment that is inserted into a function.
enum Charge {
    Fixed(u64),
    /// For as many bytes as the top operand says.
    Bytes,
    /// For as many pages.
    Pages,
}

/// The module with its counter, and without custom sections and unknown exports.
pub(crate) fn meter(bytes: &[u8], outline: &Outline<'_>) -> Result<Vec<u8>> {
    let (mut module, mut code) = (wasm_encoder::Module::new(), CodeSection::new());
    let (mut own_globals, mut functions) = (&[][..], 0);
    for payload in parser().parse_all(bytes) {
        #[expect(clippy::wildcard_enum_match_arm, reason = "all other sections stay as they are")]
        match payload? {
            Payload::GlobalSection(section) => {
                own_globals = &bytes[section.original_position()..section.range().end]
            }
            // The globals come just before the exports, which every checked module has.
            Payload::ExportSection(_) => {
                let data = &globals(own_globals, outline.globals);
                module
                    .section(&RawSection { id: SectionId::Global.into(), data })
                    .section(&exports(outline));
            }
            Payload::CodeSectionStart { count, .. } => functions = count,
            Payload::CodeSectionEntry(body) => {
                if code.raw(&function(bytes, &body, outline.globals)?).len() == functions {
                    module.section(&code);
                }
            }
            Payload::CustomSection(_) => {}
            other => {
                if let Some((id, range)) = other.as_section() {
                    module.section(&RawSection { id, data: &bytes[range] });
                }
            }
        }
    }
    Ok(module.finish())
}

/// The module's own globals, the counter, and one that holds an operand while it is paid for.
fn globals(own: &[u8], count: u32) -> Vec<u8> {
    let mut section = Vec::new();
    (count + 2).encode(&mut section);
    section.extend(own);
    for (val_type, zero) in
        [(ValType::I64, ConstExpr::i64_const(0)), (ValType::I32, ConstExpr::i32_const(0))]
    {
        GlobalType { val_type, mutable: true, shared: false }.encode(&mut section);
        zero.encode(&mut section);
    }
    section
}

fn exports(outline: &Outline<'_>) -> ExportSection {
    let mut section = ExportSection::new();
    for export in &outline.exports {
        let kind =
            if export.kind == ExternalKind::Memory { ExportKind::Memory } else { ExportKind::Func };
        section.export(export.name, kind, export.index);
    }
    section.export(COUNTER, ExportKind::Global, outline.globals);
    section
}

fn function(bytes: &[u8], body: &FunctionBody<'_>, counter: u32) -> Result<Vec<u8>> {
    let (mut metered, mut copied) = (Vec::new(), body.range().start);
    for (offset, charge) in charges(body)? {
        metered.extend(&bytes[copied..offset]);
        charge.write(&mut InstructionSink::new(&mut metered), counter);
        copied = offset;
    }
    metered.extend(&bytes[copied..body.range().end]);
    Ok(metered)
}

/// The payments of a function in order, each with its offset in the module.
fn charges(body: &FunctionBody<'_>) -> Result<Vec<(usize, Charge)>> {
    let locals = body
        .get_locals_reader()?
        .into_iter()
        .map(|it| it.map(|(count, _)| u64::from(count)))
        .sum::<Result<u64>>()?;
    let mut operators = body.get_operators_reader()?;
    let mut charges = vec![(operators.original_position(), Charge::Fixed(price::ENTRY + locals))];
    // For each open block, the charge that pays for its operators.
    let mut payers = vec![0];
    while let Some(&payer) = payers.last() {
        let (operator, offset) = operators.read_with_offset()?;
        let mut cost = 1;
        #[expect(clippy::wildcard_enum_match_arm, reason = "all other operators cost one")]
        match operator {
            Operator::Block { .. } | Operator::If { .. } => payers.push(payer),
            Operator::Loop { .. } => {
                payers.push(charges.len());
                charges.push((operators.original_position(), Charge::Fixed(price::ENTRY)));
            }
            Operator::F32Ceil
            | Operator::F32Floor
            | Operator::F32Trunc
            | Operator::F32Nearest
            | Operator::F32Sqrt
            | Operator::F64Ceil
            | Operator::F64Floor
            | Operator::F64Trunc
            | Operator::F64Nearest
            | Operator::F64Sqrt => cost = price::SLOW_FLOAT,
            Operator::End => _ = payers.pop(),
            Operator::MemoryCopy { .. } | Operator::MemoryFill { .. } => {
                cost = price::MEMORY_OPERATOR;
                charges.push((offset, Charge::Bytes));
            }
            Operator::MemoryGrow { .. } => {
                cost = price::MEMORY_OPERATOR;
                charges.push((offset, Charge::Pages));
            }
            _ => {}
        }
        if let (_, Charge::Fixed(sum)) = &mut charges[payer] {
            *sum += cost;
        }
    }
    Ok(charges)
}

impl Charge {
    /// Subtracts from the counter, and traps if that is negative then.
    fn write(&self, code: &mut InstructionSink<'_>, counter: u32) {
        let operand = counter + 1;
        if let Self::Fixed(fuel) = self {
            code.global_get(counter).i64_const(fuel.cast_signed());
        } else {
            code.global_set(operand)
                .global_get(operand)
                .global_get(counter)
                .global_get(operand)
                .i64_extend_i32_u();
            if let Self::Bytes = self {
                code.i64_const(price::BYTES_PER_UNIT.cast_signed()).i64_div_u();
            } else {
                code.i64_const(price::PAGE.cast_signed()).i64_mul();
            }
        }
        code.i64_sub().global_set(counter);
        code.global_get(counter).i64_const(0).i64_lt_s().if_(BlockType::Empty).unreachable().end();
    }
}

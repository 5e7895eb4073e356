//! Decides whether bytes are a module that replicas run. Whatever passes can be translated and instantiated.

use crate::{limits, price};
use conclave_crypto::mistake;
use std::collections::BTreeSet;
use wasmparser::ValType::{I32, I64};
use wasmparser::{
    BinaryReaderError, BlockType, ConstExpr, Data, DataKind, Element, ElementItems, ElementKind,
    Export, ExternalKind, FuncType, FuncValidator, FunctionBody, Import, Operator, Parser, Payload,
    RefType, TypeRef, ValType, ValidPayload, Validator, ValidatorResources, WasmFeatures,
};

/// Named one by one, so that no release of the parser adds any. Of the reference types only their encoding of
/// `call_indirect` is accepted, which Rust emits.
const FEATURES: WasmFeatures = WasmFeatures::FLOATS
    .union(WasmFeatures::MUTABLE_GLOBAL)
    .union(WasmFeatures::SIGN_EXTENSION)
    .union(WasmFeatures::SATURATING_FLOAT_TO_INT)
    .union(WasmFeatures::BULK_MEMORY)
    .union(WasmFeatures::REFERENCE_TYPES);

const PAGE_BYTES: usize = 64 << 10;

/// Why bytes are not a module that replicas run. The ledger does not record these words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadModule(String);

type Checked<T = ()> = Result<T, BadModule>;

/// A module's exports and sizes, for the meter and for the price of an instance.
#[derive(Default)]
pub(crate) struct Outline<'a> {
    pub(crate) globals: u32,
    /// The exports that replicas use.
    pub(crate) exports: Vec<Export<'a>>,
    types: Vec<FuncType>,
    /// The type of each function.
    functions: Vec<u32>,
    imports: BTreeSet<&'a str>,
    pages: usize,
    table_entries: usize,
    segments: usize,
    elements: usize,
    data_bytes: usize,
}

/// Checks a module. Each section is validated before anything else reads it.
pub(crate) fn check(bytes: &[u8]) -> Checked<Outline<'_>> {
    at_most(bytes.len(), limits::MODULE_BYTES, "bytes")?;
    require(bytes.starts_with(b"\0asm"), "it is not a WebAssembly binary")?;
    let (mut validator, mut outline) = (Validator::new_with_features(FEATURES), Outline::default());
    let mut metered = 0;
    for payload in parser().parse_all(bytes) {
        let payload = payload?;
        if let ValidPayload::Func(function, body) = validator.payload(&payload)?
            && !mistake!("module-metered-unvalidated")
        {
            metered += check_function(function.into_validator(Default::default()), &body)?;
            at_most(
                metered,
                limits::METERED_OPERATORS,
                "loops and operators that copy, fill or grow memory",
            )?;
        }
        outline.take(payload)?;
    }
    let exports = |name| outline.exports.iter().any(|it| it.name == name);
    require(exports("memory") && exports("run"), "it does not export `memory` and `run`")?;
    Ok(outline)
}

pub(crate) fn parser() -> Parser {
    let mut parser = Parser::new(0);
    parser.set_features(FEATURES);
    parser
}

impl<'a> Outline<'a> {
    /// The fuel for a fresh instance.
    pub(crate) fn instance_fuel(&self) -> u64 {
        let definitions = self.functions.len()
            + self.globals as usize
            + self.segments
            + self.elements
            + self.table_entries;
        price::DEFINITION * definitions as u64
            + price::PAGE * self.pages as u64
            + self.data_bytes as u64 / price::BYTES_PER_UNIT
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the validator refuses all unknown sections"
    )]
    fn take(&mut self, payload: Payload<'a>) -> Checked {
        match payload {
            Payload::TypeSection(types) => {
                at_most(types.count() as usize, limits::DEFINITIONS, "types")?;
                for signature in types.into_iter_err_on_gc_types() {
                    let signature = signature?;
                    at_most(
                        signature.params().len(),
                        limits::PARAMETERS,
                        "parameters in a function",
                    )?;
                    signature
                        .params()
                        .iter()
                        .chain(signature.results())
                        .copied()
                        .try_for_each(require_number)?;
                    self.types.push(signature);
                }
            }
            Payload::ImportSection(all) => all.into_iter().try_for_each(|it| self.import(it?))?,
            Payload::FunctionSection(all) => {
                at_most(
                    self.functions.len() + all.count() as usize,
                    limits::FUNCTIONS,
                    "functions",
                )?;
                all.into_iter()
                    .try_for_each(|it| it.map(|signature| self.functions.push(signature)))?;
            }
            Payload::TableSection(tables) => {
                at_most(tables.count() as usize, 1, "tables")?;
                for table in tables {
                    let table = table?.ty;
                    require(
                        table.element_type == RefType::FUNCREF,
                        "its table is not one of functions",
                    )?;
                    self.table_entries = table.initial as usize;
                }
                at_most(self.table_entries, limits::TABLE_ENTRIES, "entries in its table")?;
            }
            Payload::MemorySection(memories) => {
                self.pages =
                    memories.into_iter().next().transpose()?.map_or(0, |it| it.initial as usize);
                at_most(self.pages * PAGE_BYTES, limits::MEMORY_BYTES, "bytes of memory")?;
            }
            Payload::GlobalSection(globals) => {
                self.globals = globals.count();
                at_most(self.globals as usize, limits::DEFINITIONS, "globals")?;
                globals.into_iter().try_for_each(|it| require_number(it?.ty.content_type))?;
            }
            Payload::ExportSection(all) => all.into_iter().try_for_each(|it| self.export(it?))?,
            Payload::ElementSection(all) => {
                all.into_iter().try_for_each(|it| self.elements(it?))?
            }
            Payload::DataSection(all) => all.into_iter().try_for_each(|it| self.data(it?))?,
            Payload::StartSection { .. } => {
                return Err(bad("it has a start function; export it as `_initialize`"));
            }
            _ => {}
        }
        Ok(())
    }

    fn import(&mut self, Import { module, name, ty }: Import<'a>) -> Checked {
        let unknown =
            || bad(format!("it imports {name:?} from {module:?}, which replicas do not offer"));
        let ("conclave", TypeRef::Func(signature)) = (module, ty) else { return Err(unknown()) };
        let (parameters, results): (_, &[_]) = match name {
            "argument" => (1, &[I32]),
            "number" => (1, &[I64]),
            "take" => (1, &[]),
            "get" | "is_organization" => (2, &[I32]),
            "range" => (5, &[I32]),
            "put" => (4, &[I32]),
            "delete" => (2, &[]),
            "finish" => (3, &[]),
            "emit" => (4, &[I32]),
            "forget_events" => (1, &[]),
            "sha256" => (2, &[I32]),
            "verify_ed25519" => (6, &[I32]),
            _ => return Err(unknown()),
        };
        self.functions.push(signature);
        require(
            self.has_type(self.functions.len() - 1, parameters, results),
            format!("its import `{name}` has the wrong type"),
        )?;
        require(self.imports.insert(name), format!("it imports `{name}` twice"))
    }

    fn export(&mut self, export: Export<'a>) -> Checked {
        let is_function = |parameters| {
            export.kind == ExternalKind::Func
                && self.has_type(export.index as usize, parameters, &[])
        };
        let fits = match export.name {
            "memory" => export.kind == ExternalKind::Memory,
            "run" => is_function(1),
            "_initialize" | "overflow" => is_function(0),
            _ => return Ok(()),
        };
        self.exports.push(export);
        require(fits, format!("its export `{}` has the wrong type", export.name))
    }

    /// Whether a function takes so many `i32`, and has these results.
    fn has_type(&self, function: usize, parameters: usize, results: &[ValType]) -> bool {
        let signature = &self.types[self.functions[function] as usize];
        signature.params() == vec![I32; parameters] && signature.results() == results
    }

    fn elements(&mut self, segment: Element<'_>) -> Checked {
        let (ElementKind::Active { offset_expr, .. }, ElementItems::Functions(functions)) =
            (segment.kind, segment.items)
        else {
            return Err(bad(
                "it has a segment of elements that is passive, or not a list of functions",
            ));
        };
        self.elements += functions.count() as usize;
        self.segment(&offset_expr, functions.count() as usize, self.table_entries)
    }

    fn data(&mut self, segment: Data<'_>) -> Checked {
        let DataKind::Active { offset_expr, .. } = segment.kind else {
            return Err(bad("it has a passive segment of data"));
        };
        self.data_bytes += segment.data.len();
        self.segment(&offset_expr, segment.data.len(), self.pages * PAGE_BYTES)
    }

    fn segment(&mut self, offset: &ConstExpr<'_>, length: usize, room: usize) -> Checked {
        self.segments += 1;
        at_most(self.segments, limits::DEFINITIONS, "segments")?;
        let offset = offset.get_operators_reader().read()?;
        let fits = matches!(offset, Operator::I32Const { value } if value.cast_unsigned() as usize + length <= room);
        require(fits, "a segment lies outside its memory or table")
    }
}

/// Returns the number of its operators for which the meter inserts a payment.
fn check_function(
    mut validator: FuncValidator<ValidatorResources>,
    body: &FunctionBody<'_>,
) -> Checked<usize> {
    use Operator::{Loop, MemoryCopy, MemoryFill, MemoryGrow};
    at_most(body.range().len(), limits::FUNCTION_BYTES, "bytes in a function")?;
    for locals in body.get_locals_reader()? {
        let (count, kind) = locals?;
        require_number(kind)?;
        validator.define_locals(body.range().start, count, kind)?;
    }
    let mut metered = 0;
    for operator in body.get_operators_reader()?.into_iter_with_offsets() {
        let (operator, offset) = operator?;
        check_operator(&operator)?;
        metered += usize::from(matches!(
            operator,
            Loop { .. } | MemoryCopy { .. } | MemoryFill { .. } | MemoryGrow { .. }
        ));
        validator.op(offset, &operator)?;
        let values = validator.len_locals() + validator.operand_stack_height();
        at_most(values as usize, limits::VALUES, "locals and operands in a function")?;
        at_most(
            validator.control_stack_height().saturating_sub(1) as usize,
            limits::BLOCK_DEPTH,
            "nested blocks",
        )?;
    }
    validator.finish(body.range().end)?;
    Ok(metered)
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the validator refuses the operators of other features"
)]
fn check_operator(operator: &Operator<'_>) -> Checked {
    use Operator::*;
    match operator {
        Block { blockty: BlockType::Type(ty) }
        | Loop { blockty: BlockType::Type(ty) }
        | If { blockty: BlockType::Type(ty) }
        | TypedSelect { ty } => require_number(*ty),
        RefNull { .. } | RefIsNull | RefFunc { .. } => require_number(ValType::FUNCREF),
        TableGet { .. }
        | TableSet { .. }
        | TableSize { .. }
        | TableGrow { .. }
        | TableFill { .. }
        | TableCopy { .. }
        | TableInit { .. }
        | ElemDrop { .. }
        | MemoryInit { .. }
        | DataDrop { .. } => Err(bad("it has an instruction on tables or segments")),
        _ => Ok(()),
    }
}

fn require_number(kind: ValType) -> Checked {
    require(!kind.is_reference_type(), "it has reference values")
}

fn at_most(count: usize, limit: usize, what: &str) -> Checked {
    if count <= limit {
        Ok(())
    } else {
        Err(bad(format!("it has {count} {what}, and the limit is {limit}")))
    }
}

fn require(holds: bool, otherwise: impl Into<String>) -> Checked {
    if holds { Ok(()) } else { Err(bad(otherwise)) }
}

fn bad(why: impl Into<String>) -> BadModule {
    BadModule(why.into())
}

impl From<BinaryReaderError> for BadModule {
    fn from(error: BinaryReaderError) -> Self {
        bad(format!("it is not valid WebAssembly with the accepted features: {error}"))
    }
}

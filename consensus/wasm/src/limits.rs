//! The limits of a module. They decide which proposals pass, and can change only with the cluster's version.

/// The bytes of a module.
pub(crate) const MODULE_BYTES: usize = 1 << 20;
/// Its functions, with those that it imports.
pub const FUNCTIONS: usize = 10_000;
/// Its globals, its types, and its segments of data and elements: each.
pub(crate) const DEFINITIONS: usize = 1_000;
/// The bytes of its memory.
pub const MEMORY_BYTES: usize = 16 << 20;
/// The entries of its table.
pub(crate) const TABLE_ENTRIES: usize = 10_000;
/// The bytes of a function.
pub(crate) const FUNCTION_BYTES: usize = 256 << 10;
/// A function's parameters.
pub(crate) const PARAMETERS: usize = 32;
/// A function's parameters, locals and operands together.
pub const VALUES: usize = 1_000;
/// The depth of a function's blocks.
pub(crate) const BLOCK_DEPTH: usize = 1_000;
/// The depth of calls.
pub(crate) const CALL_DEPTH: usize = 1_000;
/// Its loops and its `memory.copy`, `fill` and `grow` together. The meter adds a dozen operators to each.
pub(crate) const METERED_OPERATORS: usize = 20_000;

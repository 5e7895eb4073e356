//! The fuel that a module pays beside [that of all applications](conclave_application::fuel). These numbers can change
//! only with the cluster's version.

/// Entering a function or a round of a loop. Each local and each operator outside inner loops adds one, executed or not.
pub(crate) const ENTRY: u64 = 10;
/// `memory.copy`, `memory.fill` and `memory.grow`, in place of one.
pub(crate) const MEMORY_OPERATOR: u64 = 20;
/// Rounding a float or taking its square root, in place of one.
pub(crate) const SLOW_FLOAT: u64 = 4;
/// So many bytes cost one when they are copied, filled, or part of a segment of data.
pub(crate) const BYTES_PER_UNIT: u64 = 8;
/// A page of memory, initial or requested.
pub const PAGE: u64 = 16_384;
/// Each function, global, segment, element and table entry of an instance.
pub(crate) const DEFINITION: u64 = 40;
/// Calling an import. Each byte of its arguments and of its result adds one.
pub const IMPORT: u64 = 100;
/// Each byte that `sha256` or `verify_ed25519` hashes.
pub(crate) const HASHED_BYTE: u64 = 4;
/// `verify_ed25519`.
pub const SIGNATURE: u64 = 150_000;

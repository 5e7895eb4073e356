//! The parts that all of Conclave's programs share: exit codes, completions, and text that is safe to show and to type.

#[cfg(feature = "cli")]
pub mod command_line;
pub(crate) mod date;
pub(crate) mod exit_code;
pub mod memory;
#[cfg(not(target_arch = "wasm32"))]
pub mod output;
pub(crate) mod shell;
#[cfg(not(target_arch = "wasm32"))]
pub mod streams;
pub mod terminal;
#[cfg(feature = "cli")]
pub mod when;
pub mod words;

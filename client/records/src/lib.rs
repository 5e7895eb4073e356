//! Reads the files of `conclave import`: CSV and JSON, in the encodings and dialects in which people save them. It also
//! prepares values for PostgreSQL.
//!
//! Start with [`open`]. It reads a file by the user's [`Options`], and its [`Records`] yield one [`ParsedRecord`] at a time.
//!
//! This crate is internal to Conclave, and changes freely between releases. It is apart from the command line so that the
//! everyday build can optimize it alone.

mod dialect;
mod etcd;
pub mod exported;
mod guesses;
mod json;
pub mod jsonb;
mod quoting;
mod record;
mod records;
mod rows;
mod sample;
mod syntax;

pub use conclave_config::text::parse_encoding;
pub use dialect::parse_separator;
pub use record::{ParsedRecord, RECORD_BYTES_MAX, Record, RecordError};
pub use records::{KEYS_MAX, KeySource, Layout, Options, Records, Repeats, open};
pub use syntax::{Header, Quotes, Syntax};

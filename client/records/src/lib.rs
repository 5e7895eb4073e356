//! Reads the files of `conclave import`: CSV and JSON, in the encodings and dialects in which people save them. It also
//! prepares values for spreadsheets and for PostgreSQL.
//!
//! This crate is apart from the command line so that the everyday build can optimize it alone. Other programs use it
//! through `conclave_client::cli::import::records`; any release may change the items that are not there.

mod dialect;
mod etcd;
#[doc(hidden)]
pub mod exported;
mod guesses;
mod json;
#[doc(hidden)]
pub mod jsonb;
mod quoting;
mod record;
mod records;
mod rows;
mod sample;
#[doc(hidden)]
pub mod sheet;
mod syntax;

#[doc(hidden)]
pub use conclave_config::text::parse_encoding;
#[doc(hidden)]
pub use dialect::parse_separator;
pub use record::{ParsedRecord, RECORD_BYTES_MAX, Record, RecordError};
pub use records::{
    KEYS_MAX, KeySource, Layout, Options, Records, Repeats, csv, json_lines, open, open_with,
};
pub use syntax::{Header, Quotes, Syntax};

//! Records of a file: JSON lines or CSV, one at a time, each with the line it starts on.
//!
//! A line that cannot be read ends the records with an error that names it.

pub use conclave_records::{
    KEYS_MAX, Layout, Options, RECORD_BYTES_MAX, Record, RecordError, Records, Repeats, csv,
    json_lines, open,
};

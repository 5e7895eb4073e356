//! Exports, mirrors and histories share this code. It fetches rows, marks those that a copy cannot show whole, and writes them to a file.

pub(super) mod copy_source;
pub(super) mod destination;
pub(super) mod output_file;
pub(super) mod provenance;
pub(super) mod spool;

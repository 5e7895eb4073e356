//! Sends a large file in the body of a response.

use std::fs::File;
use std::io::{self, Read as _};

const PART_BYTES: u64 = 64 << 10;

/// The rest of a file, part by part.
pub(crate) fn file_parts(file: File) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    std::iter::from_fn(move || {
        let mut part = Vec::new();
        let read = (&file).take(PART_BYTES).read_to_end(&mut part);
        read.map(|read| (read > 0).then_some(part)).transpose()
    })
}

//! The document of `receipt verify --document`.

use conclave_config::ExitCode;
use conclave_config::program::streams::open_input;
use conclave_protocol::receipt::description::quoted;
use conclave_verdict::{NO_MENTION, Verified, Words};
use data_encoding::HEXLOWER;
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;

use crate::cli::output::Failure;

/// A document that a receipt identifies.
#[derive(Serialize)]
pub(super) struct Document {
    pub(super) sha256: String,
    /// A sentence for each place that identifies it.
    pub(super) mentions: Vec<String>,
}

impl Document {
    /// Reads a document, and fails unless the receipt identifies it.
    pub(super) fn confirmed(path: &Path, verified: &Verified<'_>) -> Result<Self, Failure> {
        let hash = hash_of(path).map_err(|error| Failure::file("read", path, &error))?;
        let text = |words: &Words| match words {
            Words::Own(text) => (*text).to_owned(),
            Words::Quoted(bytes) => quoted(&String::from_utf8_lossy(bytes)),
        };
        let sentences = verified.mentions(hash).into_iter().map(|it| it.iter().map(text).collect());
        let document = Self { sha256: HEXLOWER.encode(&hash), mentions: sentences.collect() };
        if document.mentions.is_empty() {
            let (path, hash) = (path.display(), document.sha256);
            let why = format!(
                "the receipt is genuine, but proves nothing about {path}, whose SHA-256 is {hash}. {NO_MENTION}"
            );
            return Err(Failure::new(ExitCode::Error, why));
        }
        Ok(document)
    }
}

fn hash_of(path: &Path) -> io::Result<[u8; 32]> {
    let (mut file, mut hash) = (BufReader::new(open_input(path)?), Sha256::new());
    loop {
        let part = file.fill_buf()?;
        if part.is_empty() {
            return Ok(hash.finalize().into());
        }
        hash.update(part);
        let length = part.len();
        file.consume(length);
    }
}

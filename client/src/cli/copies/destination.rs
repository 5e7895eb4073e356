//! The file or stream to which a copy goes.

use conclave_client_lib::text::thousands;
use conclave_records::Layout;
use std::path::Path;

use super::copy_source::{CopySource, Decryption};
use super::output_file::OutputFile;
use super::spool::{Spool, SpoolOptions};
use crate::cli::output::{Failure, note, warn};

/// What `--out` and `--layout` name.
pub(crate) struct Destination {
    file: OutputFile,
    pub(crate) options: SpoolOptions,
}

impl Destination {
    pub(crate) fn new(path: &Path, layout: Option<Layout>) -> Result<Self, Failure> {
        let layout = layout.map_or_else(|| layout_of(path), Ok)?;
        let file = OutputFile::new(path)?;
        let options = SpoolOptions { layout, directory: file.directory(), ..SpoolOptions::sheet() };
        Ok(Self { file, options })
    }

    pub(crate) fn allowing_incomplete(mut self, is_allowed: bool) -> Self {
        self.options.allows_incomplete = is_allowed;
        self
    }

    pub(crate) fn is_standard_output(&self) -> bool {
        self.file.is_standard_output()
    }

    /// Writes the copy, and then what its reader should know. `source` has decrypted it, if anything has.
    pub(crate) async fn write(
        &self,
        spool: Spool,
        source: Option<&CopySource>,
    ) -> Result<(), Failure> {
        let decryption = source.map_or_else(Decryption::default, |it| it.decryption.clone());
        let is_keyless =
            decryption.decrypt && source.is_some_and(|it| !it.client.has_encryption_key());
        if is_keyless && spool.has_sealed_rows() {
            return Err(keyless("--decrypt"));
        }
        let (remarks, leased, bookkeeping) =
            (spool.remarks(&decryption), spool.leased, spool.bookkeeping);
        self.file.write(decryption.decrypt, |out| spool.write(out)).await?;
        remarks.iter().for_each(|remark| warn(remark));
        if leased > 0 {
            note(&format!(
                "keys with a lease that are left out, unless you add --with-leased: {}",
                thousands(leased)
            ));
        }
        if bookkeeping > 0 {
            note(&format!(
                "keys of indexes and heads of events that are left out, unless the prefix names them: {}",
                thousands(bookkeeping)
            ));
        }
        source.and_then(CopySource::opened_seals).iter().for_each(|seals| note(seals));
        Ok(())
    }
}

/// The refusal of this option in a home without an encryption key.
pub(crate) fn keyless(option: &str) -> Failure {
    Failure::invalid(format!(
        "this home has no encryption key, so nothing can be decrypted; have its owner run `conclave sealed key --out HOME`, or leave out {option}"
    ))
}

pub(crate) fn layout_of(path: &Path) -> Result<Layout, Failure> {
    match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        Some("csv") => Ok(Layout::Csv),
        Some("jsonl" | "ndjson" | "json") => Ok(Layout::Jsonl),
        Some("extract") => {
            Err(Failure::invalid("--out writes no extract; give --proof in its place"))
        }
        _ => Err(Failure::invalid(
            "name a file that ends in .csv or .jsonl, or give --layout csv or --layout jsonl",
        )),
    }
}

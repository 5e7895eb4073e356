//! Verifies an extract for `conclave receipt verify`, and saves its rows as a sheet.

use clap::Args;
use conclave_config::ExitCode;
use conclave_config::program::streams::is_standard_output;
use conclave_config::program::words::{counted_remarks, thousands};
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::extract::ExtractError;
use conclave_protocol::receipt::{AnyReceipt, Demand};
use conclave_records::Layout;
use conclave_sheet::{Sheet, TOO_WIDE};
use conclave_verdict::{ExtractRows, VerifiedExtract};
use std::path::{Path, PathBuf};

use super::receipt_reading::{Input, not_proven, refused};
use crate::cli::copies::destination::layout_of;
use crate::cli::copies::output_file::OutputFile;
use crate::cli::output::{Failure, Table, warn};

/// The options for the sheet of an extract.
#[derive(Debug, Args)]
pub(super) struct SheetOptions {
    /// Saves the rows of an extract as CSV, once all of it is proven; - is standard output
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Writes the sheet even if the fields of several keys do not fit into its columns
    #[arg(long, requires = "out")]
    accept_incomplete: bool,
}

/// A sheet that is not saved yet.
pub(super) struct UnsavedSheet {
    sheet: Sheet,
    output: OutputFile,
}

impl SheetOptions {
    pub(super) fn are_given(&self) -> bool {
        self.out.is_some()
    }

    pub(super) fn takes_standard_output(&self) -> bool {
        self.out.as_deref().is_some_and(is_standard_output)
    }

    fn output(&self) -> Result<Option<OutputFile>, Failure> {
        let Some(path) = &self.out else { return Ok(None) };
        if !self.takes_standard_output() && !layout_of(path).is_ok_and(|it| it == Layout::Csv) {
            return Err(Failure::invalid("--out writes a sheet, so name a file that ends in .csv"));
        }
        OutputFile::new(path).map(Some)
    }
}

/// Checks all of an extract, and lays out its rows if the options ask for that.
pub(super) fn verify<'a>(
    Input { path, bytes }: Input<'_>,
    (genesis, pins, demand): (&'a Genesis, &[AnyReceipt], &Demand),
    options: &SheetOptions,
) -> Result<(VerifiedExtract<'a>, Option<UnsavedSheet>), Failure> {
    let (output, failure) = (options.output()?, |error| failure(path, error));
    let mut rows = ExtractRows::open(bytes, genesis, pins, demand).map_err(failure)?;
    let Some(output) = output else { return Ok((rows.finish().map_err(failure)?, None)) };
    let directory = output.directory();
    let failed = |error| Failure::file("write into", &directory, &error);
    let file = || tempfile::tempfile_in(&directory).map(Box::new).map_err(failed);
    let mut sheet = rows.sheet([file()?, file()?]);
    while let Some(page) = rows.next_page().map_err(failure)? {
        page.iter().try_for_each(|row| row.push_to(&mut sheet)).map_err(failed)?;
    }
    let verified = rows.finish().map_err(failure)?;
    if sheet.settle().map_err(failed)? && !options.accept_incomplete {
        return Err(Failure::invalid(format!(
            "the extract is genuine, but {TOO_WIDE}; leave those fields in the column value with --accept-incomplete"
        )));
    }
    Ok((verified, Some(UnsavedSheet { sheet, output })))
}

impl UnsavedSheet {
    pub(super) async fn save(self, verified: &VerifiedExtract<'_>) -> Result<ExitCode, Failure> {
        let (Self { sheet, output }, is_secret) = (self, verified.disclosed > 0);
        let remarks = counted_remarks(sheet.remarks());
        output.write(is_secret, |out| sheet.finish(out)).await?;
        remarks.iter().for_each(|it| warn(it));
        Ok(ExitCode::Ok)
    }
}

/// The facts for people.
pub(super) fn text(verified: &VerifiedExtract<'_>) -> String {
    let (scope, mut table) = (&verified.scope, Table::new(&["proven", "by this extract"]));
    let mut add = |name: &str, text: String| table.row([name.to_owned(), text]);
    scope.start.iter().for_each(|start| add("first block", start.height().next().to_string()));
    add("last block", scope.end.height().to_string());
    add("disclosed", thousands(verified.disclosed));
    add("still sealed", thousands(verified.sealed));
    verified.signers().for_each(|signer| add("attested by", signer.to_string()));
    format!("{}\n\n{}", verified.verdict(), table.render())
}

fn failure(path: &Path, error: ExtractError) -> Failure {
    if let ExtractError::Read(error) = error {
        Failure::file("read", path, &error)
    } else if matches!(error, ExtractError::Demand(_) | ExtractError::Superseded) {
        refused(path, error)
    } else {
        not_proven(path, error)
    }
}

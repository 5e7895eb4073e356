//! `conclave compact`.

use clap::Args;
use conclave_config::ExitCode;
use conclave_consensus::execution::kv::call::Revision;
use serde_json::json;

use crate::cli::common::Common;
use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::output::{Failure, Format, Table, print, print_json};

/// Arguments of `compact`.
#[derive(Debug, Args)]
#[command(after_help = "\
`conclave get KEY -w json` shows the current revision. Only a writer without a prefix may compact.
Blocks are not affected, so `conclave history` still shows every version of a key.")]
pub(crate) struct Compact {
    /// The oldest revision that can still be read and watched afterwards
    revision: u64,
    #[command(flatten)]
    receipt: ReceiptTo,
}

impl Compact {
    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let client = common.connect_for(&self.receipt)?;
        let mut receipt = self.receipt.open(client.genesis()).await?;
        let printed = !receipt.takes_stdout();
        common.writes();
        let called = receipt.closing(&client, client.compact(Revision(self.revision))).await?;
        let (compacted, revision, height) = (self.revision, called.revision.0, called.height.0);
        common.written(height);
        receipt.write_text(called.receipt()).await?;
        match common.format(Format::Simple) {
            _ if !printed => {}
            Format::Simple => print(format!("compacted revision {compacted}\n").as_bytes())?,
            Format::Table => {
                let mut table = Table::new(&["compacted", "revision", "height"]);
                table.row([compacted, revision, height].map(|number| number.to_string()));
                table.print()?;
            }
            Format::Json => print_json(
                &json!({ "compacted": compacted, "revision": revision, "height": height }),
            )?,
        }
        Ok(ExitCode::Ok)
    }
}

//! `conclave compact`.

use clap::Args;
use conclave_client_lib::{CallFailure, ClientError};
use conclave_config::ExitCode;
use conclave_protocol::kv::call::{Call, CallError, Revision};
use conclave_protocol::outcome::Refusal;
use serde_json::json;

use crate::cli::common::Common;
use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::output::{Failure, Format, Table, print, print_json};

/// Arguments of `compact`.
#[derive(Debug, Args)]
#[command(after_help = "\
`conclave get KEY -w json` shows the current revision. Only a writer without a prefix may compact;
where there is none, the owners vote on `conclave propose compact`.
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
        let compaction =
            async { client.call(&Call::Compact(Revision(self.revision))).await.map_err(explain) };
        let called = receipt.closing(&client, compaction).await?;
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

/// The reason why a client may not compact.
pub(crate) const COMPACTION_REFUSED: &str = "the cluster refused: a compaction concerns all keys, so it takes a writer without a \
    prefix, or the owners' vote on `conclave propose compact`";

fn explain(failure: CallFailure) -> Failure {
    let (CallFailure::Refused(CallError::Refused(refusal))
    | CallFailure::Client(ClientError::Refused(refusal))) = &failure
    else {
        return failure.into();
    };
    if !matches!(refusal, Refusal::Prefix | Refusal::Role { .. }) {
        return failure.into();
    }
    Failure::new(ExitCode::Refused, COMPACTION_REFUSED)
}

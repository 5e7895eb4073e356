//! `conclave anchor`: adds anchors for the blocks from before the switch to cluster version 3.

use conclave_client_lib::Client;
use conclave_client_lib::browse::{BrowseError, Browser, Unanchored};
use conclave_config::ExitCode;
use conclave_protocol::governance::{Denial, Operation, Reply};
use conclave_protocol::types::Sequence;
use conclave_protocol::version::ClusterVersion;
use serde_json::json;
use std::io::{IsTerminal as _, Write as _};

use super::ask;
use crate::cli::common::{Common, closing, require_proofs};
use crate::cli::output::{Failure, Format, print, print_json};

pub(crate) async fn run(common: &Common) -> Result<ExitCode, Failure> {
    let client = common.connect()?;
    require_proofs(client.genesis(), "anchors")?;
    common.if_interrupted("the anchors so far stay, and the command goes on from them");
    let (lowest, added) = closing(&client, anchor(&client, common)).await?;
    let lowest = lowest.0.max(1);
    match common.format(Format::Simple) {
        Format::Json => print_json(&json!({"lowest": lowest, "added": added}))?,
        Format::Simple | Format::Table => {
            let since = if added == 0 { "were anchored already" } else { "are anchored now" };
            print(format!("the blocks from {lowest} on {since}\n").as_bytes())?;
        }
    }
    Ok(ExitCode::Ok)
}

/// Returns the height of the lowest anchor, and by how many blocks this has lowered it.
async fn anchor(client: &Client, common: &Common) -> Result<(Sequence, usize), Failure> {
    let mut least = check_cluster(client).await?;
    let (mut browser, mut added) = (Browser::open(client).await?, 0);
    // Each round but the last lowers the lowest anchor.
    loop {
        let Unanchored { mut lowest, headers, missing, .. } = browser.unanchored(least).await?;
        if let Some(first) = headers.first() {
            (lowest, added) = (first.height, added + headers.len() - 1);
            least = ask::send(client, &Operation::Anchor(headers)).await?.height;
            common.has_done(format!("the blocks from {lowest} on are anchored now"));
        }
        match missing {
            Some(BrowseError::NotFound(why)) => {
                let why = format!("only the blocks from {lowest} on are anchored: {why}");
                return Err(Failure::new(ExitCode::Error, why));
            }
            Some(error) => return Err(error.into()),
            None if lowest > Sequence(1) => {
                report_progress(lowest);
                continue;
            }
            None => {}
        }
        return Ok((lowest, added));
    }
}

/// Checks the cluster's version and this key, and returns the present height.
async fn check_cluster(client: &Client) -> Result<Sequence, Failure> {
    let shown = ask::send(client, &Operation::Show).await?;
    let Reply::Overview(overview) = shown.reply else { return Err(ask::unexpected()) };
    if !overview.configuration.has(ClusterVersion::THIRD) {
        let why = "the cluster has not switched to version 3, which anchors need; it switches once its operators have \
                   run `conclave-node consent 3`";
        return Err(Failure::new(ExitCode::Refused, why));
    }
    if !overview.governance.owners().contains(&client.key()) {
        return Err(ask::denied(&Denial::NotAuthorized));
    }
    Ok(shown.height)
}

fn report_progress(lowest: Sequence) {
    let mut stderr = std::io::stderr();
    if stderr.is_terminal() {
        let _ = writeln!(stderr, "anchored down to block {lowest}");
    }
}

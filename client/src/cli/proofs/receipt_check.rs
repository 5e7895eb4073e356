//! `conclave receipt check`: compares the block of a receipt with that of the organization's own replica.

use super::facts::{self, Verified};
use super::receipt_reading::verify;
use crate::cli::common::{Common, STATUS_TIMEOUT, closing, require_proofs};
use crate::cli::output::{Failure, Format, print, print_json, printable, warn};
use clap::Args;
use conclave_client_lib::Client;
use conclave_client_lib::browse::{BrowseError, Browser, Comparison};
use conclave_config::ExitCode;
use conclave_consensus::clients::receipt::{Demand, Facts};
use conclave_consensus::common::membership::Member;
use serde_json::{Value, json};
use std::path::PathBuf;

/// Arguments of `receipt check`.
#[derive(Debug, Args)]
pub(super) struct Check {
    /// The receipt or disclosure
    receipt: PathBuf,
}

impl Check {
    pub(super) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let client = common.connect()?;
        require_proofs(client.genesis(), "receipts")?;
        // Exit code 1 is kept for a contradiction, which a damaged file does not show.
        let verified = verify(&self.receipt, client.genesis(), &[], &Demand::default()).map_err(
            |failure| {
                if failure.code == ExitCode::Error {
                    Failure::invalid(failure.message)
                } else {
                    failure
                }
            },
        )?;
        let confirmation = confirm(&client, &verified).await;
        if common.format(Format::Simple) == Format::Json {
            let failure = confirmation.as_ref().err();
            print_json(&json!({
                "confirmed": failure.is_none(),
                "contradicted": failure.is_some_and(|it| it.code == ExitCode::Error),
                "reason": failure.map(|it| &it.message),
                "height": verified.file.header().height.0,
                "attested_by": Value::from_iter(verified.signers().map(|it| it.to_json())),
            }))?;
        } else if let Ok(sentence) = &confirmation {
            print(
                format!(
                    "{sentence}\n\n{}",
                    facts::disclosed(&verified) + &facts::account(&verified)
                )
                .as_bytes(),
            )?;
        }
        confirmation.map(|_| ExitCode::Ok)
    }
}

/// The sentence with which an own replica confirms a request and its result.
async fn confirm(client: &Client, verified: &Verified<'_>) -> Result<String, Failure> {
    let cannot_tell = |why: String| Failure::new(ExitCode::Unreachable, why);
    let compare = async {
        let comparison = Browser::open(client).await?.compare(&verified.file).await?;
        if let Comparison::Same(replica) = &comparison {
            warn_unless_independent(client, replica).await;
        }
        Ok::<_, BrowseError>(comparison)
    };
    let comparison =
        closing(client, compare).await.map_err(|failure| cannot_tell(failure.message))?;
    let height = verified.file.header().height;
    match (comparison, &verified.facts) {
        (Comparison::Same(replica), Facts::Request(_)) => Ok(format!(
            "your replica {} confirms this request and its result in block {height}",
            replica.id
        )),
        (Comparison::Differs(_), _) => {
            let signers = Vec::from_iter(verified.signers().map(|it| printable(&it.name())));
            let why = format!(
                "your replica has another block {height}\n{} signed this receipt, and must explain it",
                listed(&signers)
            );
            Err(Failure::new(ExitCode::Error, why))
        }
        _ => Err(cannot_tell(format!(
            "your replica has the same block {height}, but that does not confirm a value; read the key, or check the \
             receipt of its write"
        ))),
    }
}

async fn warn_unless_independent(client: &Client, replica: &Member) {
    let rows = client.status_from_afar(STATUS_TIMEOUT).await.unwrap_or_default();
    let own =
        rows.iter().find(|row| row.replica.member.key == replica.key && row.replica.status.is_ok());
    if own.is_some_and(|row| row.details.as_ref().is_none_or(|it| !it.independent)) {
        warn(&format!(
            "your replica {} is not independent, so a quorum may have given it this block",
            replica.id
        ));
    }
}

/// `a, b and c`.
fn listed(names: &[String]) -> String {
    match names {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => names.concat(),
    }
}

//! `conclave receipt check`: compares the block of a receipt with that of the organization's own replica.

use super::facts;
use super::receipt_reading::verify;
use crate::cli::cluster::node::{node_binary, run_node};
use crate::cli::common::{Common, STATUS_TIMEOUT, closing, require_proofs};
use crate::cli::output::{Failure, Format, print, print_json, printable, warn};
use clap::Args;
use conclave_client_lib::Client;
use conclave_client_lib::browse::{BrowseError, Browser, Comparison};
use conclave_config::home::node_config::NodeConfig;
use conclave_config::program::words::listed;
use conclave_config::{ExitCode, genesis};
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::receipt::{Demand, Facts};
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_verdict::Verified;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Arguments of `receipt check`.
#[derive(Debug, Args)]
#[command(after_help = "--home may be that of your replica, even a stopped one.")]
pub(super) struct CheckReceipt {
    /// The receipt or disclosure
    receipt: PathBuf,
}

impl CheckReceipt {
    pub(super) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let source = OwnBlockSource::of(common)?;
        require_proofs(source.genesis(), "receipts")?;
        // Exit code 1 is kept for a contradiction, which a damaged file does not show.
        let verified = verify(&self.receipt, source.genesis(), &[], &Demand::default()).map_err(
            |failure| {
                if failure.code == ExitCode::Error {
                    Failure::invalid(failure.message)
                } else {
                    failure
                }
            },
        )?;
        let confirmation = confirm(&source, &verified).await;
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
            print(format!("{sentence}\n\n{}", facts::contents(&verified)).as_bytes())?;
        }
        confirmation.map(|_| ExitCode::Ok)
    }
}

/// The way to the own replica's blocks.
enum OwnBlockSource<'a> {
    Client(Client),
    /// The files of a replica, which may have halted.
    Home(&'a Path, Box<(NodeConfig, Genesis)>),
}

impl<'a> OwnBlockSource<'a> {
    fn of(common: &'a Common) -> Result<Self, Failure> {
        let Some(home) = common.node_home() else { return common.connect().map(Self::Client) };
        let config = NodeConfig::load(home)?;
        let genesis = genesis::load(&config.genesis)?;
        Ok(Self::Home(home, Box::new((config, genesis))))
    }

    fn genesis(&self) -> &Genesis {
        match self {
            Self::Client(client) => client.genesis(),
            Self::Home(_, files) => &files.1,
        }
    }

    /// The own replica that has the receipt's block; `None` if it has another.
    async fn compare(&self, verified: &Verified<'_>) -> Result<Option<ReplicaId>, Failure> {
        match self {
            Self::Client(client) => {
                let compare = async {
                    let Comparison::Same(replica) =
                        Browser::open(client).await?.compare(&verified.file).await?
                    else {
                        return Ok::<_, BrowseError>(None);
                    };
                    warn_unless_independent(client, &replica).await;
                    Ok(Some(replica.id))
                };
                closing(client, compare).await
            }
            Self::Home(home, files) => {
                let (header, config) = (verified.file.header(), &files.0);
                let is_same = stored_hash(home, header.height)? == header.hash().to_string();
                if is_same && !config.independent {
                    warn_of_trust(config.replica);
                }
                Ok(is_same.then_some(config.replica))
            }
        }
    }
}

/// The sentence with which an own replica confirms a request and its result.
async fn confirm(source: &OwnBlockSource<'_>, verified: &Verified<'_>) -> Result<String, Failure> {
    let cannot_tell = |why: String| Failure::new(ExitCode::Unreachable, why);
    let comparison =
        source.compare(verified).await.map_err(|failure| cannot_tell(failure.message))?;
    let height = verified.file.header().height;
    match (comparison, &verified.facts) {
        (Some(replica), Facts::Request(_)) => Ok(format!(
            "your replica {replica} confirms this request and its result in block {height}"
        )),
        (None, _) => {
            let signers = verified.signers().map(|it| printable(&it.name()));
            let why = format!(
                "your replica has another block {height}\n{} signed this receipt, and must explain it",
                listed(signers)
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
    let own = rows.iter().find(|row| row.member.key == replica.key && row.status.is_ok());
    if own.is_some_and(|row| row.details.as_ref().is_none_or(|it| !it.independent)) {
        warn_of_trust(replica.id);
    }
}

fn warn_of_trust(replica: ReplicaId) {
    warn(&format!(
        "your replica {replica} is not independent, so a quorum may have given it this block"
    ));
}

/// The hash of a block in the ledger of this home. Only `conclave-node` can read that.
fn stored_hash(home: &Path, height: Sequence) -> Result<Value, Failure> {
    let (home, height) = (format!("--home={}", home.display()), height.to_string());
    let shown = run_node(&node_binary()?, &["ledger", "show", "-w", "json", &home, &height])?;
    let block = serde_json::from_slice::<Value>(&shown.stdout).map_err(|_| {
        let said = String::from_utf8_lossy(&shown.stderr);
        Failure::invalid(said.lines().last().unwrap_or_default().trim_start_matches("error: "))
    })?;
    Ok(block["hash"].clone())
}

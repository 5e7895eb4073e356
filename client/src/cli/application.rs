//! `conclave call` and `query`.

use clap::Args;
use conclave_client_lib::applications::{ApplicationError, Replied};
use conclave_client_lib::client::Client;
use conclave_client_lib::text::{printable, shown};
use conclave_config::ExitCode;
use conclave_consensus::common::version::ClusterVersion;
use conclave_consensus::execution::applications::{Failure as Reason, Kind};

use super::common::json_input::read_json;
use super::common::receipt_file::ReceiptTo;
use super::common::sealed_for::SealedFor;
use super::common::{Common, close};
use super::dry_run;
use super::output::{Failure, Format, Table, print};

/// Arguments of `call` and `query`.
#[derive(Debug, Args)]
#[command(after_help = "\
Prints the application's reply, which is JSON. A refusal exits with 4, and has a receipt too.")]
pub(super) struct Invoke {
    /// The application, as `conclave applications` lists it
    name: String,
    /// The input; - reads it from standard input
    #[arg(allow_negative_numbers = true)]
    json: String,
    /// Changes nothing, and shows the reply, the writes, the events and the fuel; the replicas see the input
    #[arg(long, conflicts_with = "receipt")]
    dry_run: bool,
    #[command(flatten)]
    sealed_for: SealedFor,
    #[command(flatten)]
    receipt: ReceiptTo,
}

impl Invoke {
    pub(super) async fn run(self, kind: Kind, common: &Common) -> Result<ExitCode, Failure> {
        let json = read_json("input", self.json).await?;
        let client =
            if self.dry_run { common.connect() } else { common.connect_for(&self.receipt) };
        let client = self.sealed_for.apply(client?);
        // The library lets a query pass without an envelope, but this user has named readers for it.
        if let Err(error) = client.check_input(&json).await {
            close(&client).await;
            return Err(error.into());
        }
        if self.dry_run {
            return dry_run::run(&client, &self.name, kind, &json, common).await;
        }
        let mut receipt = self.receipt.open(client.genesis()).await?;
        let result = match kind {
            Kind::Call => {
                common.writes();
                receipt.beside(&client, client.call_json(&self.name, &json)).await
            }
            Kind::Query => receipt.beside(&client, client.query_json(&self.name, &json)).await,
        };
        let explained = match &result {
            Err(ApplicationError::Refused(it)) if it.reply.is_of_application() => {
                Some(client.refusal_in_words(&it.reply, kind, &self.name, &json).await)
            }
            _ => None,
        };
        close(&client).await;
        let replied = match result {
            Ok(replied) => replied,
            Err(error) => {
                if let ApplicationError::Refused(refused) = &error {
                    common.wrote_nothing();
                    receipt.write_text(refused.receipt()).await?;
                }
                return Err(explained
                    .map_or_else(|| error.into(), |words| Failure::new(ExitCode::Refused, words)));
            }
        };
        if kind == Kind::Call {
            common.written(replied.height.0);
        }
        let printed = !receipt.takes_stdout();
        receipt.write_text(replied.receipt()).await?;
        // The reply is printed as it came, since parsing it would round numbers of more than 64 bits.
        let Replied { reply, height, .. } = replied;
        match common.format(Format::Simple) {
            _ if !printed => {}
            Format::Simple => print(format!("{reply}\n").as_bytes())?,
            Format::Table => {
                let mut table = Table::new(&["reply", "height"]);
                table.row([reply, height.to_string()]);
                table.print()?;
            }
            Format::Json => {
                print(format!("{{\"height\":{height},\"reply\":{reply}}}\n").as_bytes())?
            }
        }
        Ok(ExitCode::Ok)
    }
}

impl From<ApplicationError> for Failure {
    fn from(error: ApplicationError) -> Self {
        let is_unlisted =
            matches!(&error, ApplicationError::Refused(it) if it.reply == Reason::Unknown);
        let advice = if is_unlisted { "; `conclave applications` lists them" } else { "" };
        Self::new(error.exit_code(), format!("{error}{advice}"))
    }
}

/// Names the application that a refused write of this key ran into, if there is one. The cluster's own refusal speaks
/// only of the client's prefix.
pub(super) async fn explain_refusal(client: &Client, key: &[u8], failure: Failure) -> Failure {
    if failure.code != ExitCode::Refused || client.cluster_version() < ClusterVersion::GOVERNED {
        return failure;
    }
    let mut deployments = client.applications().await.unwrap_or_default().0.into_iter();
    let Some((name, _)) = deployments.find(|(_, it)| key.starts_with(it.prefix.as_bytes())) else {
        return failure;
    };
    let (key, name) = (shown(&String::from_utf8_lossy(key), 80), printable(&name));
    let message =
        format!("the key {key} belongs to the application {name}, and only its calls change it");
    Failure { message, ..failure }
}

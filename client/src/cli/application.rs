//! `conclave call`, `query` and `lookup`.

use clap::Args;
use conclave_client_lib::internal::check_idempotency_key;
use conclave_client_lib::secret_fields::Demand;
use conclave_client_lib::text::{printable, shown};
use conclave_client_lib::{ApplicationError, Client, Replied};
use conclave_config::ExitCode;
use conclave_etcd::position_text;
use conclave_protocol::applications::{Failure as Reason, RequestKind};
use conclave_protocol::version::ClusterVersion;
use serde_json::Map;

use super::common::json_input::read_json;
use super::common::receipt_file::{ReceiptFile, ReceiptTo};
use super::common::secret_fields::{SecretFields, remedy};
use super::common::{Common, closing};
use super::dry_run;
use super::output::{Failure, Format, Table, note, print};

/// Arguments of `call`.
#[derive(Debug, Args)]
pub(super) struct Call {
    /// Runs the call only once for this key, and prints the first result again for 24 hours
    #[arg(long, value_name = "KEY", conflicts_with = "dry_run")]
    idempotency_key: Option<String>,
    #[command(flatten)]
    invoke: Invoke,
}

/// Arguments of `call` and `query`.
#[derive(Debug, Args)]
#[command(after_help = "\
Prints the application's reply, which is JSON. A refusal exits with 4, and has a receipt too. An input with a plain value in \
a secret field is not sent, and exits with 4, or with 3 if you have named readers.")]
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
    secrets: SecretFields,
    #[command(flatten)]
    receipt: ReceiptTo,
}

/// Arguments of `lookup`.
#[derive(Debug, Args)]
#[command(after_help = "\
Prints the call's reply, or exits with 4 if the call was refused. Exits with 2 if the outcome is still unknown: a call that is not \
found may yet run.")]
pub(super) struct Lookup {
    /// The application
    name: String,
    /// The key that a client of your organization has given the call
    #[arg(long, value_name = "KEY")]
    idempotency_key: String,
    #[command(flatten)]
    receipt: ReceiptTo,
}

/// The words for an idempotency key that the ledger does not know.
pub(super) const NO_RECORD: &str = "the outcome is still unknown: the ledger has no record of this key now, but the call may yet run, \
    or may have run more than 24 hours ago";

const RESULT_IS_GONE: &str = "that was an earlier call with this key, whose result cannot be fetched and may have been a refusal";

impl Lookup {
    pub(super) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let client = common.connect()?;
        let mut receipt = self.receipt.open(client.genesis()).await?;
        let printed = !receipt.takes_stdout();
        let replied = closing(&client, async {
            let found = client.look_up_call(&self.name, self.idempotency_key.trim_ascii()).await;
            let position = match &found {
                Ok(replied) => replied.as_ref().and_then(Replied::position),
                Err(ApplicationError::Refused(refused)) => refused.position(),
                Err(_) => None,
            };
            if let Some(position) = position {
                note(&format!("this key was used at {}", position_text(position)));
                let text = receipt.of_earlier(&client, position).await?;
                receipt.write_text(text).await?;
            }
            match found {
                Ok(Some(replied)) => Ok(replied),
                Ok(None) => {
                    common.details.get_or_init(|| {
                        Map::from_iter(
                            [("error", "outcome_unknown"), ("code", "no_record")]
                                .map(|(name, word)| (name.into(), word.into())),
                        )
                    });
                    Err(Failure::new(ExitCode::Unreachable, NO_RECORD))
                }
                Err(ApplicationError::Refused(Replied {
                    reply: Reason::Repeated(first), ..
                })) => {
                    common.written(first.height.0);
                    Err(Failure::new(ExitCode::Error, RESULT_IS_GONE))
                }
                Err(ApplicationError::Refused(refused)) if position.is_some() => {
                    common.details.get_or_init(|| dry_run::refusal_fields(&refused.reply));
                    Err(ApplicationError::Refused(refused).into())
                }
                // Exit code 4 would say that the call itself was refused.
                Err(error) if error.exit_code() == ExitCode::Refused => {
                    Err(Failure { code: ExitCode::InvalidInput, ..error.into() })
                }
                Err(error) => Err(error.into()),
            }
        });
        let replied = replied.await?;
        if printed {
            print_reply(&replied, common.format(Format::Simple))?;
        }
        Ok(ExitCode::Ok)
    }
}

impl Call {
    pub(super) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        // HTTP drops the spaces around a header, and a key has to mean the same there.
        let key = self.idempotency_key.as_deref().map(str::trim_ascii);
        key.map(check_idempotency_key).transpose()?;
        self.invoke.run(RequestKind::Call, key, common).await
    }
}

impl Invoke {
    pub(super) async fn run(
        self,
        kind: RequestKind,
        key: Option<&str>,
        common: &Common,
    ) -> Result<ExitCode, Failure> {
        let json = read_json("input", self.json).await?;
        let client =
            if self.dry_run { common.connect() } else { common.connect_for(&self.receipt) };
        let client = self.secrets.apply(client?).demanding(Demand::All).with_remedy(remedy);
        if self.dry_run {
            return dry_run::run(&client, &self.name, kind, &json, common).await;
        }
        let mut receipt = self.receipt.open(client.genesis()).await?;
        if kind == RequestKind::Call {
            common.writes();
        }
        let sent = async {
            match (kind, key) {
                (RequestKind::Call, Some(key)) => {
                    client.call_json_once(&self.name, key, &json).await
                }
                (RequestKind::Call, None) => client.call_json(&self.name, &json).await,
                (RequestKind::Query, _) => client.query_json(&self.name, &json).await,
            }
        };
        let (result, printed) = (receipt.beside(&client, sent).await, !receipt.takes_stdout());
        let replied = closing(&client, async {
            let refused = match result {
                Ok(replied) => {
                    if kind == RequestKind::Call {
                        common.written(replied.height.0);
                    }
                    return write_receipt(receipt, &client, &replied).await.map(|()| replied);
                }
                Err(ApplicationError::Refused(refused)) => refused,
                Err(error) => return Err(error.into()),
            };
            if let Reason::Repeated(first) = refused.reply {
                common.written(first.height.0);
                return Err(Failure::new(ExitCode::Error, RESULT_IS_GONE));
            }
            common.wrote_nothing();
            let mut details = dry_run::refusal_fields(&refused.reply);
            details.extend(refused.withheld().map(|_| ("withheld".to_owned(), true.into())));
            if matches!(refused.reply, Reason::KeyReused(..)) {
                // The file may hold the receipt of the first call with this key.
                details.insert("code".into(), "key_reused".into());
            } else if refused.withheld().is_none() {
                write_receipt(receipt, &client, &refused).await?;
            }
            common.details.get_or_init(|| details);
            if !refused.reply.is_of_application() {
                return Err(ApplicationError::Refused(refused).into());
            }
            Err(Failure::new(
                ExitCode::Refused,
                client.words_of(&refused, kind, &self.name, &json).await,
            ))
        });
        let replied = replied.await?;
        if printed {
            print_reply(&replied, common.format(Format::Simple))?;
        }
        Ok(ExitCode::Ok)
    }
}

async fn write_receipt<T>(
    mut file: ReceiptFile,
    client: &Client,
    replied: &Replied<T>,
) -> Result<(), Failure> {
    let text = match replied.position().filter(|_| replied.is_repeated()) {
        Some(first) => {
            note(&format!(
                "this key was used at {}; the call has not run again",
                position_text(first)
            ));
            file.of_earlier(client, first).await?
        }
        None => replied.receipt(),
    };
    file.write_text(text).await
}

/// The reply is printed as it came, since parsing it would round numbers of more than 64 bits.
fn print_reply(replied: &Replied<String>, format: Format) -> Result<(), Failure> {
    let Replied { reply, height, .. } = replied;
    match format {
        Format::Simple => print(format!("{reply}\n").as_bytes()),
        Format::Table => {
            let mut table = Table::new(&["reply", "height"]);
            table.row([reply.clone(), height.to_string()]);
            table.print()
        }
        Format::Json => {
            let (position, repeated) =
                (serde_json::json!(replied.position().map(position_text)), replied.is_repeated());
            let json = format!(
                r#"{{"height":{height},"position":{position},"repeated":{repeated},"reply":{reply}}}"#
            );
            print((json + "\n").as_bytes())
        }
    }
}

impl From<ApplicationError> for Failure {
    fn from(error: ApplicationError) -> Self {
        let is_unlisted =
            matches!(&error, ApplicationError::Refused(it) if it.reply == Reason::Unknown);
        let advice = if is_unlisted { "; `conclave applications` lists them" } else { "" };
        Self {
            is_unknown: error.is_unknown(),
            ..Self::new(error.exit_code(), format!("{error}{advice}"))
        }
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

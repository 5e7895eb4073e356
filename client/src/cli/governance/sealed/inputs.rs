//! `conclave sealed wrap` and `open`.

use clap::Args;
use conclave_client_lib::{Client, ClientError};
use conclave_config::bounded::{Limit, Limited};
use conclave_config::text::Utf8Text;
use conclave_protocol::sealing::inputs::{OPENED, envelopes_in};
use serde_json::value::RawValue;
use std::io::{self, BufReader};
use tokio::sync::mpsc;

use crate::cli::common::json_input::read_json;
use crate::cli::common::sealed_for::SealedFor;
use crate::cli::common::{print_aside, while_read};
use crate::cli::output::{Failure, note, print};

/// The most bytes of one JSON value, with the white space before it. A reply or a page of events has at most 4 MiB.
const VALUE_BYTES_MAX: u64 = 16 << 20;

/// Arguments of `sealed wrap`.
#[derive(Debug, Args)]
#[command(
    after_help = "Each run makes another envelope, so a call that is sent again has to reuse the first. `call --wrap` spares you that."
)]
pub(super) struct Wrap {
    /// The sealed prefix
    prefix: String,
    /// The subject that the application expects, such as the id of an auction; it is public
    #[arg(long, value_name = "TEXT")]
    about: String,
    /// The value; - reads it from standard input
    #[arg(allow_negative_numbers = true)]
    json: String,
    #[command(flatten)]
    sealed_for: SealedFor,
}

/// Arguments of `sealed open`.
#[derive(Debug, Args)]
#[command(after_help = "Prints each JSON value of the input as one line, as soon as it has come.")]
pub(super) struct Open {
    /// Makes $opened the opening, with which a call shows the value to the application and to everybody
    #[arg(long)]
    disclose: bool,
}

impl Wrap {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let json = read_json("value", self.json).await?;
        let client = self.sealed_for.apply(client.clone());
        print((wrap_as_json(&client, &self.prefix, &self.about, &json).await? + "\n").as_bytes())
    }
}

/// Makes an envelope, as JSON.
pub(in crate::cli) async fn wrap_as_json(
    client: &Client,
    prefix: &str,
    about: &str,
    json: &str,
) -> Result<String, ClientError> {
    let wrapped = client.wrap(prefix, about, json).await?;
    Ok(serde_json::to_string(&wrapped).expect("plain fields"))
}

impl Open {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (sender, mut values) = mpsc::channel(1);
        std::thread::spawn(move || read_values(&sender));
        let mut has_noted = false;
        while let Some(value) = while_read(values.recv()).await.flatten() {
            let value = value.map_err(|error| unreadable(&error))?;
            let opened = if self.disclose {
                client.disclose_json(value.get()).await
            } else {
                client.open_json(value.get()).await
            };
            let opened = opened?;
            if !has_noted && has_closed_envelope(&opened) {
                has_noted = true;
                note(
                    "some envelopes stay closed: they are for other recipients, this home has no key from `conclave sealed key`, or they were altered",
                );
            }
            if !print_aside((opened + "\n").into_bytes()).await? {
                break;
            }
        }
        Ok(())
    }
}

fn unreadable(error: &serde_json::Error) -> Failure {
    Failure::invalid(match error.io_error_kind() {
        Some(io::ErrorKind::FileTooLarge) => format!(
            "a JSON value has more than {} MiB; pass its parts one after the other, as `jq -c '.[]'` does",
            VALUE_BYTES_MAX >> 20
        ),
        _ => format!("the input is not JSON: {error}"),
    })
}

fn has_closed_envelope(opened: &str) -> bool {
    envelopes_in(opened.as_bytes()).len() > opened.matches(&format!(r#","{OPENED}":"#)).count()
}

fn read_values(sender: &mpsc::Sender<serde_json::Result<Box<RawValue>>>) {
    let limit = Limit::new(VALUE_BYTES_MAX);
    // The command may have ended.
    let _ = match Utf8Text::new(io::stdin(), None) {
        Ok(text) => {
            serde_json::Deserializer::from_reader(Limited::new(BufReader::new(text), &limit))
                .into_iter()
                .inspect(|_| limit.set(VALUE_BYTES_MAX))
                .try_for_each(|it| sender.blocking_send(it))
        }
        Err(error) => sender.blocking_send(Err(serde_json::Error::io(error))),
    };
}

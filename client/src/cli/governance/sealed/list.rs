//! `conclave sealed list`, and the form in which all these commands show recipients.

use conclave_client_lib::Client;
use conclave_client_lib::sealing::{Generation, Recipient};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};

use crate::cli::common::Common;
use crate::cli::output::{Failure, Format, Table, print_json};

pub(super) async fn run(client: &Client, common: &Common) -> Result<(), Failure> {
    let seals = client.seals().await?;
    let newest =
        stream::iter(&seals.prefixes).then(|seal| client.generation(seal.prefix.as_bytes()));
    let generations: Vec<Option<Generation>> = newest.try_collect().await?;
    let generations = generations.iter().flatten();
    if common.format(Format::Table) == Format::Json {
        let entry = |generation: &Generation| {
            let mut json = generation_json(generation);
            for (index, recipient) in generation.recipients().enumerate() {
                json["recipients"][index]["replaced"] = seals.has_replaced(recipient).into();
            }
            json
        };
        return print_json(&generations.map(entry).collect());
    }
    let mut table = Table::new(&["prefix", "sealed by", "recipients", "generation", "fingerprint"]);
    for generation in generations {
        let marked = |it| named(it) + if seals.has_replaced(it) { " (replaced)" } else { "" };
        table.row([
            format!("\"{}\"", generation.prefix),
            generation.organization.clone(),
            Vec::from_iter(generation.recipients().map(marked)).join(", "),
            generation.number.to_string(),
            generation.fingerprint().to_string(),
        ]);
    }
    table.print()
}

/// A recipient with the number of its key.
pub(super) fn named(recipient: &Recipient) -> String {
    format!("key {} of {}", recipient.number, recipient.organization)
}

pub(super) fn recipient_json(recipient: &Recipient) -> Value {
    json!({"organization": recipient.organization, "key_number": recipient.number, "owner": recipient.owner})
}

pub(super) fn generation_json(generation: &Generation) -> Value {
    json!({
        "prefix": generation.prefix,
        "organization": generation.organization,
        "recipients": Value::from_iter(generation.recipients().map(recipient_json)),
        "generation": generation.number,
        "fingerprint": generation.fingerprint(),
    })
}

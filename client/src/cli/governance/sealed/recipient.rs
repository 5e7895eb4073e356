//! `conclave sealed recipient`, which also replaces an organization's encryption key.

use conclave_client_lib::Client;
use conclave_client_lib::sealing::Recipient;
use conclave_config::home::recipient_file;
use conclave_crypto::Signed;
use conclave_protocol::version::ClusterVersion;
use serde_json::json;
use std::collections::BTreeMap;

use super::generations::{Renew, Renewal};
use super::list::{named, recipient_json};
use crate::cli::common::Common;
use crate::cli::governance::ask;
use crate::cli::output::{Failure, Format, note, print, print_json, printable};

/// The state of the seals after a new key.
struct Replacement {
    is_published: bool,
    renewal: Renewal,
    /// The prefixes that an earlier key still reads, by the partner that has sealed them.
    waiting: BTreeMap<String, Vec<String>>,
}

pub(super) async fn run(client: &Client, next: bool, common: &Common) -> Result<(), Failure> {
    let signed = client.recipient(next).await.map_err(ask::explain)?;
    let replacement = if next { Some(replace(client, &signed, common).await?) } else { None };
    let (text, recipient) = (recipient_file::text(&signed, &client.cluster()), &signed.value);
    if common.format(Format::Simple) == Format::Json {
        let mut json = recipient_json(recipient);
        json["file"] = text.into();
        if let Some(Replacement { is_published, renewal, waiting }) = &replacement {
            json["published"] = json!(is_published);
            (json["renewed"], json["waiting"]) = (json!(renewal.json), json!(waiting));
        }
        print_json(&json)?;
    } else {
        print(text.as_bytes())?;
        note(&format!("this is {}, signed by the owner {}", named(recipient), recipient.owner));
        replacement.iter().for_each(Replacement::report);
    }
    replacement.and_then(|it| it.renewal.failure).map_or(Ok(()), Err)
}

/// Publishes a new key, and renews the owner's own seals.
async fn replace(
    client: &Client,
    signed: &Signed<Recipient>,
    common: &Common,
) -> Result<Replacement, Failure> {
    let new = &signed.value;
    let is_published = ask::overview(client).await?.configuration.has(ClusterVersion::FIFTH);
    if is_published {
        client.publish_key(signed).await.map_err(ask::explain).map_err(|failure| {
            failure.map_message(|why| {
                format!("the ledger may lack the new key, so run the command again: {why}")
            })
        })?;
    }
    let is_own = |it: &Recipient| it.organization == new.organization;
    let renewal = Renew::default().renew_all(client, is_own, common).await?;
    let mut waiting = BTreeMap::<_, Vec<_>>::new();
    let seals = client.seals().await?;
    for seal in seals.prefixes.iter().filter(|it| it.organization != new.organization) {
        let generation = client.generation(seal.prefix.as_bytes()).await?;
        if generation.is_some_and(|it| it.recipients().any(|it| is_own(it) && it != new)) {
            waiting.entry(seal.organization.clone()).or_default().push(seal.prefix.clone());
        }
    }
    Ok(Replacement { is_published, renewal, waiting })
}

impl Replacement {
    fn report(&self) {
        self.renewal.text.lines().for_each(note);
        note("give the key to your remaining clients with `conclave sealed key`");
        let step = if self.is_published {
            "`conclave sealed renew`"
        } else {
            note(
                "send this file to your partners, because the ledger publishes keys only after `conclave-node consent 5`",
            );
            "`conclave sealed add` with this file"
        };
        for (partner, prefixes) in &self.waiting {
            note(&printable(&format!(
                "an owner of {partner} still has to run {step}; until then the earlier key reads {prefixes:?}, and your clients \
                 cannot write there"
            )));
        }
    }
}

//! `conclave sealed setup`: all that an organization does before it trades secrets with the other founders.

use clap::Args;
use conclave_client_lib::sealing::{PartnerKey, Recipient, SealChange, Seals};
use conclave_client_lib::{Client, GovernError};
use conclave_config::shell_word;
use conclave_crypto::Signed;
use conclave_protocol::governance::Organization;
use serde::Serialize;
use serde_json::json;
use std::path::Path;
use std::time::{Duration, Instant};

use super::key::Key;
use crate::cli::common::Common;
use crate::cli::governance::ask;
use crate::cli::output::{Failure, Format, Table, note, print, print_json, printable};

/// The pause before the replicas are asked again whether they know this owner, or the key of a partner.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub(super) struct Setup {
    #[command(flatten)]
    key: Key,
    /// Waits until all founders have published their keys, so that one run seals for all of them
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
    /// Shows the prefixes that it would seal, and changes nothing; a seal cannot be undone
    #[arg(long)]
    dry_run: bool,
}

/// The prefix for one partner.
#[derive(Serialize)]
struct Row {
    partner: String,
    prefix: String,
    #[serde(flatten)]
    state: State,
}

#[derive(Serialize)]
#[serde(tag = "state", content = "reason", rename_all = "snake_case")]
enum State {
    Sealed,
    WouldBeSealed,
    Unpublished,
    NeedsFile,
    Failed(String),
}

impl Setup {
    pub(super) async fn run(self, client: &Client, common: &Common) -> Result<(), Failure> {
        self.key.settings()?;
        let own = own_key(client).await.map_err(ask::explain)?;
        let name = &own.value.organization;
        let (overview, seals) = (ask::settings(client).await?, client.seals().await?);
        let organization =
            overview.governance.organizations.get(name).ok_or_else(ask::unexpected)?;
        if !self.dry_run {
            common.if_interrupted(
                "some prefixes may have been sealed; run this again for the others",
            );
            if seals.newest_key(name).is_none_or(|it| it.number < own.value.number) {
                client.publish_key(&own).await.map_err(ask::explain)?;
            }
        }
        let (mut rows, mut failure) = self.seal_all(client, (name, organization)).await?;
        let is_late = |row: &Row| matches!(row.state, State::Unpublished);
        if self.wait && rows.iter().any(is_late) {
            // Until the client has its key, it would send a plain value under a prefix that is still to be sealed.
            self.key.write(client).await?;
        }
        while self.wait && rows.iter().any(is_late) {
            let late = Vec::from_iter(rows.iter().filter(|it| is_late(it)).map(|it| &*it.partner));
            wait_for_one_of(client, &late).await?;
            (rows, failure) = self.seal_all(client, (name, organization)).await?;
        }
        // This comes last, so that the client trusts the new seals as this owner has signed them.
        let files = if self.dry_run { Vec::new() } else { self.key.hand_out(client).await? };
        if common.format(Format::Simple) == Format::Json {
            print_json(&json!({"files": files, "partners": rows}))?;
        } else {
            let mut table = Table::new(&["partner", "prefix", "state"]);
            for row in &rows {
                table.row([printable(&row.partner), format!("{:?}", row.prefix), row.words()]);
            }
            print(table.render().as_bytes())?;
        }
        if rows.iter().all(|row| matches!(row.state, State::NeedsFile)) {
            note(
                "if this owner is a founder's, `conclave genesis assemble --homes` with the founders' join files spares you the recipient files",
            );
        }
        let unsealed = |_| "a prefix could not be sealed; the table says why".to_owned();
        failure.map_or(Ok(()), |it| Err(it.map_message(unsealed)))
    }

    /// Seals for each partner, and returns the last failure too. One that fails does not keep the others from it.
    async fn seal_all(
        &self,
        client: &Client,
        own: (&str, &Organization),
    ) -> Result<(Vec<Row>, Option<Failure>), Failure> {
        let (seals, mut rows, mut failure) = (client.seals().await?, Vec::new(), None);
        for (partner, key) in client.partner_keys().await.map_err(ask::explain)? {
            let prefix = prefix_for(&partner, own);
            let state = self.seal(client, &seals, (own.0, &partner), &prefix, key).await;
            let state =
                state.unwrap_or_else(|it| State::Failed(failure.insert(it).message.clone()));
            rows.push(Row { partner, prefix, state });
        }
        Ok((rows, failure))
    }

    /// Seals the prefix for a partner, unless it is sealed. An existing seal keeps its recipients.
    async fn seal(
        &self,
        client: &Client,
        seals: &Seals,
        (own, partner): (&str, &str),
        prefix: &str,
        key: PartnerKey,
    ) -> Result<State, Failure> {
        if let Some(seal) = seals.get(prefix) {
            let newest = client.generation(prefix.as_bytes()).await?;
            let is_reader =
                newest.is_some_and(|it| it.recipients().any(|it| it.organization == partner));
            return if seal.organization != own {
                Err(Failure::invalid(format!("{:?} has sealed it", seal.organization)))
            } else if is_reader {
                Ok(State::Sealed)
            } else {
                Err(Failure::invalid(
                    "it is sealed, but not for this partner; see `conclave sealed add`",
                ))
            };
        }
        let key = match key {
            PartnerKey::Trusted(key) => *key,
            PartnerKey::Unpublished => return Ok(State::Unpublished),
            PartnerKey::NeedsFile => return Ok(State::NeedsFile),
        };
        let draft = client.plan_seal(prefix, SealChange::Create(vec![key])).await;
        let draft = draft.map_err(ask::explain)?;
        if self.dry_run {
            return Ok(State::WouldBeSealed);
        }
        client.apply_seal(&draft).await.map_err(ask::explain)?;
        Ok(State::Sealed)
    }
}

impl Row {
    fn words(&self) -> String {
        printable(&match &self.state {
            State::Sealed => "sealed".to_owned(),
            State::WouldBeSealed => "would be sealed".to_owned(),
            State::Unpublished => "not yet: run this again once the partner has run it".to_owned(),
            State::NeedsFile => format!(
                "needs the partner's recipient file: conclave sealed create {} FILE",
                shell_word(Path::new(&self.prefix))
            ),
            State::Failed(reason) => format!("failed: {reason}"),
        })
    }
}

/// Waits until one of these founders has published its key, or was expelled.
async fn wait_for_one_of(client: &Client, late: &[&str]) -> Result<(), Failure> {
    note(&printable(&format!(
        "waiting for {} to run `sealed setup`; your client can already trade with the others, and you can interrupt this",
        late.join(", ")
    )));
    loop {
        tokio::time::sleep(RETRY_PAUSE).await;
        let (seals, members) = (client.seals().await?, ask::settings(client).await?.governance);
        if late
            .iter()
            .any(|it| seals.newest_key(it).is_some() || !members.organizations.contains_key(*it))
        {
            return Ok(());
        }
    }
}

/// The owner's encryption key. It waits for a cluster that has only just started, and does not know its owners yet.
async fn own_key(client: &Client) -> Result<Signed<Recipient>, GovernError> {
    let began = Instant::now();
    loop {
        match client.recipient(false).await {
            Err(error)
                if (ask::is_unknown_key(&error) || matches!(error, GovernError::NotSwitched))
                    && began.elapsed() < client.timeout() => {}
            result => return result,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// `OWN/PARTNER/`, where clients look for the seal of a secret field. An organization that cannot write there uses its first prefix.
fn prefix_for(partner: &str, (name, own): (&str, &Organization)) -> String {
    let usual = format!("{name}/{partner}/");
    match own.prefixes.first().filter(|_| !own.covers(usual.as_bytes())) {
        Some(first) => {
            let first = String::from_utf8_lossy(first);
            format!("{}/{partner}/", first.strip_suffix('/').unwrap_or(&first))
        }
        None => usual,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partners_prefix_lies_under_one_of_the_organizations() {
        for (own, expected) in [
            ("", "Harbor/Bank/"),
            ("Harbor/", "Harbor/Bank/"),
            ("Har", "Harbor/Bank/"),
            ("harbor/", "harbor/Bank/"),
            ("h-", "h-/Bank/"),
        ] {
            let own = Organization { prefixes: vec![own.into()], quota: 1, owner: None };
            assert_eq!(prefix_for("Bank", ("Harbor", &own)), expected);
        }
    }
}

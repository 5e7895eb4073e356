//! `conclave sealed create`, `add`, `remove` and `renew`, each of which gives a prefix a new generation.

use clap::{ArgGroup, Args};
use conclave_client_lib::Client;
use conclave_client_lib::sealing::{Draft, Recipient, SealChange};
use conclave_config::genesis::join_file;
use conclave_protocol::governance::Denial;
use serde_json::{Value, json};

use super::continuing::EarlierCluster;
use super::list::{generation_json, named, recipient_json};
use super::partners::Partners;
use crate::cli::common::Common;
use crate::cli::governance::{ask, prefixes};
use crate::cli::output::{Failure, Format, Table, note, print, print_json, printable, warn};

#[derive(Debug, Args)]
pub(super) struct Create {
    #[command(flatten)]
    target: PrefixArguments,
    #[command(flatten)]
    partners: Partners,
    /// Takes over a seal whose organization was expelled, or your own from a replaced owner; its recipients get no earlier secret
    #[arg(long, conflicts_with = "state")]
    take_over: bool,
    #[command(flatten)]
    earlier: EarlierCluster,
    /// Seals the prefix although it ends within a word, or looks like a pattern
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("added").args(["files", "names"]).multiple(true).required(true))]
pub(super) struct Add {
    #[command(flatten)]
    target: PrefixArguments,
    #[command(flatten)]
    partners: Partners,
}

#[derive(Debug, Args)]
pub(super) struct Remove {
    #[command(flatten)]
    target: PrefixArguments,
    /// The recipient's organization
    organization: String,
}

#[derive(Debug, Default, Args)]
pub(super) struct Renew {
    /// Shows who would be able to read the prefixes that change, and changes nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
struct PrefixArguments {
    /// The prefix
    prefix: String,
    /// Shows who would be able to read the prefix, and changes nothing
    #[arg(long)]
    dry_run: bool,
}

impl Create {
    pub(super) async fn run(self, client: &Client, common: &Common) -> Result<(), Failure> {
        let recipients = self.partners.recipients(client).await?;
        let change = if self.take_over {
            SealChange::TakeOver(recipients)
        } else if let Some(secrets) = self.earlier.secrets(&self.target.prefix, common).await? {
            SealChange::Continue(secrets, recipients)
        } else if let Some(doubt) = doubt(&self.target.prefix).filter(|_| !self.force) {
            return Err(Failure::invalid(format!(
                "{doubt}; a seal cannot be undone, so give --force if you mean it"
            )));
        } else {
            SealChange::Create(recipients)
        };
        self.target.change(client, change, common).await?;
        if self.take_over && !self.target.dry_run {
            note(
                "before a client can write there, its owner has to run `conclave sealed key`; other owners first run `conclave sealed accept` with this fingerprint",
            );
        }
        Ok(())
    }
}

impl Add {
    pub(super) async fn run(self, client: &Client, common: &Common) -> Result<(), Failure> {
        let recipients = self.partners.recipients(client).await?;
        self.target.change(client, SealChange::Add(recipients), common).await
    }
}

impl Remove {
    pub(super) async fn run(self, client: &Client, common: &Common) -> Result<(), Failure> {
        let organization = join_file::organization_name(&self.organization)?;
        self.target.change(client, SealChange::Remove(organization), common).await
    }
}

impl PrefixArguments {
    async fn change(
        &self,
        client: &Client,
        change: SealChange,
        common: &Common,
    ) -> Result<(), Failure> {
        let draft = client.plan_seal(&self.prefix, change).await.map_err(ask::explain)?;
        let (json, text) = apply(client, &draft, self.dry_run, common).await?;
        if !self.dry_run {
            common.executed();
        }
        if common.format(Format::Simple) == Format::Json {
            print_json(&json)
        } else {
            print(text.as_bytes())
        }
    }
}

/// The outcome of renewing an owner's seals.
#[derive(Default)]
pub(super) struct Renewal {
    /// The new generations, as JSON and for people.
    pub(super) json: Vec<Value>,
    pub(super) text: String,
    /// The last failure. The earlier ones have been printed.
    pub(super) failure: Option<Failure>,
}

impl Renew {
    pub(super) async fn run(self, client: &Client, common: &Common) -> Result<(), Failure> {
        let Renewal { json, text, failure } = self.renew_all(client, |_| true, common).await?;
        if common.format(Format::Simple) == Format::Json {
            print_json(&json.into())?;
        } else if json.is_empty() && failure.is_none() {
            print(b"every seal of your organization has the newest keys\n")?;
        } else {
            print(text.as_bytes())?;
        }
        failure.map_or(Ok(()), Err)
    }

    /// Renews every seal of the owner's organizations. One that fails does not keep the others from it. A recipient whose replaced
    /// key stays in a seal is a failure if it `matters`.
    pub(super) async fn renew_all(
        &self,
        client: &Client,
        matters: impl Fn(&Recipient) -> bool,
        common: &Common,
    ) -> Result<Renewal, Failure> {
        let (overview, seals) = (ask::overview(client).await?, client.seals().await?);
        if !overview.governance.owners().contains(&client.key()) {
            return Err(ask::denied(&Denial::NotAuthorized));
        }
        if !self.dry_run {
            common.if_interrupted(
                "some seals may have been renewed; run `conclave sealed renew` for the others",
            );
        }
        let is_replaced = |it: &Recipient| {
            matters(it)
                && (seals.has_replaced(it) || !overview.is_owner_in(it.owner, &it.organization))
        };
        let mut renewal = Renewal::default();
        for seal in
            seals.prefixes.iter().filter(|it| overview.is_owner_in(client.key(), &it.organization))
        {
            if let Err(error) =
                self.renew(client, &seal.prefix, &is_replaced, &mut renewal, common).await
            {
                renewal.failure.replace(error).inspect(|earlier| warn(&earlier.message));
            }
        }
        Ok(renewal)
    }

    /// Fails if a replaced key, or that of a replaced owner, can still read the prefix afterwards.
    async fn renew(
        &self,
        client: &Client,
        prefix: &str,
        is_replaced: &impl Fn(&Recipient) -> bool,
        renewal: &mut Renewal,
        common: &Common,
    ) -> Result<(), Failure> {
        let draft = client.plan_seal(prefix, SealChange::Renew).await.map_err(ask::explain)?;
        let present = client.generation(prefix.as_bytes()).await?;
        if present.as_ref().is_some_and(|it| it.recipients().ne(draft.recipients())) {
            let (json, text) = apply(client, &draft, self.dry_run, common).await?;
            renewal.json.push(json);
            renewal.text += &text;
            if !self.dry_run {
                common.has_done(format!("seals renewed so far: {}", renewal.json.len()));
            }
        }
        let old =
            Vec::from_iter(draft.recipients().filter(|it| is_replaced(it)).map(named)).join(", ");
        if old.is_empty() {
            return Ok(());
        }
        let advice = if present.is_some_and(|it| it.successors_left() < draft.recipients().count())
        {
            "its last generations can only remove recipients, so run `conclave sealed remove`, or seal another prefix"
        } else {
            "ask for the new recipient file, and give it to `conclave sealed add`"
        };
        Err(Failure::invalid(format!(
            "{prefix:?} is still sealed for {old}, although that key or its owner was replaced; {advice}"
        )))
    }
}

/// Sends a draft unless this is a dry run. Returns the result as JSON and for people.
async fn apply(
    client: &Client,
    draft: &Draft,
    is_dry_run: bool,
    common: &Common,
) -> Result<(Value, String), Failure> {
    Ok(if is_dry_run {
        describe(draft)
    } else {
        common.writes();
        let generation = client.apply_seal(draft).await.map_err(ask::explain)?;
        let recipients = printable(&Vec::from_iter(generation.recipients().map(named)).join(", "));
        let (prefix, fingerprint) = (&generation.prefix, generation.fingerprint());
        (
            generation_json(&generation),
            format!("{prefix:?} is sealed for {recipients}\nfingerprint {fingerprint}\n"),
        )
    })
}

/// The reason to think that a prefix was mistyped.
fn doubt(prefix: &str) -> Option<String> {
    prefixes::oddity(prefix.as_bytes()).or_else(|| {
        prefix.ends_with(char::is_alphanumeric).then(|| {
            format!("{prefix:?} does not end with a separator such as \"/\", so it would also cover {:?}", format!("{prefix}2"))
        })
    })
}

fn describe(draft: &Draft) -> (Value, String) {
    let recipients = Value::from_iter(draft.recipients().map(recipient_json));
    let json = json!({"prefix": draft.prefix(), "organization": draft.organization(), "recipients": recipients});
    let mut table = Table::new(&["recipient", "key", "signed by the owner"]);
    for Recipient { organization, number, owner, .. } in draft.recipients() {
        table.row([organization.clone(), number.to_string(), owner.to_string()]);
    }
    (json, format!("{:?} would be sealed for:\n{}", draft.prefix(), table.render()))
}

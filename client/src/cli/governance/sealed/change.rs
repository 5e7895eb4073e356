//! `conclave sealed create`, `add` and `remove`, each of which gives a prefix a new generation.

use clap::Args;
use conclave_client_lib::client::Client;
use conclave_client_lib::sealing::{Draft, Recipient, SealChange};
use conclave_config::client_key::{self, KeyAccess};
use conclave_config::genesis::join_file;
use conclave_config::home::encryption_keys::EncryptionKeys;
use conclave_config::home::recipient_file;
use conclave_crypto::Signed;
use conclave_crypto::envelope::Secret;
use conclave_records::decode;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

use super::list::{generation_json, named, recipient_json};
use crate::cli::common::{Common, read_file, run_blocking};
use crate::cli::governance::state_file::StateFile;
use crate::cli::governance::{ask, prefixes};
use crate::cli::output::{Failure, Format, Table, print, print_json, printable};

#[derive(Debug, Args)]
pub(super) struct Create {
    #[command(flatten)]
    target: Target,
    /// The recipient files of the other organizations
    #[arg(value_name = "RECIPIENT")]
    files: Vec<PathBuf>,
    /// Keeps the values readable that this state file of an earlier cluster has under the prefix
    #[arg(long = "continue", value_name = "FILE")]
    state: Option<PathBuf>,
    /// Your owner's key file of that cluster, if this home has another key, or a client's encryption-key.N
    #[arg(long, value_name = "FILE", requires = "state")]
    earlier_key: Option<PathBuf>,
    /// Seals the prefix although it ends within a word, or looks like a pattern
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Args)]
pub(super) struct Add {
    #[command(flatten)]
    target: Target,
    /// The recipient files
    #[arg(value_name = "RECIPIENT", required = true)]
    files: Vec<PathBuf>,
}

#[derive(Debug, Args)]
pub(super) struct Remove {
    #[command(flatten)]
    target: Target,
    /// The recipient's organization
    organization: String,
}

#[derive(Debug, Args)]
struct Target {
    /// The prefix
    prefix: String,
    /// Shows who would be able to read the prefix, and changes nothing
    #[arg(long)]
    dry_run: bool,
}

impl Create {
    pub(super) async fn run(self, client: &Client, common: &Common) -> Result<(), Failure> {
        let recipients = read_recipients(client, &self.files).await?;
        if let Some(doubt) =
            doubt(&self.target.prefix).filter(|_| !self.force && self.state.is_none())
        {
            return Err(Failure::invalid(format!(
                "{doubt}; a seal cannot be undone, so give --force if you mean it"
            )));
        }
        let change = match &self.state {
            Some(state) => {
                SealChange::Continue(self.earlier_secrets(state, common).await?, recipients)
            }
            None => SealChange::Create(recipients),
        };
        self.target.change(client, change, common).await
    }

    /// Unwraps the secrets that a state file has for the prefix.
    async fn earlier_secrets(&self, state: &Path, common: &Common) -> Result<Vec<Secret>, Failure> {
        let (home, earlier_key) = (common.home()?, self.earlier_key.clone());
        let (prefix, state) = (self.target.prefix.clone(), state.to_owned());
        run_blocking(move || {
            let saved = StateFile::open(&state)?.find_seal(&prefix)?.ok_or_else(|| {
                Failure::invalid(format!("{} has no sealed prefix {prefix:?}; its first lines name those that it has", state.display()))
            })?;
            let key = earlier_key.as_ref().map(|file| client_key::read(file, &KeyAccess::default()));
            let key = key.transpose()?.unwrap_or_else(|| home.key.share());
            // An owner keeps the encryption keys of its predecessors beside its own key.
            let beside = earlier_key.map(|file| Path::new(".").join(file).with_file_name(""));
            let directories = Vec::from_iter(home.config.directories().into_iter().chain(beside.as_deref()));
            let (generation, own) = (&saved.generation.value, key.public());
            let mut keys = EncryptionKeys::new(&directories, key);
            keys.refresh();
            keys.unwrap(generation, &saved.cluster).map_err(|why| {
                if generation.recipients().any(|it| it.owner == own) {
                    return Failure::invalid(format!("{prefix:?}: {why}"));
                }
                Failure::invalid(format!(
                    "this key could not read {prefix:?}; give --earlier-key the key file of the owner that made your recipient file in \
                     the earlier cluster, or the newest encryption-key.N of a client there"
                ))
            })
        })
        .await
    }
}

impl Add {
    pub(super) async fn run(self, client: &Client, common: &Common) -> Result<(), Failure> {
        let recipients = read_recipients(client, &self.files).await?;
        self.target.change(client, SealChange::Add(recipients), common).await
    }
}

impl Remove {
    pub(super) async fn run(self, client: &Client, common: &Common) -> Result<(), Failure> {
        let organization = join_file::organization_name(&self.organization)?;
        self.target.change(client, SealChange::Remove(organization), common).await
    }
}

impl Target {
    async fn change(
        &self,
        client: &Client,
        change: SealChange,
        common: &Common,
    ) -> Result<(), Failure> {
        let draft = client.plan_seal(&self.prefix, change).await.map_err(ask::explain)?;
        let format = common.format(Format::Simple);
        if self.dry_run {
            return print_draft(&draft, format);
        }
        common.writes();
        let generation = client.apply_seal(&draft).await.map_err(ask::explain)?;
        if format == Format::Json {
            return print_json(&generation_json(&generation));
        }
        let recipients = Vec::from_iter(generation.recipients().map(named)).join(", ");
        let (recipients, fingerprint) = (printable(&recipients), generation.fingerprint());
        print(
            format!("{:?} is sealed for {recipients}\nfingerprint {fingerprint}\n", self.prefix)
                .as_bytes(),
        )
    }
}

/// The reason to think that a prefix was mistyped.
fn doubt(prefix: &str) -> Option<String> {
    prefixes::oddity(prefix.as_bytes()).or_else(|| {
        prefix.ends_with(char::is_alphanumeric).then(|| {
            format!("{prefix:?} does not end with a separator such as \"/\", so it would also cover {:?}", format!("{prefix}2"))
        })
    })
}

fn print_draft(draft: &Draft, format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        let recipients = Value::from_iter(draft.recipients().map(recipient_json));
        return print_json(
            &json!({"prefix": draft.prefix(), "organization": draft.organization(), "recipients": recipients}),
        );
    }
    let mut table = Table::new(&["recipient", "key", "signed by the owner"]);
    for Recipient { organization, number, owner, .. } in draft.recipients() {
        table.row([organization.clone(), number.to_string(), owner.to_string()]);
    }
    print(format!("{:?} would be sealed for:\n{}", draft.prefix(), table.render()).as_bytes())
}

async fn read_recipients(
    client: &Client,
    files: &[PathBuf],
) -> Result<Vec<Signed<Recipient>>, Failure> {
    let mut recipients = Vec::new();
    for path in files {
        let text = decode(&read_file("recipient", path.clone()).await?).unwrap_or_default();
        recipients.push(recipient_file::parse(path, &text, &client.cluster())?);
    }
    Ok(recipients)
}

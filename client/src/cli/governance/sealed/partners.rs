//! The recipients that an owner names by files, by `--for`, or by both.

use clap::Args;
use conclave_client_lib::Client;
use conclave_client_lib::sealing::Recipient;
use conclave_config::genesis::join_file::organization_name;
use conclave_config::home::recipient_file;
use conclave_config::text::decode;
use conclave_crypto::Signed;
use std::path::{Path, PathBuf};

use crate::cli::common::read_file;
use crate::cli::governance::ask;
use crate::cli::output::Failure;

#[derive(Debug, Args)]
pub(super) struct Partners {
    /// The recipient files of the other organizations; with --for, each is needed only once
    #[arg(value_name = "RECIPIENT")]
    files: Vec<PathBuf>,
    /// Takes this organization's newest key, and refuses the file of any other; repeat it for several
    #[arg(long = "for", value_name = "ORGANIZATION", value_parser = organization_name)]
    names: Vec<String>,
}

impl Partners {
    pub(super) async fn recipients(
        &self,
        client: &Client,
    ) -> Result<Vec<Signed<Recipient>>, Failure> {
        let mut given = Vec::new();
        for path in &conclave_system::shell::expand(&self.files) {
            let text = decode(&read_file("recipient", path.clone()).await?).unwrap_or_default();
            let signed = recipient_file::parse(path, &text, &client.cluster())?;
            self.check(client, path, &signed.value.organization).await?;
            given.push(signed);
        }
        if self.names.is_empty() {
            return Ok(given);
        }
        let mut newest = Vec::new();
        for name in &self.names {
            let file = given
                .iter()
                .filter(|it| it.value.organization == *name)
                .max_by_key(|it| it.value.number);
            newest.push(client.newest_recipient(name, file.cloned()).await.map_err(ask::explain)?);
        }
        Ok(newest)
    }

    /// Refuses a file of this organization if the user has meant another. It would get the whole past of the prefix.
    async fn check(
        &self,
        client: &Client,
        path: &Path,
        organization: &String,
    ) -> Result<(), Failure> {
        let why = if self.names.contains(organization) {
            return Ok(());
        } else if !self.names.is_empty() {
            "which --for does not name".to_owned()
        } else if let Some(meant) = other_member_named(client, path, organization).await? {
            format!("not of {meant:?}")
        } else {
            return Ok(());
        };
        Err(Failure::invalid(format!(
            "{} is the recipient file of {organization:?}, {why}, so nothing was sent; ask for the right file, or name {organization:?} with a --for of its own if it may read the prefix",
            path.display()
        )))
    }
}

/// The member after which a file `NAME.recipient` is named, unless that is the file's organization or the sealer.
async fn other_member_named(
    client: &Client,
    path: &Path,
    organization: &str,
) -> Result<Option<String>, Failure> {
    let file = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let Some(name) =
        file.strip_suffix(".recipient").filter(|it| *it != organization.to_lowercase())
    else {
        return Ok(None);
    };
    let overview = ask::overview(client).await?;
    let mut others = overview
        .governance
        .organizations
        .keys()
        .filter(|it| !overview.is_owner_in(client.key(), it));
    Ok(others.find(|it| it.to_lowercase() == name).cloned())
}

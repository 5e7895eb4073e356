//! The organizations of the throwaway cluster, and their seals.

use clap::Args;
use conclave_client_lib::Client;
use conclave_client_lib::sealing::SealChange;
use conclave_client_lib::secret_fields::wrap_name;
use conclave_client_lib::text::shown;
use conclave_config::genesis::join_file::organization_name;
use conclave_config::shell_word;
use std::collections::BTreeSet;
use std::path::Path;

use crate::cli::cluster::Cluster;
use crate::cli::governance::ask;
use crate::cli::output::Failure;

const USUAL: [&str; 4] = ["acme", "globex", "initech", "umbrella"];

/// Each organization has a replica and a gateway on this machine.
const ORGANIZATIONS_MAX: usize = 16;

/// The options that name the organizations.
#[derive(Clone, Debug, Args)]
pub(super) struct Partners {
    /// The organizations, with commas. Each seals the prefix OWN/PARTNER/ for each other one, and its client gets the key [default: four, without seals]
    #[arg(long, value_delimiter = ',', value_name = "NAME,…", value_parser = |it: &str| organization_name(it.trim()))]
    organizations: Vec<String>,
    /// The one of them that is also a recipient of all seals
    #[arg(long, value_name = "NAME", requires = "organizations", value_parser = organization_name)]
    auditor: Option<String>,
}

impl Partners {
    /// The names, of which the first is the caller in the examples.
    pub(super) fn names(&self) -> Vec<&str> {
        if self.organizations.is_empty() {
            USUAL.into()
        } else {
            self.organizations.iter().map(String::as_str).collect()
        }
    }

    pub(super) fn check(&self) -> Result<(), Failure> {
        let (names, mut seen) = (self.names(), BTreeSet::new());
        let why = if !(2..=ORGANIZATIONS_MAX).contains(&names.len()) {
            format!(
                "--organizations takes 2 to {ORGANIZATIONS_MAX} names, with commas between them"
            )
        } else if let Some(twice) = names.iter().find(|it| !seen.insert(**it)) {
            format!("--organizations has {} twice", shown(twice, 80))
        } else if let Some(auditor) = self.auditor.as_deref().filter(|it| !names.contains(it)) {
            format!("the auditor {} is not among --organizations", shown(auditor, 80))
        } else {
            return Ok(());
        };
        Err(Failure::invalid(why))
    }

    /// Seals a prefix for each pair, and hands out the keys. Returns a line that says so, unless the organizations are the usual ones.
    pub(super) async fn seal(
        &self,
        cluster: &Cluster,
        owners: &[Client],
    ) -> Result<Option<String>, Failure> {
        let members = Vec::from_iter(self.organizations.iter().zip(owners));
        let mut recipients = Vec::new();
        for (name, owner) in &members {
            recipients.push((*name, owner.recipient(false).await.map_err(ask::explain)?));
        }
        for (own, owner) in &members {
            for partner in self.organizations.iter().filter(|it| it != own) {
                let reads = |name: &String| {
                    name != *own && (name == partner || Some(name) == self.auditor.as_ref())
                };
                let readers =
                    recipients.iter().filter(|(name, _)| reads(name)).map(|(_, file)| file.clone());
                let change = SealChange::Create(readers.collect());
                let draft = owner
                    .plan_seal(&format!("{own}/{partner}/"), change)
                    .await
                    .map_err(ask::explain)?;
                owner.apply_seal(&draft).await.map_err(ask::explain)?;
            }
        }
        for (id, (_, owner)) in members.iter().enumerate() {
            let home = cluster.genesis.with_file_name(format!("client{id}"));
            owner.hand_out(&home, None).await.map_err(ask::explain)?;
        }
        let auditor = self.auditor.as_ref().map(|it| format!(", and for {it}")).unwrap_or_default();
        Ok((!members.is_empty()).then(|| format!("OWN/PARTNER/ for each pair{auditor}")))
    }

    /// The options with which the first organization wraps these fields for a partner.
    pub(super) fn wrap_options(&self, fields: &BTreeSet<&str>) -> String {
        if fields.is_empty() {
            return String::new();
        }
        let (others, auditor) = (&self.names()[1..], self.auditor.as_deref());
        let partner = others.iter().find(|it| Some(**it) != auditor).unwrap_or(&others[0]);
        let auditor = auditor.filter(|it| it != partner && others.contains(it));
        let wraps = BTreeSet::from_iter(fields.iter().map(|it| ("wrap", wrap_name(it))));
        let readers = [*partner].into_iter().chain(auditor).map(|it| ("sealed-for", it));
        let options = wraps.into_iter().chain([("about", "text")]).chain(readers);
        options.map(|(name, value)| format!(" --{name} {}", shell_word(Path::new(value)))).collect()
    }

    /// Whether the examples with secret fields work as they are.
    pub(super) fn have_seals(&self) -> bool {
        !self.organizations.is_empty()
    }
}

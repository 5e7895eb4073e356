//! The organizations of the throwaway cluster, and their seals.

use clap::Args;
use conclave_client_lib::secret_fields::wrap_name;
use conclave_client_lib::text::shown;
use conclave_config::genesis::join_file::organization_name;
use conclave_config::shell_word;
use std::collections::BTreeSet;
use std::path::Path;

use crate::cli::cluster::Cluster;
use crate::cli::governance::all_owners::{Owners, PlannedSeal};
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
        owners: &Owners,
    ) -> Result<Option<String>, Failure> {
        let (names, mut seals) = (&self.organizations, Vec::new());
        for (owner, own) in names.iter().enumerate() {
            for partner in names.iter().filter(|it| *it != own) {
                let reads = |id: &usize| {
                    *id != owner
                        && (names[*id] == *partner || Some(&names[*id]) == self.auditor.as_ref())
                };
                let (prefix, readers) =
                    (format!("{own}/{partner}/"), (0..names.len()).filter(reads).collect());
                seals.push(PlannedSeal { owner, prefix, readers });
            }
        }
        owners.seal(&seals).await?;
        for id in 0..names.len() {
            owners.hand_out(id, &cluster.client_home(id)).await?;
        }
        let auditor = self.auditor.as_ref().map(|it| format!(", and for {it}")).unwrap_or_default();
        Ok((!names.is_empty()).then(|| format!("OWN/PARTNER/ for each pair{auditor}")))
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

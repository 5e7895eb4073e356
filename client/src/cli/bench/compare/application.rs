//! Prepares a new cluster for a load of calls.

use conclave_application::Input;
use conclave_client_lib::text::printable;
use conclave_config::scenario::Application;
use std::collections::BTreeMap;

use crate::cli::cluster::Cluster;
use crate::cli::common::secret_fields::SecretFields;
use crate::cli::governance::all_owners::{Owners, PlannedSeal};
use crate::cli::governance::module_file;
use crate::cli::output::Failure;

/// Deploys the application, and seals the prefixes that the members need for these secret fields. Their clients get the keys.
/// `homes` has the number of each client's member, and its own.
pub(super) async fn install(
    cluster: &mut Cluster,
    Application { name, module, setup, .. }: &Application,
    secrets: &[(usize, &SecretFields)],
    homes: &[(usize, usize)],
) -> Result<(), Failure> {
    let loaded = module_file::load(name, 1, module)?;
    let (declared, version) = loaded.declared().unwrap_or((name.clone(), 1));
    if declared != *name {
        return Err(Failure::invalid(format!(
            "this module is {0}; name the application {0} too",
            printable(&declared)
        )));
    }
    if let Some(why) = loaded.explain(Input::Setup, setup) {
        return Err(Failure::invalid(format!(
            "give this module a setup that fits it: {}",
            printable(&why)
        )));
    }
    let members = &cluster.clients[0].genesis().membership.members;
    let names = Vec::from_iter(members.iter().map(|it| it.organization.as_str()));
    let mut seals = BTreeMap::new();
    for (owner, SecretFields { sealed_for, under, .. }) in secrets.iter().copied() {
        let Some(first) = sealed_for.readers.first() else { continue };
        let readers = sealed_for.readers.iter().map(|reader| {
            let unknown = || {
                Failure::invalid(format!("{reader} is not among the members: {}", names.join(", ")))
            };
            names.iter().position(|it| it == reader).ok_or_else(unknown)
        });
        let prefix = under.clone().unwrap_or_else(|| format!("{}/{first}/", names[owner]));
        seals.insert(
            prefix.clone(),
            PlannedSeal { owner, prefix, readers: readers.collect::<Result<_, _>>()? },
        );
    }
    let (owners, seals) = (Owners::of(cluster).await?, Vec::from_iter(seals.into_values()));
    owners.deploy((name, version), setup.clone(), Some(module.clone()), false).await?;
    owners.seal(&seals).await?;
    for (member, home) in
        homes.iter().filter(|(member, _)| seals.iter().any(|it| it.owner == *member))
    {
        owners.hand_out(*member, &cluster.client_home(*home)).await?;
    }
    Ok(())
}

//! `conclave-node independent`: makes an organization's replica and clients stop relying on the other replicas.

use super::{CommandError, tell};
use conclave_config::home::client_config::{self, ClientConfig};
use conclave_config::home::members_file::MembersFile;
use conclave_config::home::node_config::NodeHome;
use conclave_config::home::ownership::KeepOwner;
use conclave_config::home::{independence, own_replicas, owner_file, replica_keys};
use conclave_config::{ExitCode, genesis, shell_word};
use conclave_crypto::PublicKey;
use std::io::Write;
use std::path::{Path, PathBuf};

/// Makes a replica independent, and lets clients demand its word. Run it again before and after a rotation of its key.
#[derive(Clone, Debug, clap::Args)]
pub struct IndependentArgs {
    /// The replica's home.
    #[arg(long, env = "CONCLAVE_HOME", value_name = "DIR")]
    home: PathBuf,
    /// The homes of clients on this machine. The owner's home in HOME/owner is always included.
    #[arg(value_name = "CLIENT_HOME")]
    clients: Vec<PathBuf>,
}

/// Writes the setting, and the file `own-replicas` into each home.
///
/// # Errors
/// When the cluster's replicas trust each other, a client is of another cluster, or a home cannot be read or written.
pub fn run(
    IndependentArgs { home: directory, mut clients }: IndependentArgs,
) -> Result<(), CommandError> {
    let home = NodeHome::load(&directory)?;
    if !home.genesis.faults().replicas_may_lie() {
        let message = "this cluster's replicas trust each other and sign nothing, so none of them can be independent";
        return Err(CommandError::new(ExitCode::InvalidInput, message));
    }
    let owner = directory.join(owner_file::HOME_NAME);
    clients.extend(owner.join(client_config::FILE_NAME).exists().then_some(owner));
    let _owners = Vec::from_iter(clients.iter().map(|it| KeepOwner::of(it)));
    let mut places = vec![directory.clone()];
    for client in &clients {
        places.push(place_in(client, &home)?);
    }

    let mut keys = vec![home.key.public()];
    keys.extend(replica_keys::next_key(&directory)?.map(|key| key.public()));
    keys.dedup();
    let former = former_keys(&directory, &home)?;
    // All files are read before one is written.
    let listed: Result<Vec<_>, _> = places.iter().map(|place| own_replicas::load(place)).collect();
    let listed = listed?;

    let mut out = std::io::stdout().lock();
    let id = home.member.id;
    if independence::switch_on(&directory)? {
        writeln!(out, "replica {id} is independent from its next start on")?;
    } else {
        writeln!(out, "replica {id} is already set to be independent")?;
    }
    if std::env::var_os("CONCLAVE_SOURCE").is_some()
        && std::env::var_os("CONCLAVE_NODE_INDEPENDENT").is_none()
    {
        tell(
            "warning: this setting is lost with the volume; also set CONCLAVE_NODE_INDEPENDENT=true, or the chart's settings.independent",
        );
    }
    for (place, mut listed) in places.iter().zip(listed) {
        // The keys of the organization's other replicas stay.
        listed.retain(|key| !former.contains(key) && !keys.contains(key));
        own_replicas::save(place, &[&listed[..], &keys].concat())?;
        for other in listed {
            let file = shell_word(&place.join(own_replicas::FILE_NAME));
            tell(&format!(
                "warning: {file} also lists {other}, whose word is enough; remove it unless that replica is yours"
            ));
        }
    }
    let organization = &home.member.organization;
    for client in &clients {
        let client = shell_word(client);
        writeln!(
            out,
            "{client} demands the word of replica {id} of {organization}; restart the programs that use this home"
        )?;
    }
    let file = shell_word(&directory.join(own_replicas::FILE_NAME));
    Ok(writeln!(
        out,
        "copy {file} into the home of each further client and owner, and check it with `conclave doctor`"
    )?)
}

/// The directory in which a client of this cluster looks for the file.
fn place_in(client: &Path, home: &NodeHome) -> Result<PathBuf, CommandError> {
    let config = ClientConfig::load(client)?;
    if genesis::load(&config.genesis)?.cluster() != home.cluster {
        let message = format!("{} is the home of another cluster's client", client.display());
        return Err(CommandError::new(ExitCode::InvalidInput, message));
    }
    Ok(config.directories()[0].to_owned())
}

/// The keys that this replica has had. A quorum could bring one back that was stolen.
fn former_keys(directory: &Path, home: &NodeHome) -> Result<Vec<PublicKey>, CommandError> {
    let links = MembersFile::of_home(directory, &home.genesis)?.links;
    let entries =
        home.genesis.membership.members.iter().chain(links.iter().flat_map(|it| &it.members));
    Ok(entries.filter(|it| it.id == home.member.id).map(|it| it.key).collect())
}

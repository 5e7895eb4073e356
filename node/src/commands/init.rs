//! `conclave-node init`: an organization joins with a key of its own.

use super::join_file::SeatArgs;
use super::{CommandError, cluster_version, create_journal, warn_of};
use conclave_config::genesis::assemble::{self, AssembleOptions, Founding, fingerprint};
use conclave_config::genesis::{self, join_file, settings};
use conclave_config::home::{
    self, FirstOwner, InitOptions, JoinOptions, Owner, from_key, owner_file, replica_keys,
};
use conclave_config::{ExitCode, shell_word};
use conclave_crypto::SecretKey;
use conclave_protocol::join::Join;
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::protocols::Protocol;
use conclave_protocol::version::ClusterVersion;
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// Makes the home of the replica or client that has this key in the genesis; a new replica's journal as well. With
/// `--join`, makes the home and the key of a replica that joins a running cluster. With `--restore`, makes a lost
/// home again.
#[derive(Clone, Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("running").args(["join", "restore"])))]
#[command(group(clap::ArgGroup::new("joining").args(["id", "organization"]).multiple(true).requires("join")))]
pub struct InitArgs {
    /// The genesis file that all members share.
    #[arg(long, value_name = "FILE", required_unless_present = "founders")]
    #[arg(conflicts_with_all = ["founders", "name", "protocol", "limit"])]
    genesis: Option<PathBuf>,
    #[command(flatten)]
    founding: FoundingArgs,
    /// The private key, as `keygen` makes it [default with --founders: HOME/key].
    #[arg(long, value_name = "FILE", required_unless_present_any = ["join", "founders"])]
    #[arg(conflicts_with_all = ["join", "id", "organization"])]
    key: Option<PathBuf>,
    /// The home to make: absent, empty, or holding nothing but the key and the genesis.
    #[arg(long, value_name = "DIR")]
    pub(crate) home: PathBuf,
    /// With --founders: run the replica at once. From then on, use `start`.
    #[arg(long, requires = "founders")]
    pub(crate) start: bool,
    /// With --start: stop when standard input ends.
    #[arg(long, requires = "start")]
    pub(crate) stop_on_eof: bool,
    /// Where the replica serves HTTP [default: loopback, the client port plus one].
    #[arg(long, value_name = "IP:PORT")]
    http_address: Option<SocketAddr>,
    /// Says that this replica never ran. Needed where a replica that lost its journal must not return: a new journal
    /// would let it vote twice.
    #[arg(long)]
    new_cluster: bool,
    /// The version to which the replica consents; with 1 it gives no consent and has no owner.
    #[arg(long, default_value_t = ClusterVersion::NEWEST, value_name = "N", value_parser = cluster_version)]
    cluster_version: ClusterVersion,
    /// The join file of the key that votes for the replica, which `conclave init` makes on another machine.
    #[arg(long, value_name = "FILE")]
    owner: Option<PathBuf>,
    /// Make the owner's key in HOME/owner instead. Whoever can read this server casts its votes until you move that directory.
    #[arg(long, conflicts_with_all = ["owner", "no_owner", "founders", "restore"])]
    make_owner: bool,
    /// With --join: name no owner, since `conclave join-file` adds one to the join file, or the replica only observes.
    #[arg(long, requires = "join", conflicts_with_all = ["owner", "key", "founders"])]
    no_owner: bool,
    /// Make a replica that joins a running cluster, with a new key.
    #[arg(long, requires_all = ["id", "organization"], conflicts_with_all = ["new_cluster", "cluster_version"])]
    join: bool,
    /// Make the home of a replica that has run before, from the backup of its key. Needs --cluster-version, as `conclave
    /// status` shows it.
    #[arg(long, requires = "cluster_version", conflicts_with = "new_cluster")]
    restore: bool,
    /// With --restore: make the home of a Raft replica without its journal, for `repair adopt`.
    #[arg(long, requires = "restore")]
    for_adoption: bool,
    /// With --join or --restore: the cluster's members, from `conclave members --save`; needed once they have changed.
    #[arg(long, value_name = "FILE", requires = "running")]
    members: Option<PathBuf>,
    /// With --join: the organization that runs the replica.
    #[arg(long, value_name = "NAME")]
    organization: Option<String>,
    #[command(flatten)]
    seat: SeatArgs,
}

/// The options of `conclave genesis assemble`.
#[derive(Clone, Debug, clap::Args)]
struct FoundingArgs {
    /// Assemble the genesis from these complete join files, which also name the owner.
    #[arg(long, value_name = "FILE", num_args = 1.., requires = "name")]
    #[arg(conflicts_with_all = ["join", "restore", "owner", "cluster_version", "id", "organization", "members"])]
    founders: Vec<PathBuf>,
    /// With --founders: the cluster's name.
    #[arg(long, value_name = "NAME", requires = "founders")]
    name: Option<String>,
    /// With --founders: how the replicas agree.
    #[arg(long, default_value_t, value_name = "NAME", requires = "founders", value_parser = conclave_config::protocol::parse)]
    protocol: Protocol,
    /// With --founders: set a limit; repeat it for several.
    #[arg(long, value_name = "NAME=VALUE", requires = "founders")]
    limit: Vec<String>,
}

impl FoundingArgs {
    fn assemble(self) -> Result<Option<Founding>, CommandError> {
        let Self { founders: files, name: Some(name), protocol, limit } = self else {
            return Ok(None);
        };
        let limits = settings::limits(&limit, files.len())?;
        let options = AssembleOptions { name, protocol, limits, files };
        Ok(Some(assemble::assemble(&options)?))
    }
}

/// Refuses a new journal, which has no votes, to a replica that may have voted before, if its protocol does not let it
/// rejoin: nobody could tell it what it voted for.
fn refuse_to_return(options: &InitOptions, genesis: &Genesis) -> Result<(), CommandError> {
    let protocol = Protocol::of(genesis);
    if protocol.engine().rejoins() {
        return Ok(());
    }
    let key = SecretKey::read_pem(&options.key)?.public();
    genesis.membership.by_key(&key).map_or(Ok(()), |member| {
        let message = format!(
            "replica {} may vote only if it never ran, for with protocol {protocol} nobody can tell it what it voted for; \
             add --new-cluster if that is so",
            member.id
        );
        Err(CommandError::new(ExitCode::InvalidInput, message))
    })
}

/// Makes the home and says whose it is, and of which cluster.
///
/// # Errors
/// When the key is not in the genesis, the place is taken, or something cannot be written.
pub fn run(args: InitArgs) -> Result<(), CommandError> {
    let owner = match args.owner {
        Some(file) => FirstOwner::Given(Box::new(join_file::load_owner(file)?)),
        None if args.make_owner => FirstOwner::Made,
        None => FirstOwner::Kept,
    };
    let InitArgs { genesis, home, http_address, members, .. } = args;
    let genesis = genesis.unwrap_or_else(|| home.join("genesis.toml"));
    if let (Some(seat), Some(organization)) = (args.seat.seat(), args.organization) {
        let owner = (!args.no_owner).then_some(owner);
        let options =
            JoinOptions { genesis, members, organization, seat, home, http_address, owner };
        return join_cluster(&options);
    }
    let key = args.key.unwrap_or_else(|| home.join("key"));
    let options =
        InitOptions { genesis, key, home, http_address, version: args.cluster_version, owner };
    if args.restore {
        let restore =
            if args.for_adoption { from_key::restore_for_adoption } else { from_key::restore };
        let next = if args.for_adoption { "repair adopt PACK" } else { "start" };
        let Member { id, organization, .. } = restore(&options, members.as_deref())?;
        let (home, mut out) = (shell_word(&options.home), std::io::stdout().lock());
        writeln!(out, "replica {id} of {organization}: conclave-node {next} --home {home}")?;
        if members.is_none() {
            writeln!(
                out,
                "without --members the key was checked against the genesis alone, and may be from before a rotation"
            )?;
        }
        writeln!(out, "it keeps its owner; repeat any changes that you had made in node.toml")?;
        // Only crash-only replicas adopt a log, and those are never independent.
        if !args.for_adoption {
            writeln!(
                out,
                "if it was independent, run `conclave-node independent` before you start it, or it trusts the others"
            )?;
        }
        return Ok(());
    }
    let founding = args.founding.assemble()?;
    let genesis = founding
        .as_ref()
        .map_or_else(|| genesis::load(&options.genesis), |it| Ok(it.genesis.clone()))?;
    if !args.new_cluster {
        refuse_to_return(&options, &genesis)?;
    }
    let owner = match &founding {
        Some(founding) => home::init_founder(&options, founding, create_journal)?,
        None => home::init(&options, create_journal)?,
    };
    warn_of(&genesis);
    let home = shell_word(&options.home);
    let mut out = std::io::stdout().lock();
    match owner {
        Owner::Replica(member) => {
            writeln!(
                out,
                "replica {} of {}: conclave-node start --home {home}",
                member.id, member.organization
            )?;
            if let Some(keys) = founding.as_ref().and_then(|it| it.keys.get(&member.organization)) {
                writeln!(out, "owner {}", keys.owner.value.key)?;
            }
        }
        Owner::Client { organization } => {
            writeln!(out, "client of {organization}: conclave --home {home} status")?;
        }
    }
    if founding.is_some() {
        return Ok(writeln!(out, "fingerprint {}", fingerprint(&genesis.cluster()))?);
    }
    writeln!(out, "cluster {}; every member must have this id", genesis.cluster())?;
    print_owner(&options.home, &mut out)?;
    if !args.new_cluster && options.home.join(owner_file::HOME_NAME).exists() {
        writeln!(
            out,
            "a replica that has run before has an owner already: use --restore for it instead"
        )?;
    }
    Ok(())
}

/// Makes the home of a replica that joins a running cluster, and says how it is admitted.
fn join_cluster(options: &JoinOptions) -> Result<(), CommandError> {
    let Join { organization, key, .. } = home::join(options, create_journal)?.value;
    let (id, home) = (options.seat.id, shell_word(&options.home));
    let file = shell_word(&options.home.join(replica_keys::JOIN_FILE_NAME));
    let mut out = std::io::stdout().lock();
    writeln!(out, "replica {id} of {organization}: conclave-node start --home {home}")?;
    if options.owner.is_none() {
        writeln!(
            out,
            "its key is {key}; unless it only observes, complete a copy of {file} with `conclave join-file`"
        )?;
        return Ok(writeln!(
            out,
            "fingerprint {}",
            fingerprint(&genesis::load(&options.genesis)?.cluster())
        )?);
    }
    writeln!(out, "an owner proposes it with: conclave propose add-replica {file}")?;
    Ok(print_owner(&options.home, &mut out)?)
}

/// Names the owner's home, if one was made within the replica's.
fn print_owner(home: &Path, out: &mut impl Write) -> std::io::Result<()> {
    let directory = home.join(owner_file::HOME_NAME);
    if !directory.exists() {
        return Ok(());
    }
    let directory = shell_word(&directory);
    writeln!(
        out,
        "move the owner's home {directory} to another machine: it casts this replica's votes"
    )
}

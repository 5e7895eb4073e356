//! `conclave-node init`: an organization joins with a key of its own.

use super::{CommandError, create_journal, warn_of};
use conclave_config::home::{InitOptions, Owner, init};
use conclave_config::{ExitCode, Protocol, genesis, shell_word};
use conclave_crypto::SecretKey;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Makes the home of the replica or client that has this key in the genesis; a new replica's journal as well.
#[derive(Clone, Debug, clap::Args)]
pub struct InitArgs {
    /// The genesis file that all members share.
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// The private key, as `keygen` makes it.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// The home to make: absent, empty, or holding nothing but the key and the genesis.
    #[arg(long, value_name = "DIR")]
    home: PathBuf,
    /// Where the replica serves HTTP [default: loopback, the client port plus one].
    #[arg(long, value_name = "IP:PORT")]
    http_address: Option<SocketAddr>,
    /// Says that this replica never ran. Needed where a replica that lost its journal must not return: a new journal
    /// would let it vote twice.
    #[arg(long)]
    new_cluster: bool,
}

/// Refuses a new journal, which has no votes, to a replica that may have voted before, if its protocol does not let it
/// rejoin: nobody could tell it what it voted for.
fn refuse_to_return(options: &InitOptions) -> Result<(), CommandError> {
    let genesis = genesis::load(&options.genesis)?;
    let protocol: Protocol = genesis.protocol.parse()?;
    if protocol.rejoins() {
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
    let options = InitOptions {
        genesis: args.genesis,
        key: args.key,
        home: args.home,
        http_address: args.http_address,
    };
    if !args.new_cluster {
        refuse_to_return(&options)?;
    }
    let owner = init(&options, create_journal)?;
    let genesis = genesis::load(&options.genesis)?;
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
        }
        Owner::Client { organization } => {
            writeln!(out, "client of {organization}: conclave --home {home} status")?;
        }
    }
    writeln!(out, "cluster {}; every member must have this id", genesis.cluster())?;
    Ok(())
}

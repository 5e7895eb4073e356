//! `conclave-node join-file` and `next-key`: the signed statements with which keys enter a cluster.

use super::CommandError;
use conclave_config::files::directory_of;
use conclave_config::genesis::join_file;
use conclave_config::home::node_config::NodeHome;
use conclave_config::home::replica_keys;
use conclave_config::shell_word;
use conclave_crypto::SecretKey;
use conclave_protocol::join::Seat;
use conclave_protocol::types::ReplicaId;
use std::io::Write as _;
use std::net::Ipv6Addr;
use std::path::PathBuf;

/// The name of the next key's join file in a node's home.
const NEXT_JOIN_FILE_NAME: &str = "next-key.join";

/// Prints a key's signed statement that it belongs to an organization. With an id and addresses, it is that of a replica
/// for a new genesis.
#[derive(Clone, Debug, clap::Args)]
pub struct JoinFileArgs {
    /// The private key, as `keygen` makes it.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Make that key and its directory, unless the key exists.
    #[arg(long)]
    make_key: bool,
    /// The key's organization.
    #[arg(long, value_name = "NAME")]
    organization: String,
    #[command(flatten)]
    seat: SeatArgs,
}

/// The id and the addresses of a new replica.
#[derive(Clone, Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("place").args(["host", "address"])))]
pub(super) struct SeatArgs {
    /// The replica's id, which no replica of the cluster has had.
    #[arg(long, value_name = "ID", requires = "place")]
    id: Option<u16>,
    /// Its server's name or IP address, for the ports 27100 and 27101; in place of the next two options.
    #[arg(long, value_name = "HOST", requires = "id", conflicts_with = "client_address", value_parser = host)]
    host: Option<String>,
    /// Where the other replicas reach it.
    #[arg(long, value_name = "HOST:PORT", requires_all = ["id", "client_address"])]
    address: Option<String>,
    /// Where clients reach it.
    #[arg(long, value_name = "HOST:PORT", requires = "id")]
    client_address: Option<String>,
}

impl SeatArgs {
    pub(super) fn seat(self) -> Option<Seat> {
        let on_host = |port: u16| Some(format!("{}:{port}", self.host.as_ref()?));
        let (address, client_address) =
            (self.address.or(on_host(27100))?, self.client_address.or(on_host(27101))?);
        Some(Seat { id: ReplicaId(self.id?), address, client_address })
    }
}

/// Parses `--host` into the part of an address before its port.
fn host(text: &str) -> Result<String, &'static str> {
    match text.trim_matches(['[', ']']).parse::<Ipv6Addr>() {
        Ok(ip) => Ok(format!("[{ip}]")),
        Err(_) if text.contains(':') => {
            Err("expected no port; for other ports use --address and --client-address")
        }
        Err(_) => Ok(text.to_owned()),
    }
}

/// Makes the next key of a replica, and the join file with which its owner rotates the key.
#[derive(Clone, Debug, clap::Args)]
pub struct NextKeyArgs {
    /// The replica's home.
    #[arg(long, env = "CONCLAVE_HOME", value_name = "DIR")]
    home: PathBuf,
}

/// Prints a join file.
///
/// # Errors
/// When the key cannot be read, or the name, the id or an address is not valid.
pub fn run(args: JoinFileArgs) -> Result<(), CommandError> {
    let is_new = args.make_key && !args.key.exists();
    let key = if is_new { SecretKey::generate() } else { SecretKey::read_pem(&args.key)? };
    let join = join_file::sign(&key, &args.organization, args.seat.seat())?;
    if is_new {
        // Writing the key reports a directory that could not be made.
        let _ = std::fs::create_dir_all(directory_of(&args.key));
        key.write_pem(&args.key)?;
    }
    if args.make_key {
        let _ =
            writeln!(std::io::stderr(), "the key in {} is {}", shell_word(&args.key), key.public());
    }
    Ok(std::io::stdout().lock().write_all(join_file::render(&join).as_bytes())?)
}

/// Makes the next key, unless the home has one already: the cluster may be about to switch to that one.
///
/// # Errors
/// When the home cannot be read or written.
pub fn next_key(args: NextKeyArgs) -> Result<(), CommandError> {
    let home = NodeHome::load(&args.home)?;
    let next = args.home.join(replica_keys::NEXT_KEY_NAME);
    if let (Ok(target), false) = (std::fs::read_link(&next), next.exists()) {
        let message = format!(
            "this home takes its next key from {}; make one with `conclave-node keygen`, and put it there",
            shell_word(&target)
        );
        return Err(CommandError::new(conclave_config::ExitCode::InvalidInput, message));
    }
    replica_keys::finish_rotation(&args.home, &home.member)?;
    let key = match replica_keys::next_key(&args.home)? {
        Some(key) => key,
        None => {
            let key = SecretKey::generate();
            key.write_pem(&next)?;
            key
        }
    };
    let file = args.home.join(NEXT_JOIN_FILE_NAME);
    join_file::save(&file, &join_file::sign(&key, &home.member.organization, None)?)?;
    let (id, file) = (home.member.id, shell_word(&file));
    let next = shell_word(&next);
    // The advice must not fail the command, whose output goes to stdout.
    let _ = writeln!(
        std::io::stderr(),
        "back up {next} now: after the rotation, the backup of the present key is useless"
    );
    if home.config.independent {
        super::tell(
            "before the rotation, run `conclave-node independent` again, so that your clients list the next key too",
        );
    }
    let mut out = std::io::stdout().lock();
    writeln!(out, "the next key of replica {id} is {}", key.public())?;
    Ok(writeln!(out, "its owner rotates to it with: conclave replica {id} --key {file}")?)
}

//! `conclave-node join-file` and `next-key`: the signed statements with which keys enter a cluster.

use super::CommandError;
use conclave_config::genesis::join_file;
use conclave_config::home::node_config::NodeHome;
use conclave_config::home::replica_keys;
use conclave_config::shell_word;
use conclave_consensus::common::join::Seat;
use conclave_consensus::common::types::ReplicaId;
use conclave_crypto::SecretKey;
use std::io::Write as _;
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
    /// The key's organization.
    #[arg(long, value_name = "NAME")]
    organization: String,
    #[command(flatten)]
    seat: SeatArgs,
}

/// The id and the addresses of a new replica.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct SeatArgs {
    /// The replica's id, which no replica of the cluster has had.
    #[arg(long, value_name = "ID", requires_all = ["address", "client_address"])]
    id: Option<u16>,
    /// Where the other replicas reach it.
    #[arg(long, value_name = "HOST:PORT", requires = "id")]
    address: Option<String>,
    /// Where clients reach it.
    #[arg(long, value_name = "HOST:PORT", requires = "id")]
    client_address: Option<String>,
}

impl SeatArgs {
    pub(super) fn seat(self) -> Option<Seat> {
        let (id, address) = (ReplicaId(self.id?), self.address?);
        Some(Seat { id, address, client_address: self.client_address? })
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
    let key = SecretKey::read_pem(&args.key)?;
    let join = join_file::sign(&key, &args.organization, args.seat.seat())?;
    Ok(std::io::stdout().lock().write_all(join_file::render(&join).as_bytes())?)
}

/// Makes the next key, unless the home has one already: the cluster may be about to switch to that one.
///
/// # Errors
/// When the home cannot be read or written.
pub fn next_key(args: NextKeyArgs) -> Result<(), CommandError> {
    let home = NodeHome::load(&args.home)?;
    replica_keys::finish_rotation(&args.home, &home.member)?;
    let key = match replica_keys::next_key(&args.home)? {
        Some(key) => key,
        None => {
            let key = SecretKey::generate();
            key.write_pem(args.home.join(replica_keys::NEXT_KEY_NAME))?;
            key
        }
    };
    let file = args.home.join(NEXT_JOIN_FILE_NAME);
    join_file::save(&file, &join_file::sign(&key, &home.member.organization, None)?)?;
    let (id, file) = (home.member.id, shell_word(&file));
    let next = shell_word(&args.home.join(replica_keys::NEXT_KEY_NAME));
    // The advice must not fail the command, whose output goes to stdout.
    let _ = writeln!(
        std::io::stderr(),
        "back up {next} now: after the rotation, the backup of the present key is useless"
    );
    let mut out = std::io::stdout().lock();
    writeln!(out, "the next key of replica {id} is {}", key.public())?;
    Ok(writeln!(out, "its owner rotates to it with: conclave replica {id} --key {file}")?)
}

//! `conclave-node prepare` and `start --source`: a replica's home on the volume of a container.

use super::{CommandError, cluster_version, create_journal, tell};
use conclave_config::home::from_key::source::{Source, VolumeState};
use conclave_config::home::node_config;
use conclave_protocol::version::ClusterVersion;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// How often `--wait` looks for the home.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The options that name a replica's source.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct SourceArgs {
    /// A directory with genesis.toml and the replica's key, from which a lost home is made again.
    #[arg(long, env = "CONCLAVE_SOURCE", value_name = "DIR", requires = "cluster_version")]
    source: Option<PathBuf>,
    /// The version that the cluster has, or is founded with. A new home consents to it, and an older one once the cluster has it.
    #[arg(long, env = "CONCLAVE_CLUSTER_VERSION", value_name = "N", value_parser = cluster_version)]
    cluster_version: Option<ClusterVersion>,
}

impl SourceArgs {
    /// Reads the source, if one is named.
    pub(crate) fn load(&self) -> Result<Option<Source>, CommandError> {
        let named = self.source.as_deref().zip(self.cluster_version);
        Ok(named.map(|(directory, version)| Source::load(directory, version)).transpose()?)
    }
}

/// Checks that a volume has this replica's home. An empty volume is a lost disk, and gets a home without a journal.
#[derive(Clone, Debug, clap::Args)]
#[command(mut_arg("source", |source| source.required(true)))]
pub struct PrepareArgs {
    /// The replica's home.
    #[arg(long, env = "CONCLAVE_HOME", value_name = "DIR")]
    home: PathBuf,
    #[command(flatten)]
    source: SourceArgs,
    /// Says that this replica never ran, and makes its first journal. Type it once; never put it into a manifest.
    #[arg(long)]
    first_start: bool,
    /// If the volume is empty, wait until another `prepare` has made the home.
    #[arg(long, conflicts_with = "first_start")]
    wait: bool,
}

/// Prepares the home, and says what it found.
///
/// # Errors
/// When the source is invalid, the volume is another's, or the replica cannot return without its journal.
pub fn run(args: PrepareArgs) -> Result<(), CommandError> {
    let source = args.source.load()?.expect("clap asks for a source and its version");
    if args.wait {
        wait_for_home(&args.home)?;
    }
    let result = if args.first_start {
        let member = source.first_start(&args.home, create_journal)?;
        format!("replica {} of {} has its first journal", member.id, member.organization)
    } else {
        match source.prepare(&args.home)? {
            VolumeState::Home => "the volume has this replica's home",
            VolumeState::LostDisk => "the volume was empty, so this replica will ask to rejoin",
        }
        .to_owned()
    };
    Ok(writeln!(std::io::stdout(), "{result}")?)
}

fn wait_for_home(home: &Path) -> Result<(), CommandError> {
    let file = home.join(node_config::FILE_NAME);
    if file.exists() {
        return Ok(());
    }
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        // The first process of a container gets only those signals that it handles.
        let mut terminate = signal(SignalKind::terminate())?;
        tell(
            "the volume is empty; waiting for `conclave-node prepare` if this replica has lost its disk, or for \
             `conclave-node prepare --first-start` if it has never run",
        );
        // The pause after the home appears lets the other command finish: it ends with this container.
        let mut is_made = false;
        while tokio::time::timeout(POLL_INTERVAL, terminate.recv()).await.is_err() {
            if is_made {
                return Ok(());
            }
            is_made = file.exists();
        }
        Err(CommandError::new(conclave_config::ExitCode::Interrupted, "stopped while waiting for the home"))
    })
}

//! `conclave-node archive`: begins a replica's archive, checks any archive, and executes its blocks again.

mod init;
mod replay;
mod verify;

use super::CommandError;
use super::ledger::{self, Home, Output, height, print};
use super::snapshot_input::progress_bar;
use conclave_archive::{Access, Archive, ArchiveError, Memory, Store, last_request};
use conclave_config::archive::{CREDENTIALS_FILE_NAME, Location};
use conclave_config::home::node_config::NodeConfig;
use conclave_config::{ExitCode, genesis};
use conclave_ledger::blocks::stored_block;
use conclave_protocol::membership::Genesis;
use conclave_protocol::types::Sequence;
use indicatif::ProgressBar;
use std::fmt::Display;
use std::path::{Path, PathBuf};

/// Begins, checks and replays archives.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ArchiveArgs {
    #[command(subcommand)]
    command: ArchiveCommand,
    /// How the result is printed.
    #[arg(
        short = 'w',
        long = "write-out",
        value_name = "FORMAT",
        value_enum,
        default_value_t,
        global = true,
        help_heading = "Global options"
    )]
    output: Output,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum ArchiveCommand {
    /// Begin the archive that a replica's node.toml names.
    Init(init::Init),
    /// Check an archive against the genesis, without executing its blocks.
    Verify(verify::Verify),
    /// Execute an archive's blocks again, list their decisions, and save the state after any of them.
    Replay(replay::Replay),
}

/// The archive that a command reads.
#[derive(Clone, Debug, clap::Args)]
struct ArchiveArguments {
    /// A folder, or s3://BUCKET/PREFIX [default: the archive of --home].
    #[arg(value_name = "URL", required_unless_present = "home")]
    archive: Option<String>,
    /// The genesis file, from somebody you trust [default: that of --home].
    #[arg(long, value_name = "FILE", required_unless_present = "home")]
    genesis: Option<PathBuf>,
    /// A replica's home, for its archive, its genesis and its credentials.
    #[arg(long, value_name = "DIR", env = "CONCLAVE_HOME")]
    home: Option<PathBuf>,
}

/// An open archive.
struct OpenArchive {
    archive: Archive,
    genesis: Genesis,
    place: ArchiveLocation,
    /// `None` if the user has no directory for it.
    memory: Option<Memory>,
}

/// The location of an archive, which begins each sentence about it.
struct ArchiveLocation(Location);

pub(crate) fn run(args: ArchiveArgs) -> Result<(), CommandError> {
    let facts = match args.command {
        ArchiveCommand::Init(init) => init.run()?,
        ArchiveCommand::Verify(verify) => verify.run()?,
        ArchiveCommand::Replay(replay) => return replay.run(args.output),
    };
    Ok(print(&mut std::io::stdout(), args.output, facts)?)
}

impl ArchiveArguments {
    fn open(&self) -> Result<OpenArchive, CommandError> {
        let home = || self.home.as_deref().expect("it is required without the other arguments");
        let genesis = match &self.genesis {
            Some(file) => genesis::load(file)?,
            None => genesis::load(NodeConfig::load(home())?.genesis)?,
        };
        let invalid = |why| {
            CommandError::new(
                ExitCode::InvalidInput,
                format!("the archive's URL is not valid: {why}"),
            )
        };
        let place = match &self.archive {
            Some(url) => ArchiveLocation(url.parse().map_err(invalid)?),
            None => ArchiveLocation::of_home(home())?,
        };
        let archive = Archive::open(place.store(self.home.as_deref())?, &genesis)
            .map_err(|it| place.fault(it))?;
        let memory = Memory::of(&archive).map_err(|it| place.fault(it))?;
        Ok(OpenArchive { archive, genesis, place, memory })
    }

    /// The last block with a request in the ledger of the stopped replica that writes this archive, or why that is not known.
    fn last_request(&self, archive: &Archive) -> Result<Sequence, String> {
        let path = self.home.as_deref().ok_or("no --home was given")?;
        let own = ArchiveLocation::of_home(path).and_then(|it| it.store(Some(path)));
        if !own.is_ok_and(|it| archive.is_in(&it)) {
            return Err("the home does not name this archive".to_owned());
        }
        let unreadable = |error: CommandError| format!("it cannot be read: {error}");
        let home = Home::load(path).map_err(unreadable)?;
        if home.is_running {
            return Err("the replica runs; `conclave status` shows whether its archive is behind"
                .to_owned());
        }
        let ledger = home.ledger().map_err(unreadable)?;
        let tip = height(&ledger).map_err(ledger::unreadable).map_err(unreadable)?;
        Ok(last_request(tip, |it| stored_block(&ledger, it).ok()))
    }
}

impl ArchiveLocation {
    fn of_home(home: &Path) -> Result<Self, CommandError> {
        NodeConfig::load(home)?.archive.map(Self).ok_or_else(|| {
            let file = home.join(conclave_config::home::node_config::FILE_NAME);
            let message = format!("{} names no archive; add a line such as archive = \"s3://BUCKET/PREFIX\" above its first table", file.display());
            CommandError::new(ExitCode::InvalidInput, message)
        })
    }

    fn store(&self, home: Option<&Path>) -> Result<Store, CommandError> {
        let credentials = home.map(|it| it.join(CREDENTIALS_FILE_NAME));
        let access = Access { credentials, ..Access::default() };
        Store::open(&self.0, &access).map_err(|it| self.fault(it))
    }

    /// A failure that lies in the archive's content.
    fn error(&self, why: impl Display) -> CommandError {
        CommandError::new(ExitCode::Error, format!("{}: {why}", self.0))
    }

    fn fault(&self, error: ArchiveError) -> CommandError {
        CommandError::new(error.exit_code(), error.at(&self.0))
    }
}

fn bar() -> ProgressBar {
    progress_bar("{bar:40.cyan} {percent:>3} %  {elapsed} gone, {eta} to go", 1)
}

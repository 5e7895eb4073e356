//! `conclave-node rejoin`: continues the ledger although too many journals are lost for an ordinary Rejoin.

use super::{CommandError, own_replica, tell};
use crate::http::rejoin::{PATH, Rejoin, RejoinProgress};
use conclave_config::ExitCode;
use conclave_config::home::node_config::NodeHome;
use conclave_engines::lost_journals::{EchoOrder, EchoRefusal};
use conclave_protocol::types::ReplicaId;
use std::io::{self, BufRead as _, Read as _, Write as _};
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The longest wait for a response.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The bytes that are read of the reply to a question.
const REPLY_BYTES_MAX: u64 = 4 << 10;

/// Until the order is in force, a refusal counts once it has lasted this long. A replica may not have heard its peers yet, or may hear
/// a lost one before that one asks to rejoin.
const SETTLING: Duration = Duration::from_secs(4);

/// The pause between two questions.
const PAUSE: Duration = Duration::from_millis(250);

/// Lets a running replica that lost its journal rejoin with the help of the survivors, the voters that are not named.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RejoinArgs {
    /// The ids of all voters whose journals are gone for good, this one included.
    #[arg(long, value_name = "ID,…", value_delimiter = ',', required = true)]
    lost: Vec<u16>,
    /// The home of such a replica, on the machine where it runs.
    #[arg(long, env = "CONCLAVE_HOME", value_name = "DIR")]
    home: PathBuf,
    /// Do not ask for a confirmation.
    #[arg(long)]
    yes: bool,
    /// Count a voter as lost even if it is connected and does not ask to rejoin.
    #[arg(long)]
    force: bool,
}

/// Checks the list, asks the operator, gives the order, and shows what the replica awaits until it has rejoined.
pub(crate) fn run(args: RejoinArgs) -> Result<(), CommandError> {
    let home = NodeHome::load(&args.home)?;
    if !home.genesis.faults().replicas_may_lie() {
        return Err(CommandError::new(
            ExitCode::InvalidInput,
            EchoRefusal::Unsupported.to_string(),
        ));
    }
    let mut order = EchoOrder::new(args.lost.into_iter().map(ReplicaId));
    (order.force, order.dry_run) = (args.force, true);
    let mut awaited = None;
    loop {
        let settling = if awaited.is_none() { SETTLING } else { Duration::ZERO };
        match give(&home, &order, settling)? {
            RejoinProgress::Survivors(names) => {
                confirm(&names, args.yes)?;
                tell(
                    "The replica keeps trying until it rejoins or restarts, even if you end this command.",
                );
                order.dry_run = false;
            }
            RejoinProgress::Awaits(what) if awaited.as_ref() == Some(&what) => sleep(PAUSE),
            RejoinProgress::Awaits(what) => {
                tell(&format!("Waiting for {what}."));
                awaited = Some(what);
            }
            RejoinProgress::Rejoined(block) => {
                return Ok(writeln!(io::stdout(), "Rejoined at block {block}.")?);
            }
        }
    }
}

fn give(
    home: &NodeHome,
    order: &EchoOrder,
    settling: Duration,
) -> Result<RejoinProgress, CommandError> {
    let end = Instant::now() + settling;
    let response = loop {
        let signed = Rejoin::new(order.clone(), &home.key, &home.cluster);
        match own_replica::post(home, PATH, &signed, SILENCE_MAX) {
            Err(_) if Instant::now() < end => sleep(PAUSE),
            response => break response?,
        }
    };
    serde_json::from_str(&response.text()).map_err(|error| {
        CommandError::new(
            ExitCode::Error,
            format!("the replica's response cannot be read: {error}"),
        )
    })
}

fn confirm(survivors: &[String], is_given: bool) -> Result<(), CommandError> {
    tell(&format!(
        "These replicas must still have their data, not restored backups: {}.",
        survivors.join(", ")
    ));
    tell("One of them could hide the last blocks, if the others missed them.");
    if is_given {
        return Ok(());
    }
    write!(io::stderr(), "Are the lost disks gone for good? [y/N] ")?;
    let mut reply = String::new();
    io::stdin().lock().take(REPLY_BYTES_MAX).read_line(&mut reply)?;
    if ["y", "yes"].contains(&reply.trim().to_lowercase().as_str()) {
        return Ok(());
    }
    Err(CommandError::new(ExitCode::Refused, "nothing was done; reply y, or pass --yes"))
}

//! Asks a new organization's replica whether the owner in its join file is its own.
//!
//! The replica signs its key and addresses, but whoever relays that file can complete it with any owner. That owner would cast the
//! organization's vote.

use conclave_client_lib::client::Client;
use conclave_client_lib::text::printable;
use conclave_config::ExitCode;
use conclave_consensus::execution::governance::Motion;

use super::checks::SILENCE;
use crate::cli::output::Failure;

/// Refuses a motion with an owner that its replica contradicts. Returns a warning if the replica does not confirm that owner.
pub(super) async fn check_owner(
    client: &Client,
    motion: &Motion,
) -> Result<Option<String>, Failure> {
    let newcomer = motion.join().and_then(|join| join.value.member());
    let Some((keys, member)) = motion.first_keys().zip(newcomer) else { return Ok(None) };
    let (id, name, proposed) = (member.id, printable(&member.organization), keys.owner.value.key);
    let why = match client.owner_named_by(member, SILENCE.min(client.timeout())).await {
        Ok(Some(owner)) if owner == proposed => return Ok(None),
        Ok(Some(owner)) => {
            let message = format!(
                "replica {id} names the owner {owner}, but the join file has {proposed}, so somebody else may have completed it; \
                 ask {name}, or add --force"
            );
            return Err(Failure::new(ExitCode::Refused, message));
        }
        Ok(None) => format!("replica {id} names no owner"),
        Err(why) => format!("replica {id} cannot be asked for its owner ({why})"),
    };
    Ok(Some(format!("{why}; confirm with {name} that {proposed} is its key")))
}

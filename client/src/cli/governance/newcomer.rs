//! Asks a new organization's replica whether the owner, the writer and the prefix in a motion are its own.
//!
//! The replica signs its key and addresses, but whoever relays that file can complete it with any keys. The holders of those keys
//! would cast the organization's vote, and write in its name.

use conclave_client_lib::Client;
use conclave_client_lib::text::printable;
use conclave_config::ExitCode;
use conclave_protocol::governance::Motion;

use super::motion_checks::SILENCE;
use crate::cli::output::Failure;

/// Refuses the motion's keys unless the replica confirms them. With `force` it returns a warning instead.
pub(super) async fn check_keys(
    client: &Client,
    motion: &Motion,
    force: bool,
) -> Result<Option<String>, Failure> {
    let newcomer = motion.join().and_then(|join| join.value.member());
    let Some((keys, member)) = motion.first_keys().zip(newcomer) else { return Ok(None) };
    let (id, name, proposed) = (member.id, printable(&member.organization), keys.owner.value.key);
    let unconfirmed = |why: String| {
        let writer = keys.client.value.key;
        let check =
            format!("confirm with {name} that its owner is {proposed} and its writer {writer}");
        if force {
            return Ok(Some(format!("{why}; {check}")));
        }
        let advice = format!(
            "have {name} start it and run `conclave-node consent --owner` with this file, or {check}"
        );
        Err(Failure::new(ExitCode::Refused, format!("{why}, so no vote was cast; {advice}"))
            .unless("--force"))
    };
    let named = match client.introduction_of(member, SILENCE.min(client.timeout())).await {
        Ok(named) => named,
        Err(why) => {
            return unconfirmed(format!("replica {id} cannot be asked for its owner ({why})"));
        }
    };
    let difference = match (named.owner, named.has_terms_of(keys)) {
        (None, _) => return unconfirmed(format!("replica {id} names no owner")),
        (Some(owner), _) if owner != proposed => {
            format!("the owner {owner}, but the join file has {proposed}")
        }
        (_, Some(false)) => "another writer or prefix than the join file has".to_owned(),
        (_, Some(true)) => return Ok(None),
        (_, None) => return unconfirmed(format!("replica {id} names no writer")),
    };
    let finding =
        format!("replica {id} names {difference}, so somebody else may have completed it");
    if force {
        return Ok(Some(finding));
    }
    let advice = format!("ask {name}, which names its keys with `conclave-node consent --owner`");
    Err(Failure::new(ExitCode::Refused, format!("{finding}; {advice}")).unless("--force"))
}

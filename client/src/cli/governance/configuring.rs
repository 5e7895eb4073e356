//! The precaution before a vote to configure an application: a dry run on the present rows.

use conclave_application::Input;
use conclave_client_lib::Client;
use conclave_client_lib::applications::reason_with;
use conclave_config::ExitCode;
use conclave_protocol::applications::Failure as Reason;
use conclave_protocol::governance::extended::{ListedMotion, Motion};

use crate::cli::output::Failure;

/// Refuses a vote for a motion that this release cannot read, and unless `force` is set, for one that would fail now.
pub(in crate::cli) async fn check(
    client: &Client,
    motion: &ListedMotion,
    force: bool,
) -> Result<(), Failure> {
    let Some(Motion::Configure { application, setup }) = motion.decode() else {
        return Err(Failure::invalid(
            "this release cannot read the proposal; vote with a newer one",
        ));
    };
    if force {
        return Ok(());
    }
    let tried = client.dry_run(&application, Input::Setup, &setup).await?;
    let Err(why) = &tried.reply else { return Ok(()) };
    let hint = if *why == Reason::Panicked {
        "; a module that was built without `configure` does that too"
    } else {
        ""
    };
    let why = reason_with(why, Some(&tried.remark));
    Err(Failure::new(
        ExitCode::Refused,
        format!("no vote was cast, since the configuration would fail: {why}{hint}"),
    ))
}

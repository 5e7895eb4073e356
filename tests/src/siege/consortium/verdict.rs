//! The result of a final check, and the ways to fail one.

use super::world::World;
use crate::command::CommandOutcome;
use crate::shell::Shell;

/// The result of a check: a summary for the report, or the fault.
pub(super) type Verdict = Result<String, String>;

/// Fails a check with this fault unless the condition holds.
pub(super) fn require(holds: bool, fault: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(fault()) }
}

/// Runs a script whose work grows with the length of the siege.
pub(super) fn run_at_length(
    world: &World,
    shell: &Shell,
    script: &str,
) -> Result<CommandOutcome, String> {
    succeeded(shell.attempt_within(world.ledger_deadline(), script))
}

/// Fails a check with a command's output unless the command has succeeded.
pub(super) fn succeeded(outcome: CommandOutcome) -> Result<CommandOutcome, String> {
    let CommandOutcome { code, stdout, stderr, .. } = &outcome;
    require(*code == 0, || format!("exit code {code}: {} {}", stdout.trim(), stderr.trim()))?;
    Ok(outcome)
}

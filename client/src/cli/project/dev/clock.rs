//! Moves the cluster's clock ahead when the user types a duration such as `+31d`.

use conclave_config::{date, dev_clock};
use std::io::{self, BufRead as _, Read as _};
use std::time::Duration;
use tokio::sync::mpsc;

use super::say;
use crate::cli::cluster::Cluster;
use crate::cli::output::{Failure, note};

/// All jumps together stay below this, so that dates keep their four digits.
const OFFSET_MAX: Duration = Duration::from_secs(1000 * 365 * 24 * 60 * 60);

/// A longer line is read in parts.
const LINE_BYTES_MAX: u64 = 4 << 10;

/// Runs until the output fails.
pub(super) async fn jump_on_request(cluster: &Cluster) -> Result<(), Failure> {
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(
        move || while next_line().is_some_and(|it| sender.blocking_send(it).is_ok()) {},
    );
    let mut offset = Duration::ZERO;
    while let Some(line) = lines.recv().await {
        match after(offset, line.trim()) {
            Ok(next) => offset = next,
            Err(_) if line.trim().is_empty() => continue,
            Err(why) => {
                note(&format!("error: {why}"));
                continue;
            }
        }
        dev_clock::write(
            &cluster.genesis.with_file_name(dev_clock::FILE_NAME),
            offset.as_millis() as u64,
        )?;
        // This client orders its reads. Queries see the jump only once a block has the new time.
        match cluster.clients[0].get(b"clock").await {
            Ok((_, block)) => say(&format!("the ledger's time is {}", date(block.timestamp)))?,
            Err(error) => note(&format!(
                "error: the clock has jumped, but no block has that time yet: {error}"
            )),
        }
    }
    std::future::pending().await
}

/// The offset after the jump that this line asks for.
fn after(offset: Duration, line: &str) -> Result<Duration, &'static str> {
    let jump = line.strip_prefix('+').and_then(|it| conclave_config::parse_duration(it).ok());
    let jump =
        jump.ok_or("type a duration such as +31d or +2h to move the clock; it cannot go back")?;
    Some(offset.saturating_add(jump))
        .filter(|it| *it <= OFFSET_MAX)
        .ok_or("the clock can be at most 1000 years ahead")
}

/// The next line of standard input; `None` at its end.
fn next_line() -> Option<String> {
    conclave_system::streams::wait_for_typed_line();
    let line = io::stdin().lock().take(LINE_BYTES_MAX).split(b'\n').next()?.ok()?;
    Some(String::from_utf8_lossy(&line).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jumps_add_up_and_only_go_ahead() {
        let day = Duration::from_secs(24 * 60 * 60);
        assert_eq!(after(day, "+31d"), Ok(32 * day));
        for line in ["-1d", "31d", "+31", "+", "+1001y", "+18446744073709551615s"] {
            assert!(after(day, line).is_err(), "{line}");
        }
    }
}

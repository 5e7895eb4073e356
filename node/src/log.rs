//! The log, on standard error.
//!
//! A separate thread writes the lines, so that a stopped terminal, a pipe that nobody reads or a full disk never holds
//! up a replica. Lines for which the queue has no room are dropped and counted. Fatal errors and panics bypass the
//! queue and the filter, because the process may end before the queue is empty.

use conclave_config::ExitCode;
use conclave_config::program::terminal::for_terminal;
use serde_json::{Value, json};
use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, Write as _};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use tracing_appender::non_blocking::{ErrorCounter, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime};

/// The most lines that wait to be written.
const LINES_MAX: usize = 8192;

/// Counts the lines that were dropped because the queue was full.
static LOST: OnceLock<ErrorCounter> = OnceLock::new();

/// Whether fatal errors are written as JSON.
static FAILURES_AS_JSON: AtomicBool = AtomicBool::new(false);

/// How lines look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineFormat {
    /// One JSON object per line.
    Json,
    /// For people, with colours or without.
    Text {
        /// Whether lines are coloured, for a terminal.
        coloured: bool,
    },
}

/// Logs to standard error from now on. Dropping the guard waits until the remaining lines are written, but no longer
/// than about a second.
pub(crate) fn to_stderr(filter: EnvFilter, format: LineFormat) -> WorkerGuard {
    let (lines, guard) = NonBlockingBuilder::default()
        .lossy(true)
        .buffered_lines_limit(LINES_MAX)
        .thread_name("log")
        .finish(io::stderr());
    let _ = LOST.set(lines.error_counter());
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(lines);
    match format {
        LineFormat::Json => builder.json().init(),
        LineFormat::Text { coloured } => builder.with_ansi(coloured).with_target(false).init(),
    }
    guard
}

/// Number of lines that were dropped because the queue was full.
#[must_use]
pub(crate) fn lines_lost() -> u64 {
    LOST.get().map_or(0, |lost| lost.dropped_lines() as u64)
}

/// From now on, fatal errors and panics are JSON lines like those of the log.
pub(crate) fn report_failures_as_json() {
    FAILURES_AS_JSON.store(true, Ordering::Relaxed);
    std::panic::set_hook(Box::new(|panic| {
        let mut fields =
            json!({ "message": panic.to_string(), "thread": std::thread::current().name() });
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            fields["backtrace"] = json!(backtrace.to_string());
        }
        write_now(&error_line(&fields));
    }));
}

/// Writes the reason for which the process ends.
pub(crate) fn fatal(reason: &str, code: ExitCode) {
    if FAILURES_AS_JSON.load(Ordering::Relaxed) {
        write_now(&error_line(&json!({ "message": reason, "exit_code": code as i32 })));
    } else {
        // The reason may quote files of other people.
        write_now(&format!("conclave-node: {}", for_terminal(reason.as_bytes())));
    }
}

/// An error with these fields, in the shape of the log's JSON lines.
fn error_line(fields: &Value) -> String {
    let mut timestamp = String::new();
    // Writing to a String cannot fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut timestamp));
    json!({ "timestamp": timestamp, "level": "ERROR", "fields": fields, "target": "conclave_node" })
        .to_string()
}

fn write_now(line: &str) {
    // If standard error is closed, nobody can read the line.
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

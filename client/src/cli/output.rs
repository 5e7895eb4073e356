//! The output of commands: plain lines, tables or JSON.

use conclave_client_lib::lock::LockError;
use conclave_client_lib::{CallFailure, ClientError, GovernError};
use conclave_config::program::streams::remarks;
use conclave_config::program::terminal::for_terminal;
use conclave_config::{ConfigError, ExitCode};
use std::io::{self, IsTerminal as _, Write as _};

pub use conclave_client_lib::text::{printable, printable_start};

/// The words between a refusal and the option that accepts its risk.
const BEFORE_OPTION: &str = "; to accept this risk, add ";

/// The shape of a command's output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Lines, as etcdctl prints them.
    Simple,
    /// A table with a header.
    Table,
    /// One JSON document; its fields are only ever added to.
    Json,
}

/// An error that ends a command, with the exit code.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The process's exit code.
    pub code: ExitCode,
    /// The message for stderr.
    pub message: String,
    /// Whether the request may have taken effect, which the exit code does not tell.
    pub is_unknown: bool,
}

impl Failure {
    /// A failure with this exit code and message.
    pub fn new(code: ExitCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), is_unknown: false }
    }

    /// The same failure with another message, which is made from the present one.
    #[must_use]
    pub fn map_message(self, reword: impl FnOnce(String) -> String) -> Self {
        Self { message: reword(self.message), ..self }
    }

    /// The same refusal, ending with the option that accepts its risk.
    #[must_use]
    pub fn unless(self, option: &str) -> Self {
        self.map_message(|message| format!("{message}{BEFORE_OPTION}{option}"))
    }

    /// A failure because of invalid input.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(ExitCode::InvalidInput, message)
    }

    /// A failure to use a file; `doing` is what was attempted, such as `read`.
    pub fn file(doing: &str, path: &std::path::Path, error: &io::Error) -> Self {
        Self::new(ExitCode::Io, format!("cannot {doing} {}: {error}", path.display()))
    }
}

/// A message without the option of [`Failure::unless`], for the console, which has none.
pub(super) fn without_option(message: &str) -> &str {
    message.rsplit_once(BEFORE_OPTION).map_or(message, |(cause, _)| cause)
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self { is_unknown: error.is_unknown(), ..Self::new(error.exit_code(), error.to_string()) }
    }
}

impl From<CallFailure> for Failure {
    fn from(error: CallFailure) -> Self {
        Self { is_unknown: error.is_unknown(), ..Self::new(error.exit_code(), error.to_string()) }
    }
}

impl From<LockError> for Failure {
    fn from(error: LockError) -> Self {
        let is_unknown = matches!(&error, LockError::Call(it) if it.is_unknown());
        Self { is_unknown, ..Self::new(error.exit_code(), error.to_string()) }
    }
}

impl From<GovernError> for Failure {
    fn from(error: GovernError) -> Self {
        let is_unknown = matches!(&error, GovernError::Client(it) if it.is_unknown());
        Self { is_unknown, ..Self::new(error.exit_code(), error.to_string()) }
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        Self::new(error.exit_code(), error.to_string())
    }
}

/// Prints text to stdout. A file or a pipe gets it as it is; on a terminal, control characters other than line feeds and
/// tabs are escaped. It is not an error if the reader has closed the pipe.
///
/// # Errors
/// When stdout cannot be written for another reason.
pub fn print(text: &[u8]) -> Result<(), Failure> {
    print_page(text).map(|_| ())
}

/// As [`print()`], for output in many parts; returns false once the reader has closed the pipe.
///
/// # Errors
/// As [`print()`].
pub fn print_page(text: &[u8]) -> Result<bool, Failure> {
    let mut stdout = io::stdout().lock();
    let escaped = stdout.is_terminal().then(|| for_terminal(text));
    let text = escaped.as_ref().map_or(text, String::as_bytes);
    match stdout.write_all(text).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(true),
        Err(error) if conclave_system::streams::is_closed_pipe(&error) => Ok(false),
        Err(error) => Err(Failure::new(ExitCode::Io, format!("cannot write to stdout: {error}"))),
    }
}

/// Prints a warning to stderr, with control characters escaped, because it may quote what others wrote.
pub(super) fn warn(text: &str) {
    // The command continues even if the warning cannot be shown.
    let _ = writeln!(remarks(), "warning: {}", for_terminal(text.as_bytes()));
}

/// Prints a remark to stderr, for a command whose standard output belongs to scripts.
pub(super) fn note(text: &str) {
    // The command continues even if the remark cannot be shown.
    let _ = writeln!(remarks(), "{}", for_terminal(text.as_bytes()));
}

/// Whether messages on stderr may have colours: on a terminal, unless the user wants none anywhere (no-color.org).
#[must_use]
pub fn coloured() -> bool {
    let refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    !refused && io::stderr().is_terminal() && conclave_system::streams::enable_colours()
}

/// Prints one JSON document and a line feed.
///
/// # Errors
/// As [`print()`].
pub(crate) fn print_json(value: &serde_json::Value) -> Result<(), Failure> {
    print(&json_line(value))
}

/// One JSON document and a line feed.
pub(super) fn json_line(value: &serde_json::Value) -> Vec<u8> {
    format!("{value}\n").into_bytes()
}

/// Rows under a header, aligned.
#[derive(Debug, Clone)]
pub struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A table with these columns.
    #[must_use]
    pub fn new(header: &[&str]) -> Self {
        Self { rows: vec![header.iter().map(|text| (*text).to_owned()).collect()] }
    }

    /// Appends a row; control characters in it are shown escaped.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().map(|cell| printable(&cell)).collect());
    }

    /// The lines of the table: the header, a rule and the rows.
    #[must_use]
    pub fn render(&self) -> String {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let widths: Vec<usize> = (0..columns)
            .map(|column| {
                self.rows
                    .iter()
                    .filter_map(|row| row.get(column))
                    .map(|cell| length(cell))
                    .filter(|it| *it <= COLUMN_MAX)
                    .max()
            })
            .map(|widest| widest.unwrap_or(0))
            .collect();
        let rows = self.rows[1..].iter().map(|row| Self::line(row, &widths));
        Self::head(&self.rows[0], &widths) + &String::from_iter(rows)
    }

    /// The header and the rule of a table with these widths.
    pub(super) fn head(titles: &[impl AsRef<str>], widths: &[usize]) -> String {
        let rules: Vec<String> = widths.iter().map(|width| "-".repeat(*width)).collect();
        Self::line(titles, widths) + &rules.join("  ") + "\n"
    }

    /// One row of a table with these widths.
    pub(super) fn line(
        cells: impl IntoIterator<Item = impl AsRef<str>>,
        widths: &[usize],
    ) -> String {
        let mut line = String::new();
        for (cell, width) in cells.into_iter().zip(widths) {
            line.push_str(cell.as_ref());
            line.push_str(&" ".repeat(width.saturating_sub(length(cell.as_ref())) + 2));
        }
        line.truncate(line.trim_end().len());
        line + "\n"
    }

    /// Prints the table to stdout.
    ///
    /// # Errors
    /// As [`print()`].
    pub fn print(&self) -> Result<(), Failure> {
        print(self.render().as_bytes())
    }
}

/// A longer cell does not widen its column, or every other row would be padded to its length.
const COLUMN_MAX: usize = 200;

/// The number of characters, which is accurate enough for alignment: wide characters are rare in these tables.
fn length(cell: &str) -> usize {
    cell.chars().count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_very_long_cell_pads_no_other_row() {
        let mut table = Table::new(&["key", "value"]);
        table.row(["k".repeat(10_000), "1".to_owned()]);
        (0..100).for_each(|_| table.row(["k".to_owned(), "2".to_owned()]));
        assert!(table.render().len() < 11_000);
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new(&["id", "name"]);
        table.row(["1".into(), "Zoë\n".into()]);
        table.row(["1000".into(), "x".into()]);
        assert_eq!(table.render(), "id    name\n----  -----\n1     Zoë\\n\n1000  x\n");
    }

    #[test]
    fn failures_keep_the_exit_code_of_their_cause() {
        let failure: Failure = ClientError::Stopped.into();
        assert_eq!(failure.code, ExitCode::Error);
        let failure: Failure = ConfigError::Option("x".into()).into();
        assert_eq!((failure.code, failure.to_string().as_str()), (ExitCode::InvalidInput, "x"));
    }
}

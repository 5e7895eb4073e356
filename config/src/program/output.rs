//! Output of the tools for developers: the simulator, the sieges and the fuzzer.

use std::io::{self, IsTerminal as _, Write as _};
use std::{fmt, process};

use crate::program::exit_code::ExitCode;
use crate::program::terminal::for_terminal;

/// The exit code of a process that SIGPIPE ended, as shells report it.
const ENDED_BY_SIGPIPE: i32 = 141;

/// Writes to stdout. When the reader has closed the pipe, as `head` does, nobody wants the rest, so the process ends.
pub fn write(text: fmt::Arguments<'_>) {
    let mut stdout = io::stdout().lock();
    let mut text = text.to_string();
    if stdout.is_terminal() {
        text = for_terminal(text.as_bytes());
    }
    let Err(error) = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) else {
        return;
    };
    if conclave_system::streams::is_closed_pipe(&error) {
        process::exit(ENDED_BY_SIGPIPE);
    }
    eprintln!("cannot write to stdout: {error}");
    process::exit(ExitCode::Io as i32);
}

/// Prints a line as [`println!`] does, which would panic when the reader has closed the pipe.
#[macro_export]
macro_rules! print_line {
    ($($text:tt)*) => {
        $crate::program::output::write(format_args!("{}\n", format_args!($($text)*)))
    };
}

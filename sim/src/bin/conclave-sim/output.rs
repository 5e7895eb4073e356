//! Output that ends quietly when its reader has closed the pipe, as `head` does.

use conclave_config::ExitCode;
use std::io::{self, Write as _};
use std::{fmt, process};

/// The exit code of a process that SIGPIPE ended, as shells report it.
const ENDED_BY_SIGPIPE: i32 = 141;

/// Writes to stdout, or ends the process.
pub(crate) fn write(text: fmt::Arguments<'_>) {
    let Err(error) = io::stdout().write_fmt(text) else { return };
    if error.kind() == io::ErrorKind::BrokenPipe {
        process::exit(ENDED_BY_SIGPIPE);
    }
    eprintln!("cannot write to stdout: {error}");
    process::exit(ExitCode::Io as i32);
}

/// Prints a line as [`println!`] does, which would panic on a closed pipe.
macro_rules! print_line {
    ($($text:tt)*) => {
        $crate::output::write(format_args!("{}\n", format_args!($($text)*)))
    };
}
pub(crate) use print_line;

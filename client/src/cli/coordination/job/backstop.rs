//! A shell that kills a command and its process group if `conclave` and the watchdog die together.
//!
//! Those two share their program and the command's words, so `pkill -f` or `killall` with a path hits both.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

/// Its input ends when `conclave` does.
const SCRIPT: &str =
    r#"trap '' HUP INT QUIT TERM; read -r id || exit; read -r _; kill -s KILL -- "-$id" "$id""#;

/// The shell. Dropping this ends it, and leaves the command alone.
pub(super) struct Backstop(Child);

impl Backstop {
    /// Starts the shell, if the machine has one.
    pub(super) fn start() -> Option<Self> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", SCRIPT]).process_group(0);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        shell.spawn().ok().map(Self)
    }

    /// Names the process to kill.
    pub(super) fn aim(self, id: i32) -> Option<Self> {
        writeln!(self.0.stdin.as_ref()?, "{id}").ok().map(|()| self)
    }
}

impl Drop for Backstop {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

//! What others wrote into the ledger or into a file cannot control the terminal of whoever reads it.

use crate::arguments::fed;
use crate::command::{run, stderr};
use crate::sequencer::{Mode, Sequencer};

use std::process::{Command, Stdio};

/// Sets the title of the window, and clears the screen by a C1 control character.
const ESCAPES: &str = "\x1b]0;title\x07\u{9b}2J";

#[track_caller]
fn assert_harmless(text: &str) {
    assert!(text.contains("2J") && !text.contains(['\x1b', '\x07', '\u{9b}']), "{text:?}");
}

/// What a terminal gets from a line of the shell, in which `conclave` is the program of this package.
fn on_a_terminal(cluster: &Sequencer, line: &str) -> String {
    let output = Command::new("script")
        .args(["-qc", &line.replace("conclave", "\"$PROGRAM\""), "/dev/null"])
        .env("PROGRAM", env!("CARGO_BIN_EXE_conclave"))
        .env("CONCLAVE_HOME", &cluster.testnet.clients[0])
        .env("SHELL", "/bin/sh")
        .env("NO_COLOR", "1")
        .stdin(Stdio::null())
        .output()
        .expect("this test needs `script` of util-linux, which makes a terminal");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn values_are_escaped_on_a_terminal_and_exact_in_a_pipe() {
    let cluster = Sequencer::start([Mode::Correct; 4]);
    assert!(run(&cluster, &["put", "k", ESCAPES]).status.success());
    for line in [
        "conclave get k",
        "conclave get k --print-value-only",
        "conclave get k --prefix -w json",
        "conclave cas k old new",
        r"printf '\nget k\n' | conclave txn",
    ] {
        assert_harmless(&on_a_terminal(&cluster, line));
    }
    assert_eq!(run(&cluster, &["get", "k"]).stdout, format!("k\n{ESCAPES}\n").as_bytes());
}

#[test]
fn errors_escape_what_they_quote() {
    let cluster = Sequencer::start([Mode::Correct; 4]);
    for (arguments, input) in [
        (&["import", "-"][..], format!("id,v\n{ESCAPES},1\n{ESCAPES},2\n")),
        (&["import", "-", "--key", "id"], format!("{ESCAPES}\n")),
        (&["import", "-"], format!("{{\"{}\":1}}\n", "\\u001b[2J")),
        (&["import", ESCAPES], String::new()),
        (&["txn"], format!("{ESCAPES}\n")),
    ] {
        let output = fed(&cluster, arguments, input.as_bytes());
        assert!(!output.status.success(), "{arguments:?}");
        assert_harmless(&stderr(&output));
    }
    let unexpected = on_a_terminal(&cluster, "NO_COLOR= TERM=xterm conclave import a 'b\x1b[2J'");
    assert!(
        unexpected.contains("unexpected argument") && !unexpected.contains("\x1b[2J"),
        "{unexpected:?}"
    );
}

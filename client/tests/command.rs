//! Tests of the `conclave` program with replicas that agree by one lock instead of a protocol.

use crate::sequencer;

use rustix::process::{Pid, Signal, kill_process};
use sequencer::{Mode, Sequencer};
use serde_json::Value;
use std::fs::File;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

const CORRECT: [Mode; 4] = [Mode::Correct; 4];

pub(crate) fn command(cluster: &Sequencer, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_conclave"));
    command.env_remove("CONCLAVE_HOME").arg("--home").arg(&cluster.testnet.clients[0]);
    command.args(arguments).stdin(Stdio::null());
    command
}

pub(crate) fn run(cluster: &Sequencer, arguments: &[&str]) -> Output {
    command(cluster, arguments).output().expect("the program of this package")
}

pub(crate) fn json(output: &Output) -> Value {
    let text = String::from_utf8_lossy(&output.stdout);
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_bench_prints_every_agreed_field() {
    let cluster = Sequencer::start(CORRECT);
    let base = ["bench", "--duration", "300ms", "--warm-up", "50ms", "-w", "json"];
    for more in [
        &["--clients", "8", "--size", "64"][..],
        &["--clients", "4", "--ops-per-transaction", "25"],
        &["--rate", "200"],
    ] {
        let output = run(&cluster, &[&base, more].concat());
        assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
        let report = json(&output);
        for field in [
            "replicas",
            "clients",
            "size_bytes",
            "ops_per_transaction",
            "duration_s",
            "operations",
            "ops_per_second",
            "p50_ms",
            "p95_ms",
            "p99_ms",
            "max_ms",
            "errors",
            "cpu_us_per_op",
        ] {
            assert!(report[field].is_number(), "{field} of {report}");
        }
        assert_eq!(report["protocol"], "pbft");
        assert_eq!(report["errors"], 0);
        let operations = report["operations"].as_u64().expect("a number");
        let each = report["ops_per_transaction"].as_u64().expect("a number");
        assert!(operations > 0 && operations.is_multiple_of(each), "{report}");
    }
}

#[test]
fn a_bench_names_its_build_and_says_once_if_that_is_not_the_production_build() {
    let cluster = Sequencer::start(CORRECT);
    let output = run(&cluster, &["bench", "--duration", "300ms", "--warm-up", "0s", "-w", "json"]);
    // Cargo puts a program into the directory that is named after its profile.
    let build = env!("CARGO_BIN_EXE_conclave").rsplit('/').nth(1).expect("a directory");
    let (report, said) = (json(&output), stderr(&output));
    assert_eq!(report["build"], build);
    assert!(report["conditions"].to_string().contains(&format!("build of the client: {build}")));
    let notes = said.matches(&format!("note: this is the {build} build")).count();
    assert_eq!(notes, usize::from(build != "production"), "{said}");
}

#[test]
fn a_bench_that_overwrites_leaves_that_many_keys_and_lists_its_intervals() {
    let cluster = Sequencer::start(CORRECT);
    let bench = "bench --duration 1s --warm-up 0s --clients 2 --ops-per-transaction 10 --keys-order random \
                 --overwrite 7 -w json";
    let output = run(&cluster, &bench.split(' ').collect::<Vec<_>>());
    let said = stderr(&output);
    let others = said.lines().filter(|line| !line.starts_with("note: this is the "));
    assert_eq!((output.status.code(), others.count()), (Some(0), 0), "{said}");
    let report = json(&output);
    assert_eq!((&report["keys_order"], &report["overwrite"]), (&"random".into(), &7.into()));
    let [interval] = &report["intervals"].as_array().expect("a list")[..] else {
        panic!("a short run has one interval: {report}")
    };
    assert_eq!(interval["total_operations"], report["operations"]);
    assert_eq!(interval["view_changes"], 0);
    assert_eq!(run(&cluster, &["get", "bench/", "--prefix", "--count-only"]).stdout, b"7\n");
}

#[test]
fn a_history_has_a_line_for_every_operation_of_every_kind() {
    let cluster = Sequencer::start(CORRECT);
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("history.jsonl");
    let file = path.to_string_lossy();
    let output = run(
        &cluster,
        &["bench", "--history", &file, "--clients", "8", "--keys", "2", "--duration", "3s"],
    );
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let text = std::fs::read_to_string(&path).expect("the history");
    let lines: Vec<Value> =
        text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let kinds = |field: &str, value: &str| lines.iter().filter(|line| line[field] == value).count();
    for op in ["put", "get", "cas", "delete"] {
        assert!(kinds("op", op) > 0, "{op}");
    }
    for result in ["ok", "absent", "mismatch"] {
        assert!(kinds("result", result) > 0, "{result}");
    }
    assert!(lines.iter().all(|line| line["call_ns"].as_u64() < line["return_ns"].as_u64()));
}

#[test]
fn a_command_that_reaches_no_replica_exits_2_and_says_so() {
    let cluster = Sequencer::start([Mode::Absent; 4]);
    let output = run(&cluster, &["--timeout", "300ms", "put", "k", "v"]);
    assert_eq!(output.status.code(), Some(2));
    let text = stderr(&output);
    assert!(text.contains("cannot reach enough replicas: 0 of 4 replied"), "{text}");
}

#[test]
fn a_status_exits_by_how_many_replicas_answer_and_vote() {
    use Mode::{Absent, Changing, Correct};
    for (modes, code, said) in [
        ([Correct, Correct, Correct, Absent], 0, ""),
        ([Correct, Correct, Correct, Changing], 0, ""),
        ([Correct, Correct, Changing, Changing], 5, "2 of 4 replicas vote, 3 make a quorum"),
        ([Correct, Correct, Absent, Absent], 2, "2 of 4 replied, 3 make a quorum"),
    ] {
        let cluster = Sequencer::start(modes);
        // An absent replica never answers, so the timeout is short. On a slow machine the others
        // may take long.
        let timeout = if modes.contains(&Absent) { "10s" } else { "60s" };
        let output = run(&cluster, &["--timeout", timeout, "status"]);
        assert_eq!(output.status.code(), Some(code), "{modes:?}: {}", stderr(&output));
        assert!(stderr(&output).contains(said), "{modes:?}: {}", stderr(&output));
        let rows = String::from_utf8_lossy(&output.stdout).lines().count();
        assert!(rows >= 5, "a row for each replica, whatever the exit code");
    }
}

#[test]
fn a_status_waits_no_longer_than_it_takes_to_find_out_that_a_replica_is_down() {
    let cluster = Sequencer::start([Mode::Correct, Mode::Correct, Mode::Correct, Mode::Absent]);
    for (subcommand, code) in [(&["status"][..], 0), (&["doctor"], 5), (&["evidence", "list"], 0)] {
        let mut child = command(&cluster, &[&["--timeout", "1h"], subcommand].concat())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the program of this package");
        let ended = until(&mut child, |child| child.try_wait().expect("our own child"));
        assert_eq!(ended.code(), Some(code), "{subcommand:?}");
    }
}

#[test]
fn a_bench_without_an_answer_fails_and_says_what_to_do() {
    let cluster = Sequencer::start(CORRECT);
    let output = run(&cluster, &["bench", "--warm-up", "0s", "--duration", "0.001ms"]);
    assert_eq!(output.status.code(), Some(3), "{}", stderr(&output));
    assert!(stderr(&output).contains("give it a longer --duration"), "{}", stderr(&output));
    let cluster = Sequencer::start([Mode::Silent; 4]);
    let bench = ["--timeout", "5s", "bench", "--warm-up", "0s", "--duration", "1s"];
    let output = run(&cluster, &bench);
    assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
    assert!(stderr(&output).contains("no proven reply in time"), "{}", stderr(&output));
}

#[test]
fn an_interrupted_command_exits_5() {
    let cluster = Sequencer::start([Mode::Silent; 4]);
    for (arguments, said) in [
        (&["put", "k", "v"][..], "interrupted; the outcome is unknown"),
        (&["get", "k"], "interrupted\n"),
    ] {
        let mut child = command(&cluster, &[&["--timeout", "5m"], arguments].concat())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the program of this package");
        assert_eq!(interrupted(&mut child), Some(5));
        let output = child.wait_with_output().expect("our own child");
        assert!(stderr(&output).contains(said), "{}", stderr(&output));
    }
}

#[test]
fn an_interrupted_page_exits_0() {
    let cluster = Sequencer::start(CORRECT);
    let mut child = command(&cluster, &["view", "--listen", "127.0.0.1:0"])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("the program of this package");
    assert_eq!(interrupted(&mut child), Some(0));
}

#[test]
fn an_interrupt_ends_a_command_that_waits_for_its_input() {
    let cluster = Sequencer::start([Mode::Absent; 4]);
    let pipe = cluster.testnet.clients[0].join("pipe");
    let made = Command::new("mkfifo").arg(&pipe).status();
    assert!(made.expect("every system has `mkfifo`").success());
    let pipe = &*pipe.to_string_lossy();
    for arguments in [
        &["put", "k"][..],
        &["put", "k", "v", "--receipt", pipe],
        &["txn"],
        &["cas", "k", "a", "--stdin"],
        &["cas", "k", "a", "--expected-file", pipe],
        &["import", "-"],
        &["import", "-", "--dry-run"],
        &["import", pipe],
        &["import", pipe, "--dry-run"],
    ] {
        let mut child = command(&cluster, arguments)
            .stdin(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("the program of this package");
        assert_eq!(interrupted(&mut child), Some(5), "{arguments:?}");
    }
}

#[test]
fn an_interrupt_ends_a_command_whose_output_nobody_reads() {
    let cluster = Sequencer::start(CORRECT);
    // More than a pipe holds.
    let value = "x".repeat(100_000);
    assert!(run(&cluster, &["put", "k", &value]).status.success());
    for arguments in [
        &["get", "k"][..],
        &["get", "k", "--prefix"],
        &["get", "k", "--prefix", "--order", "descend"],
        &["get", "k", "--receipt", "-"],
        &["cas", "k", "a", "b"],
    ] {
        let mut child = command(&cluster, arguments)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the program of this package");
        let mut stdout = child.stdout.take().expect("piped");
        // The output has begun, and cannot end.
        std::io::Read::read_exact(&mut stdout, &mut [0]).expect("the command prints");
        assert_eq!(interrupted(&mut child), Some(5), "{arguments:?}");
        let said = std::io::read_to_string(child.stderr.take().expect("piped")).expect("text");
        assert!(!said.contains("unknown"), "nothing was written, but {arguments:?} says: {said}");
    }
}

#[test]
fn a_write_whose_result_cannot_be_printed_is_reported_as_final() {
    let cluster = Sequencer::start(CORRECT);
    let script = cluster.testnet.clients[0].join("script");
    std::fs::write(&script, "\nput k v\n\n").expect("a scratch directory");
    let lines = cluster.testnet.clients[0].join("a.jsonl");
    std::fs::write(&lines, "{\"key\":\"a\",\"value\":\"1\"}\n").expect("a scratch directory");
    for (arguments, is_final) in [
        (&["put", "k", "v"][..], true),
        (&["put", "k", "v", "--receipt", "-"], true),
        (&["cas", "k", "v", "w"], true),
        (&["cas", "k", "v", "w"], false),
        (&["get", "k"], false),
        (&["delete", "k"], true),
        (&["delete", "k", "--prefix"], true),
        (&["import", &lines.to_string_lossy()], true),
        (&["txn"], true),
    ] {
        let full = File::options().write(true).open("/dev/full").expect("every Linux has it");
        let input = File::open(&script).expect("our own file");
        let output = command(&cluster, arguments).stdin(input).stdout(full).output();
        let output = output.expect("the program of this package");
        let said = stderr(&output);
        assert_eq!(output.status.code(), Some(6), "{arguments:?}: {said}");
        assert!(said.contains("cannot write to stdout"), "{arguments:?}: {said}");
        assert_eq!(said.contains("final at height"), is_final, "{arguments:?}: {said}");
    }
}

/// Interrupts a command as Ctrl-C does; returns its exit code.
pub(crate) fn interrupted(child: &mut Child) -> Option<i32> {
    // Wait until the command watches for the signal, which would otherwise just kill it.
    let status = format!("/proc/{}/status", child.id());
    until(child, |_| watches_for_interrupts(&std::fs::read_to_string(&status).ok()?));
    kill_process(Pid::from_child(child), Signal::INT).expect("our own child");
    until(child, |child| child.try_wait().expect("our own child")).code()
}

/// `Some` if the mask of caught signals has SIGINT, which is number 2.
fn watches_for_interrupts(status: &str) -> Option<()> {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:"))?;
    let mask = u64::from_str_radix(mask.trim(), 16).ok()?;
    (mask & 0b10 != 0).then_some(())
}

/// Polls until `found` returns a value; panics after 30 seconds.
pub(crate) fn until<T>(child: &mut Child, mut found: impl FnMut(&mut Child) -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(30);
    while Instant::now() < deadline {
        if let Some(found) = found(child) {
            return found;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    let _ = child.kill();
    panic!("the command did not reach the expected state within 30 seconds");
}

#[test]
fn values_that_are_no_text_come_back_as_base64() {
    let cluster = Sequencer::start(CORRECT);
    let mut child = command(&cluster, &["put", "k", "--stdin"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .expect("the program of this package");
    let mut stdin = child.stdin.take().expect("piped");
    std::io::Write::write_all(&mut stdin, &[0xff, 0, 1]).expect("the command reads its input");
    drop(stdin);
    assert!(child.wait().expect("our own child").success());
    let found = json(&run(&cluster, &["get", "k", "-w", "json"]));
    assert_eq!((&found["key"], &found["value_base64"]), (&"k".into(), &"/wAB".into()));
    let absent = json(&run(&cluster, &["get", "nothing", "-w", "json"]));
    assert!(absent["value"].is_null() && absent["key"] == "nothing", "{absent}");
}

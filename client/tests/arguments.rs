//! Tests of the arguments that people and scripts give to the `conclave` program, and of the output that they get.

use crate::command::{command, json, run, stderr};
use crate::sequencer::{Mode, Sequencer};

use serde_json::Value;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::{Output, Stdio};

const CORRECT: [Mode; 4] = [Mode::Correct; 4];

/// Runs a command with `input` on its standard input.
pub(crate) fn fed(cluster: &Sequencer, arguments: &[&str], input: &[u8]) -> Output {
    let mut child = command(cluster, arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program of this package");
    let mut stdin = child.stdin.take().expect("piped");
    let input = input.to_vec();
    // A command may end without having read its input.
    let writer = std::thread::spawn(move || stdin.write_all(&input));
    let output = child.wait_with_output().expect("our own child");
    let _ = writer.join().expect("the writing thread does not panic");
    output
}

#[track_caller]
fn prints(output: &Output, stdout: &str) {
    let code = output.status.code();
    assert_eq!(
        (code, &*String::from_utf8_lossy(&output.stdout)),
        (Some(0), stdout),
        "{}",
        stderr(output)
    );
}

#[track_caller]
fn fails(output: &Output, code: i32, words: &str) {
    let said = stderr(output);
    assert_eq!(output.status.code(), Some(code), "{said}");
    assert!(said.contains(words), "expected {words:?} in {said:?}");
}

#[test]
fn a_value_may_begin_with_a_dash_but_a_mistyped_option_is_refused() {
    let cluster = Sequencer::start(CORRECT);
    for value in ["-5", "-x", "-0.5e3", "---", "-----BEGIN KEY-----\nabc"] {
        prints(&run(&cluster, &["put", "k", value]), "OK\n");
        prints(&run(&cluster, &["get", "k", "--print-value-only"]), &format!("{value}\n"));
    }
    prints(&run(&cluster, &["put", "k", "-wsimple", "-1"]), "OK\n");
    prints(&run(&cluster, &["cas", "k", "-1", "-2"]), "OK\n");
    fails(&run(&cluster, &["put", "k", "--stdn"]), 128, "put -- before KEY");
    prints(&run(&cluster, &["put", "--", "k", "--stdn"]), "OK\n");
    prints(&run(&cluster, &["get", "k"]), "k\n--stdn\n");
}

#[test]
fn values_come_from_standard_input_and_files() {
    let cluster = Sequencer::start(CORRECT);
    prints(&fed(&cluster, &["put", "k"], b"a\nb"), "OK\n");
    let found = json(&run(&cluster, &["get", "k", "-w", "json"]));
    assert_eq!((&found["value"], &found["found"]), (&"a\nb".into(), &true.into()));
    // A script whose variable is empty calls the command like this.
    fails(&fed(&cluster, &["put", "k"], b""), 128, "the value is missing");
    let file = cluster.testnet.clients[0].join("expected");
    std::fs::write(&file, b"a\nb").expect("a scratch directory");
    let file = file.to_string_lossy().into_owned();
    let swap = ["cas", "k", "--expected-file", &file, "--stdin"];
    prints(&fed(&cluster, &swap, &[0xff, 0]), "OK\n");
    assert_eq!(run(&cluster, &["cas", "k", "--expected-file", &file, "c"]).status.code(), Some(1));
    fails(&run(&cluster, &["cas", "k", "a", "b", "--stdin"]), 128, "cas KEY EXPECTED NEW");
    let found = json(&run(&cluster, &["get", "k", "-w", "json"]));
    assert_eq!((&found["value_base64"], &found["found"]), (&"/wA=".into(), &true.into()));
    let absent = json(&run(&cluster, &["get", "nothing", "-w", "json"]));
    assert_eq!(absent["found"], false);
}

#[test]
fn keys_that_are_no_text_are_typed_with_escapes_or_as_base64() {
    let cluster = Sequencer::start(CORRECT);
    prints(&run(&cluster, &["put", r"k\xff", r"v\n", "--escapes"]), "OK\n");
    let found = json(&run(&cluster, &["get", "a/8=", "--key-base64", "-w", "json"]));
    assert_eq!((&found["key_base64"], &found["value"]), (&"a/8=".into(), &"v\n".into()));
    prints(&run(&cluster, &["delete", "a/8=", "--key-base64"]), "1\n");
}

#[test]
fn ranges_are_cut_ordered_and_counted_as_etcdctl_does() {
    let cluster = Sequencer::start(CORRECT);
    for (key, value) in [("a", "3"), ("b/1", "2"), ("b/2", "1"), ("c", "0")] {
        prints(&run(&cluster, &["put", key, value]), "OK\n");
    }
    for (arguments, lines) in [
        (&["get", "b/", "--prefix", "--keys-only"][..], "b/1\nb/2\n"),
        (&["get", "b/2", "--from-key"], "b/2\n1\nc\n0\n"),
        (&["get", "a", "b/2"], "a\n3\nb/1\n2\n"),
        (&["get", "", "--prefix", "--count-only"], "4\n"),
        (&["get", "", "--prefix", "--limit", "1"], "a\n3\n"),
        (&["get", "", "--prefix", "--count-only", "--limit", "1"], "4\n"),
        (&["get", "b/2", r"\x00", "--escapes"], "b/2\n1\nc\n0\n"),
        (&["get", "a", ""], "a\n3\n"),
        (&["get", "", "--prefix", "--order", "DESCEND", "--limit", "2", "--keys-only"], "c\nb/2\n"),
        (&["get", "", "--prefix", "--sort-by", "VALUE", "--keys-only"], "c\nb/2\nb/1\na\n"),
        (&["get", "x", "--prefix"], ""),
        (&["delete", "b/", "--prefix"], "2\n"),
        (&["get", "", "--prefix", "--keys-only"], "a\nc\n"),
    ] {
        prints(&run(&cluster, arguments), lines);
    }
    fails(&run(&cluster, &["get", "b/1", "--require"]), 1, "there is no key 'b/1'");
    let all = json(&run(&cluster, &["get", "", "--prefix", "-w", "json", "--limit", "1"]));
    assert_eq!((&all["count"], &all["more"]), (&1.into(), &true.into()));
    assert_eq!(all["entries"][0]["value"], "3");
    fails(&run(&cluster, &["get", "a", r"\x00"]), 0, "the range is empty");
}

#[test]
fn a_table_of_keys_only_has_no_values() {
    let cluster = Sequencer::start(CORRECT);
    prints(&run(&cluster, &["put", "k", "secret"]), "OK\n");
    for more in [&[][..], &["--prefix"]] {
        let table = |keys_only: &[&str]| {
            let output = run(&cluster, &[&["get", "k", "-w", "table"], more, keys_only].concat());
            String::from_utf8_lossy(&output.stdout).into_owned()
        };
        assert!(table(&[]).contains("secret"));
        let keys = table(&["--keys-only"]);
        assert!(
            keys.starts_with("key  created") && keys.contains("\nk ") && !keys.contains("secret"),
            "{keys}"
        );
    }
}

#[test]
fn a_listing_whose_pages_come_from_several_heights_fails_unless_that_is_accepted() {
    let cluster = Sequencer::start(CORRECT);
    for key in ["a", "b"] {
        prints(&fed(&cluster, &["put", key, "--stdin"], &vec![b'v'; 600 << 10]), "OK\n");
    }
    // Each linearizable read is ordered here, so each page has a height of its own.
    for more in ["--keys-only", "--count-only", "--order=descend"] {
        let output = run(&cluster, &["get", "", "--prefix", "-w", "json", more, "--accept-mixed"]);
        let listing = json(&output);
        let (lowest, highest) = (&listing["heights"]["lowest"], &listing["heights"]["highest"]);
        assert!(lowest.as_u64() < highest.as_u64() && *highest == listing["height"], "{more}");
        assert!(output.status.success(), "{}", stderr(&output));
        fails(&run(&cluster, &["get", "", "--prefix", more]), 4, "--accept-mixed");
    }
    fails(&fed(&cluster, &["txn"], b"\nget a c\n"), 1, "more keys than fit in one reply");
    assert!(fed(&cluster, &["txn"], b"\nget a c --limit=1\n").status.success());
    let one_page = run(&cluster, &["get", "a", "--prefix", "--keys-only", "-w", "json"]);
    assert_eq!(json(&one_page)["heights"]["lowest"], json(&one_page)["height"]);
    assert_eq!(stderr(&one_page), "");
}

#[test]
fn keys_and_values_with_line_breaks_stay_one_line_each() {
    let cluster = Sequencer::start(CORRECT);
    prints(&run(&cluster, &["put", "a\nb", "c\r\nd"]), "OK\n");
    prints(&run(&cluster, &["get", "a", "--prefix"]), "a\\nb\nc\\r\\nd\n");
    prints(&run(&cluster, &["get", "a\nb", "--print-value-only"]), "c\r\nd\n");
}

#[test]
fn keys_of_the_greatest_length_are_read_over_several_answers() {
    let cluster = Sequencer::start(CORRECT);
    let limit = cluster.testnet.genesis.limits.key_bytes_max as usize;
    let value = vec![b'v'; 300 << 10];
    for letter in ["a", "b", "c", "d", "e"] {
        let key = letter.repeat(limit);
        prints(&fed(&cluster, &["put", &key, "--stdin"], &value), "OK\n");
    }
    prints(&run(&cluster, &["get", "", "--prefix", "--count-only", "--accept-mixed"]), "5\n");
    let all = json(&run(&cluster, &["get", "", "--prefix", "--accept-mixed", "-w", "json"]));
    assert_eq!((all["entries"].as_array().map(Vec::len), &all["more"]), (Some(5), &false.into()));
}

#[test]
fn a_receipt_goes_wherever_something_can_be_written() {
    let cluster = Sequencer::start(CORRECT);
    let longer = cluster.testnet.clients[0].join("receipt.json");
    std::fs::write(&longer, " ".repeat(9000)).expect("a scratch directory");
    let longer = longer.to_string_lossy().into_owned();
    for (sink, on_stdout) in
        [("/dev/null", false), ("/dev/stdout", true), ("-", true), (&*longer, false)]
    {
        let output = run(&cluster, &["put", "k", "v", "--receipt", sink]);
        assert_eq!(output.status.code(), Some(0), "{sink}: {}", stderr(&output));
        if on_stdout {
            assert!(json(&output)["signature"].is_string(), "{sink}");
        } else {
            prints(&output, "OK\n");
        }
    }
    let receipt = std::fs::read_to_string(&longer).expect("the receipt was written");
    assert!(serde_json::from_str::<Value>(&receipt).is_ok(), "the longer file was not cut");
    fails(&run(&cluster, &["put", "k", "w", "--receipt", "/dev"]), 6, "/dev");
    prints(&run(&cluster, &["get", "k"]), "k\nv\n");
}

#[test]
fn forty_commands_at_once_find_a_place_in_one_home() {
    let cluster = Sequencer::start(CORRECT);
    let children: Vec<_> = (0..40)
        .map(|number| {
            command(&cluster, &["put", &format!("k{number}"), "v", "--timeout", "2m"])
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()
                .expect("the program of this package")
        })
        .collect();
    for child in children {
        prints(&child.wait_with_output().expect("our own child"), "OK\n");
    }
    // Each command opens a session and writes. If they did not take turns, they would make each other's attempts to
    // open a session fail, some 800 times. The bound leaves room for three that are so slow as to lose their turns.
    let ordered: BTreeSet<_> = cluster.ordered().iter().map(|request| request.digest()).collect();
    assert!(ordered.len() < (2 + 3) * 40, "{} requests", ordered.len());
    prints(&run(&cluster, &["get", "k", "--prefix", "--count-only"]), "40\n");
}

#[test]
fn a_home_that_cannot_be_written_serves_as_any_other() {
    let cluster = Sequencer::start(CORRECT);
    let file = cluster.testnet.clients[0].join("client.toml");
    let text = std::fs::read_to_string(&file).expect("testnet wrote client.toml");
    // Nobody can make a file there, not even root.
    std::fs::write(&file, text.replace("\"session.json\"", "\"/sys/session.json\""))
        .expect("client.toml can be written");
    prints(&run(&cluster, &["put", "k", "v"]), "OK\n");
    prints(&run(&cluster, &["get", "k"]), "k\nv\n");
}

#[test]
fn variables_that_are_set_to_nothing_count_as_not_set() {
    let cluster = Sequencer::start(CORRECT);
    let empty = |arguments: &[&str]| {
        let mut command = command(&cluster, arguments);
        command
            .env("CONCLAVE_HOME", "")
            .env("CONCLAVE_TIMEOUT", "")
            .output()
            .expect("the program of this package")
    };
    prints(&empty(&["put", "k", "v"]), "OK\n");
    fails(
        &run(&cluster, &["get", "k", "--timeout", "0"]),
        128,
        "the timeout must be greater than 0",
    );
    let of_a_replica = std::process::Command::new(env!("CARGO_BIN_EXE_conclave"))
        .env("CONCLAVE_HOME", &cluster.testnet.nodes[0])
        .args(["get", "k"])
        .output()
        .expect("the program of this package");
    fails(&of_a_replica, 3, "give the home of a client");
}

#[test]
fn a_reader_that_leaves_ends_a_long_answer_quietly() {
    let cluster = Sequencer::start(CORRECT);
    let value = vec![b'v'; 700 << 10];
    for key in ["a", "b", "c"] {
        prints(&fed(&cluster, &["put", key, "--stdin"], &value), "OK\n");
    }
    let before = cluster.requests();
    let mut child = command(&cluster, &["get", "", "--prefix"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program of this package");
    drop(child.stdout.take());
    let output = child.wait_with_output().expect("our own child");
    assert_eq!((output.status.code(), stderr(&output).as_str()), (Some(0), ""));
    // The command opened a session, and read only the first of three pages.
    assert_eq!(cluster.requests() - before, 2);
}

#[test]
fn a_transaction_script_that_makes_no_sense_is_refused_or_causes_a_warning() {
    let cluster = Sequencer::start(CORRECT);
    fails(&fed(&cluster, &["txn"], b""), 3, "the script is empty");
    fails(&fed(&cluster, &["txn"], b"\n\nput k v\n"), 3, "remove a blank line");
    let doubted = fed(&cluster, &["txn"], b"version(k) = 0\n\n\nput k v\n");
    assert!(stderr(&doubted).contains("only if a compare fails"), "{}", stderr(&doubted));
    prints(&doubted, "SUCCESS\n");
    prints(&run(&cluster, &["get", "k"]), "");
}

#[test]
fn a_receipt_proves_all_of_a_range_or_nothing_is_printed() {
    let cluster = Sequencer::start(CORRECT);
    let value = vec![b'v'; 700 << 10];
    for key in ["a", "b"] {
        prints(&fed(&cluster, &["put", key, "--stdin"], &value), "OK\n");
    }
    let file = cluster.testnet.clients[0].join("receipt.json");
    let receipt = &*file.to_string_lossy();
    for more in [&[][..], &["-w", "json"], &["--order", "descend"]] {
        for to in [receipt, "-"] {
            let range = ["get", "", "--prefix", "--timeout", "2m", "--receipt", to];
            let range = [&range[..], more].concat();
            let output = run(&cluster, &range);
            fails(&output, 3, "a receipt proves one reply");
            assert!(output.stdout.is_empty() && !file.exists(), "{range:?}");
        }
    }
    let one = ["get", "", "--prefix", "--limit", "1", "--receipt", receipt];
    for hiding in ["--keys-only", "--count-only"] {
        fails(&run(&cluster, &[&one[..], &[hiding]].concat()), 3, "has the values too");
        assert!(!file.exists(), "{hiding}");
    }
    prints(&run(&cluster, &one), &format!("a\n{}\n", "v".repeat(value.len())));
    let genesis = cluster.testnet.genesis_path.to_string_lossy();
    let verified = run(&cluster, &["receipt", "verify", receipt, "--genesis", &genesis]);
    assert_eq!(verified.status.code(), Some(0), "{}", stderr(&verified));
}

#[test]
fn the_letters_of_etcdctl_name_consistency_levels() {
    let cluster = Sequencer::start(CORRECT);
    prints(&run(&cluster, &["put", "k", "v"]), "OK\n");
    prints(&run(&cluster, &["get", "k", "--consistency=l"]), "k\nv\n");
    let stale = run(&cluster, &["get", "k", "--consistency=s", "--receipt", "-"]);
    fails(&stale, 3, "a stale read has no receipt");
}

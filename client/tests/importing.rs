//! Tests of `conclave import` with files as people and their programs save them.

use crate::arguments::fed;
use crate::command::{command, interrupted, json, run, stderr, until};
use crate::sequencer::{Mode, Sequencer};

use std::io::Write as _;
use std::path::PathBuf;
use std::process::Stdio;

const CORRECT: [Mode; 4] = [Mode::Correct; 4];

/// Writes a file beside the client's home.
fn file(cluster: &Sequencer, name: &str, content: &[u8]) -> String {
    let path: PathBuf = cluster.testnet.clients[0].join(name);
    std::fs::write(&path, content).expect("a scratch directory");
    path.to_string_lossy().into_owned()
}

/// The keys and values below a prefix, without the progress keys of imports.
fn state(cluster: &Sequencer, prefix: &str) -> Vec<(String, String)> {
    let found = json(&run(cluster, &["get", prefix, "--prefix", "-w", "json"]));
    let text = |value: &serde_json::Value| value.as_str().expect("a text").to_owned();
    let entries = found["entries"].as_array().expect("a list");
    let entries = entries.iter().map(|entry| (text(&entry["key"]), text(&entry["value"])));
    entries.filter(|(key, _)| !key.contains("_import/")).collect()
}

#[test]
fn nothing_of_a_file_with_a_mistake_is_written() {
    let cluster = Sequencer::start(CORRECT);
    let rows: String = (0..900).map(|row| format!("r{row},{row}\n")).collect();
    let path = file(&cluster, "a.csv", format!("id,v\n{rows}\"a\"b,1\n").as_bytes());
    for arguments in [&["import", &path][..], &["import", &path, "--dry-run"]] {
        let output = run(&cluster, arguments);
        assert_eq!(output.status.code(), Some(3));
        let said = stderr(&output);
        assert!(said.contains("line 902: a field goes on behind its closing quote"), "{said}");
        assert!(said.contains("nothing of this file was written"), "{said}");
    }
    assert_eq!(state(&cluster, ""), []);
    let path = file(&cluster, "a.csv", format!("id,v\n{rows}").as_bytes());
    let checked = run(&cluster, &["import", &path, "--dry-run"]);
    assert_eq!(
        String::from_utf8_lossy(&checked.stdout),
        "900 records can be imported\nthe keys are from the column 'id'; the first line is the header\n"
    );
    assert_eq!(state(&cluster, ""), []);
    // From a pipe, everything before the mistake is written.
    let piped = fed(&cluster, &["import", "-", "--batch", "2"], b"id,v\na,1\nb,2\nc,3\nd\n");
    assert_eq!(piped.status.code(), Some(3));
    let said = stderr(&piped);
    assert!(
        said.contains("every record before this line") && said.contains("--name stdin-"),
        "{said}"
    );
    assert_eq!(state(&cluster, "").len(), 3);
}

#[test]
fn json_values_are_stored_as_they_stand() {
    let cluster = Sequencer::start(CORRECT);
    let values = [
        "12345678901234567890123",
        "1.10",
        "0.3000000000000000444",
        r#"{"z":1,"a":[1.0, 2],"a":3}"#,
        "true",
    ];
    let lines: String = values
        .iter()
        .enumerate()
        .map(|(n, v)| format!("{{\"key\":\"{n}\",\"value\":{v}}}\n"))
        .collect();
    let path = file(&cluster, "a.jsonl", &[&b"\xef\xbb\xbf"[..], lines.as_bytes()].concat());
    assert!(run(&cluster, &["import", &path]).status.success());
    let found: Vec<String> = state(&cluster, "").into_iter().map(|(_, value)| value).collect();
    assert_eq!(found, values);
    let path = file(&cluster, "b.jsonl", b"{\"key\":\"a\",\"value\":null}\n");
    let refused = run(&cluster, &["import", &path]);
    assert!(
        stderr(&refused).contains("leave this line out, or write \"\""),
        "{}",
        stderr(&refused)
    );
}

#[test]
fn the_output_of_get_can_be_imported_again() {
    let cluster = Sequencer::start(CORRECT);
    for (key, value) in [("x/a", "1"), ("x/b", "two\nlines"), ("x/c", "")] {
        assert!(run(&cluster, &["put", "--", key, value]).status.success());
    }
    let printed = run(&cluster, &["get", "x/", "--prefix", "-w", "json"]).stdout;
    let pretty: serde_json::Value =
        serde_json::from_slice(&printed).expect("the output of get is JSON");
    let pretty = serde_json::to_vec_pretty(&pretty).expect("a JSON value can be written");
    let one = run(&cluster, &["get", "x/a", "-w", "json"]).stdout;
    for (prefix, backup, count) in [("1/", printed, 3), ("2/", pretty, 3), ("3/", one, 1)] {
        let path = file(&cluster, "backup.json", &backup);
        let output = run(&cluster, &["import", &path, "--prefix", prefix]);
        assert!(output.status.success(), "{}", stderr(&output));
        let expected: Vec<_> = state(&cluster, "x/")
            .into_iter()
            .map(|(key, value)| (format!("{prefix}{key}"), value))
            .take(count)
            .collect();
        assert_eq!(state(&cluster, prefix), expected);
    }
}

#[test]
fn a_grown_file_is_imported_further_and_imports_from_pipes_share_no_progress() {
    let cluster = Sequencer::start(CORRECT);
    let path = file(&cluster, "a.csv", b"id,v\na,1\n");
    assert!(run(&cluster, &["import", &path]).status.success());
    file(&cluster, "a.csv", b"id,v\na,1\nb,2\n");
    let resumed = run(&cluster, &["import", &path, "--resume", "-w", "json"]);
    assert_eq!(json(&resumed)["imported"], 1, "{}", stderr(&resumed));
    assert_eq!(json(&run(&cluster, &["get", "a", "-w", "json"]))["version"], 1);
    let again = run(&cluster, &["import", &path, "--resume", "-w", "json"]);
    assert_eq!((&json(&again)["imported"], &json(&again)["skipped"]), (&0.into(), &2.into()));
    for (key, text) in [("c", &b"id;v\nc;3\n"[..]), ("d", b"id;v\nd;4\n")] {
        let piped = fed(&cluster, &["import", "-", "--resume"], text);
        assert!(piped.status.success(), "{}", stderr(&piped));
        assert_eq!(state(&cluster, key).len(), 1, "{key}");
    }
    let notes = json(&run(&cluster, &["get", "_import/", "--prefix", "-w", "json"]));
    assert_eq!(notes["count"], 1, "a pipe leaves no progress behind: {notes}");
}

#[test]
fn rows_that_may_be_no_records_are_imported_with_a_note() {
    let cluster = Sequencer::start(CORRECT);
    let text = "port,tonnes\n(name),(t)\n Rotterdam ,5\nHamburg,7\nTotal,12\n";
    let path = file(&cluster, "a.csv", text.as_bytes());
    let output = run(&cluster, &["import", &path]);
    let said = stderr(&output);
    assert_eq!(output.status.code(), Some(0), "{said}");
    for note in [
        "line 2: this looks like a row of units",
        "line 3: the key ' Rotterdam ' begins or ends with a space, which is kept",
        "line 5: 'Total' looks like a row of sums",
    ] {
        assert!(said.contains(note), "{said}");
    }
    assert_eq!(said.matches("note:").count(), 3, "{said}");
    let keys: Vec<String> = state(&cluster, "").into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, [" Rotterdam ", "(name)", "Hamburg", "Total"]);
}

#[test]
fn an_interrupted_import_from_a_pipe_names_the_command_that_goes_on() {
    let cluster = Sequencer::start(CORRECT);
    let mut child = command(&cluster, &["import", "-", "--layout", "csv"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program of this package");
    let mut stdin = child.stdin.take().expect("piped");
    stdin.write_all(b"id,v\na,1\nb,2\n").expect("the command reads its input");
    until(&mut child, |_| (state(&cluster, "").len() == 2).then_some(()));
    assert_eq!(interrupted(&mut child), Some(5));
    let said = stderr(&child.wait_with_output().expect("our own child"));
    let name = said.split("--resume --name ").nth(1).and_then(|rest| rest.split(';').next());
    let name = name.unwrap_or_else(|| panic!("no command in {said:?}"));

    let whole = b"id,v\na,1\nb,2\nc,3\n";
    let nameless = fed(&cluster, &["import", "-", "--resume", "--dry-run"], whole);
    assert!(nameless.status.success(), "{}", stderr(&nameless));
    let nameless = fed(&cluster, &["import", "-", "--resume", "--prefix", "other/"], whole);
    let said = stderr(&nameless);
    assert!(said.contains("starting with the first record"), "{said}");
    assert!(said.contains(&format!("after 2 records, add --name {name}")), "{said}");

    let resumed = fed(&cluster, &["import", "-", "--resume", "--name", name, "-w", "json"], whole);
    let counts = json(&resumed);
    assert_eq!((&counts["skipped"], &counts["imported"]), (&2.into(), &1.into()), "{counts}");
}

/// Imports a file with its name as the prefix, and returns the records as `key=value`, without that prefix.
#[track_caller]
fn imported(cluster: &Sequencer, name: &str, text: &str, options: &[&str]) -> Vec<String> {
    let path = file(cluster, name, text.as_bytes());
    let output = run(cluster, &[&["import", &path, "--prefix", name], options].concat());
    assert!(output.status.success(), "{}", stderr(&output));
    state(cluster, name)
        .iter()
        .map(|(key, value)| format!("{}={value}", &key[name.len()..]))
        .collect()
}

#[track_caller]
fn refused(cluster: &Sequencer, name: &str, text: &str, options: &[&str], words: &str) {
    let path = file(cluster, name, text.as_bytes());
    let output = run(cluster, &[&["import", &path], options].concat());
    assert_eq!(output.status.code(), Some(3), "{text:?}");
    assert!(stderr(&output).contains(words), "{}", stderr(&output));
}

#[test]
fn ditto_marks_do_not_silently_join_rows() {
    let cluster = Sequencer::start(CORRECT);
    let text = "id\tport\n1\tOslo\n2\t\"\n3\t\"\n4\tBergen\n";
    refused(&cluster, "a.tsv", text, &[], "line 3: quotes join this line and the next");
    refused(&cluster, "a.csv", &text.replace('\t', ","), &[], "--quotes none");
    refused(&cluster, "a.tsv", "id\tport\n1\t\"\n", &[], "--quotes none");
    assert_eq!(state(&cluster, ""), []);
    let literal = imported(&cluster, "b.tsv", text, &["--quotes", "none"]);
    assert_eq!((literal.len(), &*literal[2]), (4, r#"3={"id":"3","port":"\""}"#));
    assert_eq!(imported(&cluster, "c.tsv", text, &["--quotes", "csv"]).len(), 3);
    assert_eq!(
        imported(&cluster, "d.csv", "id,address\n1,\"Quay 1\nOslo, Norway\"\n", &[]).len(),
        1
    );
}

#[test]
fn a_file_without_a_header_keeps_its_first_row() {
    let cluster = Sequencer::start(CORRECT);
    let text = "S1,Oslo\nS2,Bergen\n";
    refused(&cluster, "a.csv", text, &[], "line 1: 'S1' looks like a key");
    refused(&cluster, "a.csv", text, &["--columns", "id"], "--columns has to name each column");
    assert_eq!(state(&cluster, ""), []);
    assert_eq!(
        imported(&cluster, "b.csv", text, &["--columns", "id,port", "--key", "port"]),
        [r#"Bergen={"id":"S2","port":"Bergen"}"#, r#"Oslo={"id":"S1","port":"Oslo"}"#]
    );
    for (name, options) in [("c.csv", &["--header"][..]), ("d.csv", &["--key", "S1"])] {
        assert_eq!(imported(&cluster, name, text, options), [r#"S2={"S1":"S2","Oslo":"Bergen"}"#]);
    }
    let doubted = fed(&cluster, &["import", "-"], b"Oslo,5\nBergen,7\n");
    assert!(stderr(&doubted).contains("line 1 resembles this record"), "{}", stderr(&doubted));
    assert!(
        String::from_utf8_lossy(&doubted.stdout).contains("the keys are from the column 'Oslo'")
    );
}

#[test]
fn json_objects_are_stored_whole_under_the_field_that_is_named() {
    let cluster = Sequencer::start(CORRECT);
    let (one, other) = (r#"{"id":7,"entries":[1.10]}"#, r#"{"port":"Rotterdam", "id":"S\u0031"}"#);
    let key = ["--key", "id"];
    for (name, text) in [
        ("a.jsonl", format!("{one}\r\n{other}\n")),
        ("b.txt", format!("{one}\n{other}\n")),
        ("c.txt", format!("[\n{one},\n{other}]")),
    ] {
        assert_eq!(
            imported(&cluster, name, &text, &key),
            [format!("7={one}"), format!("S1={other}")]
        );
    }
    assert_eq!(imported(&cluster, "d.txt", "[n],id\n1,a\n", &key), [r#"a={"[n]":"1","id":"a"}"#]);
    refused(&cluster, "e.jsonl", other, &[], "--key FIELD");
    refused(&cluster, "e.jsonl", &format!("{one}\n{one}"), &key, "appeared on line 1 already");
    refused(&cluster, "e.jsonl", &format!("{one}\n{{}}"), &key, "line 2: there is no field 'id'");
    refused(&cluster, "e.jsonl", r#"{"id":null}"#, &key, "a string or a number");
    for more in [&[][..], &["--dry-run"]] {
        let arguments = [&["import", "-", "--key", "id", "-w", "json"], more].concat();
        assert_eq!(json(&fed(&cluster, &arguments, other.as_bytes()))["key_column"], "id");
    }
}

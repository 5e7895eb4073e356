//! Tests of how `conclave view` hands its page to a browser.

use crate::command::{command, interrupted, until};
use crate::sequencer::{Mode, Sequencer};

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

#[test]
fn the_browser_gets_the_token_in_a_private_file_and_not_on_its_command_line() {
    let cluster = Sequencer::start([Mode::Correct; 4]);
    let programs = tempfile::tempdir().expect("a directory");
    let opener = programs.path().join("xdg-open");
    fs::write(&opener, "#!/bin/sh\necho \"$@\" > \"$0.arguments\"\n").expect("a scratch directory");
    fs::set_permissions(&opener, fs::Permissions::from_mode(0o700)).expect("our own file");
    let mut child = command(&cluster, &["view", "--listen", "127.0.0.1:0", "--open"])
        .env("PATH", programs.path())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the program of this package");
    let mut url = String::new();
    BufReader::new(child.stdout.take().expect("piped")).read_line(&mut url).expect("an address");
    let arguments = until(&mut child, |_| {
        fs::read_to_string(opener.with_extension("arguments"))
            .ok()
            .filter(|line| line.ends_with('\n'))
    });
    let file = arguments.trim_end();
    let (content, metadata) = (fs::read_to_string(file), fs::metadata(file));
    assert_eq!(interrupted(&mut child), Some(0));

    let token = url.split('/').nth(3).expect("a token");
    assert!(!file.contains(token), "{file}");
    assert!(content.expect("a file").contains(&format!("url={}", url.trim_end())));
    assert_eq!(metadata.expect("a file").permissions().mode() & 0o777, 0o600);
    assert!(fs::metadata(file).is_err(), "the file outlives the page");
}

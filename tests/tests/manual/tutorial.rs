//! Runs the commands of `docs/tutorial.md`, with a directory for each machine and a loopback address for each server.
//!
//! The first line of an `sh` block says where it runs. A `text` block is the output of the block before it.

use super::{page, rows};
use conclave_tests::hosts::Network;
use conclave_tests::{binaries, command};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// A server or workstation of one organization.
struct Machine {
    /// The first lines of the blocks that run here.
    labels: [String; 2],
    directory: PathBuf,
    /// The values of `ORG`, `ID` and `HOST`.
    variables: [String; 3],
}

impl Machine {
    /// The arguments with which `sh` runs a script on this machine.
    fn arguments(&self, script: &str) -> Vec<String> {
        let programs = binaries::conclave().with_file_name("");
        // The timeout is for a machine that is busy with other tests.
        let setup = "cd \"$1\"; PATH=$2:$PATH ORG=$3 ID=$4 HOST=$5; export CONCLAVE_TIMEOUT=30s";
        let mut arguments = vec!["-euc".to_owned(), format!("{setup}\n{script}"), "sh".to_owned()];
        arguments.extend([&self.directory, &programs].map(|path| path.display().to_string()));
        arguments.extend(self.variables.clone());
        arguments
    }
}

/// A node that the tutorial leaves running in its terminal.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn the_tutorial_leads_from_empty_machines_to_a_verified_receipt() {
    let page = page("tutorial.md");
    let (root, network) = (tempfile::tempdir().expect("a directory"), Network::take());
    let machines = machines(&page, root.path(), &network);
    let (mut nodes, mut outputs, mut not_run) = (Vec::new(), Vec::<String>::new(), Vec::new());
    for block in page.split("```").skip(1).step_by(2) {
        let (language, text) = block.split_once('\n').expect("a block has lines");
        if language == "text" {
            assert!(!outputs.is_empty(), "no command printed:\n{text}");
            for output in &outputs {
                assert!(matches(text, output), "the page shows:\n{text}\nprinted was:\n{output}");
            }
            continue;
        }
        let (label, script) = text.split_once('\n').expect("a label and commands");
        let here = |machine: &&Machine| machine.labels.iter().any(|own| own == label);
        if !machines.iter().any(|machine| here(&machine)) {
            not_run.push(label);
        }
        outputs.clear();
        for machine in machines.iter().filter(here) {
            if script.starts_with("conclave-node start") {
                nodes.push(start(machine, script));
            } else {
                let outcome = command::run(Path::new("sh"), machine.arguments(script)).succeeds();
                assert!(!outcome.stderr.contains("warning"), "{script}: {}", outcome.stderr);
                outputs.push(outcome.stdout);
            }
        }
    }
    // This step needs the Debian package and systemd.
    assert_eq!(not_run, ["# As root"]);
    assert_eq!(nodes.len(), 4);
    for node in &mut nodes {
        assert_eq!(node.0.try_wait().expect("our own child"), None, "a node has ended");
    }
    assert!(root.path().join("exchange/receipt.json").is_file());
}

/// Two empty machines for each organization in the page's first table. They share only the directory `exchange`.
fn machines(page: &str, root: &Path, network: &Network) -> Vec<Machine> {
    let exchange = root.join("exchange");
    fs::create_dir(&exchange).expect("a directory");
    let mut machines = Vec::new();
    for (index, row) in rows(page).iter().enumerate() {
        let (organization, id) = (row[0], row[1]);
        for kind in ["server", "workstation"] {
            let directory = root.join(format!("{organization}-{kind}"));
            fs::create_dir(&directory).expect("a directory");
            std::os::unix::fs::symlink(&exchange, directory.join("exchange")).expect("a link");
            machines.push(Machine {
                labels: [format!("# On each {kind}"), format!("# On {organization}'s {kind}")],
                directory,
                variables: [organization.into(), id.into(), network.host(index).to_string()],
            });
        }
    }
    machines
}

/// Starts a node so that it ends with this process, however that ends.
fn start(machine: &Machine, line: &str) -> Running {
    let script = format!("exec {} --stop-on-eof >node.log 2>&1", line.trim_end());
    let shell = Command::new("sh").args(machine.arguments(&script)).stdin(Stdio::piped()).spawn();
    Running(shell.expect("a shell"))
}

/// Whether a text is what the page shows, where `…` stands for anything.
fn matches(shown: &str, text: &str) -> bool {
    let Some((start, rest)) = shown.split_once('…') else { return shown == text };
    let Some(text) = text.strip_prefix(start) else { return false };
    text.char_indices().any(|(at, _)| matches(rest, &text[at..]))
}

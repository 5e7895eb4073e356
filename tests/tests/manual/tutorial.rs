//! Runs the commands of `docs/start/tutorial.md`, with a directory for each machine and a loopback address for each server.
//!
//! The first line of an `sh` block says where it runs. A `text` block is the output of the block before it.

use super::shell::{Running, Shell, blocks, matches};
use super::{page, rows};
use conclave_tests::hosts::Network;
use std::fs;
use std::path::Path;
use tempfile::TempDir;

/// A server or workstation of one organization.
struct Machine {
    /// The first lines of the blocks that run here.
    labels: [String; 2],
    shell: Shell,
}

/// The cluster at the end of the tutorial.
pub(super) struct Founded {
    pub(super) nodes: Vec<Running>,
    pub(super) servers: Vec<Shell>,
    pub(super) workstations: Vec<Shell>,
    pub(super) root: TempDir,
    pub(super) network: Network,
}

#[test]
fn the_tutorial_leads_from_empty_machines_to_a_verified_receipt() {
    let founded = follow(&page("start/tutorial.md"));
    assert!(founded.root.path().join("exchange/receipt.json").is_file());
}

/// Runs the commands of this text of the page.
pub(super) fn follow(page: &str) -> Founded {
    let (root, network) = (tempfile::tempdir().expect("a directory"), Network::take());
    let machines = machines(page, root.path(), &network);
    let (mut nodes, mut outputs, mut not_run) = (Vec::new(), Vec::<String>::new(), Vec::new());
    for (language, text) in blocks(page) {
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
                nodes.push(machine.shell.start(script));
            } else {
                let outcome = machine.shell.run(script);
                assert!(!outcome.stderr.contains("warning"), "{script}: {}", outcome.stderr);
                outputs.push(outcome.stdout);
            }
        }
    }
    // This step needs the Debian package and systemd.
    assert_eq!(not_run, ["# As root"]);
    assert_eq!(nodes.len(), 4);
    for node in &mut nodes {
        assert_eq!(node.ended(), None, "a node has ended");
    }
    let (servers, workstations) =
        machines.into_iter().partition(|it| it.labels[0].ends_with("server"));
    let shells = |machines: Vec<Machine>| machines.into_iter().map(|it| it.shell).collect();
    Founded { nodes, servers: shells(servers), workstations: shells(workstations), root, network }
}

/// Two empty machines for each organization in the page's first table. They share only the directory `exchange`.
fn machines(page: &str, root: &Path, network: &Network) -> Vec<Machine> {
    let exchange = root.join("exchange");
    fs::create_dir(&exchange).expect("a directory");
    let mut machines = Vec::new();
    for (index, row) in rows(page).iter().enumerate() {
        let (organization, id, host) = (row[0], row[1], network.host(index));
        for kind in ["server", "workstation"] {
            let directory = root.join(format!("{organization}-{kind}"));
            fs::create_dir(&directory).expect("a directory");
            std::os::unix::fs::symlink(&exchange, directory.join("exchange")).expect("a link");
            machines.push(Machine {
                labels: [format!("# On each {kind}"), format!("# On {organization}'s {kind}")],
                shell: Shell::new(directory, &format!("ORG={organization} ID={id} HOST={host}")),
            });
        }
    }
    machines
}

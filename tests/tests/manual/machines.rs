//! The machines of the tutorial, with a directory for each and a loopback address for each server.
//!
//! The first line of an `sh` block says where it runs. A `text` block is the output of the block before it.

use super::{page, rows};
use conclave_tests::hosts::Network;
use conclave_tests::shell::{RunningNode, Shell, blocks, matches};
use std::fs;
use tempfile::TempDir;

/// The organization of the last two machines, which is no founder.
const NEWCOMER: &str = "Bank";

/// Two machines for each founder and for a newcomer. They share only the directory `exchange`.
pub(super) struct Machines {
    pub(super) nodes: Vec<RunningNode>,
    pub(super) servers: Vec<Shell>,
    pub(super) workstations: Vec<Shell>,
    /// The output of the blocks that warned of something.
    pub(super) warnings: Vec<String>,
    /// Whether the last organization is a founder too.
    pub(super) are_five: bool,
    organizations: Vec<String>,
    pub(super) root: TempDir,
    pub(super) network: Network,
}

impl Machines {
    pub(super) fn empty() -> Self {
        let (root, network) = (tempfile::tempdir().expect("a directory"), Network::take());
        let exchange = root.path().join("exchange");
        fs::create_dir(&exchange).expect("a directory");
        let page = page("start/tutorial.md");
        let mut rows = rows(&page);
        rows.push(vec![NEWCOMER, "4"]);
        let [servers, workstations] = ["server", "workstation"].map(|kind| {
            Vec::from_iter(rows.iter().enumerate().map(|(index, row)| {
                let (organization, id, host) = (row[0], row[1], network.host(index));
                let directory = root.path().join(format!("{organization}-{kind}"));
                fs::create_dir(&directory).expect("a directory");
                std::os::unix::fs::symlink(&exchange, directory.join("exchange")).expect("a link");
                Shell::new(directory, &format!("ORG={organization} ID={id} HOST={host}"))
            }))
        });
        let organizations = rows.iter().map(|row| row[0].to_owned()).collect();
        Self {
            nodes: Vec::new(),
            servers,
            workstations,
            warnings: Vec::new(),
            are_five: false,
            organizations,
            root,
            network,
        }
    }

    /// The machines that the first line of a block names.
    pub(super) fn meant(&self, label: &str) -> Vec<&Shell> {
        let shells = if label.contains("server") { &self.servers } else { &self.workstations };
        let is_meant = |name: &str| {
            let is_new = name == NEWCOMER && !self.are_five;
            label.contains(name) || label.contains(if is_new { "the new" } else { "each" })
        };
        let named = shells.iter().zip(&self.organizations).filter(|(_, name)| is_meant(name));
        named.map(|(shell, _)| shell).collect()
    }

    /// Runs the blocks of this text. A block's last command may start a node.
    pub(super) fn follow(&mut self, text: &str) {
        let (mut outputs, mut patience) = (Vec::<String>::new(), "");
        for (language, text) in blocks(text) {
            if language == "text" {
                assert!(!outputs.is_empty(), "no command printed:\n{text}");
                for output in &outputs {
                    assert!(
                        matches(text, output),
                        "the page shows:\n{text}\nprinted was:\n{output}"
                    );
                }
                continue;
            }
            let (label, script) = text.split_once('\n').expect("a label and commands");
            let last = script.trim_end().rfind('\n').map_or(0, |end| end + 1);
            let starts =
                script[last..].contains("conclave-node start") || script.contains("--start");
            let (script, start) = script.split_at(if starts { last } else { script.len() });
            let (shells, script) = (self.meant(label), format!("{patience}{script}"));
            // Organizations that wait for each other cannot take turns.
            let outcomes: Vec<_> = if script.contains("--wait") {
                std::thread::scope(|scope| {
                    let runs =
                        Vec::from_iter(shells.iter().map(|it| scope.spawn(|| it.run(&script))));
                    runs.into_iter().map(|run| run.join().expect("it succeeds")).collect()
                })
            } else {
                shells.iter().map(|shell| shell.run(&script)).collect()
            };
            let started =
                Vec::from_iter(shells.iter().filter(|_| starts).map(|it| it.start(start)));
            self.nodes.extend(started);
            outputs.clear();
            for outcome in outcomes {
                outputs.push(outcome.stdout);
                self.warnings.extend(Some(outcome.stderr).filter(|it| it.contains("warning")));
            }
            assert!(!outputs.is_empty(), "{label} names no machine");
            // A reader would not type the next command before the nodes are up.
            patience = if start.is_empty() { "" } else { "export CONCLAVE_TIMEOUT=60s\n" };
        }
    }
}

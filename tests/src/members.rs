//! Changes the members of a running [`Cluster`] with the commands that its operators and owners use.

use crate::cluster::{BASE_PORT, Cluster, http_address};
use crate::command::{self, CommandOutcome};
use crate::node::Node;
use crate::{binaries, wait};
use conclave_config::home::members_file::MembersFile;
use conclave_crypto::SecretKey;
use conclave_protocol::membership::Member;
use std::path::Path;

impl Cluster {
    /// Runs `conclave` as the owner of a replica. It waits long enough for a replica to start again.
    #[track_caller]
    pub fn owner(&self, replica: usize, arguments: &[&str]) -> CommandOutcome {
        let home = text(&self.nodes[replica].home.join("owner"));
        let words = ["--home", &home, "--timeout", "60s"];
        command::run(&binaries::conclave(), words.iter().chain(arguments))
    }

    /// Runs `conclave-node` on the home of a replica.
    #[track_caller]
    pub fn operator(&self, replica: usize, arguments: &[&str]) -> CommandOutcome {
        let home = text(&self.nodes[replica].home);
        command::run(&binaries::conclave_node(), arguments.iter().chain(&["--home", &home]))
    }

    /// Waits until the cluster has switched, and each voter that runs has named its owner.
    pub fn wait_owned(&self) {
        let running = || self.voters.iter().map(|id| &self.nodes[*id]).filter(|it| it.is_running());
        for node in running() {
            wait::until("the replicas to name their owners", || {
                let owned = node.metric("conclave_owned_replicas")?;
                if owned >= running().count() as f64 {
                    Ok(())
                } else {
                    Err(format!("{owned} have"))
                }
            });
        }
    }

    /// Passes a motion, given as the arguments of `conclave propose`, with the votes of a quorum of the owners. They do
    /// not care whether a voter is down, if `--force` is among the arguments.
    ///
    /// # Panics
    /// If a vote is refused.
    #[track_caller]
    pub fn pass(&self, motion: &[&str]) {
        let id = self.owner(self.voters[0], &[&["propose"], motion].concat()).succeeds().stdout;
        let force = motion.iter().copied().filter(|word| *word == "--force");
        let approve: Vec<&str> = ["approve", id.trim()].into_iter().chain(force).collect();
        for voter in &self.voters[1..self.quorums.quorum()] {
            self.owner(*voter, &approve).succeeds();
        }
    }

    /// Makes the home of a replica of a new organization, starts it, and lets the owners admit it with these further
    /// arguments of `propose add-replica`. Returns its id, and does not wait for it.
    ///
    /// # Panics
    /// If a command fails.
    #[track_caller]
    pub fn admit(&mut self, more: &[&str]) -> usize {
        let id = self.nodes.len();
        let (home, members) = (self.base().join(format!("node{id}")), self.scratch("members.json"));
        self.conclave(0, &["--timeout", "60s", "members", "--save", &text(&members)]).succeeds();
        let (host, organization) = (self.network().host(id), format!("joiner{id}"));
        let options = [
            ("--genesis", text(&self.genesis())),
            ("--members", text(&members)),
            ("--id", id.to_string()),
            ("--organization", organization),
            ("--address", format!("{host}:{BASE_PORT}")),
            ("--client-address", format!("{host}:{}", BASE_PORT + 1)),
            ("--home", text(&home)),
        ];
        let options = options.iter().flat_map(|(name, value)| [*name, value.as_str()]);
        let arguments = ["init", "--join", "--make-owner"].into_iter().chain(options);
        command::run(&binaries::conclave_node(), arguments).succeeds();
        let file = text(&home.join("replica.join"));
        self.nodes.push(Node::new(home.clone(), http_address(&home)));
        self.nodes[id].start();
        self.pass(&[&["add-replica", &file], more].concat());
        id
    }

    /// Makes a replica's next key and lets its owner rotate to it. Does not wait for the rotation.
    ///
    /// # Panics
    /// If a command fails.
    #[track_caller]
    pub fn rotate(&self, replica: usize, more: &[&str]) {
        self.operator(replica, &["next-key"]).succeeds();
        let (id, file) =
            (replica.to_string(), text(&self.nodes[replica].home.join("next-key.join")));
        self.owner(replica, &[&["replica", &id, "--key", &file], more].concat()).succeeds();
    }

    /// Waits until a replica's key file holds its next key, and the members files of the voters that run have that key.
    ///
    /// # Panics
    /// If that does not happen.
    pub fn wait_rotated(&self, replica: usize) {
        let home = &self.nodes[replica].home;
        wait::until("the next key to replace the old one", || {
            if home.join("next-key").exists() { Err("it has not".to_owned()) } else { Ok(()) }
        });
        let key = SecretKey::read_pem(home.join("key")).expect("a key").public();
        self.wait_members("the new key", |voters| voters.iter().any(|voter| voter.key == key));
    }

    /// Waits until these replicas have joined and left the voters, and those that run are ready and have owners.
    pub fn wait_changed(&mut self, joined: &[usize], left: &[usize]) {
        self.voters.retain(|id| !left.contains(id));
        self.voters.extend(joined);
        self.quorums = self.faults.of(self.voters.len());
        left.iter().for_each(|id| self.nodes[*id].is_removed = true);
        self.wait_members("the next voters", |voters| {
            voters.iter().map(|voter| usize::from(voter.id.0)).eq(self.voters.iter().copied())
        });
        self.wait_owned();
    }

    /// Waits until each voter that runs is ready, and has a members file whose voters meet a condition.
    ///
    /// # Panics
    /// If that does not happen.
    pub fn wait_members(&self, what: &str, holds: impl Fn(&[Member]) -> bool) {
        let genesis = conclave_config::genesis::load(self.genesis()).expect("a genesis");
        for node in self.voters.iter().map(|id| &self.nodes[*id]).filter(|it| it.is_running()) {
            wait::until(&format!("{} to know {what}", node.home.display()), || {
                let file =
                    MembersFile::of_home(&node.home, &genesis).map_err(|it| it.to_string())?;
                let voters = file.voters(&genesis);
                if holds(voters) { node.ready() } else { Err(format!("{voters:?}")) }
            });
        }
    }
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

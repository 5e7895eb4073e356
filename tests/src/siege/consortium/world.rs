//! The members, their machines and the network between them.

use super::member::{Member, Role, addresses};
use super::organization::{DEADLINE, Organization};
use super::timeline::Timeline;
use crate::hosts::Network;
use crate::proxy::{CLIENTS, Link, Proxies, behind};
use crate::shell::Shell;
use crate::siege::SiegePlan;
use conclave_protocol::quorum::Faults;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// The organizations of the tutorial. The constants below are their indexes here and in [`World::members`].
pub(super) const FOUNDERS: [&str; 4] = ["Harbor", "Carrier", "Customs", "Insurer"];
pub(super) const HARBOR: usize = 0;
pub(super) const CARRIER: usize = 1;
pub(super) const CUSTOMS: usize = 2;
pub(super) const INSURER: usize = 3;
/// The index of the fifth member, while there is one.
pub(super) const NEWCOMER: usize = 4;

/// This is part of every value that has to stay sealed. It is a number, so that it can be the rate of a bid.
pub(super) const SEALED_MARKER: u32 = 3_141_592_653;

/// The link from any machine to any server, and back.
const LINK: Link = Link { delay: Duration::from_millis(25), ..Link::GOOD };
/// The bandwidth of the slow link in each direction: 5 Mbit/s.
const SLOW_BYTES_PER_SECOND: u32 = 625_000;
/// Lines of each replica's log that a failure shows.
const LOG_TAIL_LINES: usize = 15;

/// A consortium. If it is dropped by a panic, it prints its seed and its steps.
pub(super) struct World {
    pub(super) members: Vec<Member>,
    /// Each sealed prefix with the founders that read it, apart from the one that has sealed it.
    pub(super) seals: BTreeMap<Seal, BTreeSet<usize>>,
    /// Whether the second version of the invoices is in force.
    pub(super) is_upgraded: bool,
    pub(super) order: SiegePlan,
    pub(super) faults: Faults,
    /// The source of all choices. How often it is drawn from must not depend on timing.
    pub(super) random: StdRng,
    pub(super) timeline: Arc<Timeline>,
    replicas_made: usize,
    proxies: Proxies,
    network: Network,
    directory: TempDir,
}

/// A sealed prefix.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Seal {
    pub(super) prefix: &'static str,
    /// The founder that seals it.
    pub(super) owner: usize,
    /// The recipient that a load depends on, and that is therefore never removed.
    pub(super) partner: usize,
}

impl World {
    /// Makes the network, and the directories that all machines share: `exchange` as in the tutorial, `receipts`, and
    /// `private`, which is the only place for sealed values in the clear.
    pub(super) fn new(order: &SiegePlan, slack: Duration) -> Self {
        let (network, directory) =
            (Network::take(), TempDir::with_prefix("conclave-test-").expect("a directory"));
        for name in ["exchange", "receipts", "private"] {
            fs::create_dir(directory.path().join(name)).expect("our own directory");
        }
        Self {
            members: Vec::new(),
            seals: BTreeMap::new(),
            is_upgraded: false,
            order: order.clone(),
            faults: Faults::tolerated_by(order.protocol.name()),
            random: StdRng::seed_from_u64(order.seed),
            timeline: Arc::new(Timeline::new(slack)),
            replicas_made: 0,
            proxies: connect(&network),
            network,
            directory,
        }
    }

    /// A path in the directory that holds all machines.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn organization(&self, index: usize) -> Arc<Organization> {
        Arc::clone(&self.members[index].organization)
    }

    /// Returns an id that no replica has had.
    pub(super) fn next_id(&mut self) -> usize {
        self.replicas_made += 1;
        self.replicas_made - 1
    }

    /// Gives the next member two empty machines, with the variables `ORG` and `HOST`.
    pub(super) fn next_member(&self, name: &str, id: usize, role: Role) -> Member {
        let index = self.members.len();
        let host = self.network.host(index);
        let [server, workstation] = ["server", "workstation"].map(|kind| {
            let directory = self.path(&format!("{name}-{kind}"));
            fs::create_dir(&directory).expect("our own directory");
            std::os::unix::fs::symlink("../exchange", directory.join("exchange")).expect("a link");
            Shell::new(directory, &format!("ORG={name} HOST={host}"))
        });
        if role == Role::SlowLink {
            self.proxies.limit_bandwidth(vec![index], SLOW_BYTES_PER_SECOND);
        }
        let organization = Organization::new(name, workstation, Arc::clone(&self.timeline));
        Member::new(organization, server, host, id, role)
    }

    /// Passes a motion with the votes of a quorum, and waits until it has taken effect.
    pub(super) fn pass(&self, proposer: usize, motion: &str) {
        self.vote(proposer, motion, "", self.faults.of(self.members.len()).quorum());
        self.wait_for_changes(proposer);
    }

    /// Passes a motion to deploy this module, which needs all votes.
    pub(super) fn deploy(&self, proposer: usize, motion: &str, module: &[u8]) {
        fs::write(self.path("exchange/module.wasm"), module).expect("our own directory");
        self.vote(proposer, motion, "--module exchange/module.wasm", self.members.len());
    }

    /// The limit for work on the whole ledger, such as fetching it over the slow link. It grows with the length of the siege.
    pub(super) fn ledger_deadline(&self) -> std::time::Duration {
        DEADLINE + self.order.time
    }

    /// Waits until a member's owner sees every passed change in force.
    pub(super) fn wait_for_changes(&self, index: usize) {
        self.organization(index).owner(&format!("proposals --wait --timeout {DEADLINE:?}"));
    }

    /// Has the steps change the recipients of a prefix that the founders have sealed.
    pub(super) fn vary_readers(&mut self, seal: Seal) {
        self.seals.insert(seal, [seal.partner].into());
    }

    /// The arguments that repeat this siege, and the roles that follow from them.
    pub(super) fn title(&self) -> String {
        let SiegePlan { protocol, seed, time, .. } = &self.order;
        let special = self.members.iter().filter(|it| it.role != Role::Plain);
        let roles =
            Vec::from_iter(special.map(|it| format!("{}: {:?}", it.organization.name, it.role)));
        format!(
            "consortium --protocol {protocol} --seed {seed} --for {time:?} ({})",
            roles.join(", ")
        )
    }

    fn vote(&self, proposer: usize, motion: &str, options: &str, votes: usize) {
        let id = self.organization(proposer).owner(&format!("propose {motion} {options}")).stdout;
        let voters =
            self.members.iter().enumerate().filter(|(index, _)| *index != proposer).take(votes - 1);
        concurrently(voters, |(_, voter)| {
            voter.organization.owner(&format!("approve {} {options}", id.trim()))
        });
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for Member { node, .. } in &self.members {
            node.print_log_tail(LOG_TAIL_LINES);
        }
        eprintln!("==== {}\n{}", self.title(), self.timeline);
        if std::env::var_os("CONCLAVE_TEST_KEEP").is_some() {
            self.directory.disable_cleanup(true);
            eprintln!("==== kept {}", self.directory.path().display());
        }
    }
}

/// Does the work for each item on a thread of its own, since organizations do not wait for each other.
pub(super) fn concurrently<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(items.into_iter().map(|item| scope.spawn(|| work(item))));
        threads
            .into_iter()
            .map(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}

/// Puts proxies in front of the servers of the founders and of one newcomer.
fn connect(network: &Network) -> Proxies {
    let servers = Vec::from_iter((0..=NEWCOMER).map(|index| addresses(network.host(index))));
    let fronts = Vec::from_iter(servers.iter().map(|[peers, ..]| *peers));
    let proxies = Proxies::start(&fronts, fronts.iter().copied().map(behind).collect());
    let proxies = proxies.expect("our own addresses");
    proxies.set_all(LINK);
    for (index, [_, clients, _]) in servers.into_iter().enumerate() {
        proxies
            .relay_clients([CLIENTS, index], (clients, behind(clients)), LINK)
            .expect("our own address");
    }
    proxies
}

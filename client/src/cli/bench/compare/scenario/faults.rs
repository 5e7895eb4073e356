//! The events that strike the members of a scenario.

use conclave_config::scenario::{Event, Fault, LIE_ALONE, Scenario};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::time::{sleep_until, timeout_at};

use super::super::sides::Side;
use super::Consortium;
use super::network::connect_sites;
use crate::cli::cluster::Cluster;
use crate::cli::cluster::node::Node;
use crate::cli::cluster::proxy::Proxies;
use crate::cli::output::Failure;

/// The time before an event at which the leader is looked for. That takes a while if a replica is down.
const LOOK_AHEAD: Duration = Duration::from_millis(600);

/// The state of the members in one run.
pub(super) struct Faults<'a> {
    scenario: &'a Scenario,
    traitor: Option<&'a Path>,
    side: &'a Side,
    proxies: &'a Proxies,
    cut_off: BTreeSet<usize>,
    /// The members that have confirmed writes alone, and so cannot return.
    forked: BTreeSet<usize>,
}

/// Whether the traitor can tell this lie in a cluster of this side. Otherwise the member stays correct.
pub(super) fn can_tell(side: &Side, lie: &str) -> bool {
    side.tolerates_lies || (lie == LIE_ALONE && side.protocol.relative().is_none())
}

impl<'a> Faults<'a> {
    pub(super) fn new(consortium: &'a Consortium, side: &'a Side, proxies: &'a Proxies) -> Self {
        let (scenario, traitor) = (&consortium.scenario, consortium.traitor.as_deref());
        Self { scenario, traitor, side, proxies, cut_off: BTreeSet::new(), forked: BTreeSet::new() }
    }

    /// Restarts the members that may have to lie as traitors that wait for a signal, and gives the lead to the first member.
    pub(super) async fn start_traitors(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        for (id, node) in cluster.nodes.iter_mut().enumerate().filter(|_| self.side.tolerates_lies)
        {
            let mut own = self
                .scenario
                .events
                .iter()
                .filter(|it| it.member.is_none_or(|member| member == id));
            if let Some(lie) =
                own.find_map(|it| if let Fault::Lies(lie) = &it.fault { Some(lie) } else { None })
            {
                let lie =
                    if lie == LIE_ALONE { format!("--{lie}") } else { format!("--attack={lie}") };
                node.arguments = vec![lie, format!("--signal={}", signal(node).display())];
                self.restart_as_traitor(node)?;
            }
        }
        cluster.all_caught_up("the traitors to start").await?;
        cluster.give_lead(0).await
    }

    /// Plays the events of a run that begins at `start`. Returns the members that each has struck.
    pub(super) async fn play(
        &mut self,
        cluster: &mut Cluster,
        start: Instant,
    ) -> Result<Vec<Vec<usize>>, Failure> {
        let (mut struck, mut leader, mut former_leaders) = (Vec::new(), 0, Vec::new());
        for Event { second, member, fault } in &self.scenario.events {
            let due = start + Duration::from_secs(*second);
            let members = match (member, fault) {
                (Some(member), _) => vec![*member],
                (None, Fault::Returns) => std::mem::take(&mut former_leaders),
                (None, _) => {
                    sleep_until((due - LOOK_AHEAD).into()).await;
                    // While nobody leads, the last leader is struck.
                    leader =
                        timeout_at(due.into(), cluster.primary()).await.unwrap_or(Ok(leader))?;
                    former_leaders.push(leader);
                    vec![leader]
                }
            };
            sleep_until(due.into()).await;
            members.iter().try_for_each(|id| self.strike(*id, &mut cluster.nodes[*id], fault))?;
            struck.push(members);
        }
        Ok(struck)
    }

    /// Removes the members whose ledgers have forked, and lets all others return.
    pub(super) fn end(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        self.forked.iter().for_each(|id| cluster.nodes[*id].kill());
        cluster.require_running("the end of the scenario")?;
        cluster
            .nodes
            .iter_mut()
            .enumerate()
            .try_for_each(|(id, node)| self.strike(id, node, &Fault::Returns))
    }

    fn strike(&mut self, id: usize, node: &mut Node, fault: &Fault) -> Result<(), Failure> {
        let signal = signal(node);
        match fault {
            Fault::Crashes => node.kill(),
            Fault::IsCutOff => drop(self.cut_off.insert(id)),
            Fault::Lies(lie) if can_tell(self.side, lie) => {
                if lie == LIE_ALONE {
                    self.forked.insert(id);
                    node.retire();
                }
                if self.side.tolerates_lies {
                    fs::write(&signal, "")
                        .map_err(|error| Failure::file("write", &signal, &error))?;
                } else {
                    // This traitor lies from its start, which is quicker than an election.
                    self.restart_as_traitor(node)?;
                }
            }
            Fault::Returns if !self.forked.contains(&id) => {
                self.cut_off.remove(&id);
                // There is no such file unless it has lied.
                let _ = fs::remove_file(signal);
                if node.process_id().is_none() {
                    node.start()?;
                }
            }
            Fault::Lies(_) | Fault::Returns => {}
        }
        connect_sites(self.scenario, self.proxies, &self.cut_off);
        Ok(())
    }

    fn restart_as_traitor(&self, node: &mut Node) -> Result<(), Failure> {
        node.kill();
        node.use_program(self.traitor.expect("a scenario has no lies without the traitor"));
        node.start()
    }
}

/// The file that makes this replica's traitor lie.
fn signal(node: &Node) -> PathBuf {
    node.home.with_extension("lies")
}

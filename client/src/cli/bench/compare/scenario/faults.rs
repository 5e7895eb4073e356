//! The events that strike the members of a scenario.

use conclave_config::ExitCode;
use conclave_config::scenario::{Event, Fault, HAS_LIED, LIE_ALONE, Scenario};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::time::{sleep, sleep_until, timeout_at};

use super::super::sides::Side;
use super::Consortium;
use super::network::connect_sites;
use crate::cli::cluster::Cluster;
use crate::cli::cluster::node::Node;
use crate::cli::cluster::proxy::Proxies;
use crate::cli::output::Failure;

/// The time before an event from which the leader is looked for. One look takes a while if a replica is down.
const LOOK_AHEAD: Duration = Duration::from_millis(900);
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The state of the members in one run.
pub(super) struct Faults<'a> {
    scenario: &'a Scenario,
    traitor: Option<&'a Path>,
    side: &'a Side,
    proxies: &'a Proxies,
    cut_off: BTreeSet<usize>,
    /// The members that were told to confirm writes alone, and so cannot return.
    forked: BTreeSet<usize>,
    /// The members that each event has struck. There is none if it had no effect.
    pub(super) struck: Vec<Vec<usize>>,
}

impl<'a> Faults<'a> {
    pub(super) fn new(consortium: &'a Consortium, side: &'a Side, proxies: &'a Proxies) -> Self {
        let (scenario, traitor) = (&consortium.scenario, consortium.traitor.as_deref());
        Self {
            scenario,
            traitor,
            side,
            proxies,
            cut_off: BTreeSet::new(),
            forked: BTreeSet::new(),
            struck: Vec::new(),
        }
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

    /// Plays the events of a run that begins at `start`.
    pub(super) async fn play(
        &mut self,
        cluster: &mut Cluster,
        start: Instant,
    ) -> Result<(), Failure> {
        let (mut leader, mut former_leaders) = (0, Vec::new());
        for Event { second, member, fault } in &self.scenario.events {
            let due = start + Duration::from_secs(*second);
            let mut members = match (member, fault) {
                (Some(member), _) => vec![*member],
                (None, Fault::Returns) => std::mem::take(&mut former_leaders),
                (None, _) => {
                    sleep_until((due - LOOK_AHEAD).into()).await;
                    while let Ok(named) = timeout_at(due.into(), cluster.primary()).await {
                        leader = named?;
                        sleep(LOOK_EVERY.min(due - Instant::now())).await;
                    }
                    // The others name a leader that is gone until they have replaced it.
                    let is_gone = cluster.nodes[leader].process_id().is_none()
                        || self.cut_off.contains(&leader);
                    former_leaders.extend((!is_gone).then_some(leader));
                    Vec::from_iter((!is_gone).then_some(leader))
                }
            };
            sleep_until(due.into()).await;
            members.retain(|id| self.has_effect(*id, &cluster.nodes[*id], fault));
            members.iter().try_for_each(|id| self.strike(*id, &mut cluster.nodes[*id], fault))?;
            self.struck.push(members);
        }
        Ok(())
    }

    /// Forgets the lies that were never told, stops the members whose ledgers have forked, and lets all others return.
    /// Fails if those are too few.
    pub(super) fn end(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        let has_lied = |id: &usize| {
            fs::read_to_string(&cluster.nodes[*id].log).is_ok_and(|it| it.contains(HAS_LIED))
        };
        let lies = self
            .struck
            .iter_mut()
            .zip(&self.scenario.events)
            .filter(|(_, it)| matches!(it.fault, Fault::Lies(_)));
        lies.for_each(|(members, _)| members.retain(has_lied));
        self.forked.retain(has_lied);
        cluster.require_running("the end of the scenario")?;
        for (id, node) in cluster.nodes.iter_mut().enumerate() {
            if self.forked.contains(&id) {
                node.kill()
            } else {
                self.strike(id, node, &Fault::Returns)?
            }
        }
        if self.forked.len() > self.side.crashes() {
            return Err(Failure::new(
                ExitCode::Error,
                "so many members have lied that the others are no quorum",
            ));
        }
        Ok(())
    }

    fn has_effect(&self, id: usize, node: &Node, fault: &Fault) -> bool {
        let (runs, side) = (node.process_id().is_some(), self.side);
        match fault {
            Fault::Crashes | Fault::IsCutOff => runs,
            // Among the protocols that tolerate only crashes, the traitor has one lie, and none for the relatives.
            Fault::Lies(lie) => {
                runs && (side.tolerates_lies
                    || (lie == LIE_ALONE && side.protocol.relative().is_none()))
            }
            Fault::Returns => !self.forked.contains(&id),
        }
    }

    fn strike(&mut self, id: usize, node: &mut Node, fault: &Fault) -> Result<(), Failure> {
        let signal = signal(node);
        match fault {
            Fault::Crashes => node.kill(),
            Fault::IsCutOff => drop(self.cut_off.insert(id)),
            Fault::Lies(lie) => {
                if lie == LIE_ALONE {
                    self.forked.insert(id);
                    node.retire();
                }
                if self.side.tolerates_lies {
                    fs::write(&signal, "")
                        .map_err(|error| Failure::file("write", &signal, &error))?;
                } else {
                    // Here the traitor takes no signal. A leader is back before the others elect another one.
                    self.restart_as_traitor(node)?;
                }
            }
            Fault::Returns => {
                self.cut_off.remove(&id);
                // There is no such file unless it was told to lie.
                let _ = fs::remove_file(signal);
                if node.process_id().is_none() {
                    node.start()?;
                }
            }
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

//! A world whose members change: upgrades, the connections between replicas that know each other, new keys, exits, and
//! the members files that operators load for replicas and clients that are locked out.

use super::World;
use crate::client::Client;
use crate::engine::Simulated;
use crate::fabric::Event;
use crate::fault::Fault;
use crate::keys;
use crate::node::Node;
use crate::node::home::OperatorStanding;
use crate::operators::{Operators, Scene};
use crate::plan::members::{MemberPlan, Upgrade};
use crate::random::Random;
use conclave_crypto::PublicKey;
use conclave_crypto::signature::Signed;
use conclave_protocol::engine_status::ReplicaRole;
use conclave_protocol::frames::client_wire::ClientFrame;
use conclave_protocol::join::Join;
use conclave_protocol::membership::Member;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::{ClusterVersion, Consent, LeftBehind};
use conclave_protocol::wire;
use std::collections::BTreeSet;

/// Time between two turns of the operators and the transports, microseconds.
const TURN: u64 = 5_000;

/// Time after the faults until operators help a cluster that waits for a consent or has a replica locked out,
/// microseconds.
const HELP_AFTER: u64 = 1_000_000;

/// The state of a run with changes.
pub(super) struct Changing {
    pub operators: Operators,
    /// The consents of the genesis's operators that are still to come.
    upgrades: Vec<Option<Upgrade>>,
    /// The consents to the newest version that follow those, if they name an earlier one.
    later_upgrades: Vec<Option<Upgrade>>,
    first_version: ClusterVersion,
    /// The replicas whose operators install a release before their first consent, and so restart them.
    restarting: BTreeSet<u16>,
    /// The peers that each engine named when its process last ran.
    peers: Vec<Vec<Member>>,
    /// When each client last knew the newest voters, microseconds; `None` unless nothing fails in this run.
    pub informed_at: Option<Vec<u64>>,
    /// Pending changes of a thousand that a fault follows at once.
    pub disturbed: u64,
    /// The number of changes that had become pending at the last turn.
    pending_count: u64,
    /// When operators next look for somebody who needs their help, microseconds.
    help_at: u64,
    pub random: Random,
}

impl<E: Simulated> World<E> {
    /// Prepares the homes, before any replica starts.
    pub(super) fn prepare_changes(&mut self, mut plan: MemberPlan, is_quiet: bool) {
        let founders = self.fabric.genesis.membership.members.clone();
        let n = founders.len() as u16;
        let first = if plan.later_upgrades.is_empty() {
            ClusterVersion::NEWEST
        } else {
            plan.version_before_newest
        };
        let mut restarting = BTreeSet::new();
        for id in 0..self.fabric.n {
            let home = &mut self.nodes[usize::from(id)].home;
            if id >= n {
                home.standing = OperatorStanding::Spare;
            } else if plan.stale_files {
                home.members.clone_from(&founders);
            }
            match plan.upgrades.get(usize::from(id)) {
                Some(Upgrade { at: 1.., .. }) => {
                    restarting.extend((plan.random.below(6) > 0).then_some(id))
                }
                Some(upgrade) => self.consent(id, first, upgrade.leaves_behind.clone()),
                None => self.consent(id, first, LeftBehind::Anybody),
            }
        }
        self.fabric.links.connect_only_known();
        self.fabric.schedule(0, Event::Turn);
        self.changing = Some(Changing {
            operators: Operators::new(&mut plan, n),
            upgrades: plan.upgrades.into_iter().map(|it| (it.at > 0).then_some(it)).collect(),
            first_version: first,
            restarting,
            later_upgrades: plan.later_upgrades.into_iter().map(Some).collect(),
            peers: vec![Vec::new(); self.nodes.len()],
            informed_at: is_quiet.then(|| vec![0; self.clients.len()]),
            disturbed: plan.disturbed,
            pending_count: 0,
            help_at: 0,
            random: plan.random,
        });
    }

    /// Lets the operators, the nodes and their transports do what is due.
    pub(super) fn turn(&mut self) {
        self.fabric.schedule(TURN, Event::Turn);
        for id in 0..self.fabric.n {
            if self.nodes[usize::from(id)].paused_until <= self.fabric.now {
                self.upgrade(id);
                self.take_next_key(id);
                self.retire(id);
            }
        }
        self.help();
        self.update_own_replicas();
        self.reconnect();
        self.disturb();
        self.use_application();
        self.seal();
        if self.changing.as_ref().is_some_and(|it| it.informed_at.is_some()) {
            self.watch_pauses();
            self.watch_clients();
        }
        let leader = self.leader();
        if let Some(changing) = &mut self.changing {
            let (nodes, fabric) = (&mut self.nodes[..], &mut self.fabric);
            changing.operators.act(&mut Scene { nodes, fabric, leader });
        }
    }

    /// Has the clients call the application after each decision about it, and lets disks fail until the faults end.
    fn use_application(&mut self) {
        let Some(run) = &mut self.fabric.application else { return };
        if self.healed_at.is_none() {
            run.damage(&self.nodes);
        }
        if run.model.take_news() {
            let more = run.requests;
            self.ask_for(more);
            self.content_at = None;
        }
    }

    /// Gives clients the next key of their own replica, or another replica if theirs has lost its vote.
    fn update_own_replicas(&mut self) {
        for client in &mut self.clients {
            let Some(own) = client.own_replica() else { continue };
            let mut choices = [&self.nodes[usize::from(own)]].into_iter().chain(&self.nodes);
            let chronicle = &self.fabric.chronicle;
            if let Some(Node { id, home, .. }) =
                choices.find(|it| it.traitor.is_none() && chronicle.is_voter(it.id))
            {
                let keys = home.next_keys.iter().chain([&home.key]).map(|it| it.public());
                client.trust(&mut self.fabric, &mut self.history, *id, keys);
            }
        }
    }

    /// Passes on a request of the operators, if the replica would accept a connection of its key.
    pub(super) fn operators_frame(&mut self, to: u16, bytes: &[u8]) {
        let Ok(ClientFrame::Submit { request, .. }) = wire::decode(bytes, wire::FRAME_BYTES_MAX)
        else {
            return;
        };
        let (connection, key) = (self.fabric.operators(), request.key().client);
        let node = &mut self.nodes[usize::from(to)];
        if node.admits(&key) && node.client_up(connection, key, node.boot) {
            self.with(to, |node, fabric| node.client_frame(fabric, connection, bytes));
        }
    }

    /// Whether the cluster has switched, and every change has ended.
    pub(super) fn changes_are_over(&self) -> bool {
        let chronicle = &self.fabric.chronicle;
        self.changing.as_ref().is_none_or(|changing| {
            chronicle.has_newest_version()
                && chronicle.governance.pending.is_empty()
                && changing.operators.are_content()
                && self.sealing.as_ref().is_none_or(|it| it.wait().is_none())
        })
    }

    /// Reports a change that has waited longer than `bound` microseconds since the faults ended.
    pub(super) fn watch_changes(&mut self, healed: u64, bound: u64) {
        let Some(changing) = &self.changing else { return };
        let switch = || (0, "the switch of versions".to_owned());
        let has_switched = self.fabric.chronicle.has_newest_version();
        let waits = if has_switched { changing.operators.longest_wait() } else { Some(switch()) };
        let waits = waits.into_iter().chain(self.sealing.as_ref().and_then(|it| it.wait())).min();
        if let Some((since, what)) = waits
            && self.fabric.now > since.max(healed) + bound
        {
            let what = format!("the operators wait longer than {} ms for {what}", bound / 1000);
            self.report("changes take effect", what);
        }
    }

    /// How many replicas may be faulty in every epoch that has a say, and in those that the operators work towards.
    pub(super) fn tolerated(&self) -> usize {
        let (chronicle, faults) = (&self.fabric.chronicle, self.fabric.genesis.faults());
        let Some(changing) = &self.changing else { return faults.of(chronicle.fewest_voters).f() };
        let next = changing.operators.fewest_voters(chronicle);
        // An old copy of a disk can take a replica back into any earlier epoch.
        let fewest =
            if faults.replicas_may_lie() { next.min(chronicle.fewest_voters) } else { next };
        faults.of(fewest).f()
    }

    /// Turns a fault that was drawn for a replica which does not run towards one that does.
    pub(super) fn aim(&self, fault: &mut Fault) {
        let serves = |node: &&Node<E>| node.home.standing == OperatorStanding::Serving;
        let serving: Vec<u16> = self.nodes.iter().filter(serves).map(|node| node.id).collect();
        if let Some(id) = fault.replica_mut()
            && !serving.contains(id)
        {
            *id = serving[usize::from(*id) % serving.len()];
        }
    }

    /// Writes a consent into a replica's home, with its owner if it has none.
    fn consent(&mut self, id: u16, version: ClusterVersion, leaves_behind: LeftBehind) {
        let replica = ReplicaId(id);
        let node = &mut self.nodes[usize::from(id)];
        let consent = Consent { replica, version, leaves_behind };
        let consent = Signed::sign(consent, &node.home.key, &self.fabric.cluster);
        node.consent(&mut self.fabric, consent);
        let owner = Join::sign(&keys::owner(id), &keys::organization(id), None);
        node.name_owner(&mut self.fabric, (1, owner));
    }

    /// Gives an operator's consent when it is due, after the newest release is installed.
    fn upgrade(&mut self, id: u16) {
        let (now, is_healed) = (self.fabric.now, self.healed_at.is_some());
        let Some(Changing { upgrades, later_upgrades, first_version, restarting, .. }) =
            &mut self.changing
        else {
            return;
        };
        let (version, next) = match upgrades.get_mut(usize::from(id)).filter(|it| it.is_some()) {
            Some(upgrade) => (*first_version, Some(upgrade)),
            None => (ClusterVersion::NEWEST, later_upgrades.get_mut(usize::from(id))),
        };
        let due = next.and_then(|it| it.take_if(|it| it.at <= now || is_healed));
        let Some(Upgrade { leaves_behind, .. }) = due else { return };
        let line = format_args!("r{id} consents to version {version}: {leaves_behind:?}");
        self.fabric.trace.line(now, line);
        if restarting.remove(&id) {
            self.restart(id);
        }
        self.consent(id, version, leaves_behind);
    }

    /// Starts a replica again with its next key, once the epoch with that key has begun.
    fn take_next_key(&mut self, id: u16) {
        let node = &self.nodes[usize::from(id)];
        // A node does not notice it at once.
        if let Some(key) = node.home.next_keys.first().and_then(|_| node.key_in_force())
            && self.fabric.random.chance(300)
        {
            self.change_key(id, key);
        }
    }

    fn change_key(&mut self, id: u16, key: PublicKey) {
        let keys = &mut self.nodes[usize::from(id)].home.next_keys;
        let Some(at) = keys.iter().position(|next| next.public() == key) else { return };
        let next = keys.remove(at);
        let now = self.fabric.now;
        self.fabric.trace.line(now, format_args!("r{id} takes its next key"));
        self.restart(id);
        let home = &mut self.nodes[usize::from(id)].home;
        // A node signs its operator's consent with the key that it starts with.
        let consent = home.consent.take().map(|it| it.value);
        home.consent = consent.map(|it| Signed::sign(it, &next, &self.fabric.cluster));
        home.key = next;
        (0..=self.fabric.clients).for_each(|client| self.fabric.end_connection(client, id));
    }

    /// Ends a removed replica for good, unless it lies.
    fn retire(&mut self, id: u16) {
        let node = &mut self.nodes[usize::from(id)];
        let is_removed = node.status().is_some_and(|it| it.has_role(ReplicaRole::Removed));
        if !is_removed || node.traitor.is_some() {
            return;
        }
        node.home.standing = OperatorStanding::Retired;
        let now = self.fabric.now;
        self.fabric.trace.line(now, format_args!("r{id} exits"));
        if self.fabric.chronicle.replica(id).is_some() || !self.fabric.chronicle.is_former(id) {
            self.report("members", format!("r{id} exits, and was not removed"));
        }
        self.restart(id);
    }

    /// Stops a replica, and starts it again if it still serves.
    fn restart(&mut self, id: u16) {
        if self.nodes[usize::from(id)].traitor.is_some() {
            self.nodes[usize::from(id)].crash(&mut self.fabric);
            self.fabric.schedule(TURN, Event::Start { id });
        } else {
            self.strike(Fault::Stop { id, down: TURN });
        }
    }

    /// Does what operators do when the faults have ended and somebody still waits.
    fn help(&mut self) {
        let (Some(healed), Some(changing)) = (self.healed_at, &mut self.changing) else { return };
        let now = self.fabric.now;
        if now < changing.help_at.max(healed + HELP_AFTER) {
            return;
        }
        changing.help_at = now + HELP_AFTER;
        // A liar may never consent, and a replica without its journal cannot.
        let is_stuck = !self.fabric.chronicle.has_newest_version()
            && self.nodes.iter().any(|node| node.traitor.is_some() || node.lost.is_some());
        for id in 0..self.fabric.n {
            if is_stuck {
                self.consent(id, ClusterVersion::NEWEST, LeftBehind::Anybody);
            }
            if self.is_locked_out(id) {
                self.fabric.trace.line(now, format_args!("r{id} loads a members file"));
                let chronicle = &self.fabric.chronicle;
                self.nodes[usize::from(id)].home.members = chronicle.roster.replicas();
                if let Some(key) = chronicle.replica(id).map(|member| member.key) {
                    self.change_key(id, key);
                }
            }
        }
    }

    /// Whether a member is in an earlier epoch or has missed its rotation, and has no connection to some correct voter.
    fn is_locked_out(&self, id: u16) -> bool {
        let chronicle = &self.fabric.chronicle;
        // The ledger may have executed the end of an epoch for which the engine has no certificate, or the other way round.
        let epoch_of = |node: &Node<E>| Some(node.roster()?.epoch.min(node.status()?.epoch));
        let newest = self.nodes.iter().filter_map(epoch_of).max();
        let epoch = epoch_of(&self.nodes[usize::from(id)]);
        let mut voters = chronicle.voters().iter().map(|voter| voter.id.0);
        chronicle.replica(id).is_some()
            && (epoch < newest || self.has_missed_rotation(id))
            && newest == Some(chronicle.roster.epoch)
            && epoch.is_some()
            && voters.any(|voter| {
                let is_correct = self.nodes[usize::from(voter)].traitor.is_none();
                voter != id && is_correct && !self.fabric.links.are_connected(id, voter)
            })
    }

    /// Whether a replica without a vote has yet to execute the change of its key, which happens within an epoch. One that has
    /// executed it must switch by itself.
    fn has_missed_rotation(&self, id: u16) -> bool {
        let (chronicle, node) = (&self.fabric.chronicle, &self.nodes[usize::from(id)]);
        let Some(member) = chronicle.replica(id) else { return false };
        let executed = node.roster().and_then(|roster| Some(roster.learner(member.id)?.member.key));
        !chronicle.is_voter(id)
            && node.home.key.public() != member.key
            && executed != Some(member.key)
    }

    /// Connects the replicas that know each other's keys, and disconnects all others.
    pub(super) fn reconnect(&mut self) {
        let Some(changing) = &mut self.changing else { return };
        for (known, node) in changing.peers.iter_mut().zip(&self.nodes) {
            if let Some(peers) = node.peers() {
                *known = peers;
            }
        }
        for one in 0..self.fabric.n {
            for other in 0..one {
                let connects = self.accepts(one, other) && self.accepts(other, one);
                if self.fabric.links.set_connected(one, other, connects) {
                    self.connection_changed(one, other, connects);
                }
            }
        }
        self.load_clients_files();
    }

    fn accepts(&self, id: u16, peer: u16) -> bool {
        let (node, key) =
            (&self.nodes[usize::from(id)], self.nodes[usize::from(peer)].home.key.public());
        let peers = self.changing.iter().flat_map(|it| &it.peers[usize::from(id)]);
        let knows = peers.chain(&node.home.members).any(|it| it.id.0 == peer && it.key == key);
        node.home.standing == OperatorStanding::Serving
            && !node.is_gone()
            && (node.traitor.is_some() || knows)
    }

    fn connection_changed(&mut self, one: u16, other: u16, connects: bool) {
        let (now, does) = (self.fabric.now, if connects { "accept" } else { "refuse" });
        self.fabric.trace.line(now, format_args!("r{one} and r{other} {does} each other"));
        if connects {
            let boot = self.nodes[usize::from(one)].boot;
            self.fabric.schedule(TURN / 5, Event::Connected { at: one, peer: other, boot });
        }
        for (id, peer) in [(one, other), (other, one)] {
            let node = &mut self.nodes[usize::from(id)];
            if connects { node.found_peer(peer) } else { node.lost_peer(peer) }
        }
    }

    /// Gives the ends of all epochs to each client that knows no correct voter any more.
    fn load_clients_files(&mut self) {
        let chronicle = &self.fabric.chronicle;
        let serves = |client: &Client, id: u16| {
            let node = &self.nodes[usize::from(id)];
            // Only PBFT's ends of epochs prove themselves to a client that expects another key.
            let is_trusted =
                E::PROTOCOL.rejoins() || !client.expects_another_key(id, &node.home.key.public());
            chronicle.is_voter(id) && node.traitor.is_none() && !node.is_gone() && is_trusted
        };
        let locked_out = |client: &Client| !client.members().any(|id| serves(client, id));
        let locked_out: Vec<usize> =
            (0..self.clients.len()).filter(|it| locked_out(&self.clients[*it])).collect();
        for index in locked_out {
            let correct = self.nodes.iter().filter(|node| node.traitor.is_none());
            let ends = correct.map(Node::epoch_ends).max_by_key(Vec::len).unwrap_or_default();
            self.clients[index].load(&mut self.fabric, &mut self.history, &ends);
        }
    }

    /// Causes these faults, each after so many microseconds, unless the faults have ended by then.
    pub(super) fn strike_later(&mut self, faults: impl IntoIterator<Item = (u64, Fault)>) {
        for (after, fault) in faults {
            self.fabric.schedule(after, Event::Fault { index: self.faults.len() });
            self.faults.push(Some(fault));
        }
    }

    /// Causes a fault soon after a change has become pending, so that changes meet view changes and power losses.
    fn disturb(&mut self) {
        let count = self.fabric.chronicle.governance.pending_count;
        let Some(changing) = &mut self.changing else { return };
        let random = &mut changing.random;
        if std::mem::replace(&mut changing.pending_count, count) == count
            || self.healed_at.is_some()
            || !random.chance(changing.disturbed)
        {
            return;
        }
        let (at, down) = (random.below(15_000), random.between(1, 400) * 1000);
        let id = random.below(self.fabric.n.into()) as u16;
        let fault = match random.below(8) {
            0 | 1 => Fault::CrashLeader { boundary: random.below(30), down },
            2 => Fault::Isolate { places: &[0] },
            3 => Fault::Isolate { places: &[0, 1] },
            4 => Fault::Blackout { down },
            5 => Fault::Tear { id: None, syncs: random.below(3) },
            6 => Fault::Crash { id, boundary: Some(random.below(30)), down },
            _ => Fault::Partition { side: vec![id.into()], one_way: false },
        };
        self.strike_later([(at, fault), (at + 3 * down, Fault::Mend)]);
    }
}

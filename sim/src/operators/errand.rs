//! The steps by which operators pursue a wish.

use super::Scene;
use super::senders::{Senders, Ticket};
use crate::engine::Simulated;
use crate::fabric::Event;
use crate::node::home::OperatorStanding;
use crate::random::Random;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_protocol::governance::{Closing, Denial, Motion, Operation, Reply, extended};
use conclave_protocol::join::Join;
use conclave_protocol::roster::LearnerStage;
use conclave_protocol::types::{ClientId, ReplicaId};
use std::collections::VecDeque;
use std::fmt;

/// Time for which operators wait for a faulty replica, microseconds.
const FAULTY_WAIT: u64 = 1_000_000;

/// The longest time for which a key sends requests outside its session, microseconds.
const LOAD_TIME: u64 = 50_000;

/// One step of an errand.
#[derive(Debug)]
pub(super) enum ErrandStep {
    /// A key sends a request, and waits for its result.
    Send(ClientId, Vec<u8>),
    /// A key sends a request, and the next step begins at once.
    SendAside(ClientId, Vec<u8>),
    /// A key's old request of this number is sent again.
    Replay(ClientId, usize),
    /// A key sends requests outside its session to the backups only, until it is revoked.
    Stray(ClientId),
    /// An owner proposes a motion with this evidence. The errand ends if that is denied.
    Propose(Box<Motion>, Vec<u8>),
    /// The same for a motion of cluster version 4.
    ProposeExtended(extended::Motion),
    /// The next steps concern the proposal that was set aside, and the present one is set aside.
    SetAside,
    /// The present owner of this replica approves the proposal.
    Approve(u16),
    /// All owners approve the proposal. The errand ends unless it passes.
    Pass,
    /// The proposer withdraws the proposal.
    Withdraw,
    /// The proposer reads the proposal's evidence.
    ReadEvidence,
    /// The operator of a spare replica loads the newest members file and starts it.
    Start(u16),
    /// The operator of a replica names an owner, and waits until the ledger has the notice.
    NameOwner(u16, u64, Box<Signed<Join>>),
    /// Waits until this learner is ready.
    Ready(u16),
    /// Waits until no change is pending.
    Settle,
    /// The same, while an owner sends requests of so many bytes outside its session.
    SettleUnderLoad(usize),
    /// Waits for so many microseconds.
    Pause(u64),
}

/// The state of a step after a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ErrandProgress {
    Waits,
    Done,
    /// The whole errand has ended.
    Over,
}

/// A wish in progress.
pub(super) struct Errand {
    steps: VecDeque<ErrandStep>,
    /// When the first of the steps began, microseconds.
    pub since: u64,
    /// The replica that it removes or replaces.
    pub leaver: Option<u16>,
    /// The voter by which the cluster may shrink, if only for one epoch.
    pub shrinks_by: Option<u16>,
    /// Whether it concerns an application.
    pub is_on_agenda: bool,
    /// The requests that the step waits for.
    tickets: Vec<Ticket>,
    proposal: Digest,
    set_aside: Digest,
}

impl Errand {
    pub(super) fn new(steps: Vec<ErrandStep>, now: u64) -> Self {
        let (steps, tickets, proposal) = (steps.into(), Vec::new(), Digest::ZERO);
        Self {
            steps,
            since: now,
            leaver: None,
            shrinks_by: None,
            is_on_agenda: false,
            tickets,
            proposal,
            set_aside: proposal,
        }
    }

    /// Takes all steps that do not have to wait.
    pub(super) fn advance<E: Simulated>(
        &mut self,
        senders: &mut Senders,
        random: &mut Random,
        scene: &mut Scene<'_, E>,
    ) -> ErrandProgress {
        while self.tickets.iter().all(|ticket| senders.result(*ticket).is_some()) {
            let Some(step) = self.steps.pop_front() else { return ErrandProgress::Over };
            let results = std::mem::take(&mut self.tickets);
            let reply = results.first().and_then(|it| senders.result(*it)).map(Reply::decode);
            if let Some(Some(reply)) = &reply {
                let now = scene.fabric.now;
                scene.fabric.trace.line(now, format_args!("the operators get {reply:?}"));
            }
            match self.take(&step, reply, senders, random, scene) {
                ErrandProgress::Done => self.since = scene.fabric.now,
                ErrandProgress::Over => return ErrandProgress::Over,
                ErrandProgress::Waits => {
                    self.steps.push_front(step);
                    break;
                }
            }
        }
        ErrandProgress::Waits
    }

    /// Takes a turn of a step. `reply` is `Some` if the step's requests have ended, and holds the first one's reply.
    fn take<E: Simulated>(
        &mut self,
        step: &ErrandStep,
        reply: Option<Option<Reply>>,
        senders: &mut Senders,
        random: &mut Random,
        scene: &mut Scene<'_, E>,
    ) -> ErrandProgress {
        let waited = scene.fabric.now - self.since;
        let chronicle = scene.chronicle();
        let governance = &chronicle.governance;
        let open = governance.proposals.iter().find(|it| it.id == self.proposal);
        let approval = || Operation::Approve(self.proposal).encode();
        let (from, operations) = match (step, reply) {
            (
                ErrandStep::Propose(..) | ErrandStep::ProposeExtended(_),
                Some(Some(Reply::Voted { proposal, .. })),
            ) => {
                self.proposal = proposal;
                return ErrandProgress::Done;
            }
            (ErrandStep::Propose(..) | ErrandStep::ProposeExtended(_), Some(_)) => {
                return ErrandProgress::Over;
            }
            (ErrandStep::ProposeExtended(motion), None) => {
                let proposer =
                    owners(scene).into_iter().nth(random.index(chronicle.voters().len()));
                (
                    proposer.into_iter().collect(),
                    extended::Operation::Propose(motion.clone()).encode(),
                )
            }
            (ErrandStep::SetAside, _) => {
                std::mem::swap(&mut self.proposal, &mut self.set_aside);
                return ErrandProgress::Done;
            }
            (
                ErrandStep::Send(..)
                | ErrandStep::Approve(_)
                | ErrandStep::Withdraw
                | ErrandStep::ReadEvidence,
                Some(_),
            ) => {
                return ErrandProgress::Done;
            }
            (ErrandStep::Send(key, operations), None) => (vec![*key], operations.clone()),
            (ErrandStep::Propose(motion, evidence), None) => {
                let mut owners = owners(scene);
                let proposer = owners.drain(..).nth(random.index(chronicle.voters().len()));
                let (motion, evidence) = (Motion::clone(motion), evidence.clone());
                (proposer.into_iter().collect(), Operation::Propose { motion, evidence }.encode())
            }
            (ErrandStep::Approve(id), None) => match governance.owner_of(ReplicaId(*id)) {
                Some(owner) => (vec![owner], approval()),
                None => return ErrandProgress::Done,
            },
            (ErrandStep::Withdraw, None) => match open {
                Some(open) => (vec![open.proposer], Operation::Withdraw(open.id).encode()),
                None => return ErrandProgress::Done,
            },
            (ErrandStep::ReadEvidence, None) => match open {
                Some(open) => (vec![open.proposer], Operation::ShowEvidence(open.id).encode()),
                None => return ErrandProgress::Done,
            },
            // A recovery has written under the prefix since the proposal was made.
            (ErrandStep::Pass, Some(Some(Reply::Denied(Denial::PrefixHasKeys)))) => {
                return ErrandProgress::Over;
            }
            (ErrandStep::Pass, _) => {
                let Some(open) = open else {
                    let closed =
                        governance.closed.iter().find(|it| it.proposal.id == self.proposal);
                    let passed = closed.is_some_and(|it| it.closing == Closing::Passed);
                    return if passed { ErrandProgress::Done } else { ErrandProgress::Over };
                };
                // A proposal that has come to have enough votes by a change passes with its next approval.
                let quorum = scene.faults().of(chronicle.voters().len()).quorum();
                let votes = governance.votes(open, chronicle.voters());
                let has_enough = votes >= governance.votes_needed(open, chronicle.voters(), quorum);
                let mut owners = owners(scene);
                owners.retain(|owner| has_enough || !open.approvals.contains(owner));
                // A deployment may wait for a faulty voter that never gets an owner.
                if owners.is_empty() && votes >= quorum && waited >= FAULTY_WAIT {
                    return ErrandProgress::Over;
                }
                (owners, approval())
            }
            (ErrandStep::SendAside(key, operations), _) => {
                senders.submit(*key, operations.clone());
                return ErrandProgress::Done;
            }
            (ErrandStep::Replay(key, number), _) => {
                senders.replay(*key, *number, scene.fabric);
                return ErrandProgress::Done;
            }
            (ErrandStep::Stray(key), _) => {
                let is_revoked = !chronicle.roster.clients.contains(key);
                senders.stray(*key, 0, scene.leader, scene.fabric);
                return done_if(is_revoked || waited >= LOAD_TIME);
            }
            (ErrandStep::SettleUnderLoad(bytes), _) => {
                let is_settled = governance.pending.is_empty();
                if let Some(owner) = owners(scene).first().filter(|_| waited < LOAD_TIME) {
                    senders.stray(*owner, *bytes, None, scene.fabric);
                }
                return done_if(is_settled);
            }
            (ErrandStep::Start(id), _) => return start(*id, scene),
            (ErrandStep::NameOwner(id, number, owner), _) => {
                return name_owner(*id, (*number, Signed::clone(owner)), waited, scene);
            }
            (ErrandStep::Ready(id), _) => {
                let learner = chronicle.roster.learner(ReplicaId(*id));
                let is_ready = learner.is_none_or(|it| it.stage != LearnerStage::CatchingUp);
                return done_if(is_ready || gives_up(*id, waited, scene));
            }
            (ErrandStep::Settle, _) => return done_if(governance.pending.is_empty()),
            (ErrandStep::Pause(length), _) => return done_if(waited >= *length),
        };
        self.tickets =
            from.into_iter().map(|key| senders.submit(key, operations.clone())).collect();
        ErrandProgress::Waits
    }
}

impl fmt::Display for Errand {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.steps.front() {
            Some(ErrandStep::Ready(id)) => write!(out, "r{id} to be ready"),
            Some(ErrandStep::NameOwner(id, ..)) => write!(out, "the owner notice of r{id}"),
            Some(ErrandStep::Settle | ErrandStep::SettleUnderLoad(_)) => {
                write!(out, "the pending changes to take effect")
            }
            Some(ErrandStep::Pass) => write!(out, "a proposal to pass"),
            Some(_) | None => write!(out, "a request to be executed"),
        }
    }
}

/// The owners of the voters.
fn owners<E: Simulated>(scene: &Scene<'_, E>) -> Vec<ClientId> {
    let chronicle = scene.chronicle();
    chronicle.voters().iter().filter_map(|it| chronicle.governance.owner_of(it.id)).collect()
}

fn start<E: Simulated>(id: u16, scene: &mut Scene<'_, E>) -> ErrandProgress {
    let members = scene.chronicle().roster.replicas();
    let home = &mut scene.nodes[usize::from(id)].home;
    (home.standing, home.members) = (OperatorStanding::Serving, members);
    scene.fabric.schedule(0, Event::Start { id });
    ErrandProgress::Done
}

fn name_owner<E: Simulated>(
    id: u16,
    owner: (u64, Signed<Join>),
    waited: u64,
    scene: &mut Scene<'_, E>,
) -> ErrandProgress {
    let number = owner.0;
    scene.nodes[usize::from(id)].name_owner(scene.fabric, owner);
    let noted = scene.chronicle().roster.owner_notices.get(&ReplicaId(id));
    done_if(noted.is_none_or(|noted| *noted >= number) || gives_up(id, waited, scene))
}

/// Whether operators stop waiting for this replica, because it may never do its part.
fn gives_up<E: Simulated>(id: u16, waited: u64, scene: &Scene<'_, E>) -> bool {
    let node = &scene.nodes[usize::from(id)];
    (node.traitor.is_some() || node.lost.is_some()) && waited >= FAULTY_WAIT
}

fn done_if(is_done: bool) -> ErrandProgress {
    if is_done { ErrandProgress::Done } else { ErrandProgress::Waits }
}

//! How the candidate of a relative becomes the leader.
//!
//! A replica that has lost contact with its leader *polls* the others, as its [`LeaderChange`] prescribes, until the poll yields
//! a candidate and a term. The candidate *claims* the term, and each replica *promises* it to one candidate, whatever their logs.
//! The candidate [pulls](super::pulling) the best log, and leads once its own log ends at or above those of a majority that has
//! promised. That is the condition on which Raft elects, so Raft's proof of safety holds as it is.

use super::super::Raft;
use super::super::election::Manner;
use super::super::message::Position;
use super::message::{Message, Succession};
use crate::engine::{After, Effect, To};
use crate::raft::Role;
use conclave_crypto::{mistake, reached};
use conclave_protocol::protocols::Relative;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::{ReplicaId, Term};
use std::collections::BTreeMap;

/// A candidate that cannot get the best log waits this many election timeouts before it stands again.
const SITS_OUT_TIMEOUTS: u64 = 4;

/// The part in which the relatives differ: who stands, and for which term.
pub(super) trait LeaderChange: Send {
    /// The settings of the core.
    fn manner(&self) -> Manner;

    /// Begins a poll: the election timeout has passed without a leader.
    fn on_timeout(&mut self, replica: &mut Takeover<'_>);

    /// Resends messages that may have been lost, while there is no leader.
    fn repeat(&mut self, replica: &mut Takeover<'_>);

    /// Sees each message before the takeover does, unless this replica withholds its votes.
    fn on_message(&mut self, replica: &mut Takeover<'_>, from: ReplicaId, message: &Succession);

    /// The term in which this replica succeeds a leader that has named it.
    fn next_term(&self, raft: &Raft) -> Term {
        raft.term.next()
    }
}

/// The state of a takeover that outlasts a step.
pub(super) struct TakeoverState {
    pub(super) relative: Relative,
    /// The term in which this replica polls.
    polls_in: Option<Term>,
    /// Holds while the core's role is [`Role::Claimant`].
    pub(super) candidacy: Candidacy,
    /// This replica does not stand before then.
    sits_out_until_ms: u64,
}

/// The state of a candidate in its term.
#[derive(Default)]
pub(super) struct Candidacy {
    /// The term whose leader has named this replica as its successor.
    named_in: Option<Term>,
    /// The other replicas that have promised, each with the end of its log.
    promises: BTreeMap<ReplicaId, Position>,
    /// The longest election timeout among them.
    longest_timeout_ms: u64,
    /// The pull that awaits its answer.
    pub(super) pull: Option<Pull>,
}

/// A candidate's request for another replica's entries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Pull {
    pub(super) source: ReplicaId,
    pub(super) after: Position,
}

impl TakeoverState {
    pub(super) fn new(relative: Relative) -> Self {
        Self { relative, polls_in: None, candidacy: Candidacy::default(), sits_out_until_ms: 0 }
    }

    /// Whether the replica polls. It stops when it hears a leader, promises, stands or learns of a later term.
    pub(super) fn polls(&self, raft: &Raft) -> bool {
        self.polls_in == Some(raft.term)
    }
}

/// A replica of a relative during one step.
pub(super) struct Takeover<'a> {
    pub(super) raft: &'a mut Raft,
    pub(super) state: &'a mut TakeoverState,
    sends: &'a mut Vec<Effect<Message>>,
}

impl<'a> Takeover<'a> {
    pub(super) fn new(
        raft: &'a mut Raft,
        state: &'a mut TakeoverState,
        sends: &'a mut Vec<Effect<Message>>,
    ) -> Self {
        Self { raft, state, sends }
    }

    /// Sends a message once the current term and vote are durable.
    pub(super) fn send(&mut self, to: To, message: Succession) {
        if !self.raft.peers.others.is_empty() {
            let after = After::Persists(self.raft.rests_on(0));
            self.sends.push(Effect::Send { to, message: Message::Succession(message), after });
        }
    }

    pub(super) fn polls(&self) -> bool {
        self.state.polls(self.raft)
    }

    pub(super) fn is_candidate(&self) -> bool {
        matches!(self.raft.role, Role::Claimant)
    }

    /// Whether this replica may be the candidate. One that may not still polls and promises: a learner may be a voter by
    /// the others' logs.
    pub(super) fn may_stand(&self) -> bool {
        self.raft.may_lead() && self.raft.now_ms >= self.state.sits_out_until_ms
    }

    /// Whether these replicas include a majority of the voters.
    pub(super) fn is_majority<'i>(&self, ids: impl IntoIterator<Item = &'i ReplicaId>) -> bool {
        ids.into_iter().filter(|id| self.raft.counts(**id)).count() >= self.raft.majority()
    }

    /// Whether this replica keeps out of polls and promises, as the lease of its leader needs.
    fn withholds_votes(&self) -> bool {
        let is_learner = !self.raft.is_voter(self.raft.id);
        (self.raft.withholds_votes() && !mistake!("takeover-while-a-leader-is-heard"))
            || (is_learner && mistake!("takeover-without-learners"))
    }

    /// Follows up on any input: it may have brought a leader, other voters, or the end of a timeout.
    pub(super) fn after_input(&mut self, change: &mut dyn LeaderChange, is_tick: bool) {
        if self.raft.halted {
            return;
        }
        let (now_ms, is_following) = (self.raft.now_ms, !self.raft.is_leader());
        if is_tick && is_following && now_ms >= self.raft.election_due_ms {
            self.on_timeout(change);
        } else if is_tick && self.raft.leader.is_none() && now_ms >= self.raft.ask_again_ms {
            self.raft.ask_again_ms = now_ms + self.raft.heartbeat_ms();
            change.repeat(self);
            self.claim();
            self.pull_again();
        }
        self.advance();
        if self.raft.leader.is_some() {
            (self.state.polls_in, self.state.sits_out_until_ms) = (None, 0);
        }
    }

    fn on_timeout(&mut self, change: &mut dyn LeaderChange) {
        if self.withholds_votes() {
            return;
        }
        if self.is_candidate() && self.state.candidacy.pull.is_some() {
            self.give_up();
        }
        let leader = self.raft.leader.take();
        self.raft.false_alarms.suspect(leader);
        self.raft.become_follower();
        self.restart_timers();
        self.state.polls_in = Some(self.raft.term);
        change.on_timeout(self);
    }

    fn restart_timers(&mut self) {
        self.raft.restart_election_timer();
        self.raft.ask_again_ms = self.raft.now_ms + self.raft.heartbeat_ms();
    }

    pub(super) fn on_message(
        &mut self,
        change: &mut dyn LeaderChange,
        from: ReplicaId,
        message: Succession,
    ) {
        self.raft.false_alarms.on_message(from, self.raft.now_ms);
        if !self.withholds_votes() {
            change.on_message(self, from, &message);
        }
        match message {
            Succession::Claim { term, named_in, .. } => self.on_claim(from, term, named_in),
            Succession::Promise { term, last, timeout_ms, .. } => {
                self.on_promise(from, term, last, timeout_ms);
            }
            Succession::Pull { term, after } => self.on_pull(from, term, after),
            Succession::Pulled { after, append } => self.on_pulled(from, after, append),
            Succession::Dropped { term, after } => self.on_dropped(from, term, after),
            Succession::Poll { .. }
            | Succession::Polled { .. }
            | Succession::StartViewChange { .. }
            | Succession::Notification { .. } => {}
        }
    }

    /// A successor that the leader names needs no poll, and need not be the next in line.
    pub(super) fn on_timeout_now(
        &mut self,
        change: &dyn LeaderChange,
        from: ReplicaId,
        term: Term,
    ) {
        if self.raft.accepts_transfer(from, term) && self.stand(change.next_term(self.raft)) {
            reached!("a named successor claims a term");
            self.state.candidacy.named_in = Some(term);
            if mistake!("takeover-successor-unmarked") {
                self.state.candidacy.named_in = None;
            }
            self.claim();
        }
    }

    /// Makes this replica the candidate of a term in which it has not voted, and returns whether it may be. It stands in
    /// the step that journals its vote and in no other, or it might lead the term again after a crash.
    pub(super) fn stand(&mut self, term: Term) -> bool {
        let Raft { id, term: current, vote, leader, .. } = *self.raft;
        let is_open = vote.is_none() || (vote == Some(id) && mistake!("takeover-stands-again"));
        let is_new = term > current || (term == current && is_open && leader.is_none());
        if !is_new || !self.may_stand() || self.is_candidate() && term == current {
            return false;
        }
        self.raft.elections += 1;
        self.vote_for(id, term);
        self.raft.role = Role::Claimant;
        self.state.candidacy = Candidacy::default();
        true
    }

    /// Asks for promises, if this replica is the candidate. Those that have promised answer again: their logs may have changed.
    pub(super) fn claim(&mut self) {
        if self.is_candidate() {
            let (of, named_in) = (self.state.relative, self.state.candidacy.named_in);
            self.send(To::Others, Succession::Claim { of, term: self.raft.term, named_in });
        }
    }

    fn on_claim(&mut self, from: ReplicaId, term: Term, named_in: Option<Term>) {
        // A leader that names a successor gives up its own lease. It cannot give up that of a later leader, whose ballot may
        // be below the successor's.
        let is_released = |named_in| {
            self.raft.term <= named_in || mistake!("paxos-successor-overrides-any-leader")
        };
        let is_repeated = (self.raft.term, self.raft.vote) == (term, Some(from));
        let may_promise =
            is_repeated || named_in.is_some_and(is_released) || !self.withholds_votes();
        if !self.raft.refuses_earlier_term(from, term) && may_promise {
            self.promise(from, term);
        }
    }

    /// Promises a term, which is no earlier than the current one, unless it is promised to another candidate.
    pub(super) fn promise(&mut self, candidate: ReplicaId, term: Term) {
        let is_taken = term == self.raft.term && self.raft.vote.is_some_and(|it| it != candidate);
        if !is_taken {
            self.vote_for(candidate, term);
        } else if !mistake!("takeover-two-promises") {
            return;
        }
        self.send_promise(candidate);
    }

    pub(super) fn send_promise(&mut self, candidate: ReplicaId) {
        let (of, term, last) = (self.state.relative, self.raft.term, self.raft.log.last());
        let timeout_ms = self.raft.backed_off_timeout_ms();
        self.send(To::One(candidate), Succession::Promise { of, term, last, timeout_ms });
    }

    fn vote_for(&mut self, candidate: ReplicaId, term: Term) {
        if (self.raft.term, self.raft.vote) != (term, Some(candidate)) {
            self.raft.enter_term(term, Some(candidate));
            self.raft.become_follower();
        }
        self.state.polls_in = None;
        self.restart_timers();
    }

    fn on_promise(&mut self, from: ReplicaId, term: Term, last: Position, timeout_ms: u64) {
        if self.is_candidate() && term == self.raft.term {
            let candidacy = &mut self.state.candidacy;
            candidacy.promises.insert(from, last);
            candidacy.longest_timeout_ms = candidacy.longest_timeout_ms.max(timeout_ms);
        }
    }

    /// Lets the candidate lead, pull, give up, or wait for more promises.
    fn advance(&mut self) {
        if !self.is_candidate() {
            return;
        }
        let own = self.raft.log.last();
        // Only a term's leader makes entries of it.
        let has_leader = own.term >= self.raft.term && !mistake!("takeover-stands-again");
        if has_leader || !self.raft.may_lead() {
            return self.raft.become_follower();
        }
        let voters = self.raft.electorate();
        let promises = &self.state.candidacy.promises;
        let ends = || voters.iter().filter_map(|voter| Some((*promises.get(&voter.id)?, voter.id)));
        let others_needed = Faults::Crash.of(voters.len()).quorum() - 1;
        let is_covered = |last| last <= own || mistake!("takeover-leads-before-it-pulls");
        if ends().filter(|(last, _)| is_covered(*last)).count() >= others_needed {
            self.raft.lead();
        } else if let Some((_, best)) = ends().max().filter(|_| ends().count() >= others_needed) {
            self.pull_from(best);
        }
    }

    /// Ends a candidacy that cannot get the best log, or not in time. Each promise restarts its sender's timer, so the
    /// replica sits out until those timers have expired. Otherwise it might outbid the only one that can lead, for ever.
    pub(super) fn give_up(&mut self) {
        if mistake!("takeover-never-given-up") {
            return;
        }
        self.raft.become_follower();
        let own_ms = self.raft.backed_off_timeout_ms();
        let timeout_ms = own_ms.max(self.state.candidacy.longest_timeout_ms);
        if timeout_ms > own_ms {
            reached!("a candidate sits out a longer timeout than its own");
        }
        let pause_ms = timeout_ms.saturating_mul(SITS_OUT_TIMEOUTS);
        self.state.sits_out_until_ms = self.raft.now_ms.saturating_add(pause_ms);
    }
}

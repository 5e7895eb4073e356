//! Reads that are not ordered: which replicas are asked, and when an answer is believed.
//!
//! A linearizable read goes to the leader, and a stale one to any replica. A read changes nothing, so if no answer
//! comes, the driver simply asks another replica. Where replicas may lie, a stale read goes to all of them, and a
//! linearizable one is a [quorum read](super::quorum_reads).

use conclave_consensus::clients::client::client_session::ResendInterval;
use conclave_consensus::clients::client::page_reader;
use conclave_consensus::clients::frames::read_wire::{self, Answer, Consistency, Question};
use conclave_consensus::common::outcome::{Found, State};
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::common::wire::FRAME_BYTES_MAX;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tracing::warn;

use super::Driver;
use super::replicas::Replica;
use crate::error::ClientError;

/// Reads under way; more wait in the channel of commands.
pub(super) const READS_MAX: usize = 1024;

/// The wait before a read is sent again, if the replicas could not answer it or gave different answers.
const RETRY: Duration = Duration::from_millis(20);

/// One read, with the channel to the caller that waits for it.
#[derive(Debug)]
pub(crate) struct Read {
    pub(crate) consistency: Consistency,
    pub(crate) operations: Vec<u8>,
    pub(crate) called: Instant,
    pub(crate) deadline: Instant,
    pub(crate) reply: ReadReply,
}

/// Gets `None` if the read has to be ordered: too few replicas answer reads, as those of the first release do not, no
/// quorum agrees, or this client cannot connect to the leader.
pub(crate) type ReadReply = oneshot::Sender<Result<Option<State>, ClientError>>;

/// A read that was sent to replicas, or waits for a connection to one.
struct Asked {
    read: Read,
    /// The replicas that were asked.
    of: BTreeSet<ReplicaId>,
    answers: BTreeMap<ReplicaId, State>,
    /// When the replicas were asked for the first time since one of them last reacted.
    since: Instant,
    /// How often the read was sent again since then.
    resends: u32,
    /// The time at which the read is sent again or, at its deadline, given up.
    due: Instant,
}

/// The reads under way.
pub(super) struct Reads {
    asked: BTreeMap<u64, Asked>,
    due: BTreeSet<(Instant, u64)>,
    /// The leader, as far as the last answer to a read showed it.
    leader: Option<ReplicaId>,
    /// The leader that other replicas name although this client has no connection to it, and since when they do.
    unreachable_leader: Option<(ReplicaId, Instant)>,
    interval: ResendInterval,
    /// A counter that makes the replicas take turns at reads that are not sent to a known leader.
    turn: usize,
}

impl Reads {
    pub(super) fn new(view_change_timeout_ms: u64) -> Self {
        Self {
            asked: BTreeMap::new(),
            due: BTreeSet::new(),
            leader: None,
            unreachable_leader: None,
            interval: ResendInterval::new(view_change_timeout_ms),
            turn: 0,
        }
    }

    pub(super) fn set_timeout(&mut self, view_change_timeout_ms: u64) {
        self.interval = ResendInterval::new(view_change_timeout_ms);
    }

    pub(super) fn len(&self) -> usize {
        self.asked.len()
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| *due)
    }

    fn set_due(&mut self, token: u64, due: Instant) {
        let Some(asked) = self.asked.get_mut(&token) else { return };
        let due = due.min(asked.read.deadline);
        self.due.remove(&(asked.due, token));
        self.due.insert((due, token));
        asked.due = due;
    }

    fn end(&mut self, token: u64) -> Option<Read> {
        let asked = self.asked.remove(&token)?;
        self.due.remove(&(asked.due, token));
        Some(asked.read)
    }
}

/// The answer that `needed` replicas gave, with the greatest height and time that `needed` of them had reached.
///
/// At least one of those replicas is correct, but nobody knows which, so the height that a single one names may be a
/// lie. The height returned here is one that a correct replica had reached when it gave the answer. A lying replica can
/// therefore make an answer look older than it is, but never newer.
fn believed<'a>(states: impl Iterator<Item = &'a State> + Clone, needed: usize) -> Option<State> {
    let equal = |one: &State| states.clone().filter(|it| it.answer == one.answer).count() >= needed;
    let answer = &states.clone().find(|one| equal(one))?.answer;
    let (mut heights, mut times): (Vec<_>, Vec<_>) = states
        .filter(|it| it.answer == *answer)
        .map(|it| (Reverse(it.height), Reverse(it.timestamp)))
        .unzip();
    heights.sort_unstable();
    times.sort_unstable();
    let (Reverse(height), Reverse(timestamp)) =
        (*heights.get(needed - 1)?, *times.get(needed - 1)?);
    Some(State { height, timestamp, answer: answer.clone() })
}

impl Driver {
    /// The leader, as far as replies have shown it.
    pub(super) fn leader(&self) -> Option<ReplicaId> {
        self.reads.leader.or_else(|| self.session.as_ref()?.primary())
    }

    pub(super) fn read(&mut self, read: Read) {
        if self.faults.replicas_may_lie() && read.consistency != Consistency::Stale {
            return self.read_from_quorum(read);
        }
        let token = self.next_token;
        self.next_token += 1;
        let (of, answers, due) = (BTreeSet::new(), BTreeMap::new(), read.deadline);
        self.reads.due.insert((due, token));
        let asked = Asked { read, of, answers, since: Instant::now(), resends: 0, due };
        self.reads.asked.insert(token, asked);
        self.ask(token);
    }

    /// Sends a read to the replicas that may answer it. If none is connected, the read waits for the next connection.
    fn ask(&mut self, token: u64) {
        let to = self.whom_to_ask(token);
        let Some(asked) = self.reads.asked.get_mut(&token) else { return };
        let Read { consistency, operations, .. } = &asked.read;
        // A replica that does not know leases is asked for a linearizable read, which promises more.
        let knows = |id: &ReplicaId| self.replicas.get(id).is_some_and(|it| it.has_leases);
        let known = *consistency != Consistency::Lease || to.iter().all(knows);
        let consistency = if known { *consistency } else { Consistency::Linearizable };
        let operations = operations.clone();
        let frame = read_wire::encode(&Question { token, consistency, operations });
        asked.answers.clear();
        asked.of.clone_from(&to);
        let now = Instant::now();
        if asked.resends == 0 {
            asked.since = now;
        }
        let patience = self.reads.interval.after_ms(asked.resends);
        self.reads.set_due(token, now + Duration::from_millis(patience));
        to.into_iter().for_each(|id| self.queue(id, &frame));
    }

    fn whom_to_ask(&mut self, token: u64) -> BTreeSet<ReplicaId> {
        let there = self.replicas.iter().filter(|(_, replica)| replica.can_be_read());
        let there: Vec<ReplicaId> = there.map(|(id, _)| *id).collect();
        let Some(asked) = self.reads.asked.get(&token) else { return BTreeSet::new() };
        if self.needed > 1 || there.is_empty() {
            return there.into_iter().collect();
        }
        let leads = asked.read.consistency != Consistency::Stale;
        let leader = self.leader();
        // If this leader was asked before, it did not answer, and another replica is asked.
        let leader = leader.filter(|id| leads && there.contains(id) && !asked.of.contains(id));
        let one = leader.unwrap_or_else(|| {
            self.reads.turn = self.reads.turn.wrapping_add(1);
            there[self.reads.turn % there.len()]
        });
        BTreeSet::from([one])
    }

    pub(super) fn on_read_answer(&mut self, id: ReplicaId, frame: &[u8]) {
        let Answer { token, found } = match read_wire::decode(frame, FRAME_BYTES_MAX) {
            Ok(answer) => answer,
            Err(error) => {
                warn!(replica = id.0, %error, "sent a frame that cannot be decoded");
                return self.reset(id);
            }
        };
        if page_reader::TOKENS.contains(&token) {
            return self.page_reader.on_answer(id, Answer { token, found }, self.now_ms());
        }
        if self.surveys.contains_key(&(id, token)) {
            return self.on_survey_reply(id, token, found);
        }
        let Some(asked) = self.reads.asked.get_mut(&token) else {
            // The answer belongs to a quorum read, or to a read that has ended.
            return self.quorum_reader.on_answer(id, Answer { token, found }, self.now_ms());
        };
        // Where no replica lies, a state is as good if it comes from a replica that was asked before the present one.
        let is_proof = self.needed == 1 && matches!(found, Found::State(_));
        if !is_proof && !asked.of.contains(&id) {
            return;
        }
        match found {
            Found::State(state) => {
                if asked.read.consistency != Consistency::Stale {
                    self.reads.leader = Some(id);
                    self.reads.unreachable_leader = None;
                }
                asked.answers.insert(id, state);
                self.believe(token);
            }
            Found::Elsewhere { leader } if self.needed == 1 => {
                asked.of.clear();
                self.on_elsewhere(token, leader);
            }
            Found::NotReadOnly if self.needed == 1 => {
                let answer = "a read that changes something".to_owned();
                let read = self.reads.end(token);
                // A caller that gave up has dropped its end.
                let _ = read.map(|read| read.reply.send(Err(ClientError::unreadable(answer))));
            }
            // One replica alone cannot end a read: it may lie.
            Found::Elsewhere { .. } | Found::NotReadOnly => {
                asked.of.remove(&id);
                asked.answers.remove(&id);
                self.believe(token);
            }
        }
    }

    /// Sends a read on to the leader that a replica names. If this client cannot connect to that leader, the read has
    /// to be ordered, because replicas forward only requests that are ordered.
    fn on_elsewhere(&mut self, token: u64, leader: Option<ReplicaId>) {
        let now = Instant::now();
        let there = |id| self.replicas.get(&id).is_some_and(Replica::can_be_read);
        self.reads.leader = leader.filter(|leader| there(*leader));
        if self.reads.leader.is_some() {
            self.reads.unreachable_leader = None;
            return self.reads.set_due(token, now);
        }
        let before = self.reads.unreachable_leader.filter(|(id, _)| Some(*id) == leader);
        self.reads.unreachable_leader = before.or_else(|| Some((leader?, now)));
        // A leader that crashed is named until another one is elected.
        let patience = Duration::from_millis(self.view_change_timeout_ms / 2);
        if before.is_some_and(|(_, since)| now.saturating_duration_since(since) >= patience) {
            let read = self.reads.end(token);
            // A caller that gave up has dropped its end.
            let _ = read.map(|read| read.reply.send(Ok(None)));
        } else {
            self.reads.set_due(token, now + RETRY);
        }
    }

    /// Answers a read as soon as enough replicas found the same.
    fn believe(&mut self, token: u64) {
        let Some(asked) = self.reads.asked.get(&token) else { return };
        if let Some(state) = believed(asked.answers.values(), self.needed) {
            let took = asked.since.elapsed().as_millis();
            let took_ms = u64::try_from(took).unwrap_or(u64::MAX);
            self.reads.interval.measured(took_ms, asked.resends > 0);
            let Some(read) = self.reads.end(token) else { return };
            if read.consistency != Consistency::Stale {
                self.proven.read(state.height);
            }
            // A caller that gave up has dropped its end.
            let _ = read.reply.send(Ok(Some(state)));
        } else if asked.answers.len() == asked.of.len() {
            // The replicas answered from different heights, and a write between those heights changed the result.
            self.reads.set_due(token, Instant::now() + RETRY);
        }
    }

    /// Sends reads again after a connection has changed. If `of` is a replica, it was disconnected, and the reads that
    /// it alone was asked go to another one. If `of` is `None`, a replica was connected, and the reads that were sent
    /// to too few replicas are sent anew.
    pub(super) fn ask_again(&mut self, of: Option<ReplicaId>) {
        if self.reads.leader == of {
            self.reads.leader = None;
        }
        let waits = |asked: &Asked| match of {
            Some(gone) => asked.of.contains(&gone) && self.needed == 1,
            None => asked.of.len() < self.needed,
        };
        let waiting = self.reads.asked.iter().filter(|(_, asked)| waits(asked));
        for token in waiting.map(|(token, _)| *token).collect::<Vec<_>>() {
            self.ask(token);
        }
    }

    /// Sends all reads again after the members have changed. Answers of former members must not count among those of
    /// the present ones.
    pub(super) fn recount_reads(&mut self) {
        (self.reads.leader, self.reads.unreachable_leader) = (None, None);
        for token in self.reads.asked.keys().copied().collect::<Vec<_>>() {
            self.ask(token);
        }
    }

    pub(super) fn reads_on_time(&mut self, now: Instant) {
        while let Some((due, token)) = self.reads.due.first().copied()
            && due <= now
        {
            let late = self.reads.asked.get(&token).is_none_or(|it| it.read.deadline <= now);
            if !late && self.too_few_answer_reads() {
                let read = self.reads.end(token);
                let _ = read.map(|read| read.reply.send(Ok(None)));
            } else if !late {
                self.ask_in_time(token, now);
            } else if let Some(read) = self.reads.end(token) {
                let error = self.unreachable(read.called, false);
                let _ = read.reply.send(Err(error));
            }
        }
    }

    /// Sends a read again that is due, or puts that off for a while if the connections that its answers come over carry
    /// long transfers: another answer would only queue behind the first one. While other reads are under way it is not
    /// put off for ever, because the transfers may be answers to those, and the answer to this one may be lost.
    fn ask_in_time(&mut self, token: u64, now: Instant) {
        let is_alone = self.reads.asked.len() == 1;
        let Some(asked) = self.reads.asked.get_mut(&token) else { return };
        if asked.answers.len() < asked.of.len() {
            let transfer = |id| self.replicas.get(id)?.link.long_transfer_at();
            let mut transfers: Vec<Instant> = asked.of.iter().filter_map(transfer).collect();
            transfers.sort_unstable_by_key(|at| Reverse(*at));
            let patience = Duration::from_millis(self.reads.interval.after_ms(asked.resends));
            let latest =
                asked.since + Duration::from_millis(self.reads.interval.during_transfers_ms());
            let answered_by = transfers.get(self.needed - 1).map(|at| *at + patience);
            let answered_by = answered_by.map(|at| if is_alone { at } else { at.min(latest) });
            if let Some(later) = answered_by.filter(|later| *later > now) {
                return self.reads.set_due(token, later);
            }
            asked.resends += 1;
        }
        self.ask(token);
    }

    /// Whether enough replicas are connected for a proven answer, but too few of them answer reads.
    fn too_few_answer_reads(&self) -> bool {
        let answer = self.replicas.values().filter(|replica| replica.can_be_read()).count();
        let connected = self.replicas.values().filter(|replica| replica.connected).count();
        self.needed > 1 && answer < self.needed && connected >= self.needed
    }

    /// Answers all reads with an error, because no replica will answer them. Quorum reads get it when they are ordered.
    pub(super) fn fail_reads(&mut self, error: impl Fn() -> ClientError) {
        self.quorum_reader.give_up_all();
        self.reads.due.clear();
        for (_, asked) in std::mem::take(&mut self.reads.asked) {
            let _ = asked.read.reply.send(Err(error()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_config::home::client_config::ClientHome;
    use conclave_config::testnet::{TestnetOptions, testnet};
    use conclave_config::{ConfigError, Protocol};
    use conclave_consensus::common::types::{Sequence, Timestamp};

    const LEADER: ReplicaId = ReplicaId(0);
    const FOLLOWER: ReplicaId = ReplicaId(1);

    /// A client of three replicas that run Raft, as if `connected` were connected. None of them answers, because all of
    /// them are this socket.
    fn driver(connected: &[ReplicaId], replicas: &std::net::UdpSocket) -> Driver {
        let directory = tempfile::tempdir().unwrap();
        let options = TestnetOptions {
            replicas: 3,
            protocol: Protocol::Raft,
            ..TestnetOptions::new(directory.path().join("testnet"))
        };
        let testnet = testnet::<ConfigError>(&options, |_| Ok(())).unwrap();
        let mut home = ClientHome::load(&testnet.clients[0]).unwrap();
        let address = replicas.local_addr().unwrap().to_string();
        for member in &home.genesis.membership.members {
            home.config.addresses.insert(member.id, address.parse().unwrap());
        }
        let mut driver = Driver::new(home, false, None).unwrap();
        for id in connected {
            let replica = driver.replicas.get_mut(id).unwrap();
            (replica.connected, replica.answers_reads) = (true, true);
        }
        driver
    }

    type Reply = oneshot::Receiver<Result<Option<State>, ClientError>>;

    fn ask(driver: &mut Driver) -> (u64, Reply) {
        let (reply, answer) = oneshot::channel();
        let called = Instant::now();
        let deadline = called + Duration::from_secs(3600);
        let (consistency, operations) = (Consistency::Linearizable, Vec::new());
        let token = driver.next_token;
        driver.read(Read { consistency, operations, called, deadline, reply });
        (token, answer)
    }

    #[tokio::test]
    async fn a_read_is_not_repeated_while_its_answer_arrives_slowly_and_more_rarely_each_time() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut driver = driver(&[LEADER], &socket);
        let (token, _answer) = ask(&mut driver);
        let mut now = driver.reads.next_due().unwrap();
        driver.replicas[&LEADER].link.carry_long_transfer_at(Instant::now());
        driver.reads_on_time(now);
        assert_eq!(driver.reads.asked[&token].resends, 0);
        let mut waits = Vec::new();
        for resends in 1..=3 {
            now = driver.reads.next_due().unwrap().max(now);
            let asked_at = Instant::now();
            driver.reads_on_time(now);
            assert_eq!(driver.reads.asked[&token].resends, resends);
            waits.push(driver.reads.next_due().unwrap() - asked_at);
        }
        assert!(waits[1] > waits[0].mul_f64(1.5) && waits[2] > waits[1].mul_f64(1.5), "{waits:?}");
    }

    #[tokio::test]
    async fn a_read_whose_answer_is_lost_is_repeated_although_answers_to_others_arrive() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut driver = driver(&[LEADER], &socket);
        let (token, _answer) = ask(&mut driver);
        let limit = Duration::from_millis(driver.reads.interval.during_transfers_ms());
        let latest = driver.reads.asked[&token].since + limit;
        let mut now = latest;
        while now <= latest + limit {
            now = driver.reads.next_due().unwrap();
            driver.replicas[&LEADER].link.carry_long_transfer_at(now);
            driver.reads_on_time(now);
            assert_eq!(driver.reads.asked[&token].resends, 0, "only its own answer can arrive");
        }
        let (token, _other_answer) = ask(&mut driver);
        let latest = driver.reads.asked[&token].since + limit;
        while driver.reads.asked[&token].resends == 0 {
            let now = driver.reads.next_due().unwrap();
            assert!(now <= latest);
            driver.replicas[&LEADER].link.carry_long_transfer_at(now);
            driver.reads_on_time(now);
        }
    }

    #[tokio::test]
    async fn an_answer_counts_although_another_replica_was_asked_since() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut driver = driver(&[LEADER, FOLLOWER], &socket);
        let (token, mut answer) = ask(&mut driver);
        let asked = driver.reads.asked[&token].of.clone();
        driver.reads_on_time(driver.reads.next_due().unwrap());
        let first = *asked.first().unwrap();
        assert!(!driver.reads.asked[&token].of.contains(&first));
        let state = State { height: Sequence(1), timestamp: Timestamp(1), answer: vec![7] };
        let found = Found::State(state.clone());
        driver.on_read_answer(first, &read_wire::encode(&Answer { token, found }));
        assert_eq!(answer.try_recv().unwrap().unwrap(), Some(state));
    }

    #[tokio::test]
    async fn a_read_is_ordered_if_the_client_cannot_connect_to_the_leader() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut driver = driver(&[FOLLOWER], &socket);
        let (token, mut answer) = ask(&mut driver);
        let found = Found::Elsewhere { leader: Some(LEADER) };
        let elsewhere = read_wire::encode(&Answer { token, found });
        driver.on_read_answer(FOLLOWER, &elsewhere);
        assert!(answer.try_recv().is_err(), "the client may connect to it soon");
        let (id, since) = driver.reads.unreachable_leader.unwrap();
        assert_eq!(id, LEADER);
        driver.reads.unreachable_leader = Some((id, since - Duration::from_secs(1)));
        driver.reads_on_time(driver.reads.next_due().unwrap());
        driver.on_read_answer(FOLLOWER, &elsewhere);
        assert!(matches!(answer.try_recv(), Ok(Ok(None))));
    }

    #[test]
    fn no_liar_makes_a_stale_answer_look_newer_than_a_correct_replica_found_it() {
        let state = |(answer, height, time): (u8, u64, u64)| State {
            height: Sequence(height),
            timestamp: Timestamp(time),
            answer: vec![answer],
        };
        let believed = |found: &[(u8, u64, u64)]| {
            let states: Vec<State> = found.iter().copied().map(state).collect();
            believed(states.iter(), 2)
        };
        assert_eq!(believed(&[(1, 500, 50), (2, 501, 51)]), None);
        assert_eq!(believed(&[(1, 500, 50), (1, u64::MAX, 9)]), Some(state((1, 500, 9))));
        // The state with the lower height has the later time: height and time are chosen independently.
        assert_eq!(believed(&[(1, 500, 50), (1, 499, u64::MAX)]), Some(state((1, 499, 50))));
        // Of three equal answers, the second greatest height counts rather than the lowest.
        let found = [(1, 500, 50), (2, 9, 9), (1, 0, 0), (1, 501, 51)];
        assert_eq!(believed(&found), Some(state((1, 500, 50))));
    }
}

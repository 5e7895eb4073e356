//! A reader against scripted replicas.

use super::*;
use conclave_protocol::fixture;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::{Sequence, Timestamp};

const TIMEOUT_MS: u64 = 1000;
const DEADLINE_MS: u64 = 3_600_000;

/// The token of a client's first read.
const FIRST: u64 = TOKENS.start;

struct Client {
    reader: DirectReader<()>,
    now_ms: u64,
    /// The reads that have ended.
    ended: Vec<DirectEvent<()>>,
}

fn voters(ids: Range<usize>, faults: Faults) -> Arc<MemberKeys> {
    let members = fixture::genesis().membership.members[ids].to_vec();
    Arc::new(MemberKeys::new(members, faults).unwrap())
}

fn state(result: u8) -> State {
    State { height: Sequence(1), timestamp: Timestamp(1), answer: vec![result] }
}

fn elsewhere(leader: Option<u16>) -> ReadOutcome {
    ReadOutcome::Elsewhere { leader: leader.map(ReplicaId) }
}

impl Client {
    /// A client of four voters.
    fn new(faults: Faults, connected: &[u16]) -> Self {
        let mut reader = DirectReader::new(voters(0..4, faults), TIMEOUT_MS);
        connected.iter().for_each(|id| reader.set_connection(ReplicaId(*id), true));
        Self { reader, now_ms: 0, ended: Vec::new() }
    }

    /// Returns the replicas that are asked, as do the other steps.
    fn read(&mut self, consistency: Consistency) -> Vec<u16> {
        self.reader.read((), vec![1], consistency, DEADLINE_MS);
        self.flush()
    }

    fn reply(&mut self, from: u16, token: u64, found: ReadOutcome) -> Vec<u16> {
        self.reader.on_answer(ReplicaId(from), ReadAnswer { token, found }, self.now_ms);
        self.flush()
    }

    /// Lets time pass until the reader has something to do. Meanwhile replica 0 may send a long transfer.
    fn wait(&mut self, transfers: bool) -> Vec<u16> {
        self.now_ms = self.reader.next_tick_ms().unwrap();
        if transfers {
            self.reader.on_long_transfer(ReplicaId(0), self.now_ms);
        }
        self.reader.on_tick(self.now_ms);
        self.flush()
    }

    /// The client's session takes replica 0 for the leader.
    fn flush(&mut self) -> Vec<u16> {
        self.reader.flush(Some(ReplicaId(0)), self.now_ms);
        let mut asked = Vec::new();
        while let Some(event) = self.reader.poll() {
            if let DirectEvent::Ask(id, _) = event {
                asked.push(id.0);
            } else {
                self.ended.push(event);
            }
        }
        asked
    }
}

#[test]
fn a_read_follows_a_referral_and_later_ones_go_to_that_leader_until_it_disconnects() {
    let mut client = Client::new(Faults::Crash, &[0, 1, 2, 3]);
    assert_eq!(client.read(Consistency::Linearizable), [0]);
    assert_eq!(client.reply(0, FIRST, elsewhere(Some(2))), [2]);
    client.reply(2, FIRST, ReadOutcome::State(state(7)));
    assert_eq!(client.ended, [DirectEvent::Done((), state(7))]);
    assert_eq!(client.read(Consistency::Lease), [2]);
    client.reader.set_connection(ReplicaId(2), false);
    assert_eq!(client.flush(), [0]);
}

#[test]
fn a_read_is_not_repeated_while_its_reply_arrives_slowly_and_more_rarely_each_time() {
    let mut client = Client::new(Faults::Crash, &[0]);
    client.read(Consistency::Linearizable);
    assert!(client.wait(true).is_empty());
    for due_ms in [1_000, 2_000, 4_000, 8_000, 12_000] {
        assert_eq!(client.wait(false), [0]);
        assert_eq!(client.now_ms, due_ms);
    }
}

#[test]
fn a_read_whose_reply_is_lost_is_repeated_although_replies_to_others_arrive() {
    let mut client = Client::new(Faults::Crash, &[0]);
    client.read(Consistency::Linearizable);
    while client.now_ms < 8 * TIMEOUT_MS {
        assert!(client.wait(true).is_empty(), "only its own reply can arrive");
    }
    let latest_ms = client.now_ms + 4 * TIMEOUT_MS;
    client.read(Consistency::Linearizable);
    while client.reader.reads[&(FIRST + 1)].resends == 0 {
        client.wait(true);
        assert!(client.now_ms <= latest_ms);
    }
}

#[test]
fn no_read_is_sent_again_to_a_silent_replica_while_another_one_is_connected() {
    let mut client = Client::new(Faults::Crash, &[0, 1]);
    (0..2).for_each(|_| assert_eq!(client.read(Consistency::Linearizable), [0]));
    assert_eq!(client.wait(false), [1, 1]);
}

#[test]
fn a_result_counts_although_another_replica_was_asked_since() {
    let mut client = Client::new(Faults::Crash, &[0, 1]);
    assert_eq!(client.read(Consistency::Linearizable), [0]);
    assert_eq!(client.wait(false), [1]);
    client.reply(0, FIRST, ReadOutcome::State(state(7)));
    assert_eq!(client.ended, [DirectEvent::Done((), state(7))]);
}

#[test]
fn a_read_is_ordered_if_the_client_cannot_connect_to_the_leader() {
    let mut client = Client::new(Faults::Crash, &[1]);
    client.read(Consistency::Linearizable);
    while client.now_ms < TIMEOUT_MS / 2 {
        client.reply(1, FIRST, elsewhere(Some(0)));
        assert!(client.ended.is_empty(), "the client may connect to it soon");
        assert_eq!(client.wait(false), [1]);
    }
    client.reply(1, FIRST, elsewhere(Some(0)));
    assert_eq!(client.ended, [DirectEvent::Order(())]);
}

#[test]
fn a_read_waits_for_a_connection_and_ends_at_its_deadline() {
    let mut client = Client::new(Faults::Crash, &[]);
    assert!(client.read(Consistency::Stale).is_empty());
    client.reader.set_connection(ReplicaId(3), true);
    assert_eq!(client.flush(), [3]);
    while client.ended.is_empty() {
        client.wait(false);
    }
    assert_eq!((client.now_ms, client.ended), (DEADLINE_MS, vec![DirectEvent::TimedOut(())]));
    assert_eq!((client.reader.held(), client.reader.next_tick_ms()), (0, None));
}

#[test]
fn where_replicas_may_lie_one_of_them_cannot_end_a_stale_read() {
    let mut client = Client::new(Faults::Byzantine, &[0, 1, 2, 3]);
    assert_eq!(client.read(Consistency::Stale), [0, 1, 2, 3]);
    client.reply(0, FIRST, ReadOutcome::NotReadOnly);
    client.reply(1, FIRST, ReadOutcome::State(state(7)));
    client.reply(1, FIRST, ReadOutcome::State(state(7)));
    client.reply(2, FIRST, ReadOutcome::State(state(8)));
    assert!(client.ended.is_empty());
    client.reply(3, FIRST, ReadOutcome::State(state(8)));
    assert_eq!(client.ended, [DirectEvent::Done((), state(8))]);
}

#[test]
fn a_stale_read_whose_results_all_differ_is_soon_sent_again() {
    let mut client = Client::new(Faults::Byzantine, &[0, 1]);
    client.read(Consistency::Stale);
    client.reply(0, FIRST, ReadOutcome::State(state(7)));
    client.reply(1, FIRST, ReadOutcome::State(state(8)));
    assert_eq!((client.wait(false), client.now_ms), (vec![0, 1], RETRY_MS));
}

#[test]
fn a_former_voter_has_no_say() {
    let mut client = Client::new(Faults::Crash, &[0]);
    client.read(Consistency::Linearizable);
    client.reader.set_members(&voters(1..4, Faults::Crash));
    (0..2).for_each(|id| client.reader.set_connection(ReplicaId(id), true));
    assert_eq!(client.reply(0, FIRST, ReadOutcome::State(state(7))), [1]);
    assert!(client.ended.is_empty());
}

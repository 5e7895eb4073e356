//! A reader against four scripted voters, and against real ledgers.

use conclave_client_core::quorum_reader::{Agreed, QuorumReader, Reach, ReadEvent};
use conclave_consensus::host::{LedgerHost, Offence, ReadOutput, ReadPermission};
use conclave_consensus::server::reads::{QueuedRead as WaitingRead, Reads};
use conclave_ledger::fixture::{self, block, open_session, submit};
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::fixture::{ADMIN, genesis, key};
use conclave_protocol::frames::read_batch::{ReadBatch, ReadResult, Results};
use conclave_protocol::frames::read_wire::{Question, ReadAnswer};
use conclave_protocol::kv::Transaction;
use conclave_protocol::outcome::{ReadOutcome, State};
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, Timestamp};
use conclave_protocol::wire;
use std::sync::Arc;

const TIMEOUT_MS: u64 = 1000;
const LATEST_MS: u64 = 5000;

struct Client {
    reader: QuorumReader<usize>,
    /// The questions that have no reply yet.
    questions: Vec<(u16, Question)>,
    agreed: Vec<(usize, Agreed)>,
    ordered: Vec<usize>,
}

fn voters(count: usize) -> Arc<MemberKeys> {
    let members = genesis().membership.members[..count].to_vec();
    Arc::new(MemberKeys::new(members, Faults::Byzantine).unwrap())
}

impl Client {
    fn new(reach: [Reach; 4]) -> Self {
        let mut reader = QuorumReader::new(voters(4), TIMEOUT_MS, 0);
        (0..).zip(reach).for_each(|(id, reach)| reader.set_reach(ReplicaId(id), reach));
        Self { reader, questions: Vec::new(), agreed: Vec::new(), ordered: Vec::new() }
    }

    /// A client that has sent this many reads at time 0.
    fn reading(reads: usize) -> Self {
        let mut client = Self::new([Reach::Ready; 4]);
        client.read(reads);
        client
    }

    fn read(&mut self, reads: usize) {
        (0..reads).for_each(|read| self.reader.read(read, vec![1], LATEST_MS, 0));
        self.reader.flush(0);
        self.poll();
    }

    fn poll(&mut self) {
        while let Some(event) = self.reader.poll() {
            match event {
                ReadEvent::Ask(voter, question) => self.questions.push((voter.0, question)),
                ReadEvent::Agreed(read, agreed) => self.agreed.push((read, agreed)),
                ReadEvent::Order(read) => self.ordered.push(read),
            }
        }
    }

    fn asked(&self) -> Vec<u16> {
        self.questions.iter().map(|(voter, _)| *voter).collect()
    }

    fn question(&mut self, voter: u16) -> Question {
        let place = self.asked().iter().position(|asked| *asked == voter);
        self.questions.remove(place.expect("the voter was asked")).1
    }

    /// The reply of a voter that finds one of these bytes for each read.
    fn answer(&mut self, voter: u16, height: u64, values: &[u8]) -> ReadAnswer {
        let Question { token, operations, .. } = self.question(voter);
        let digests = ReadBatch::decode(&operations).unwrap().digests;
        let results = values.iter().map(|value| ReadResult::Whole(vec![*value]));
        let results = results.map(|it| if digests { ReadResult::Digest(it.digest()) } else { it });
        let members = voters(4).digest();
        let answer =
            wire::encode(&Results { epoch: Epoch(0), members, results: results.collect() });
        let state = State { height: Sequence(height), timestamp: Timestamp(height), answer };
        ReadAnswer { token, found: ReadOutcome::State(state) }
    }

    fn reply(&mut self, voter: u16, height: u64, values: &[u8]) {
        let answer = self.answer(voter, height, values);
        self.receive(voter, answer);
    }

    fn receive(&mut self, voter: u16, answer: ReadAnswer) {
        self.reader.on_answer(ReplicaId(voter), answer, 1);
        self.poll();
    }

    /// Lets time pass until the next timer, and returns that time.
    fn tick(&mut self) -> u64 {
        let now_ms = self.reader.next_tick_ms().unwrap();
        self.reader.on_tick(now_ms);
        self.poll();
        now_ms
    }

    fn values(&self) -> Vec<(usize, u8)> {
        self.agreed.iter().map(|(read, agreed)| (*read, agreed.state.answer[0])).collect()
    }
}

#[test]
fn gathered_reads_go_to_one_quorum_in_one_question_and_need_all_its_replies() {
    let mut client = Client::reading(2);
    assert_eq!(client.asked(), [0, 1, 2]);
    let digests = |(_, it): &(u16, Question)| ReadBatch::decode(&it.operations).unwrap().digests;
    assert_eq!(client.questions.iter().map(digests).collect::<Vec<_>>(), [false, true, true]);
    client.reply(0, 5, &[7, 8]);
    let answer = client.answer(1, 6, &[7, 8]);
    for from in [1, 1, 3] {
        client.receive(from, answer.clone());
    }
    assert!(client.agreed.is_empty(), "neither a copy nor a voter that was not asked counts");
    client.reply(2, 7, &[7, 8]);
    assert_eq!(client.values(), [(0, 7), (1, 8)]);
    assert_eq!((client.reader.held(), client.reader.next_tick_ms()), (0, None));
    assert!(client.questions.is_empty());
}

#[test]
fn a_liar_neither_raises_the_height_nor_lowers_the_ceiling() {
    for (lie, height, ceiling) in [(1 << 62, 6, 1 << 62), (0, 5, 6)] {
        let mut client = Client::reading(1);
        for (voter, height) in [(0, lie), (1, 5), (2, 6)] {
            client.reply(voter, height, &[7]);
        }
        let (_, agreed) = &client.agreed[0];
        let state = &agreed.state;
        assert_eq!(
            (state.height.0, state.timestamp.0, agreed.ceiling.0),
            (height, height, ceiling)
        );
    }
}

#[test]
fn a_voter_with_an_old_value_is_outvoted_and_no_longer_asked() {
    let mut client = Client::reading(1);
    for (voter, value) in [(0, 1), (1, 7), (2, 7), (3, 7)] {
        client.reply(voter, 5, &[value]);
    }
    assert_eq!(client.values(), [(0, 7)]);
    client.read(1);
    assert_eq!(client.asked(), [1, 2, 3]);
}

#[test]
fn only_the_read_of_a_busy_key_is_ordered() {
    let mut client = Client::reading(2);
    for (voter, busy) in [(0, 1), (1, 1), (2, 2), (3, 2)] {
        client.reply(voter, 5, &[busy, 8]);
    }
    assert_eq!((client.values(), client.ordered), (vec![(1, 8)], vec![0]));
}

#[test]
fn a_silent_voter_delays_the_read_of_a_busy_key_only_briefly() {
    let mut client = Client::reading(1);
    for (voter, busy) in [(0, 1), (1, 1), (2, 2)] {
        client.reply(voter, 5, &[busy]);
    }
    assert!(client.tick() < TIMEOUT_MS / 40);
    assert_eq!(client.ordered, [0]);
}

#[test]
fn a_late_read_goes_to_all_voters_and_is_ordered_after_a_quarter_timeout() {
    let mut client = Client::reading(1);
    client.tick();
    assert_eq!(client.asked(), [0, 1, 2, 3]);
    assert_eq!((client.tick(), client.ordered), (TIMEOUT_MS / 4, vec![0]));
}

#[test]
fn a_long_transfer_puts_off_ordering_until_the_callers_limit_at_most() {
    let mut client = Client::reading(1);
    client.tick();
    client.reader.on_long_transfer(200);
    assert_eq!(client.reader.next_tick_ms(), Some(200 + TIMEOUT_MS / 4));
    client.reader.on_long_transfer(LATEST_MS);
    assert_eq!((client.tick(), client.ordered), (LATEST_MS, vec![0]));
}

#[test]
fn a_read_is_ordered_at_once_when_too_few_voters_can_reply() {
    use Reach::{Connecting, Ready, Unavailable};
    let mut client = Client::new([Ready, Ready, Unavailable, Connecting]);
    client.read(1);
    assert!(client.asked().is_empty() && client.ordered.is_empty());
    client.reader.set_reach(ReplicaId(3), Unavailable);
    client.read(0);
    assert_eq!(client.ordered, [0]);

    let mut client = Client::reading(1);
    let token = client.question(0).token;
    client.receive(0, ReadAnswer { token, found: ReadOutcome::Elsewhere { leader: None } });
    assert_eq!(client.asked(), [1, 2, 3]);
    client.reader.set_reach(ReplicaId(1), Unavailable);
    client.poll();
    assert_eq!(client.ordered, [0]);
}

#[test]
fn a_read_starts_again_with_new_voters_and_counts_no_state_of_the_former_ones() {
    let mut client = Client::reading(1);
    client.reply(0, 5, &[7]);
    client.questions.clear();
    client.reader.set_members(voters(3));
    (0..3).for_each(|id| client.reader.set_reach(ReplicaId(id), Reach::Ready));
    client.read(0);
    (0..3).for_each(|voter| client.reply(voter, 5, &[7]));
    assert!(client.agreed.is_empty() && client.ordered.is_empty());
}

#[test]
fn large_results_come_in_parts_and_are_charged_even_as_digests() {
    const VALUE_BYTES: usize = 200 << 10;
    let mut ledger = fixture::open(&Arc::new(MemoryStorage::new()));
    let put = submit(ADMIN, (1, 1, 0), &Transaction::put(b"k".as_slice(), vec![7; VALUE_BYTES]));
    fixture::run(&mut ledger, block(1, 1, vec![open_session(ADMIN, 0, None), put]));
    let get = Transaction::get(b"k".as_slice()).encode();
    let expected = ledger.read(&key(ADMIN).public(), &get).unwrap();
    let reads = Arc::new(Reads::new(0));
    let ledger = LedgerHost::new(ledger, Arc::clone(&reads));

    let mut client = Client::new([Reach::Ready; 4]);
    (0..5).for_each(|read| client.reader.read(read, get.clone(), LATEST_MS, 0));
    client.read(0);
    for (connection, question) in std::mem::take(&mut client.questions) {
        let read = WaitingRead { connection, client: key(ADMIN).public(), question };
        reads.ready(reads.ask(read).unwrap(), Sequence(1));
    }
    let mut parts = Vec::new();
    let permission = || ReadPermission { rejoining: false, holds_lease: false };
    while let Some(ReadOutput::Batch { read, found, reads, charge }) =
        ledger.read(permission).unwrap()
    {
        assert!(matches!(charge, Offence::Read { result, .. } if result > reads * VALUE_BYTES));
        parts.push(reads);
        client.receive(read.connection, ReadAnswer { token: read.question.token, found });
    }
    assert_eq!(parts, [2, 2, 2, 2, 2, 2, 1, 1, 1]);
    let found = client.agreed.into_iter().map(|(_, agreed)| ReadOutcome::State(agreed.state));
    assert_eq!(found.collect::<Vec<_>>(), vec![expected; 5]);
}

#[test]
fn a_read_waits_longer_far_away_and_after_one_was_overdue() {
    for (round_trip_ms, waits_ms) in [(0, [250, 500, 1_000]), (600, [1_450, 1_700, 2_200])] {
        let mut client = Client::new([Reach::Ready; 4]);
        client.reader.set_round_trip(round_trip_ms);
        let mut now_ms = 0;
        for wait_ms in waits_ms {
            client.reader.read(0, vec![1], now_ms + LATEST_MS, now_ms);
            client.reader.flush(now_ms);
            now_ms += wait_ms;
            for (at_ms, ordered) in [(now_ms - 1, None), (now_ms, Some(0))] {
                client.reader.on_tick(at_ms);
                client.poll();
                assert_eq!(client.ordered.pop(), ordered, "at {at_ms} ms");
            }
        }
    }
}

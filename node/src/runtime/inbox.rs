//! A queue between threads, bounded in items and bytes for each source, and fair in time.
//!
//! One source's flood fills its own share and nothing else: a peer cannot evict another's
//! messages. Internal events (a finished journal write, a checkpoint) are never refused, for their
//! number is bounded by what caused them.
//!
//! There is one consumer, which is woken only when it sleeps. With several sleeping consumers, one push would wake the
//! first and the next push none.
//!
//! # Order
//! Internal events come first, in the order of their arrival; then the sources that have something waiting take turns.
//! A turn ends after some items or some bytes. Bytes count because longer items carry more signatures, and so take more
//! time. A source that floods the queue therefore delays itself, and each other source by one turn at most. Clients are
//! many, so all of them together have the turn of one peer, which they share in turns of their own. The items of one
//! source keep their order.
//!
//! Between items of different sources there is no order to rely on, and no consumer does:
//! - To the replica, an Internal event (written, executed, checkpointed, installed, checked) tells of something that an
//!   earlier step asked for, so it cannot overtake its cause; messages of peers may come in any order and be lost. A
//!   stop overtakes what peers and clients sent, as if it had come a little earlier.
//! - To the executor, everything but look-ups is Internal: commits, certificates, installations and the stop keep their
//!   order, so that every batch that was handed over before a stop is executed. A batch that still waited for the
//!   journal is handed over after the next start. Look-ups answer clients, who are disconnected before a stop; a
//!   look-up that a commit overtakes finds more, never less.
//! - To the state transfer, a peer's frames may come after the news that it is gone. They are
//!   answers or questions, each of which is judged by itself.

use crate::waking::{Waking, WorkQueue};
use conclave_protocol::types::ClientId;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// A turn ends with the item by which it reaches this size. Bytes.
const TURN_BYTES: usize = 16 << 10;

/// For items that take a short time each: a turn ends after so many.
pub(crate) const TURN_ITEMS: usize = 64;

/// Items for which the share of a source keeps memory while it is empty.
const CAPACITY_KEPT: usize = 256;

/// The source of an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum InboxSource {
    /// This process; never refused.
    Internal,
    /// A peer, by id.
    Peer(u16),
    /// Proofs against a peer, by its id. They have a share of their own, apart from that of the peer's requests.
    Accused(u16),
    /// One client, by its key. Only registered ones get here.
    Client(ClientId),
}

/// The most that one source may have in the queue.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Quota {
    /// Items.
    pub items: usize,
    /// Bytes, as the producer counts them.
    pub bytes: usize,
    /// Items of all clients together.
    pub clients_items: usize,
    /// Bytes of all clients together.
    pub clients_bytes: usize,
    /// After so many items of one source the next one has its turn, also if they are small.
    pub turn_items: usize,
}

/// The most that is taken at once by consumers whose items take long: an item that comes in the meantime waits no
/// longer than one portion takes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Portion {
    /// Internal items.
    pub internal: usize,
    /// Items of other sources.
    pub others: usize,
    /// Bytes of other sources: the item by which they reach this size is the last one taken.
    pub bytes: usize,
}

/// The items of one source that wait, with their bytes.
struct Share<T> {
    items: VecDeque<(usize, T)>,
    bytes: usize,
}

/// The holder of a turn.
#[derive(Clone, Copy)]
enum TurnHolder {
    /// A source that is no client, by the index of its share.
    Share(usize),
    /// The first of the clients with something waiting.
    Clients,
}

struct InboxState<T> {
    internal: VecDeque<T>,
    /// The share of each source but [`InboxSource::Internal`]. `indices` says at which index; a source keeps its index.
    shares: Vec<Share<T>>,
    indices: BTreeMap<InboxSource, usize>,
    /// The holders of a turn that have something waiting, each once; the first has its turn.
    turns: VecDeque<TurnHolder>,
    /// The shares of clients with something waiting, each once.
    clients: VecDeque<usize>,
    /// Items and bytes of the turn so far.
    turn: (usize, usize),
    /// As [`Quota::turn_items`].
    turn_items: usize,
    /// Items and bytes of all clients.
    clients_hold: (usize, usize),
}

impl<T> WorkQueue for InboxState<T> {
    fn is_empty(&self) -> bool {
        self.internal.is_empty() && self.turns.is_empty()
    }
}

impl<T> InboxState<T> {
    /// The index of a source's share.
    fn share(&mut self, source: InboxSource) -> usize {
        *self.indices.entry(source).or_insert_with(|| {
            self.shares.push(Share { items: VecDeque::new(), bytes: 0 });
            self.shares.len() - 1
        })
    }

    fn put(&mut self, source: InboxSource, bytes: usize, item: T, quota: Quota) -> Result<(), T> {
        if source == InboxSource::Internal {
            self.internal.push_back(item);
            return Ok(());
        }
        let is_client = matches!(source, InboxSource::Client(_));
        let (clients_items, clients_bytes) = self.clients_hold;
        if is_client
            && (clients_items >= quota.clients_items || clients_bytes + bytes > quota.clients_bytes)
        {
            return Err(item);
        }
        let index = self.share(source);
        let share = &mut self.shares[index];
        if share.items.len() >= quota.items || share.bytes + bytes > quota.bytes {
            return Err(item);
        }
        if is_client {
            if self.clients.is_empty() {
                self.turns.push_back(TurnHolder::Clients);
            }
            if share.items.is_empty() {
                self.clients.push_back(index);
            }
            self.clients_hold = (clients_items + 1, clients_bytes + bytes);
        } else if share.items.is_empty() {
            self.turns.push_back(TurnHolder::Share(index));
        }
        share.bytes += bytes;
        share.items.push_back((bytes, item));
        Ok(())
    }

    /// The next item of the source whose turn it is, and its bytes.
    fn take_other(&mut self) -> Option<(usize, T)> {
        let turn = *self.turns.front()?;
        let index = match turn {
            TurnHolder::Share(index) => index,
            TurnHolder::Clients => *self.clients.front()?,
        };
        let share = &mut self.shares[index];
        let (bytes, item) = share.items.pop_front()?;
        share.bytes -= bytes;
        let (items_taken, bytes_taken) = (self.turn.0 + 1, self.turn.1 + bytes);
        let is_over = items_taken >= self.turn_items || bytes_taken >= TURN_BYTES;
        let mut is_empty = share.items.is_empty();
        if is_empty {
            // Frees the memory that a flood of items took.
            share.items.shrink_to(CAPACITY_KEPT);
        }
        if matches!(turn, TurnHolder::Clients) {
            self.clients_hold.0 -= 1;
            self.clients_hold.1 -= bytes;
            if is_empty {
                self.clients.pop_front();
            } else if is_over {
                self.clients.rotate_left(1);
            }
            is_empty = self.clients.is_empty();
        }
        if is_empty || is_over {
            self.turn = (0, 0);
            self.turns.pop_front();
            if !is_empty {
                self.turns.push_back(turn);
            }
        } else {
            self.turn = (items_taken, bytes_taken);
        }
        Some((bytes, item))
    }

    fn take(&mut self, portion: Portion, into: &mut Vec<T>) {
        let internal = self.internal.len().min(portion.internal);
        into.extend(self.internal.drain(..internal));
        let mut bytes = 0;
        for _ in 0..portion.others {
            let Some((more, item)) = self.take_other() else { break };
            into.push(item);
            bytes += more;
            if bytes >= portion.bytes {
                break;
            }
        }
    }
}

/// The queue; shared by reference.
pub(crate) struct Inbox<T> {
    queue: Waking<InboxState<T>>,
    quota: Quota,
}

impl<T> Inbox<T> {
    /// An empty queue with this quota for each source but [`InboxSource::Internal`].
    #[must_use]
    pub(crate) fn new(quota: Quota) -> Self {
        let state = InboxState {
            internal: VecDeque::new(),
            shares: Vec::new(),
            indices: BTreeMap::new(),
            turns: VecDeque::new(),
            clients: VecDeque::new(),
            turn: (0, 0),
            turn_items: quota.turn_items,
            clients_hold: (0, 0),
        };
        Self { queue: Waking::new(state), quota }
    }

    /// Adds an item, or gives it back when its source's share is full or the queue is closed.
    ///
    /// # Errors
    /// The item itself.
    pub(crate) fn push(&self, source: InboxSource, bytes: usize, item: T) -> Result<(), T> {
        self.queue.add(item, |state, item| state.put(source, bytes, item, self.quota))
    }

    /// As [`Self::push`], but wakes nobody; says whether the consumer sleeps.
    ///
    /// # Errors
    /// The item itself.
    pub(crate) fn push_silently(
        &self,
        source: InboxSource,
        bytes: usize,
        item: T,
    ) -> Result<bool, T> {
        self.queue.add_silently(item, |state, item| state.put(source, bytes, item, self.quota))
    }

    /// Wakes a consumer that sleeps although something waits.
    pub(crate) fn wake_for_more(&self) {
        self.queue.wake_for_more();
    }

    /// Whether the consumer sleeps although something waits.
    #[must_use]
    pub(crate) fn is_left_alone(&self) -> bool {
        self.queue.is_left_alone()
    }

    /// Takes the first waiting item of [`InboxSource::Internal`], if `wanted` accepts it.
    pub(crate) fn take_if(&self, wanted: impl FnOnce(&T) -> bool) -> Option<T> {
        let mut state = self.queue.lock();
        if state.internal.front().is_some_and(wanted) { state.internal.pop_front() } else { None }
    }

    /// Whether nothing waits.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.lock().is_empty()
    }

    /// Refuses all further items; what is queued can still be taken.
    pub(crate) fn close(&self) {
        self.queue.close();
    }

    /// Sleeps up to `patience` until something waits. False when the queue is closed and empty.
    pub(crate) fn wait(&self, patience: Duration) -> bool {
        self.queue.wait(patience).is_some()
    }

    /// Moves what waits, at most `most` items, into `into`; sleeps up to `patience` for the first.
    /// False when the queue is closed and empty.
    pub(crate) fn drain(&self, patience: Duration, most: usize, into: &mut Vec<T>) -> bool {
        let Some(mut state) = self.queue.wait(patience) else { return false };
        let internal = state.internal.len().min(most);
        state.take(Portion { internal, others: most - internal, bytes: usize::MAX }, into);
        true
    }

    /// As [`Self::drain`], for consumers whose items take long.
    pub(crate) fn drain_portion(
        &self,
        patience: Duration,
        portion: Portion,
        into: &mut Vec<T>,
    ) -> bool {
        let Some(mut state) = self.queue.wait(patience) else { return false };
        state.take(portion, into);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUOTA: Quota = Quota {
        items: 3,
        bytes: 100,
        clients_items: 5,
        clients_bytes: 150,
        turn_items: TURN_ITEMS,
    };

    fn client(number: u8) -> InboxSource {
        InboxSource::Client(ClientId::from_bytes([number; 32]))
    }

    #[test]
    fn one_source_fills_its_own_share_only() {
        let inbox = Inbox::new(QUOTA);
        for i in 0..3 {
            assert!(inbox.push(InboxSource::Peer(1), 1, i).is_ok());
        }
        assert_eq!(inbox.push(InboxSource::Peer(1), 1, 9), Err(9));
        assert!(inbox.push(InboxSource::Peer(2), 1, 4).is_ok());
        assert_eq!(inbox.push(InboxSource::Peer(2), 100, 9), Err(9), "bytes count too");
        for i in 0..10 {
            assert!(inbox.push(InboxSource::Internal, 1000, i).is_ok());
        }
        let mut taken = Vec::new();
        assert!(inbox.drain(Duration::ZERO, 4, &mut taken));
        assert_eq!(taken, [0, 1, 2, 3], "internal items come first");
        assert!(inbox.drain(Duration::ZERO, 8, &mut taken));
        assert_eq!(taken[10..], [0, 1], "the peers' items follow, the oldest first");
        assert!(
            inbox.push(InboxSource::Peer(1), 1, 5).is_ok(),
            "taken items free their source's share"
        );
    }

    #[test]
    fn one_client_leaves_room_to_others_and_all_together_have_a_limit() {
        let inbox = Inbox::new(QUOTA);
        for i in 0..3 {
            assert!(inbox.push(client(1), 1, i).is_ok());
        }
        assert_eq!(inbox.push(client(1), 1, 9), Err(9));
        assert_eq!(inbox.push(client(2), 1, 3), Ok(()), "each client has a share of its own");
        assert!(inbox.push(client(3), 1, 4).is_ok());
        assert_eq!(
            inbox.push(client(4), 1, 9),
            Err(9),
            "all clients together may queue five items"
        );
        assert_eq!(taken(&inbox, 2), [0, 1]);
        assert!(inbox.push(client(2), 99, 5).is_ok());
        assert_eq!(
            inbox.push(client(4), 49, 9),
            Err(9),
            "all clients together may queue 150 bytes"
        );
        assert!(
            inbox.push(InboxSource::Peer(1), 100, 6).is_ok(),
            "peers do not use the clients' share"
        );
        assert_eq!(taken(&inbox, 9), [2, 3, 5, 4, 6]);
        assert!(
            inbox.push(client(4), 100, 7).is_ok(),
            "taken items free the clients' common share"
        );
    }

    #[test]
    fn all_clients_together_alternate_with_peers_and_take_turns_among_themselves() {
        let inbox = Inbox::new(WIDE);
        for i in 0..1_000 {
            assert!(inbox.push(client(1), 1, i).is_ok());
            assert!(inbox.push(InboxSource::Peer(1), 1, 10_000 + i).is_ok());
        }
        for number in 2..=9 {
            assert!(inbox.push(client(number), 1, 20_000 + u32::from(number)).is_ok());
        }
        let first = taken(&inbox, 3 * TURN_ITEMS);
        let of = |turn: usize| &first[turn * TURN_ITEMS..(turn + 1) * TURN_ITEMS];
        assert!(
            of(0).iter().all(|item| *item < 1_000),
            "the first turn belongs to the client that floods"
        );
        assert!(
            of(1).iter().all(|item| (10_000..11_000).contains(item)),
            "the second turn belongs to the peer"
        );
        let others: Vec<_> = (20_002..=20_009).collect();
        assert_eq!(
            of(2)[..8],
            others,
            "the other clients wait for one turn of the client that floods"
        );
    }

    const WIDE: Quota = Quota {
        items: 10_000,
        bytes: 64 << 20,
        clients_items: usize::MAX,
        clients_bytes: usize::MAX,
        turn_items: TURN_ITEMS,
    };

    fn taken(inbox: &Inbox<u32>, most: usize) -> Vec<u32> {
        let mut taken = Vec::new();
        assert!(inbox.drain(Duration::ZERO, most, &mut taken));
        taken
    }

    #[test]
    fn a_peer_that_floods_delays_the_other_sources_by_one_turn_at_most() {
        let inbox = Inbox::new(WIDE);
        for i in 0..5_000 {
            assert!(inbox.push(InboxSource::Peer(1), 100, i).is_ok());
        }
        for i in 0..3 {
            assert!(inbox.push(InboxSource::Peer(2), 100, 10_000 + i).is_ok());
            assert!(inbox.push(client(1), 100, 20_000 + i).is_ok());
        }
        let first = taken(&inbox, TURN_ITEMS + 6);
        let votes = [10_000, 10_001, 10_002, 20_000, 20_001, 20_002];
        assert_eq!(first[..TURN_ITEMS], (0..TURN_ITEMS as u32).collect::<Vec<_>>());
        assert_eq!(first[TURN_ITEMS..], votes);
        assert!(inbox.push(InboxSource::Peer(2), 100, 10_003).is_ok());
        let second = taken(&inbox, 5_000);
        let index =
            second.iter().position(|item| *item == 10_003).expect("the late vote is in the inbox");
        assert_eq!(index, TURN_ITEMS, "a late vote waits for one turn as well");
        let own: Vec<_> = second.into_iter().filter(|item| *item < 5_000).collect();
        assert_eq!(
            own,
            (TURN_ITEMS as u32..5_000).collect::<Vec<_>>(),
            "no item is lost, and their order is kept"
        );
        assert!(inbox.is_empty());
    }

    #[test]
    fn a_turn_of_large_items_is_one_item() {
        let inbox = Inbox::new(WIDE);
        for i in 0..8 {
            assert!(inbox.push(InboxSource::Peer(1), 1 << 20, i).is_ok());
            assert!(inbox.push(InboxSource::Peer(2), 200, 10 + i).is_ok());
        }
        assert_eq!(taken(&inbox, 10), [0, 10, 11, 12, 13, 14, 15, 16, 17, 1]);
    }

    #[test]
    fn a_quota_of_one_item_per_turn_makes_sources_alternate_item_by_item() {
        let inbox = Inbox::new(Quota { turn_items: 1, ..WIDE });
        for i in 0..3 {
            assert!(inbox.push(client(1), 1, i).is_ok());
        }
        assert!(inbox.push(client(2), 1, 10).is_ok());
        assert_eq!(taken(&inbox, 10), [0, 10, 1, 2]);
    }

    #[test]
    fn the_next_drain_continues_the_turn_that_the_last_one_left_unfinished() {
        let inbox = Inbox::new(WIDE);
        for i in 0..200 {
            assert!(inbox.push(InboxSource::Peer(1), 1, i).is_ok());
            assert!(inbox.push(InboxSource::Peer(2), 1, 1_000 + i).is_ok());
        }
        let one_by_one: Vec<u32> = (0..400).flat_map(|_| taken(&inbox, 1)).collect();
        let of_the_first = one_by_one[..TURN_ITEMS].iter().all(|item| *item < 1_000);
        let of_the_second =
            one_by_one[TURN_ITEMS..2 * TURN_ITEMS].iter().all(|item| *item >= 1_000);
        assert!(of_the_first && of_the_second, "{one_by_one:?}");
    }

    #[test]
    fn a_portion_limits_internal_items_other_items_and_bytes() {
        let inbox = Inbox::new(WIDE);
        for i in 0..10 {
            assert!(inbox.push(client(7), 1_000, 100 + i).is_ok());
            assert!(inbox.push(InboxSource::Internal, 0, i).is_ok());
        }
        let portion = |internal, others, bytes| {
            let mut taken = Vec::new();
            let portion = Portion { internal, others, bytes };
            assert!(inbox.drain_portion(Duration::ZERO, portion, &mut taken));
            taken
        };
        assert_eq!(portion(2, 1, usize::MAX), [0, 1, 100]);
        assert_eq!(
            portion(0, 9, 1_500),
            [101, 102],
            "the item that reaches the limit of bytes is the last"
        );
        assert_eq!(portion(64, 1, usize::MAX), [2, 3, 4, 5, 6, 7, 8, 9, 103]);
    }

    #[test]
    fn the_inbox_releases_its_memory_after_a_flood() {
        let inbox = Inbox::new(WIDE);
        for i in 0..9_000 {
            assert!(inbox.push(client(1), 1, i).is_ok());
        }
        assert_eq!(taken(&inbox, 9_000).len(), 9_000);
        let kept = inbox.queue.lock().shares[0].items.capacity();
        assert!(kept <= 2 * CAPACITY_KEPT, "an empty inbox keeps memory for {kept} items");
    }

    #[test]
    fn a_closed_queue_gives_what_it_holds_and_then_ends() {
        let inbox = Inbox::new(QUOTA);
        assert!(inbox.push(client(1), 1, 1).is_ok());
        inbox.close();
        assert_eq!(inbox.push(InboxSource::Internal, 1, 2), Err(2));
        let mut taken = Vec::new();
        assert!(inbox.drain(Duration::ZERO, 9, &mut taken));
        assert!(!inbox.drain(Duration::from_secs(60), 9, &mut taken));
        assert_eq!(taken, [1]);
    }

    #[test]
    fn a_sleeping_consumer_is_woken() {
        let inbox = std::sync::Arc::new(Inbox::new(QUOTA));
        let consumer = {
            let inbox = inbox.clone();
            std::thread::spawn(move || {
                let mut taken = Vec::new();
                while taken.is_empty() {
                    assert!(inbox.drain(Duration::from_secs(60), 9, &mut taken));
                }
                taken
            })
        };
        assert!(inbox.push(InboxSource::Internal, 0, 7).is_ok());
        assert_eq!(consumer.join().expect("the consumer ends"), [7]);
    }

    #[test]
    fn a_silent_push_says_whether_somebody_sleeps_and_leaves_the_waking_to_the_caller() {
        let inbox = std::sync::Arc::new(Inbox::new(QUOTA));
        assert_eq!(inbox.push_silently(client(1), 1, 1), Ok(false), "no consumer sleeps");
        let mut taken = Vec::new();
        assert!(inbox.drain(Duration::ZERO, 9, &mut taken));
        let consumer = {
            let inbox = inbox.clone();
            std::thread::spawn(move || inbox.wait(Duration::from_secs(60)))
        };
        while !inbox.queue.is_asleep() {
            std::thread::yield_now();
        }
        assert_eq!(inbox.push_silently(client(1), 1, 2), Ok(true));
        assert!(inbox.drain(Duration::ZERO, 9, &mut taken), "any thread may take the item");
        inbox.wake_for_more();
        assert!(
            inbox.queue.is_asleep(),
            "the consumer sleeps on, because nothing is left in the inbox"
        );
        assert_eq!(inbox.push_silently(client(1), 1, 3), Ok(true));
        inbox.wake_for_more();
        assert!(consumer.join().expect("the consumer ends"));
        assert_eq!(taken, [1, 2]);
    }

    #[test]
    fn take_if_takes_only_the_first_internal_item_and_only_if_the_caller_wants_that() {
        let inbox = Inbox::new(QUOTA);
        assert!(inbox.push(client(1), 1, 1).is_ok());
        assert_eq!(inbox.take_if(|_| true), None, "an item of a client is not internal");
        assert!(!inbox.is_left_alone(), "no consumer sleeps");
        for i in [2, 3] {
            assert!(inbox.push(InboxSource::Internal, 0, i).is_ok());
        }
        assert_eq!(
            inbox.take_if(|item| *item == 3),
            None,
            "an item behind the first one is not taken"
        );
        assert_eq!(inbox.take_if(|item| *item == 2), Some(2));
        assert_eq!(inbox.take_if(|item| *item == 3), Some(3));
    }
}

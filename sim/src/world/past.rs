//! A reader of the past. It notes the store of a sound replica now and then, and later asks the replicas' real [`PastServer`]s for the
//! rows of that height and for the changes between two such heights. A liar replies first, and leaves out a change.
//!
//! A reading takes no time, and has a generator and indexes of its own, so it changes no run.

use crate::engine::Simulated;
use crate::fabric::Fabric;
use crate::keys;
use crate::node::Node;
use crate::random::Random;
use conclave_client_core::past_tally::PastTally;
use conclave_consensus::server::past_server::PastServer;
use conclave_crypto::{Digest, reached};
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::past::IndexStep;
use conclave_ledger::storage::TableReader as _;
use conclave_protocol::frames::past_wire::{Query, Reply};
use conclave_protocol::kv::Row;
use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::membership::Member;
use conclave_protocol::past::{Change, ChangeCause, ChangePlace, Page, Selection};
use conclave_protocol::table::Table;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the property that the readings check.
pub(crate) const NAME: &str = "the past is what the state was";

/// Shortest and longest time between two readings, microseconds.
const PAUSE: (u64, u64) = (1_000_000, 6_000_000);

/// The states that are kept.
const STATES_MAX: usize = 6;

/// The version and the value of each key.
type Rows = BTreeMap<Vec<u8>, (u64, Vec<u8>)>;

/// The store after one block.
struct StoreAtBlock {
    height: Sequence,
    hash: Digest,
    rows: Rows,
}

/// The readings of a run.
pub(super) struct PastReader {
    random: Random,
    next_at: u64,
    /// The lowest first.
    states: Vec<StoreAtBlock>,
    /// They outlast their replicas' disks, and so meet ledgers that were replaced.
    indexes: BTreeMap<u16, Arc<MemoryStorage>>,
}

impl PastReader {
    pub(super) fn new(seed: u64) -> Self {
        let random = Random::new(seed ^ u64::from_le_bytes(*b"the past"));
        Self { random, next_at: PAUSE.0, states: Vec::new(), indexes: BTreeMap::new() }
    }

    pub(super) fn is_due(&self, now: u64) -> bool {
        now >= self.next_at
    }

    /// Notes one state, reads the past of one replica, and reports what is wrong.
    pub(super) fn read<E: Simulated>(&mut self, fabric: &mut Fabric, nodes: &[Node<E>]) {
        self.next_at = fabric.now + self.random.between(PAUSE.0, PAUSE.1);
        let roles = fabric.checks.roles();
        let sound = Vec::from_iter(nodes.iter().filter(|it| it.is_up() && roles.is_sound(it.id)));
        if sound.is_empty() {
            return;
        }
        let [noted, asked] = [(); 2].map(|()| sound[self.random.index(sound.len())]);
        self.note(noted);
        if let Err(what) = self.compare(asked, &fabric.genesis.membership.members[0]) {
            fabric.checks.report(NAME, format!("r{}: {what}", asked.id), fabric.now);
        }
    }

    fn note<E: Simulated>(&mut self, node: &Node<E>) {
        let Some(header) = node.height().and_then(|height| node.linked_header(height)) else {
            return;
        };
        let store =
            node.ledger.scan(Table::Store, b"", None, usize::MAX).expect("memory can be read");
        let rows = store.into_iter().map(|(key, row)| {
            let row = Row::parse(&row).expect("a sound replica has whole rows");
            (key, (row.version, row.value.to_vec()))
        });
        if self.states.len() == STATES_MAX {
            self.states.remove(self.random.index(STATES_MAX));
        }
        self.states.push(StoreAtBlock {
            height: header.height,
            hash: header.hash(),
            rows: rows.collect(),
        });
        self.states.sort_by_key(|it| it.height);
    }

    fn compare<E: Simulated>(&mut self, node: &Node<E>, member: &Member) -> Result<(), String> {
        let Some(process) = &node.process else { return Ok(()) };
        let index = Arc::clone(self.indexes.entry(node.id).or_default());
        let mut server =
            PastServer::open(process.reader.clone(), index).expect("memory can be read");
        while server.index().step().expect("memory can be read") != IndexStep::None {
            server.index().write().expect("memory can be written");
        }
        // After a restore from backups, a state may be of a history that has been given up.
        let has = |it: &&StoreAtBlock| {
            node.linked_header(it.height).is_some_and(|header| header.hash() == it.hash)
        };
        let known = Vec::from_iter(self.states.iter().filter(has));
        if known.is_empty() {
            return Ok(());
        }
        let later = self.random.index(known.len());
        let (earlier, later) =
            (known[..later].first().filter(|_| self.random.below(2) == 0), known[later]);
        let (keys, limit) = (KeyRange::prefix([]), 1 + self.random.below(400) as u32);
        let mut ask = |selection: &Selection, limit| {
            let (reply, _) = server
                .serve(&Query::Page { selection: selection.clone(), limit })
                .expect("memory can be read");
            server.index().write().expect("memory can be written");
            if let Reply::Page(page) = reply { Some(page) } else { None }
        };
        let from = ChangePlace::start_of(earlier.map_or(Sequence(1), |it| it.height.next()));
        let period = Selection::Period { keys: keys.clone(), from, through: later.height };
        let rows = Selection::Rows { keys, at: later.height };
        for (selection, mut found) in
            [(rows, Rows::new()), (period, earlier.map(|it| it.rows.clone()).unwrap_or_default())]
        {
            let Some(changes) = fetch(&selection, member, limit, &mut ask)? else {
                reached!("a replica lacks the blocks for a reading of the past");
                continue;
            };
            changes.into_iter().for_each(|change| apply(&mut found, change));
            let mut keys = found.keys().chain(later.rows.keys());
            if let Some(key) = keys.find(|key| found.get(*key) != later.rows.get(*key)) {
                return Err(format!(
                    "{selection:?} does not lead to the state's row of {}",
                    key.escape_ascii()
                ));
            }
            reached!("a reading of the past gives the state");
        }
        Ok(())
    }
}

/// All changes of a selection, as a liar and two replicas with pages of different lengths give them; `None` if they have none.
fn fetch(
    selection: &Selection,
    member: &Member,
    limit: u32,
    ask: &mut dyn FnMut(&Selection, u32) -> Option<Page>,
) -> Result<Option<Vec<Change>>, String> {
    let (mut all, mut rest) = (Vec::new(), Some(selection.clone()));
    while let Some(selection) = rest {
        let (Some(short), Some(long)) = (ask(&selection, limit), ask(&selection, limit + 1)) else {
            return Ok(None);
        };
        let mut lie = long.clone();
        lie.changes.drain(..lie.changes.len().min(1));
        let mut tally = PastTally::new(&selection);
        let agreed = (0..).zip([lie, long, short]).find_map(|(id, page)| {
            tally.count(
                Member { id: ReplicaId(id), key: keys::replica(id).public(), ..member.clone() },
                page,
            );
            tally.agreed(|witnesses| witnesses.len() >= 2, id == 2)
        });
        let page =
            agreed.ok_or_else(|| format!("two true pages of {selection:?} do not agree"))?.page;
        rest = page.next.and_then(|next| selection.rest(&next));
        all.extend(page.changes);
    }
    Ok(Some(all))
}

fn apply(rows: &mut Rows, change: Change) {
    if change.origin.is_some_and(|it| it.cause == ChangeCause::Expiry) {
        reached!("a reading of the past has an expiry");
    }
    match change.put {
        Some((version, value)) => drop(rows.insert(change.key, (version, value.into_vec()))),
        None => drop(rows.remove(&change.key)),
    }
}

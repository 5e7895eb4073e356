//! A reader of the past. It notes the store of a sound replica now and then, and later asks the replicas' real [`PastServer`]s for the
//! rows of that height and for the changes between two such heights. A liar replies first, and leaves out a change. The voters also
//! sign each reading as an [extract](super::extracts).
//!
//! A reading takes no time, and has a generator and indexes of its own, so it changes no run.

use super::extracts::{self, Signer};
use crate::disk::LedgerDisk;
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
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::past::{Change, ChangeCause, ChangePlace, Edge, Page, Scope, Selection};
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
        let compared = self.compare(asked, &fabric.genesis.membership.members[0]);
        if let Err(what) = compared.and_then(|()| self.extract(asked, &sound, &fabric.genesis)) {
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

    /// The server of a replica that runs, with a complete index.
    fn server<E: Simulated>(
        &mut self,
        node: &Node<E>,
    ) -> Option<PastServer<LedgerDisk, MemoryStorage>> {
        let (process, index) =
            (node.process.as_ref()?, Arc::clone(self.indexes.entry(node.id).or_default()));
        let mut server =
            PastServer::open(process.reader.clone(), index).expect("memory can be read");
        while server.index().step().expect("memory can be read") != IndexStep::None {
            server.index().write().expect("memory can be written");
        }
        Some(server)
    }

    /// Has f+1 sound voters sign the rows of a noted state, or the changes up to it, as one replica knows the voters.
    fn extract<E: Simulated>(
        &mut self,
        node: &Node<E>,
        sound: &[&Node<E>],
        genesis: &Genesis,
    ) -> Result<(), String> {
        if !genesis.faults().replicas_may_lie() || self.states.is_empty() {
            return Ok(());
        }
        let noted = self.random.index(self.states.len());
        let last = node
            .linked_header(self.states[noted].height)
            .filter(|it| it.hash() == self.states[noted].hash);
        let (Some(last), Some(chain)) = (last, extracts::chain(genesis, &node.epoch_ends())) else {
            return Ok(());
        };
        let after =
            node.linked_header(last.height.next()).filter(|it| it.timestamp > last.timestamp);
        let end = Edge { before: Some(last), date: after.map(|it| (it.timestamp, it)) };
        let start = (self.random.below(2) == 0).then(Edge::default);
        let scope =
            Scope { key: Vec::new(), is_prefix: true, omits_bookkeeping: false, start, end };
        let mut signers = Vec::new();
        for member in chain.members().members() {
            let votes = |it: &&&Node<E>| {
                it.id == member.id.0 && it.process.as_ref().is_some_and(|it| !it.is_rejoining())
            };
            if signers.len() < chain.members().sizes().f_plus_one()
                && let Some(server) = sound.iter().find(votes).and_then(|it| self.server(it))
            {
                signers.push(Signer { id: member.id, server });
            }
        }
        let rows = &self.states[noted].rows;
        let limit = 1
            + rows.len() as u32 / 3
            + self.random.below(100) as u32 * u32::from(scope.start.is_some());
        let Some(changes) = extracts::check(genesis, &chain, (scope, limit), &mut signers)? else {
            return Ok(());
        };
        let mut found = Rows::new();
        changes.into_iter().for_each(|change| apply(&mut found, change));
        if found == *rows {
            Ok(())
        } else {
            Err("an extract does not lead to the state".to_owned())
        }
    }

    fn compare<E: Simulated>(&mut self, node: &Node<E>, member: &Member) -> Result<(), String> {
        let Some(mut server) = self.server(node) else { return Ok(()) };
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
                .serve(&Query::Page { selection: selection.clone(), limit }, true)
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

//! The properties of Raft (Ongaro and Ousterhout, Figure 3), that of pre-votes, and those of reads that are not ordered.
//!
//! Logs are read from what replicas write into their journals, by the table in the product's `raft/record.rs`.

pub(super) mod append_only;
pub(super) mod election_safety;
pub(super) mod leader_completeness;
pub(super) mod leases;
pub(super) mod linearizable_reads;
pub(super) mod log_matching;
pub(super) mod no_false_alarms;
pub(super) mod pre_vote;
pub(crate) mod replication;
pub(super) mod state_machine_safety;
pub(crate) mod voting;

use super::Fact;
use crate::disk::JournalDisk;
use conclave_client_core::client_session::Completion;
use conclave_crypto::digest::{Digest, digest};
use conclave_engines::engine::JournalKey;
use conclave_engines::raft::message::Position;
use conclave_protocol::types::{ReplicaId, Sequence, Term};
use conclave_protocol::wire;
use std::collections::BTreeMap;

/// The journal's key for the current term, and the vote in it.
const TERM_AND_VOTE: JournalKey = JournalKey::Named(1);

/// The journal's key for the index at which the log ends.
const LAST: JournalKey = JournalKey::Named(2);

/// The journal's key for the entry after which the log begins.
const BASE: JournalKey = JournalKey::Named(3);

/// The term and the vote in it that a disk holds.
fn term_and_vote(journal: &JournalDisk) -> (Term, Option<ReplicaId>) {
    let decode = |bytes| wire::decode(bytes, wire::CONTROL_BYTES_MAX).ok();
    journal.record(TERM_AND_VOTE).and_then(decode).unwrap_or_default()
}

/// One replica's log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    base: Position,
    /// The term of each entry, and a digest of its batch.
    entries: BTreeMap<Sequence, (Term, Digest)>,
}

impl Log {
    fn last(&self) -> Sequence {
        self.entries.last_key_value().map_or(self.base.index, |(index, _)| *index)
    }

    fn end(&self) -> Position {
        Position { term: self.term(self.last()).unwrap_or_default(), index: self.last() }
    }

    /// The term of the entry at this index, where the log reaches so far back.
    fn term(&self, index: Sequence) -> Option<Term> {
        let base = (index == self.base.index).then_some(self.base.term);
        self.entries.get(&index).map(|(term, _)| *term).or(base)
    }

    /// Whether the committed entry with this index and term is in the log, or before it.
    pub(crate) fn leads_to(&self, index: Sequence, term: Option<Term>) -> bool {
        index <= self.base.index || (term.is_some() && self.term(index) == term)
    }

    /// The index and term of each entry, and a digest of its batch.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Sequence, Term, Digest)> {
        self.entries.iter().map(|(index, (term, held))| (*index, *term, *held))
    }

    /// The term of an encoded entry, and a digest of its batch.
    pub(crate) fn held(entry: &[u8]) -> Option<(Term, Digest)> {
        let (term, batch) = entry.split_first_chunk()?;
        Some((Term(u64::from_le_bytes(*term)), digest("simulated entry", &[batch])))
    }

    /// Applies a record of the journal. An entry replaces the one at its index and all that follow.
    fn write(&mut self, key: JournalKey, bytes: &[u8]) {
        match key {
            JournalKey::Sequenced(index, _) => {
                let Some(held) = Self::held(bytes) else { return };
                self.entries.split_off(&index);
                self.entries.insert(index, held);
            }
            LAST => {
                if let Ok(last) = wire::decode::<Sequence>(bytes, wire::CONTROL_BYTES_MAX) {
                    self.entries.split_off(&last.next());
                }
            }
            BASE => {
                if let Ok(base) = wire::decode::<Position>(bytes, wire::CONTROL_BYTES_MAX) {
                    self.base = base;
                    self.entries = self.entries.split_off(&base.index.next());
                }
            }
            JournalKey::Named(_) => {}
        }
    }

    /// Reads the log from all records of a journal.
    pub(crate) fn read(records: &[(JournalKey, Vec<u8>)]) -> Self {
        let mut log = Self::default();
        // Entries first: the other records say which of them count.
        for entries in [true, false] {
            for (slot, bytes) in records {
                if matches!(slot, JournalKey::Sequenced(..)) == entries {
                    log.write(*slot, bytes);
                }
            }
        }
        log
    }
}

/// The log of each replica.
#[derive(Default)]
struct Logs(BTreeMap<u16, Log>);

impl Logs {
    fn see(&mut self, fact: &Fact<'_>) {
        match fact {
            Fact::Recovered { replica, records } => {
                self.0.insert(*replica, Log::read(records));
            }
            Fact::Journals { replica, write } => {
                let log = self.0.entry(*replica).or_default();
                write.records.iter().for_each(|record| log.write(record.key, &record.bytes));
            }
            _ => {}
        }
    }
}

/// The highest block that any client could know of, and for each client the highest when it last asked for a read.
#[derive(Default)]
struct Acknowledged {
    highest: Sequence,
    asked: BTreeMap<u16, Sequence>,
}

impl Acknowledged {
    /// Takes in a fact. Refuses a read that misses a block which was executed before the client asked.
    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Answered { completion: Completion { proof, .. }, .. } => {
                self.highest = self.highest.max(proof.block.header.height);
            }
            // The reply may be lost, but another client can read the block at that replica.
            Fact::Executed { executed, .. } => {
                self.highest = self.highest.max(executed.header.height)
            }
            Fact::AsksToRead { client } => {
                self.asked.insert(*client, self.highest);
            }
            Fact::Read { client, height, .. } => {
                let least = self.asked.get(client).copied().unwrap_or_default();
                if *height < least {
                    return Err(format!("c{client} reads at {height} after {least}"));
                }
                self.highest = self.highest.max(*height);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod testing {
    use super::*;
    use conclave_engines::durability_gate::{JournalWrite, WriteNumber};
    use conclave_engines::engine::Record;

    /// Returns a write of entries with these terms from this index on, and of the index at which the log ends.
    pub(super) fn entries(first: u64, terms: &[u64]) -> JournalWrite {
        let record = |key, bytes| Record { key, bytes, lazy: false };
        let entry = |(index, term): (u64, &u64)| {
            record(JournalKey::Sequenced(Sequence(index), 0), term.to_le_bytes().to_vec())
        };
        let mut records: Vec<Record> = (first..).zip(terms).map(entry).collect();
        let last = Sequence(first + terms.len() as u64 - 1);
        records.push(record(LAST, wire::encode(&last)));
        JournalWrite { number: WriteNumber(1), records }
    }

    #[test]
    fn a_log_is_what_its_last_writes_say() {
        let mut log = Log::default();
        let mut write = |write: JournalWrite| {
            write.records.iter().for_each(|it| log.write(it.key, &it.bytes));
            log.clone()
        };
        assert_eq!(write(entries(1, &[1, 1, 1])).last(), Sequence(3));
        let log = write(entries(2, &[2]));
        assert_eq!((log.last(), log.term(Sequence(2))), (Sequence(2), Some(Term(2))));
        assert_eq!(log.term(Sequence(3)), None);
    }
}

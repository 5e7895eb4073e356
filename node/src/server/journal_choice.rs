//! Decides with which journal a run votes: the one that it finds, or a new one that asks to rejoin.
//!
//! A missing journal may just be on a disk that is not mounted yet. So the ledger accepts the old journal until the
//! replica votes with the new one. Each journal counts its writes within a *life*, a range of numbers of its own, and the ledger
//! refuses a journal that ends below the number that it has recorded.
//!
//! | rule | without it |
//! |---|---|
//! | The ledger records no number of a journal that waits for its Rejoin. | Two replicas start before their disks are mounted, and the cluster is lost with all of its journals intact. |
//! | It records the number, durably, before the journal's first vote. | After a power failure the old journal returns, and the replica votes twice. |
//! | A journal that returns goes on in a life above all others. | The other journal, hidden below the mount, comes back later with a nonce that has begun an epoch, and the replica votes twice in it. |
//! | It also learns the nonce of the journal that has waited. | The peers order a Rejoin that is left from the wait, and the replica gives up a journal with all its votes. |

use super::{LostJournal, Node, NodeError};
use crate::journal::{self, Journal, JournalError, Layout, Records};
use crate::storage::place::is_vacant;
use crate::storage::{Kind, RocksStorage};
use conclave_crypto::digest::Digest;
use conclave_engines::byzantine;
use conclave_engines::durability_gate::{JournalWrite, WriteNumber};
use conclave_engines::engine::{Engine, JournalKey};
use conclave_ledger::blocks::LedgerHandle;
use conclave_protocol::table::StorageError;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most ends of epochs that are copied to the journal at once.
const ENDS_PER_WRITE: usize = 64;

/// A journal with its records, or the reason why it cannot be trusted.
type Found = Result<(Journal, Records), String>;

impl Node {
    /// Refuses to create a ledger beside a journal with which this replica will not start.
    pub(super) fn refuse_journal(&self, lost: LostJournal) -> Result<(), NodeError> {
        match (self.find_journal(0)?, lost) {
            (Err(reason), LostJournal::Refuse) => Err(NodeError::Forgotten(reason)),
            (Ok(_), _) | (Err(_), LostJournal::Rejoin(_)) => Ok(()),
        }
    }

    /// Opens the journal, which has to reach the write `recorded`. If it is lost or was rolled back, creates a new one that
    /// asks to rejoin, provided that the engine can rejoin.
    pub(super) fn open_journal(
        &self,
        (ledger, recorded): (&RocksStorage, u64),
        rolled_back: Option<String>,
        lost: LostJournal,
    ) -> Result<(Journal, Records), NodeError> {
        let newest = ledger.recorded_journal_life()?;
        let begin_life = || {
            let first = Journal::next_life(newest.max(recorded));
            ledger.record_journal_life(first).map(|()| first)
        };
        let found = match rolled_back {
            Some(reason) => Err(reason),
            None => self.find_journal(recorded)?,
        };
        let (reason, marker) = match (found, lost) {
            (Ok((mut journal, records)), _) => {
                if journal.number() < newest {
                    tracing::info!(
                        "this journal has all votes of the replica, and takes the place of a newer one"
                    );
                    let unused =
                        ledger.recorded_journal_nonce()?.map(byzantine::unused_nonce_record);
                    journal.renumber(begin_life()?, Vec::from_iter(unused))?;
                    return with_records(journal).map_err(NodeError::Journal);
                }
                return Ok((journal, records));
            }
            (Err(reason), LostJournal::Refuse) => return Err(NodeError::Forgotten(reason)),
            (Err(reason), LostJournal::Rejoin(marker)) => (reason, marker),
        };
        tracing::warn!(%reason, "the journal cannot be trusted; this replica asks to rejoin and casts no votes until then");
        let path = Kind::Journal.directory(&self.data);
        if is_vacant(&path)? {
            tracing::warn!(
                "if the journal's disk is only not mounted, stop the replica, mount it, and start again"
            );
        } else {
            let aside = journal::set_aside(&path)?;
            tracing::warn!(path = %aside.display(), "the old journal was moved there; keep it at least until this replica votes again");
        }
        let nonce = Digest::from_bytes(rand::random());
        ledger.record_journal_nonce(nonce)?;
        let records = [marker(nonce)];
        let first = begin_life()?;
        let new = Journal::create(
            &path,
            &self.cluster,
            &self.resources,
            Layout::Stamped,
            first,
            &records,
        );
        let new = new.and_then(with_records).map_err(NodeError::Journal)?;
        if let Err(error) = journal::remove_surplus(&path) {
            tracing::warn!(%error, "old journals that were set aside cannot be removed");
        }
        Ok(new)
    }

    fn find_journal(&self, recorded: u64) -> Result<Found, NodeError> {
        let path = Kind::Journal.directory(&self.data);
        let opened = Journal::open(&path, &self.cluster, &self.resources, recorded);
        match opened.and_then(with_records) {
            Ok((journal, records)) => Ok(match journal.damaged() {
                Some(number) => {
                    Err(format!("the journal's last write, number {number}, is damaged"))
                }
                None => Ok((journal, records)),
            }),
            Err(error) if error.lost() => Ok(Err(error.without_advice())),
            Err(error) => Err(NodeError::Journal(error)),
        }
    }
}

/// Copies the ends of epochs that only the ledger has into the journal, whose existing keys are given. The engine adds only the
/// newest end to a new journal. Without the others, it would consider the journal damaged if the ledger were lost next.
pub(super) fn add_epoch_ends<E: Engine>(
    ledger: &LedgerHandle<RocksStorage>,
    journal: &mut Journal,
    keys: &BTreeSet<JournalKey>,
) -> Result<(), StorageError> {
    let mut from = 0;
    while let ends @ [.., last] = &ledger.epoch_ends(from, ENDS_PER_WRITE)?[..] {
        from = last.next.epoch.0;
        let mut records: Vec<_> = ends.iter().filter_map(E::epoch_end_record).collect();
        records.retain(|record| !keys.contains(&record.key));
        if !records.is_empty() {
            journal.write(vec![JournalWrite { number: WriteNumber(0), records }], drop)?;
        }
    }
    Ok(())
}

/// Makes the ledger refuse all earlier journals: now, or when the engine writes the record `marker` again, as it does before
/// its first vote after a Rejoin.
pub(super) fn bind(
    ledger: &Arc<RocksStorage>,
    journal: &mut Journal,
    marker: Option<JournalKey>,
) -> Result<(), StorageError> {
    let (ledger, number) = (ledger.clone(), journal.durable_number());
    let bind = move || ledger.bind_journal(number);
    match marker {
        Some(key) => journal.before_reporting(key, Box::new(bind)),
        None => bind()?,
    }
    Ok(())
}

fn with_records(mut journal: Journal) -> Result<(Journal, Records), JournalError> {
    journal.load().map(|records| (journal, records))
}

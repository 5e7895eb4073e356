//! What is left of one replica, and how far it can be trusted.

use crate::commands::CommandError;
use crate::commands::ledger::{Home, fault_of, height, unreadable};
use crate::journal::{Inspected, JournalError, Records};
use crate::storage::{OpenError, RocksStorage};
use conclave_config::home::members_file::MembersFile;
use conclave_consensus::host::journals;
use conclave_crypto::digest::Digest;
use conclave_engines::journaled::Journaled;
use conclave_ledger::blocks::header;
use conclave_protocol::decision::LedgerTip;
use conclave_protocol::types::Sequence;
use std::path::Path;

/// One replica's home.
pub(super) struct Survivor<'a> {
    /// The home as the operator named it.
    pub(super) path: &'a Path,
    pub(super) home: &'a Home,
    /// Where its ledger ends, whether that verifies or not; 0 if it cannot be read.
    pub(super) height: Sequence,
    /// The hash of that block, if the ledger verifies.
    pub(super) hash: Option<Digest>,
    /// Why the ledger is of no use.
    pub(super) ledger_fault: Option<String>,
    /// Why the journal may lack votes. Its batches are used all the same, if they can be read.
    pub(super) journal_fault: Option<String>,
    /// The journal knows that the slots up to here were decided.
    pub(super) decided_through: Sequence,
    records: Option<Records>,
}

impl<'a> Survivor<'a> {
    /// Verifies the ledger and reads the journal. Loss and damage are findings. Whatever the operator can put right,
    /// such as a node that runs or a missing permission, is an error, so that no data is passed over.
    pub(super) fn examine(path: &'a Path, home: &'a Home) -> Result<Self, CommandError> {
        let mut survivor = Self {
            path,
            home,
            height: Sequence(0),
            hash: None,
            ledger_fault: None,
            journal_fault: None,
            decided_through: Sequence(0),
            records: None,
        };
        let mut recorded = 0;
        match home.salvaged_ledger() {
            Ok(ledger) => {
                survivor.examine_ledger(&ledger)?;
                recorded = recorded_by(path, home, &ledger);
            }
            Err(CommandError::Open(error)) => survivor.ledger_fault = Some(loss(error)?),
            Err(error) => return Err(error),
        }
        survivor.journal_fault = match home.journal() {
            Ok(Inspected { number, damaged, records }) => {
                survivor.records = Some(records);
                let is_old = (number < recorded).then_some("it is older than its ledger");
                is_old.or(damaged.then_some("its last write is damaged")).map(str::to_owned)
            }
            Err(JournalError::Open(error)) => Some(loss(error)?),
            Err(error) if error.lost() => Some(error.to_string()),
            Err(error) => return Err(error.into()),
        };
        Ok(survivor)
    }

    /// Hands over what the journal holds beyond the chosen ledger.
    pub(super) fn read_journal(&mut self, tip: &LedgerTip) -> Option<Journaled> {
        let read = journals::journaled(self.home.protocol, self.records.take()?, tip);
        let journal = read.map_err(|reason| self.journal_fault = Some(reason)).ok()?;
        if !journal.has_all_votes {
            self.journal_fault =
                Some("it was made after the replica had lost its votes".to_owned());
        }
        self.decided_through = journal.decided_through;
        Some(journal)
    }

    fn examine_ledger(&mut self, ledger: &RocksStorage) -> Result<(), CommandError> {
        self.height = height(ledger).unwrap_or_default();
        self.ledger_fault = fault_of(self.home, ledger)?;
        if self.ledger_fault.is_none() {
            self.hash = header(ledger, self.height).map_err(unreadable)?.map(|it| it.hash());
        }
        Ok(())
    }
}

/// The last write of this home's journal that the ledger knows of. A copy of another replica's ledger knows of none.
fn recorded_by(path: &Path, home: &Home, ledger: &RocksStorage) -> u64 {
    let file = MembersFile::of_home(path, &home.genesis).unwrap_or_default();
    let later = file.links.iter().flat_map(|link| &link.members);
    let mut own =
        home.genesis.membership.members.iter().chain(later).filter(|it| it.id == home.replica);
    let is_own = own.any(|it| ledger.is_copied(&it.key).is_ok_and(|copied| !copied));
    if is_own { ledger.recorded_journal_number().unwrap_or(0) } else { 0 }
}

/// Describes a ledger or journal that is gone or damaged, without the advice for a cluster that still runs.
fn loss(error: OpenError) -> Result<String, CommandError> {
    match error {
        OpenError::Missing { .. } => Ok("it is missing".to_owned()),
        OpenError::Corrupt { reason, .. } => Ok(format!("it is damaged: {reason}")),
        OpenError::Exists { .. }
        | OpenError::OtherCluster { .. }
        | OpenError::NewerFormat { .. }
        | OpenError::Locked { .. }
        | OpenError::Io { .. } => Err(error.into()),
    }
}

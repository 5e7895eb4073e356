//! Scans the ledger for problems that do not stop the cluster but need an operator's attention. `conclave doctor` reports them.

use crate::runtime::home_report::Findings;
use crate::storage::RocksStorage;
use conclave_ledger::blocks::LedgerHandle;
use conclave_ledger::executor::unfinished_recovery;
use conclave_ledger::storage::TableReader;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{BatchChange, EpochEnd};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::version::LeftBehind;
use std::ops::ControlFlow;

/// The ends of epochs, and the rows and their bytes, that one step reads at most.
const ENDS_MAX: usize = 64;
const ROWS_MAX: usize = 8192;
const BYTES_MAX: usize = 4 << 20;

/// Reads a ledger in small steps.
pub(crate) struct Survey {
    /// The first epoch whose end it has not read.
    epoch: u64,
    key_bytes_max: u32,
    /// The highest value that this limit ever had.
    key_bytes_ever: u32,
    /// The key at which the search for one above the limit goes on; `None` if there is none.
    search: Option<Vec<u8>>,
    findings: Findings,
}

impl Survey {
    pub(crate) fn new(genesis: &Genesis) -> Self {
        let key_bytes_max = genesis.limits.key_bytes_max;
        let findings = Findings::default();
        Self { epoch: 0, key_bytes_max, key_bytes_ever: key_bytes_max, search: None, findings }
    }

    /// Takes one step, and returns all findings.
    pub(crate) fn step(
        &mut self,
        reader: &LedgerHandle<RocksStorage>,
        ledger: &dyn TableReader,
    ) -> Result<Findings, StorageError> {
        reader.epoch_ends(self.epoch, ENDS_MAX)?.iter().for_each(|end| self.follow(end));
        self.findings.unfinished_recovery = unfinished_recovery(ledger)?;
        self.findings.long_key_bytes = self.search_long_key(ledger)?;
        Ok(self.findings.clone())
    }

    fn follow(&mut self, end: &EpochEnd) {
        self.epoch = end.next.epoch.0;
        match &end.batch.change {
            Some(BatchChange::Version(switch)) => {
                let has_consented = |id| switch.consents.iter().any(|it| it.value.replica == id);
                // Founders wait for nobody, and one that starts late has its consent already.
                let is_founding =
                    switch.consents.iter().all(|it| it.value.leaves_behind == LeftBehind::Anybody);
                self.findings.left_behind =
                    end.next.ids().filter(|id| !is_founding && !has_consented(*id)).collect();
            }
            Some(BatchChange::Configure(next))
                if next.limits.key_bytes_max != self.key_bytes_max =>
            {
                self.key_bytes_max = next.limits.key_bytes_max;
                self.key_bytes_ever = self.key_bytes_ever.max(self.key_bytes_max);
                self.search = (self.key_bytes_max < self.key_bytes_ever).then(Vec::new);
            }
            Some(BatchChange::Configure(_) | BatchChange::Rejoin(_)) | None => {}
        }
    }

    /// Searches for a key above the size limit, and stays at that key until it is deleted. One pass is enough, because no new key
    /// can exceed the limit.
    fn search_long_key(&mut self, ledger: &dyn TableReader) -> Result<Option<u64>, StorageError> {
        let Some(from) = self.search.take() else { return Ok(None) };
        let (mut rows, mut bytes, mut found) = (0, 0, None);
        ledger.visit(Table::Store, &from, None, &mut |key, row| {
            found = (key.len() > self.key_bytes_max as usize).then_some(key.len() as u64);
            if found.is_some() || rows >= ROWS_MAX || bytes >= BYTES_MAX {
                self.search = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            (rows, bytes) = (rows + 1, bytes + row.len());
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }
}

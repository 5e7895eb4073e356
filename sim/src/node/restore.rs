//! A replica whose lost ledger is restored from a snapshot.

use super::Node;
use crate::check::Fact;
use crate::disk::LedgerDisk;
use crate::engine::Simulated;
use crate::fabric::Fabric;
use conclave_consensus::host::restoring;
use conclave_crypto::digest::Digest;
use conclave_ledger::snapshot_file;
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;

impl<E: Simulated> Node<E> {
    /// Does what `snapshot restore` does for a replica that has just lost its ledger, if its operator uses snapshots or
    /// a story asks for it.
    pub(crate) fn restore_snapshot(&mut self, fabric: &mut Fabric, is_asked: bool) {
        let Some(bytes) = fabric.backups.take(is_asked) else { return };
        let (genesis, id, now) = (Arc::clone(&fabric.genesis), ReplicaId(self.id), fabric.now);
        let journal = self.journal.read(0).ok();
        if restoring::check_journal(E::PROTOCOL, &genesis, id, journal.as_deref()).is_err() {
            return;
        }
        // The draft knows of no write to the journal.
        let draft = Arc::new(LedgerDisk::new(Arc::default()));
        let secret = Digest::from_bytes(fabric.backups.random.bytes());
        let (summary, tip) =
            match snapshot_file::restore(&bytes[..], &genesis, None, &secret, &draft) {
                Ok(restored) => restored,
                Err(error) => {
                    return fabric.checks.report("recovery", format!("a snapshot {error}"), now);
                }
            };
        let has_journal = journal.is_some();
        let fits =
            |records| restoring::check_start(E::PROTOCOL, &genesis, id, records, tip).is_ok();
        if summary.version > self.home.consented() || !journal.is_none_or(fits) {
            return;
        }
        self.ledger = Arc::new(draft.beside(Arc::clone(&self.durable)));
        self.must_keep_journal = has_journal;
        fabric.saw(&Fact::Installed { replica: self.id, target: &summary.target });
        let height = summary.target.height();
        fabric.trace.line(now, format_args!("r{id} restored the snapshot of {height}"));
    }
}

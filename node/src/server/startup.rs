//! Binds the ports and opens the ledger of a run, before it has any thread.

use super::{LostJournal, Node, NodeError};
use crate::http;
use crate::machine::Machine;
use crate::storage::{Kind, OpenError, RocksStorage};
use crate::transport::Port;
use conclave_ledger::blocks;
use conclave_ledger::executor::Executor;
use conclave_protocol::decision::LedgerTip;
use conclave_protocol::types::Sequence;
use std::net::TcpListener;

/// The UDP ports of one run. They are bound before anything else happens, so that a port in use leaves no file and no
/// thread behind.
pub(super) struct Ports {
    pub(super) peers: Port,
    pub(super) clients: Port,
}

impl Node {
    /// Takes the ports of one run.
    pub(super) fn bind(&self) -> Result<Ports, NodeError> {
        let peers = Port::bind(self.listen)?;
        if let Some(bytes) = peers.small_buffers() {
            self.small_socket_buffers.get_or_init(|| bytes);
        }
        Ok(Ports { peers, clients: Port::bind(self.client_listen)? })
    }

    /// Serves HTTP until the process ends, which may be after several runs.
    pub(super) fn serve_http(&self) -> Result<(), NodeError> {
        let Some(address) = self.http else { return Ok(()) };
        TcpListener::bind(address)
            .and_then(|listener| http::serve(listener, self.current_run.clone()))
            .map_err(|source| NodeError::Http { address, source })
    }

    pub(super) fn open_ledger(&self, lost: LostJournal) -> Result<RocksStorage, NodeError> {
        let path = Kind::Ledger.directory(&self.data);
        match RocksStorage::open(Kind::Ledger, &path, &self.cluster, &self.resources) {
            Err(OpenError::Missing { .. }) => {
                self.refuse_journal(lost)?;
                tracing::info!(path = %path.display(), "there is no ledger here yet; it begins at genesis");
                Ok(RocksStorage::create(Kind::Ledger, &path, &self.cluster, &self.resources)?)
            }
            other => Ok(other?),
        }
    }
}

/// Returns the end of the ledger, after a check that no block is missing below it.
pub(super) fn checked_tip(
    ledger: &RocksStorage,
    executor: &Executor<RocksStorage, Machine>,
) -> Result<LedgerTip, NodeError> {
    let tip = executor.tip()?;
    // A ledger that differs from a certified state is not checked, because that state replaces it.
    if executor.diverged().is_none() {
        check_chain(ledger, &tip)?;
    }
    Ok(tip)
}

/// Refuses a ledger in which a block between others is missing: executing further blocks on its state, this replica
/// would attest a second header for some height.
///
/// The last checkpoint was synced together with all blocks before it. So a power failure can only have lost blocks
/// above it, and the distance between checkpoints bounds the number of blocks that are read here.
fn check_chain(storage: &RocksStorage, tip: &LedgerTip) -> Result<(), NodeError> {
    let synced = tip.checkpoint.as_ref().map_or(Sequence(0), |checkpoint| checkpoint.height);
    let (mut height, mut hash) = (tip.height, tip.header);
    while height > synced {
        let header = blocks::header(storage, height)?.filter(|header| header.hash() == hash);
        let Some(header) = header else {
            let (kind, path) = (Kind::Ledger.name(), storage.path().to_owned());
            let end = tip.height;
            let reason =
                format!("it ends at block {end}, and block {height} is missing or different");
            return Err(OpenError::Corrupt { kind, path, reason }.into());
        };
        hash = header.parent;
        height = height.minus(1);
    }
    Ok(())
}

//! Whether a replica may start with a ledger that was restored from a snapshot. That depends on its journal, which a
//! restore never changes. Also the journal that a replica adopts if it cannot rejoin.

use super::journals::initial_records;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::mistake;
use conclave_engines::byzantine::{self, EngineConfig};
use conclave_engines::engine::JournalKey;
use conclave_engines::pbft::Pbft;
use conclave_engines::raft::{self, Raft, RaftConfig};
use conclave_engines::tendermint::Tendermint;
use conclave_protocol::decision::LedgerTip;
use conclave_protocol::membership::Genesis;
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::types::{ReplicaId, Timestamp};
use std::sync::Arc;

pub use conclave_engines::raft::Adopted;

/// The journal that this replica adopts from those of the survivors, in a cluster whose replicas cannot rejoin.
///
/// # Errors
/// Why it cannot, in one sentence.
pub fn adopt(
    genesis: &Genesis,
    id: ReplicaId,
    journals: Vec<Vec<(JournalKey, Vec<u8>)>>,
    now: Timestamp,
) -> Result<Adopted, String> {
    let adopted = Raft::adopt(genesis, journals, now)
        .map_err(|error| format!("a pack is of no use: {error}"))?;
    if !adopted.voters.contains(&id) {
        return Err(format!(
            "replica {id} has no vote in the survivors' log; let the voters adopt it, and then replace this replica"
        ));
    }
    Ok(adopted)
}

/// Checks that a snapshot can help a replica with these records in its journal; `None` stands for a lost journal.
///
/// # Errors
/// A sentence that says why not.
pub fn check_journal(
    protocol: EngineKind,
    genesis: &Genesis,
    replica: ReplicaId,
    records: Option<&[(JournalKey, Vec<u8>)]>,
) -> Result<(), &'static str> {
    let Some(records) = records else {
        return protocol.rejoins().then_some(()).ok_or(
            "this replica's journal is lost, and a Raft replica does not start without it; replace the replica, as \
             docs/operate/members.md describes",
        );
    };
    let initial = initial_records(protocol);
    let is_new = records.iter().all(|(key, _)| initial.iter().any(|record| record.key == *key));
    // With new journals everywhere, the old cluster would go on from the snapshot and decide its later heights again.
    if is_new && genesis.membership.contains(replica) {
        return Err(
            "this replica's journal is new, and a cluster that starts again from a snapshot would contradict its own \
             receipts; start the replica without a snapshot, or use `conclave-node snapshot export` for a new cluster",
        );
    }
    Ok(())
}

/// Recovers the engine in memory as a start would, to check that the restored ledger fits the journal.
///
/// # Errors
/// A sentence that says why it does not.
pub fn check_start(
    protocol: EngineKind,
    genesis: &Genesis,
    id: ReplicaId,
    records: Vec<(JournalKey, Vec<u8>)>,
    tip: LedgerTip,
) -> Result<(), String> {
    let (genesis, seed, now) = (Arc::new(genesis.clone()), 0, Timestamp(0));
    match protocol {
        EngineKind::Pbft | EngineKind::Tendermint => {
            // This engine sends nothing, so any key will do.
            let key = Arc::new(SecretKey::from_seed([0; 32]));
            let config = EngineConfig { id, key, genesis, seed };
            let error = if protocol == EngineKind::Tendermint {
                Tendermint::recover(config, records, tip, now).err()
            } else {
                Pbft::recover(config, records, tip, now).err()
            };
            // The start would discard an intact journal. Any other fault of it is there without a snapshot too.
            if error == Some(byzantine::RecoverError::RolledBack)
                && !mistake!("restore-beside-older-journal")
            {
                let reason = "the snapshot is of a later epoch than this replica's journal, which the replica would take \
                              for an old copy; use an earlier snapshot, or start the replica without one";
                return Err(reason.to_owned());
            }
            Ok(())
        }
        EngineKind::Raft => {
            match Raft::recover(RaftConfig { id, genesis, seed }, records, &tip, now) {
                Ok(_) => Ok(()),
                Err(raft::RecoverError::LedgerLost { journal, ledger }) => Err(format!(
                    "the snapshot ends at block {ledger}, the journal begins above {journal}, and no other replica has what \
                 lies between; use a newer snapshot, or `conclave-node snapshot export` for a new cluster"
                )),
                Err(error) => {
                    Err(format!("the replica could not start with this snapshot: {error}"))
                }
            }
        }
    }
}

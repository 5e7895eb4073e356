//! Disputes: a replica whose ledger is disputed attests nothing, serves no read and takes no request until a checkpoint
//! at or above the dispute is stable, whether or not it restarts. Up to f replicas cannot dispute a sound ledger.

use super::{Check, Fact, Roles};
use conclave_protocol::dispute::Dispute;
use conclave_protocol::types::Sequence;
use std::collections::BTreeMap;

/// The name of the property.
pub const NAME: &str = "disputes";

/// The height of each replica's dispute.
#[derive(Default)]
pub(super) struct Disputes {
    heights: BTreeMap<u16, Sequence>,
}

impl Check for Disputes {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        let (replica, act) = match *fact {
            Fact::Disputed { replica, dispute: Dispute { checkpoint, others } }
                if roles.is_correct(replica) =>
            {
                let height = self.heights.entry(replica).or_default();
                *height = checkpoint.height.max(*height);
                let faults =
                    roles.epochs.voters(checkpoint.epoch).members().len().saturating_sub(1) / 3;
                if others.len() <= faults {
                    return Err(format!(
                        "r{replica} lets the {} replicas {others:?} dispute it",
                        others.len()
                    ));
                }
                return Ok(());
            }
            Fact::Stable { replica, certificate } => {
                self.heights
                    .retain(|id, height| *id != replica || *height > certificate.checkpoint.height);
                return Ok(());
            }
            Fact::Installed { replica, .. } | Fact::DisksReplaced { replica } => {
                self.heights.remove(&replica);
                return Ok(());
            }
            Fact::Attested { replica, .. } => (replica, "attests a block"),
            Fact::ServedBatch { replica, .. } => (replica, "serves a read"),
            Fact::TookRequest { replica } => (replica, "takes a request"),
            _ => return Ok(()),
        };
        match self.heights.get(&replica) {
            Some(height) => Err(format!("r{replica} {act} though it is disputed at {height}")),
            None => Ok(()),
        }
    }
}

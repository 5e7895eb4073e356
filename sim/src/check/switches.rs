//! Switches: a cluster changes its version only with the consents of all voters, or of a quorum that each name the
//! missing ones. A replica consents only with a ledger that earlier releases refuse, executes a switch only with its
//! operator's consent, and halts only at a switch that enough others can have decided.

use super::{Check, Fact, Roles};
use conclave_engines::engine::{JournalKey, Record};
use conclave_engines::raft::message::Entry;
use conclave_protocol::message::BatchChange;
use conclave_protocol::types::Epoch;
use conclave_protocol::version::{ClusterVersion, LeftBehind, Switch};
use conclave_protocol::wire;
use std::collections::{BTreeMap, BTreeSet};

/// The highest version to which each replica has consented.
#[derive(Default)]
pub(super) struct Switches {
    consented: BTreeMap<u16, ClusterVersion>,
}

impl Switches {
    fn has_consented(&self, replica: u16, version: ClusterVersion) -> bool {
        self.consented.get(&replica) >= Some(&version)
    }
}

impl Check for Switches {
    fn name(&self) -> &'static str {
        "switches need consent"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match *fact {
            Fact::Consented { replica, version, format, .. } => {
                let known = self.consented.entry(replica).or_insert(version);
                *known = version.max(*known);
                // Releases without version 2 open format 2, and those without version 3 open format 3.
                if format <= version.0 {
                    return Err(format!("r{replica} consents with a ledger of format {format}"));
                }
            }
            Fact::Journals { replica, write } if !roles.genesis.faults().replicas_may_lie() => {
                let mut switches = write.records.iter().filter_map(raft_switch);
                if switches.any(|version| !self.has_consented(replica, version)) {
                    return Err(format!(
                        "r{replica} journals a switch without its operator's consent"
                    ));
                }
            }
            Fact::LeftBehind { replica, version } if roles.is_correct(replica) => {
                let wants =
                    |id: &u16| self.has_consented(*id, version) || roles.traitors.contains(id);
                let willing = (0..roles.replicas).filter(wants).count();
                if willing < roles.epochs.smallest_quorum() {
                    return Err(format!("r{replica} halts at a switch that only {willing} want"));
                }
            }
            Fact::Executed { replica, executed } if roles.is_sound(replica) => {
                let header = &executed.header;
                if let Some(BatchChange::Version(switch)) = &executed.batch.change
                    && header.next_epoch != header.epoch
                {
                    if !self.has_consented(replica, switch.version) {
                        return Err(format!("r{replica} switches without its operator's consent"));
                    }
                    return is_complete(switch, header.epoch, roles);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// The version to which the entry in this record switches.
fn raft_switch(record: &Record) -> Option<ClusterVersion> {
    let JournalKey::Sequenced(..) = record.key else { return None };
    let entry = wire::decode::<Entry>(&record.bytes, wire::FRAME_BYTES_MAX).ok()?;
    let Some(BatchChange::Version(switch)) = &entry.batch.change else { return None };
    Some(switch.version)
}

/// Checks the consents of a switch that ends this epoch.
pub(super) fn is_complete(switch: &Switch, epoch: Epoch, roles: &Roles) -> Result<(), String> {
    let (voters, cluster) = (roles.epochs.voters(epoch), roles.genesis.cluster());
    let valid = switch.consents.iter().filter(|consent| {
        let key = voters.key(consent.value.replica);
        consent.value.version >= switch.version
            && key.is_some_and(|key| consent.verify(key, &cluster).is_ok())
    });
    let given: BTreeSet<_> = valid.clone().map(|consent| consent.value.replica).collect();
    if given.len() < roles.epochs.quorum(epoch) {
        return Err(format!("a switch has only {} consents", given.len()));
    }
    for missing in voters.members().iter().map(|it| it.id).filter(|id| !given.contains(id)) {
        let waits =
            |left: &LeftBehind| matches!(left, LeftBehind::Named(it) if !it.contains(&missing));
        if valid.clone().any(|consent| waits(&consent.value.leaves_behind)) {
            return Err(format!("a switch leaves r{missing} behind against a consent"));
        }
    }
    Ok(())
}

//! Caps: whatever others send to a replica, what it stores and the checks that it makes stay within configured bounds.
//!
//! A signature has 64 bytes on the wire, so a frame may make its receiver check one signature for each 64 of its bytes,
//! and one more. The window, the queue of requests and the journal bound what waits in a replica.

use super::{Check, Fact, Roles};
use std::collections::BTreeMap;

/// Requests that wait to be ordered at one replica, over all clients and peers.
const PENDING_MAX: usize = 65_536;

/// Records in a journal that do not belong to a sequence number.
const NAMED_MAX: usize = 8;

/// Records in a journal for one sequence number.
const PARTS_MAX: usize = 4;

/// Effects that wait for the journal: what one window of sequences can produce.
const WAITING_MAX: usize = 16_384;

/// Messages that an engine keeps for later, for each replica.
const BUFFERED_MAX: usize = 280;

/// Bytes of a frame for each signature that it makes its receiver check.
const SIGNATURE_BYTES: usize = 64;

/// Judges each step and each frame.
#[derive(Default)]
pub(super) struct Caps {
    /// The longest distance of each replica's ledger behind its decisions since its journal last had the usual length.
    behind: BTreeMap<u16, usize>,
    /// The height of each replica's last checkpoint. The journal has to keep what is above it, executed or not.
    durable: BTreeMap<u16, u64>,
}

impl Check for Caps {
    fn name(&self) -> &'static str {
        "caps"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match fact {
            Fact::Checkpointed { replica, done, .. } => {
                self.durable.insert(*replica, done.height.0);
            }
            Fact::Stepped { replica, status, waiting, journal, height, .. }
                if roles.is_correct(*replica) =>
            {
                // The journal may also hold a window below a stable checkpoint, if a crash undid its truncation, and
                // the batches that the replica's ledger lacked, up to the first truncation after the ledger has them.
                let window = roles.genesis.limits.window as usize;
                let durable = self.durable.get(replica).map_or(height.0, |it| height.0.min(*it));
                let lags = status.decided.0.saturating_sub(durable) as usize;
                // The end of each epoch stays for ever.
                let short = NAMED_MAX + PARTS_MAX * (4 * window + 128) + status.epoch.0 as usize;
                let behind = self.behind.entry(*replica).or_default();
                *behind = if *journal > short { lags.max(*behind) } else { lags };
                let records = short + PARTS_MAX * *behind;
                if status.pending > PENDING_MAX {
                    return Err(format!("r{replica} keeps {} requests", status.pending));
                }
                if *waiting > WAITING_MAX {
                    return Err(format!("r{replica} holds back {waiting} effects"));
                }
                if *journal > records {
                    return Err(format!("r{replica} has {journal} records in its journal"));
                }
            }
            Fact::Buffers { replica, messages }
                if roles.is_correct(*replica)
                    && *messages > BUFFERED_MAX * usize::from(roles.replicas) =>
            {
                return Err(format!(
                    "the engine of r{replica} keeps {messages} messages for later"
                ));
            }
            Fact::Decoded { replica, from, bytes, verifications, .. }
                if roles.is_correct(*replica)
                    && *verifications > (*bytes / SIGNATURE_BYTES) as u64 + 1 =>
            {
                return Err(format!(
                    "{bytes} bytes of r{from} cost r{replica} {verifications} signature checks"
                ));
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{roles, status};
    use super::*;
    use conclave_protocol::engine_status::EngineStatus;
    use conclave_protocol::types::Sequence;

    #[test]
    fn a_journal_may_grow_with_the_lag_of_its_ledger_until_it_is_short_again() {
        let roles = roles(4, &[]);
        let level = status(0, 0);
        let behind = EngineStatus { decided: Sequence(900), ..level.clone() };
        let mut check = Caps::default();
        let mut stepped = |status, journal| {
            let (height, waiting) = (Sequence(0), 0);
            let fact = Fact::Stepped { replica: 0, boot: 1, status, height, waiting, journal };
            check.see(&fact, &roles)
        };
        let long = NAMED_MAX + PARTS_MAX * (4 * roles.genesis.limits.window as usize + 128 + 900);
        assert!(stepped(&level, long).is_err());
        assert!(stepped(&behind, long).is_ok() && stepped(&level, long).is_ok());
        assert!(stepped(&level, 10).is_ok() && stepped(&level, long).is_err());
    }

    #[test]
    fn long_queues_long_journals_and_frames_with_many_signatures_are_refused() {
        let roles = roles(4, &[]);
        let idle = status(0, 0);
        let stepped = |waiting, journal| {
            let height = Sequence(0);
            Fact::Stepped { replica: 0, boot: 1, status: &idle, height, waiting, journal }
        };
        assert!(Caps::default().see(&stepped(10, 100), &roles).is_ok());
        assert!(Caps::default().see(&stepped(WAITING_MAX + 1, 100), &roles).is_err());
        assert!(Caps::default().see(&stepped(10, 1_000_000), &roles).is_err());
        let decoded = |bytes, verifications| Fact::Decoded {
            replica: 0,
            from: 1,
            bytes,
            verifications,
            accepted: false,
        };
        assert!(Caps::default().see(&decoded(124, 2), &roles).is_ok());
        assert!(Caps::default().see(&decoded(124, 3), &roles).is_err());
    }
}

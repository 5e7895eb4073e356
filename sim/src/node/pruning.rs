//! The properties of a pruned ledger. They are read from the disk, since no fact of a run shows what it lacks.

use super::Node;
use crate::engine::Simulated;
use crate::fabric::Fabric;
use conclave_ledger::blocks;
use conclave_ledger::executor::Replay;
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::own_snapshot::OwnSnapshot;
use conclave_ledger::storage::TableReader as _;
use conclave_ledger::verification::{execute_again, verify};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;

const SERVES: &str = "a state takes the place of pruned blocks";
const FLOOR: &str = "the floor is where blocks begin";
const ARCHIVED: &str = "only archived blocks are pruned";
const VERIFIES: &str = "a pruned ledger verifies";

impl<E: Simulated> Node<E> {
    /// Checks a ledger whose floor may have moved, or whose process has just started.
    pub(crate) fn check_floor(&self, fabric: &mut Fabric) -> Result<(), StorageError> {
        let Some(process) = self.process.as_ref().filter(|it| it.ended.is_none()) else {
            return Ok(());
        };
        let floor = process.reader.floor()?;
        if floor == Sequence(1) || self.traitor.is_some() {
            return Ok(());
        }
        let saved = OwnSnapshot::of(&*self.ledger)?.map(|own| own.height());
        let below = self.ledger.scan(Table::Bodies, &[], Some(&floor.0.to_be_bytes()), 1)?;
        let is_sought = process.reader.missing()?.is_some_and(|missing| missing < floor);
        let broken = [
            (saved < Some(floor), SERVES, "has no snapshot at or above"),
            (
                process.transfer.oldest_served() < Some(floor),
                SERVES,
                "serves no state, or one below",
            ),
            (!below.is_empty(), FLOOR, "has a block below"),
            (is_sought, FLOOR, "asks for blocks below"),
        ];
        if let Some((_, property, what)) = broken.into_iter().find(|(is_broken, ..)| *is_broken) {
            let (what, now) = (format!("r{} {what} its floor {floor}", self.id), fabric.now);
            fabric.checks.report(property, what, now);
        }
        Ok(())
    }

    /// Checks the floor to which a replica with an archive is about to move.
    pub(crate) fn check_archived(&self, fabric: &mut Fabric, floor: Sequence, granted: Sequence) {
        if floor > granted {
            let what = format!(
                "r{} prunes below {floor}, and its archive has cleared the blocks below {granted}",
                self.id
            );
            let now = fabric.now;
            fabric.checks.report(ARCHIVED, what, now);
        }
    }

    /// Verifies a pruned ledger at the end of a run as `ledger verify` does, and executes it again from its snapshot.
    pub(crate) fn verify_pruned(&self, fabric: &mut Fabric) -> Result<(), StorageError> {
        self.check_floor(fabric)?;
        let (disk, genesis) = (&*self.ledger, &fabric.genesis);
        let is_sound = fabric.checks.roles().is_sound(self.id) && !self.flipped;
        if blocks::floor(disk)? == Sequence(1) || !is_sound {
            return Ok(());
        }
        let commits = |members: &_, committed: &_| {
            E::PROTOCOL.verify_certificate(&fabric.cluster, members, committed)
        };
        let mut verified = verify(disk, genesis, &commits)?;
        if verified.ok() && OwnSnapshot::of(disk)?.is_some_and(|own| own.height() >= verified.first)
        {
            let replay = Replay::new(MemoryStorage::new(), KeyValueStore, genesis);
            let replay = replay.expect("memory can be written");
            execute_again(
                disk,
                &mut verified,
                &mut replay.with_applications(fabric.applications()),
            )?;
        }
        if let Some((height, reason)) = verified.bad {
            let (what, now) = (format!("r{} at block {height}: {reason}", self.id), fabric.now);
            fabric.checks.report(VERIFIES, what, now);
        }
        Ok(())
    }
}

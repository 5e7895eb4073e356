//! The faults of processes, disks, clocks and links. Plans and stories name them, and [`crate::world`] causes them.

use crate::fabric::losses::Losses;
use crate::fabric::{Conditions, End, Votes};
use crate::wish::Wish;

/// A fault, and the replicas, clients or links that it affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The process is killed, or its power fails; at once, or after this many boundaries.
    Crash { id: u16, boundary: Option<u64>, down: u64 },
    /// The process dies at one of its ledger's next writes.
    TornLedger { id: u16, writes: u64 },
    /// The power of all replicas fails.
    Blackout { down: u64 },
    /// The power of all replicas fails after this many boundaries between the effects of any.
    BlackoutAfter { boundary: u64 },
    /// The leader is asked to let another replica lead.
    TransferLeadership,
    /// The leader's operator transfers the lead to the replica at this place after it, or to any.
    Transfer { place: Option<u16> },
    /// The replica hands over if its release can, and its peers will notice that it stops.
    PrepareStop { id: u16 },
    /// The leader is further from all others for good, by microseconds.
    MoveLeader { by: u64 },
    /// The power of the leader fails after this many boundaries.
    CrashLeader { boundary: u64, down: u64 },
    /// The replicas at these places after the leader are cut off from the others, in both directions.
    Isolate { places: &'static [u16] },
    /// The replica's process starts, if it does not run.
    Start { id: u16 },
    /// A clean stop.
    Stop { id: u16, down: u64 },
    /// The process is paused, microseconds.
    Pause { id: u16, length: u64 },
    /// The wall clock jumps.
    Clock { id: u16, skew_ms: i64 },
    /// One direction of one link is cut.
    Cut { from: End, to: End },
    /// These and all other ends do not hear each other; with `one_way` only the others do not hear these.
    Partition { side: Vec<End>, one_way: bool },
    /// One link is slow, microseconds.
    SlowLink { from: End, to: End, by: u64 },
    /// All links behave like this.
    Weather(Conditions),
    /// From now on the network keeps copies of frames between replicas.
    KeepFrames,
    /// The network delivers the copies that it has kept.
    OldFrames,
    /// All links are repaired.
    Mend,
    /// The disks are slow, microseconds.
    SlowDisk { id: u16, sync: (u64, u64) },
    /// The disks are full until the faults end.
    FullDisk { id: u16, length: u64 },
    /// Journal and ledger are lost.
    LoseBoth { id: u16 },
    /// The journal is garbled.
    GarbleJournal { id: u16 },
    /// The ledger is lost.
    LoseLedger { id: u16 },
    /// The ledger is lost, and the newest snapshot of any replica is restored.
    RestoreSnapshot { id: u16 },
    /// A bit of the ledger changes unnoticed.
    FlipBit { id: u16, choice: u64 },
    /// The replica restarts, and computes wrong state roots from then on. Any number of replicas may.
    Miscompute { id: u16 },
    /// If the replica computes wrong state roots, it is stopped and its ledger is rebuilt.
    Rebuild { id: u16 },
    /// The disks are copied.
    Copy { id: u16 },
    /// The copy is put back, of the journal alone or of both disks.
    Restore { id: u16, both: bool },
    /// The power of one replica or of all fails during a sync of the journal, after this many others.
    Tear { id: Option<u16>, syncs: u64 },
    /// These votes reach this replica only, until links are repaired.
    VotesOnlyTo { id: u16, votes: Votes },
    /// These messages of Tendermint are lost, until links are repaired.
    Lose(Losses),
    /// The disks are slow and stay so, microseconds.
    SlowForGood { sync: (u64, u64) },
    /// A client's process dies, and another one begins.
    ClientRestart { client: u16 },
    /// Another process of a client's key closes its session.
    CloseSession { client: u16 },
    /// The connections of all clients end, and they dial again.
    Reconnect,
    /// The replica `to` gets messages of state transfer from `but` only, until links are repaired.
    TransferOnlyFrom { to: u16, but: u16 },
    /// Every client makes `more` further requests.
    Ask { more: u64 },
    /// The operators want a change, in a run whose members change.
    Wish(Wish),
}

impl Fault {
    /// The one replica whose process or disks it affects.
    pub(crate) fn replica_mut(&mut self) -> Option<&mut u16> {
        match self {
            Self::Crash { id, .. }
            | Self::TornLedger { id, .. }
            | Self::Stop { id, .. }
            | Self::PrepareStop { id }
            | Self::Pause { id, .. }
            | Self::Clock { id, .. }
            | Self::SlowDisk { id, .. }
            | Self::FullDisk { id, .. }
            | Self::LoseBoth { id }
            | Self::GarbleJournal { id }
            | Self::LoseLedger { id }
            | Self::RestoreSnapshot { id }
            | Self::FlipBit { id, .. }
            | Self::Copy { id }
            | Self::Restore { id, .. } => Some(id),
            _ => None,
        }
    }
}

impl PartialEq for Conditions {
    fn eq(&self, other: &Self) -> bool {
        self.delay == other.delay && self.loss == other.loss
    }
}

impl Eq for Conditions {}

//! The faults of processes, disks, clocks and links. A plan draws a few of their kinds, and leaves the rest out.

use crate::fabric::losses::Losses;
use crate::fabric::{Conditions, End, Votes};
use crate::operators::Wish;
use crate::random::Random;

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

/// Draws the conditions of all links.
pub(super) fn weather(random: &mut Random, calm: bool) -> Conditions {
    let fair = Conditions { delay: (200, *random.pick(&[800, 3_000, 8_000])), ..Conditions::GOOD };
    if calm || random.chance(400) {
        return fair;
    }
    Conditions {
        delay: (200, *random.pick(&[1_000, 8_000, 30_000])),
        loss: *random.pick(&[0, 0, 10, 60, 150]),
        duplicates: *random.pick(&[0, 0, 20, 100]),
        reordered: *random.pick(&[0, 0, 50, 200]),
        late: *random.pick(&[5_000, 50_000, 300_000]),
    }
}

/// Draws faults for so many replicas, correct clients and ends of links.
pub(super) struct FaultPicker<'a> {
    pub random: &'a mut Random,
    pub n: u16,
    pub clients: usize,
    pub ends: usize,
}

impl FaultPicker<'_> {
    /// Faults of a few kinds, spread over the time before healing.
    pub(super) fn all(&mut self, until: u64) -> Vec<(u64, Fault)> {
        const KINDS: u64 = 18;
        let kinds: Vec<u64> =
            (0..self.random.between(0, 5)).map(|_| self.random.below(KINDS)).collect();
        let mut faults = Vec::new();
        if kinds.is_empty() {
            return faults;
        }
        for _ in 0..self.random.between(1, 12) {
            let at = self.random.below(until);
            let kind = *self.random.pick(&kinds);
            let fault = self.one(kind);
            let is_of_links = matches!(
                fault,
                Fault::Cut { .. } | Fault::Partition { .. } | Fault::SlowLink { .. }
            );
            if is_of_links && self.random.chance(600) {
                faults.push((at + self.random.between(10, 600) * 1000, Fault::Mend));
            }
            if matches!(fault, Fault::Copy { .. }) {
                let id = self.replica();
                let both = self.random.chance(500);
                faults.push((at, Fault::Copy { id }));
                faults
                    .push((at + self.random.between(20, 800) * 1000, Fault::Restore { id, both }));
                continue;
            }
            faults.push((at, fault));
        }
        faults.retain(|(at, _)| *at < until);
        faults.sort_by_key(|(at, _)| *at);
        faults
    }

    fn replica(&mut self) -> u16 {
        self.random.below(self.n.into()) as u16
    }

    fn end(&mut self) -> End {
        self.random.index(self.ends)
    }

    fn down(&mut self) -> u64 {
        *self.random.pick(&[1, 20, 100, 400, 1_000]) * 1000
    }

    fn one(&mut self, kind: u64) -> Fault {
        let id = self.replica();
        match kind {
            0 => Fault::Crash { id, boundary: None, down: self.down() },
            1 => {
                let boundary = Some(self.random.below(60));
                Fault::Crash { id, boundary, down: self.down() }
            }
            2 => Fault::TornLedger { id, writes: self.random.below(12) },
            3 => Fault::Blackout { down: self.down() },
            4 => Fault::Stop { id, down: self.down() },
            5 => Fault::Pause { id, length: self.down() },
            6 => {
                let skew_ms = *self.random.pick(&[-30_000, -9_000, -500, 500, 9_000, 30_000]);
                Fault::Clock { id, skew_ms }
            }
            7 => Fault::Cut { from: self.end(), to: self.end() },
            8 | 9 => {
                let mut side: Vec<End> = (0..self.ends).collect();
                side.retain(|_| self.random.chance(400));
                Fault::Partition { side, one_way: kind == 9 }
            }
            10 => {
                let by = *self.random.pick(&[20_000, 100_000, 400_000]);
                Fault::SlowLink { from: self.end(), to: self.end(), by }
            }
            11 => Fault::Weather(weather(self.random, false)),
            12 => {
                let slow = *self.random.pick(&[20_000, 100_000, 300_000]);
                Fault::SlowDisk { id, sync: (slow / 2, slow) }
            }
            13 => Fault::FullDisk { id, length: self.down() },
            14 => match self.random.below(3) {
                0 => Fault::LoseBoth { id },
                1 => Fault::GarbleJournal { id },
                _ => Fault::LoseLedger { id },
            },
            15 => Fault::FlipBit { id, choice: self.random.draw() },
            16 => Fault::Copy { id },
            _ => Fault::ClientRestart { client: self.random.index(self.clients) as u16 },
        }
    }
}

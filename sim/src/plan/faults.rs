//! Draws the faults of a plan. It takes a few of their kinds, and leaves the rest out.

use crate::fabric::{Conditions, End};
use crate::fault::Fault;
use crate::random::Random;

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

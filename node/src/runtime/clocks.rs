//! Compares the clocks of this replica, of its peers and of the ledger.
//!
//! Safety rests on no clock. But a backup refuses a proposal whose time is too far from its own, so that nothing is
//! decided where fewer than a quorum agree on the time; and a Rejoin is accepted by ledger time, which never goes back.
//! Where no replica checks the time of a proposal, the proposer checks its own clock against those of its peers.

use conclave_config::{date, dev_clock};
use conclave_protocol::membership::{Genesis, Limits};
use conclave_protocol::message::{BatchChange, EpochEnd};
use conclave_protocol::types::{ReplicaId, Timestamp};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The clocks as far as this replica knows them.
pub(crate) struct Clocks {
    pub(crate) replica: ReplicaId,
    /// By how much each peer's clock is ahead, milliseconds, where it says so.
    pub(crate) peers: Box<dyn Fn() -> BTreeMap<ReplicaId, i64> + Send + Sync>,
    /// The rules that follow from the present configuration.
    pub(crate) rules: Mutex<ClockRules>,
    /// Whether backups refuse a proposal whose time is too far from their own.
    pub(crate) proposals_are_checked: bool,
    /// The ledger's time at this replica's last Rejoin; 0 if it never rejoined.
    pub(crate) rejoined: AtomicU64,
    /// The time of the last executed block.
    pub(crate) ledger: AtomicU64,
    /// Whether the log already has the warning that the ledger's time is in the future.
    pub(crate) ledger_ahead: AtomicBool,
}

/// The part of a cluster's configuration that concerns clocks.
#[derive(Clone, Copy)]
pub(crate) struct ClockRules {
    /// The size of a quorum.
    quorum: usize,
    /// The most by which two clocks may differ, milliseconds.
    window_ms: u64,
    /// The least time between two Rejoins of one replica, milliseconds of ledger time.
    rejoin_interval_ms: u64,
}

impl ClockRules {
    pub(crate) fn new(limits: &Limits, quorum: usize) -> Self {
        let (window_ms, rejoin_interval_ms) = (limits.clock_window_ms, limits.rejoin_interval_ms);
        Self { quorum, window_ms, rejoin_interval_ms }
    }
}

impl Clocks {
    fn rules(&self) -> ClockRules {
        *self.rules.lock()
    }

    /// The time for the blocks that this replica proposes.
    pub(crate) fn for_blocks(&self) -> Timestamp {
        if self.proposals_are_checked || self.rules().quorum == 1 {
            return wall();
        }
        // The clock may be set while the differences are read.
        let (before, peers, after) = (wall(), (self.peers)(), wall());
        self.confirmed(before.min(after), &peers)
    }

    /// Returns `own` if it is near the time that the clocks of a quorum have reached, and that time otherwise. In doubt
    /// the earlier time wins: a block that is too early keeps its parent's time, but one that is too late moves the
    /// ledger's time for good.
    fn confirmed(&self, own: Timestamp, peers: &BTreeMap<ReplicaId, i64>) -> Timestamp {
        if peers.is_empty() {
            return own.min(Timestamp(self.ledger.load(Ordering::Relaxed)));
        }
        let mut ahead: Vec<i64> = peers.values().copied().chain([0]).collect();
        ahead.sort_unstable();
        let reached_ms = ahead[ahead.len().saturating_sub(self.rules().quorum)];
        if reached_ms.unsigned_abs() <= self.rules().window_ms {
            own
        } else {
            Timestamp(own.0.saturating_add_signed(reached_ms))
        }
    }

    /// Explains why nothing may be decided, if too few of the connected replicas agree on the time. `connected`
    /// includes this replica.
    pub(crate) fn trouble(&self, connected: usize, quorum: usize) -> Option<String> {
        let window_ms = self.rules().window_ms;
        let mut apart = (self.peers)();
        apart.retain(|_, ahead| ahead.unsigned_abs() > window_ms);
        if !self.proposals_are_checked
            || apart.is_empty()
            || connected.saturating_sub(apart.len()) >= quorum
        {
            return None;
        }
        let named: Vec<String> = apart
            .iter()
            .map(|(id, ahead)| {
                let seconds = ahead.unsigned_abs() / 1_000;
                format!(
                    "replica {id} ({seconds} s {})",
                    if *ahead > 0 { "ahead" } else { "behind" }
                )
            })
            .collect();
        Some(format!(
            "fewer than {quorum} replicas agree on the time, and nothing is decided: the clocks of {} are more than {} s from this one's; set those that are wrong",
            named.join(", "),
            window_ms / 1_000
        ))
    }

    /// Notes the end of an epoch. If a Rejoin of this replica ended it, the next one has to wait.
    pub(crate) fn epoch_ended(&self, end: &EpochEnd) {
        if let Some(BatchChange::Rejoin(rejoin)) = &end.batch.change
            && rejoin.value.replica == self.replica
        {
            self.rejoined.fetch_max(end.header.timestamp.0, Ordering::Relaxed);
        }
    }

    /// Says until when this replica has to wait before the ledger accepts its Rejoin, if it has to.
    pub(crate) fn rejoin_waits(&self) -> Option<String> {
        let from = Timestamp(self.rejoined.load(Ordering::Relaxed));
        let from = from.plus(self.rules().rejoin_interval_ms);
        let now = wall().0.max(self.ledger.load(Ordering::Relaxed));
        (from.0 > now)
            .then(|| format!("; the ledger accepts its request to rejoin from {}", date(from)))
    }

    /// By how much the ledger's time is in the future, if that is more than clocks may differ.
    pub(crate) fn ledger_ahead_ms(&self) -> Option<u64> {
        let ahead_ms = self.ledger.load(Ordering::Relaxed).saturating_sub(wall().0);
        (ahead_ms > self.rules().window_ms).then_some(ahead_ms)
    }

    /// Notes the time of an executed block. It is in the future if the clocks of a quorum were.
    pub(crate) fn executed(&self, time: Timestamp) {
        self.ledger.store(time.0, Ordering::Relaxed);
        let ahead_ms = self.ledger_ahead_ms();
        let is_ahead = ahead_ms.is_some();
        if self.ledger_ahead.swap(is_ahead, Ordering::Relaxed) != is_ahead {
            if is_ahead {
                let who_waits = if self.proposals_are_checked {
                    "rejoining replicas wait for it"
                } else {
                    "an idle leader makes no checkpoints"
                };
                tracing::warn!(
                    ahead_ms,
                    "the ledger's time is in the future: blocks keep it until then, and {who_waits}"
                );
            } else {
                tracing::info!("the ledger's time is no longer in the future");
            }
        }
    }
}

/// The file with the clock's offset, in a throwaway cluster.
static OFFSET_FILE: OnceLock<PathBuf> = OnceLock::new();

/// Lets the clock follow the jumps of `conclave application dev`, if that has made this cluster.
pub(crate) fn follow_jumps(home: &Path, genesis: &Genesis) {
    if dev_clock::may_jump(genesis) {
        let file = OFFSET_FILE.get_or_init(|| home.with_file_name(dev_clock::FILE_NAME));
        tracing::warn!(file = %file.display(), "this is a throwaway cluster, whose clock follows a file");
    }
}

/// The wall clock as the ledger counts it.
pub(crate) fn wall() -> Timestamp {
    // The file is read each time, so that no replica refuses a proposal from after a jump.
    let offset_ms = OFFSET_FILE.get().and_then(|it| dev_clock::read(it)).unwrap_or(0);
    let now_ms = millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
    Timestamp(now_ms.saturating_add(offset_ms))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clocks(ahead: &[(u16, i64)]) -> Clocks {
        let peers: BTreeMap<_, _> = ahead.iter().map(|(id, ms)| (ReplicaId(*id), *ms)).collect();
        Clocks {
            replica: ReplicaId(0),
            peers: Box::new(move || peers.clone()),
            rules: Mutex::new(ClockRules::new(&Limits::default(), 2)),
            proposals_are_checked: true,
            rejoined: AtomicU64::new(0),
            ledger: AtomicU64::new(0),
            ledger_ahead: AtomicBool::new(false),
        }
    }

    #[test]
    fn clocks_are_named_where_too_few_agree_on_the_time() {
        let hour = 3_600_000;
        for (ahead, connected, named) in [
            (vec![(1, 9_000), (2, -9_000), (3, 0)], 4, None),
            (vec![(1, 0), (2, 0), (3, hour)], 4, None),
            (
                vec![(1, 0), (2, hour), (3, -hour)],
                4,
                Some("replica 2 (3600 s ahead), replica 3 (3600 s behind)"),
            ),
            (vec![(1, 0), (3, hour)], 3, Some("replica 3 (3600 s ahead)")),
            // No peer has told its time yet.
            (vec![], 4, None),
        ] {
            let trouble = clocks(&ahead).trouble(connected, 3);
            assert_eq!(trouble.is_some(), named.is_some(), "{ahead:?}: {trouble:?}");
            assert!(trouble.is_none_or(|it| it.contains(named.unwrap_or_default())), "{ahead:?}");
        }
    }

    #[test]
    fn blocks_get_a_time_that_the_clocks_of_a_quorum_have_reached() {
        let (own, hour) = (100_000_000_i64, 3_600_000);
        for (ahead, expected) in [
            (vec![(1, -9_000), (2, -9_000)], own),
            (vec![(1, -hour), (2, -hour - 5)], own - hour),
            (vec![(1, hour), (2, hour + 5)], own + hour),
            (vec![(1, hour), (2, 0)], own),
            (vec![(1, -hour), (2, 0)], own),
            // Of two clocks either may be the wrong one.
            (vec![(1, -hour)], own - hour),
            (vec![(1, hour)], own),
            // Until a peer tells its time, the ledger's time stays as it is.
            (vec![], 7),
        ] {
            let clocks = clocks(&ahead);
            clocks.ledger.store(7, Ordering::Relaxed);
            let time = clocks.confirmed(Timestamp(own.unsigned_abs()), &(clocks.peers)());
            assert_eq!(time.0, expected.unsigned_abs(), "{ahead:?}");
        }
    }

    #[test]
    fn a_ledger_ahead_of_the_clock_accepts_a_rejoin_by_its_own_time() {
        let clocks = clocks(&[]);
        assert_eq!(clocks.rejoin_waits(), None);
        let day = wall().plus(86_400_000);
        clocks.rejoined.store(day.0 - Limits::default().rejoin_interval_ms, Ordering::Relaxed);
        let waits = clocks.rejoin_waits().expect("the next rejoin has to wait");
        assert!(waits.contains(&date(day)), "{waits}");
        clocks.executed(day);
        assert_eq!(clocks.rejoin_waits(), None);
    }
}

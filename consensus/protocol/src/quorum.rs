//! The only arithmetic on n and f in the whole product, and the only place that knows the fault model.
//!
//! Byzantine quorums follow Castro and Liskov (OSDI'99 §3): with n = 3f+1 any two quorums of
//! 2f+1 meet in a correct replica. For n that is not 3f+1 the quorum is ⌈(n+f+1)/2⌉, the
//! smallest size for which two quorums share f+1 members. Crash quorums are majorities (Raft §5.1):
//! any two share a replica, and none lies.
//!
//! | faults    | f         | quorum      | smallest set with a correct replica | signatures on a checkpoint |
//! |-----------|-----------|-------------|-------------------------------------|----------------------------|
//! | Byzantine | ⌊(n−1)/3⌋ | ⌈(n+f+1)/2⌉ | f+1                                 | a quorum                   |
//! | crash     | ⌊(n−1)/2⌋ | ⌊n/2⌋+1     | 1                                   | none                       |

/// The kinds of faults that a cluster's protocol tolerates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Faults {
    /// Anything, lies included.
    Byzantine,
    /// Stop, for a while or for ever. A replica that answers tells the truth.
    Crash,
}

impl Faults {
    /// The faults that a cluster with this protocol in its genesis tolerates.
    #[must_use]
    pub fn tolerated_by(protocol: &str) -> Self {
        if matches!(protocol, "raft" | "paxos" | "vsr" | "zab") {
            Self::Crash
        } else {
            Self::Byzantine
        }
    }

    /// Whether signatures protect against faulty replicas: answers carry a proof for third parties, and lies can be
    /// proven. Where no replica lies, a client accepts the answer of one, and cannot prove that answer to others.
    #[must_use]
    pub const fn replicas_may_lie(self) -> bool {
        matches!(self, Self::Byzantine)
    }

    /// The fewest voters of a cluster. With fewer than four, no replica may lie.
    #[must_use]
    pub const fn voters_min(self) -> usize {
        match self {
            Self::Byzantine => 4,
            Self::Crash => 1,
        }
    }

    /// The sizes for `n` replicas.
    #[must_use]
    pub const fn of(self, n: usize) -> Quorums {
        Quorums { n, faults: self }
    }
}

/// Quorum sizes of a cluster of `n` replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quorums {
    n: usize,
    faults: Faults,
}

impl Quorums {
    /// The number of replicas.
    #[must_use]
    pub const fn n(self) -> usize {
        self.n
    }

    /// Whether the n² votes on a batch cost more than its requests do, so that batches should be few.
    #[must_use]
    pub const fn is_large(self) -> bool {
        self.n > 16
    }

    /// How many replicas may be faulty.
    #[must_use]
    pub const fn f(self) -> usize {
        match self.faults {
            Faults::Byzantine => self.n.saturating_sub(1) / 3,
            Faults::Crash => self.n.saturating_sub(1) / 2,
        }
    }

    /// The smallest set of which any two share a correct replica.
    #[must_use]
    pub const fn quorum(self) -> usize {
        match self.faults {
            Faults::Byzantine => (self.n + self.f() + 1).div_ceil(2),
            Faults::Crash => self.n / 2 + 1,
        }
    }

    /// The size of the smallest set that has a replica in common with every quorum.
    #[must_use]
    pub const fn blocking(self) -> usize {
        self.n + 1 - self.quorum()
    }

    /// The size of the smallest set in which a replica tells the truth. A client accepts an answer that so many
    /// replicas give.
    #[must_use]
    pub const fn f_plus_one(self) -> usize {
        match self.faults {
            Faults::Byzantine => self.f() + 1,
            Faults::Crash => 1,
        }
    }

    /// How many replicas sign a checkpoint's certificate.
    #[must_use]
    pub const fn checkpoint_signatures(self) -> usize {
        match self.faults {
            Faults::Byzantine => self.quorum(),
            Faults::Crash => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_clusters_have_the_expected_f_and_quorum() {
        // n, then (f, quorum, f+1) with Byzantine faults, then (f, quorum) with crashes
        let table = [
            (1, (0, 1, 1), (0, 1)),
            (2, (0, 2, 1), (0, 2)),
            (3, (0, 2, 1), (1, 2)),
            (4, (1, 3, 2), (1, 3)),
            (5, (1, 4, 2), (2, 3)),
            (6, (1, 4, 2), (2, 4)),
            (7, (2, 5, 3), (3, 4)),
            (8, (2, 6, 3), (3, 5)),
            (9, (2, 6, 3), (4, 5)),
            (10, (3, 7, 4), (4, 6)),
            (11, (3, 8, 4), (5, 6)),
            (12, (3, 8, 4), (5, 7)),
            (13, (4, 9, 5), (6, 7)),
            (16, (5, 11, 6), (7, 9)),
            (31, (10, 21, 11), (15, 16)),
        ];
        for (n, byzantine, crash) in table {
            let q = Faults::Byzantine.of(n);
            assert_eq!((q.f(), q.quorum(), q.f_plus_one()), byzantine, "n = {n}");
            assert_eq!(q.checkpoint_signatures(), q.quorum());
            let q = Faults::Crash.of(n);
            assert_eq!((q.f(), q.quorum()), crash, "n = {n}");
            assert_eq!((q.f_plus_one(), q.checkpoint_signatures()), (1, 0), "one answer is enough");
        }
    }

    #[test]
    #[allow(clippy::int_plus_one, reason = "written as the papers state it")]
    fn two_quorums_share_a_correct_replica_and_a_quorum_of_correct_ones_exists() {
        for n in 4..200 {
            let q = Faults::Byzantine.of(n);
            assert!(2 * q.quorum() >= n + q.f() + 1, "intersection at n = {n}");
            assert!(q.quorum() <= n - q.f(), "liveness at n = {n}");
            assert!(2 * (q.quorum() - 1) < n + q.f() + 1, "smallest at n = {n}");
        }
        for n in 1..200 {
            let q = Faults::Crash.of(n);
            assert!(2 * q.quorum() > n && 2 * (q.quorum() - 1) <= n, "majority at n = {n}");
            assert!(q.quorum() <= n - q.f(), "liveness at n = {n}");
        }
    }

    #[test]
    fn pbft_and_tendermint_tolerate_byzantine_faults_and_raft_tolerates_crashes() {
        assert_eq!(Faults::tolerated_by("tendermint"), Faults::Byzantine);
        assert_eq!(Faults::tolerated_by("pbft"), Faults::Byzantine);
        assert_eq!(Faults::tolerated_by("raft"), Faults::Crash);
    }
}

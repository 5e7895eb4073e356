//! The problems of PBFT.

use super::{PLAIN, Scenario};
use crate::fabric::End;
use crate::fault::Fault;

/// Every scenario of PBFT.
pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "three-with-a-liar",
        about: "Three replicas, one of them a liar, cannot agree: r1 and r2 execute different blocks \
                (Lamport, Shostak, Pease, TOPLAS 1982: no solution with fewer than 3f+1).",
        replicas: 3,
        adversaries: &[(0, "fork")],
        ..PLAIN
    },
    Scenario {
        name: "four-with-a-liar",
        about: "Four replicas and the same liar: no batch of its prepares twice, the view changes, and all agree.",
        adversaries: &[(0, "fork")],
        ..PLAIN
    },
    Scenario {
        name: "two-liars-of-four",
        about: "Negative control: f+1 = 2 liars fork four replicas. The evidence names both.",
        adversaries: &[(0, "fork"), (1, "fork-accomplice")],
        ..PLAIN
    },
    Scenario {
        name: "equivocating-primary",
        about: "The primary proposes two valid batches for one slot; it is found out and replaced.",
        adversaries: &[(0, "equivocating-primary")],
        ..PLAIN
    },
    Scenario {
        name: "dies-after-pre-prepare",
        about: "The primary dies when it has proposed to one replica: the request is proposed again.",
        adversaries: &[(0, "dies-after-pre-prepare")],
        ..PLAIN
    },
    Scenario {
        name: "dies-after-prepare",
        about: "The primary dies when its proposal has prepared: the others commit it without it.",
        adversaries: &[(0, "dies-after-prepare")],
        ..PLAIN
    },
    Scenario {
        name: "dies-after-commit",
        about: "The primary dies when it has committed: nothing is lost, the next request changes the view.",
        adversaries: &[(0, "dies-after-commit")],
        ..PLAIN
    },
    Scenario {
        name: "partition-two-two",
        about: "Two and two: neither side is a quorum, nothing is decided until the network heals.",
        faults: || {
            vec![
                (30_000, "r0 and r1 are cut off from all others", cut(&[0, 1])),
                (700_000, "the network heals", Fault::Mend),
            ]
        },
        ..PLAIN
    },
    Scenario {
        name: "partition-three-one",
        about: "Three and one: the three go on, the one catches up when the network heals.",
        faults: || {
            vec![
                (30_000, "r3 is cut off", cut(&[3])),
                (700_000, "the network heals, and the client writes once more", Fault::Mend),
                (701_000, "", Fault::Ask { more: 1 }),
            ]
        },
        ..PLAIN
    },
    Scenario {
        name: "slow-primary",
        about: "The primary sends each proposal just before its time is up.",
        adversaries: &[(0, "slow-primary")],
        ..PLAIN
    },
    Scenario {
        name: "forgetful-replica",
        about: "A replica loses both disks: it asks to vote again, and a new epoch begins.",
        faults: || vec![(30_000, "r2 loses both disks", Fault::LoseBoth { id: 2 })],
        ..PLAIN
    },
];

fn cut(side: &[End]) -> Fault {
    Fault::Partition { side: side.to_vec(), one_way: false }
}

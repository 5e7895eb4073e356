//! The problems of Paxos, VSR and ZAB. Clients' sessions are entries of the log too.

use super::raft::{ask, crash, cut, slow};
use super::script::{ClusterView, Then};
use super::{PLAIN, Scenario};
use crate::fault::Fault;
use conclave_protocol::protocols::{EngineKind, Relative};

const PAXOS: Scenario =
    Scenario { replicas: 3, protocol: EngineKind::Raft, relative: Some(Relative::Paxos), ..PLAIN };

/// Every scenario of Raft's relatives.
pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "paxos-two-phases",
        about: "In phase 1 a proposer asks for promises to its ballot. In phase 2 it has a value accepted by a majority. Phase 1 \
                holds for the whole log, so every later value needs phase 2 alone (Lamport, \"Paxos Made Simple\", §2.2 and §3).",
        steps: &[
            |_| Then::Tell("three replicas start", Vec::new()),
            |scene| {
                scene.led_by(1, 2, || {
                    Then::Tell("r1 has its promises. A client writes", vec![ask(1)])
                })
            },
            |scene| scene.agreed(3, "the write took one round trip", Vec::new),
        ],
        ..PAXOS
    },
    Scenario {
        name: "paxos-duel",
        about: "Two proposers stand at nearly the same time. The lower ballot gets its promises, but the higher one takes them \
                away before a value is accepted. Only random waits keep the two from going on like this for ever (§2.4).",
        replicas: 5,
        clients: 0,
        steps: &[
            |scene| {
                scene.led_by(0, 1, || {
                    let near = [(1, 3), (1, 4), (2, 3), (2, 4)]
                        .map(|(one, other)| slow(one, other, 10_000));
                    let faults =
                        [near.concat(), slow(1, 2, 40_000).to_vec(), vec![crash(0)]].concat();
                    Then::Tell("r0 loses its power. r1 and r2 are far from each other", faults)
                })
            },
            |scene| {
                let elections = scene.elections();
                match Vec::from_iter(elections.iter().map(|it| it.leader))[1..] {
                    [Some(1), Some(2)] => Then::Tell(
                        "r1 led and decided nothing. The links are fast again",
                        vec![Fault::Mend],
                    ),
                    [] | [_] | [None | Some(1), None] if scene.waited_ms < 300 => Then::Wait,
                    _ => Then::TryAnotherSeed,
                }
            },
            |scene| follows(scene, 2, 2, "all follow the higher ballot"),
        ],
        ..PAXOS
    },
    Scenario {
        name: "paxos-adopted-value",
        about: "A value is chosen, and its proposer dies. The next one has not accepted it. Raft would not elect that replica; in \
                Paxos it learns of the value from a promise, and has to propose it again (§2.2, P2c).",
        steps: &[
            |scene| {
                scene.led_by(0, 2, || {
                    writes_without(0, 2, "r2 does not hear r0 any more. A client writes")
                })
            },
            |scene| {
                dies(
                    scene,
                    0,
                    "r0 and r1 have accepted the write, so it is chosen. r0 loses its power",
                )
            },
            |scene| follows(scene, 2, 4, "r2 leads, and the write is in its log"),
        ],
        ..PAXOS
    },
    Scenario {
        name: "vsr-view-change",
        about: "The primary dies. Nobody is elected: the next view belongs to the next replica, although that one lacks a write. \
                It takes the best log among the DO-VIEW-CHANGEs (Liskov and Cowling, 2012, §4.2).",
        relative: Some(Relative::Vsr),
        steps: &[
            |scene| {
                scene.led_by(1, 2, || {
                    writes_without(1, 2, "r2 does not hear r1 any more. A client writes")
                })
            },
            |scene| dies(scene, 1, "r0 and r1 hold the write. r1 loses its power"),
            |scene| {
                follows(scene, 2, 4, "r2 is the primary of view 2, and the write is in its log")
            },
        ],
        ..PAXOS
    },
    Scenario {
        name: "zab-election",
        about: "The leader dies. The others tell each other the best log that they know, and choose its holder, so that no entry \
                has to be pulled. Only between equal logs the higher id wins (ZooKeeper's fast leader election).",
        relative: Some(Relative::Zab),
        steps: &[
            |scene| {
                scene.led_by(2, 2, || {
                    writes_without(2, 1, "r1 does not hear r2 any more. A client writes")
                })
            },
            |scene| dies(scene, 2, "r0 and r2 hold the write. r2 loses its power"),
            |scene| follows(scene, 0, 4, "r0 had the longer log, and leads"),
        ],
        ..PAXOS
    },
];

fn writes_without(leader: usize, deaf: usize, text: &'static str) -> Then {
    Then::Tell(text, [cut(leader, &[deaf]), vec![ask(1)]].concat())
}

/// Cuts the power of the leader and repairs all links, once it has executed the client's write.
fn dies(scene: &ClusterView<'_>, leader: u16, text: &'static str) -> Then {
    if scene.executed(leader) < 3 {
        Then::Wait
    } else {
        Then::Tell(text, vec![crash(leader), Fault::Mend])
    }
}

/// Waits until all follow this replica, and their logs end at `last` or later.
fn follows(scene: &ClusterView<'_>, id: u16, last: u64, text: &'static str) -> Then {
    match scene.leader() {
        Some((_, leader)) if leader != id => Then::TryAnotherSeed,
        Some(_) | None => scene.agreed(last, text, Vec::new),
    }
}

//! The problems of Raft and of crashes. Replica 0 leads first; clients' sessions are entries of the log too.

use super::script::{ClusterView, LONG, Step, Then};
use super::{Election, PLAIN, Scenario};
use crate::fabric::End;
use crate::fault::Fault;
use conclave_protocol::protocols::EngineKind;

/// The settings of scenarios of Raft.
const RAFT: Scenario = Scenario { replicas: 5, protocol: EngineKind::Raft, ..PLAIN };

/// Every scenario of Raft.
pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "raft-election",
        about: "Five replicas start, and the timer of one runs out first. It asks for votes, has a majority, and leads; \
                its first entry is blank (Ongaro and Ousterhout, ATC'14, §5.2 and §8).",
        clients: 0,
        steps: &[
            |_| Then::Tell("five replicas start", Vec::new()),
            |scene| {
                let Election { asked, votes, .. } = scene.election(1);
                scene.begins(1, || match votes.get(&0) {
                    Some(votes) if votes.len() == 4 && asked.len() == 1 => {
                        Then::Tell("all follow r0", Vec::new())
                    }
                    _ => Then::TryAnotherSeed,
                })
            },
        ],
        ..RAFT
    },
    Scenario {
        name: "raft-split-vote",
        about: "Two replicas stand for one term at the same time, and each gets two votes of the three it needs. Nobody \
                leads that term. Timers are random, so that one of them runs out first the next time (§5.2).",
        clients: 0,
        steps: &[
            |scene| {
                scene.begins(1, || {
                    let text =
                        "r0 loses its power. r1 and r2 are at one place, r3 and r4 at another";
                    let apart = [(1, 3), (1, 4), (2, 3), (2, 4)];
                    let slow = apart.iter().flat_map(|(one, other)| slow(*one, *other, 2_000));
                    Then::Tell(text, slow.chain([crash(0)]).collect())
                })
            },
            |scene| {
                let election = scene.election(2);
                let over = election.leader.is_some() || !scene.election(3).asked.is_empty();
                let mut votes = election.votes.values();
                if election.votes.len() == 2 && votes.all(|votes| votes.len() == 1) {
                    Then::Tell(
                        "each candidate has its own vote and one more: nobody leads term 2",
                        Vec::new(),
                    )
                } else if over {
                    Then::TryAnotherSeed
                } else {
                    Then::Wait
                }
            },
            |scene| match scene.leader() {
                Some((4.., _)) => Then::TryAnotherSeed,
                _ => scene.agreed(2, "one timer ran out well before the others", Vec::new),
            },
        ],
        ..RAFT
    },
    Scenario {
        name: "raft-isolated-follower",
        about: "A follower is cut off and returns. Before it begins a term it asks whether it would be elected, and has no \
                answer: so it returns in the others' term, and their leader leads on (pre-vote, Ongaro's thesis, §9.6).",
        replicas: 3,
        steps: &[isolate_r2, return_r2, |scene| match scene.waited_ms {
            100.. => scene.agreed(3, "r0 still leads term 1", Vec::new),
            _ => Then::Wait,
        }],
        ..RAFT
    },
    Scenario {
        name: "raft-isolated-follower-without-pre-vote",
        about: "The same, where a replica begins a term without asking. The one that returns has the newest term: the \
                leader steps down for it, although it works, and clients wait for another election.",
        replicas: 3,
        mistake: Some("raft-no-pre-vote"),
        steps: &[isolate_r2, return_r2, |scene| {
            scene.agreed(4, "r0 had to step down, and a new leader was elected", Vec::new)
        }],
        ..RAFT
    },
    Scenario {
        name: "raft-stale-leader",
        about: "The leader of term 7 and one follower are cut off from the three others, with a client on each side. The \
                three elect a leader and go on. The old one commits nothing and steps down; when the network heals, what it \
                took from its client is ordered anew.",
        clients: 2,
        steps: &[
            next_term,
            next_term,
            next_term,
            next_term,
            next_term,
            next_term,
            |scene| match scene.leader() {
                Some((7, 0)) if scene.agree(9) => {
                    let text = "the network parts: r0, r1 and c0 here, r2, r3, r4 and c1 there. Both clients write";
                    Then::Tell(text, vec![part(&[0, 1, 5]), ask(1)])
                }
                Some((7, 0) | (..7, _)) | None => Then::Wait,
                Some(_) => Then::TryAnotherSeed,
            },
            |scene| match scene.leader() {
                Some((8.., _)) if (2..5).all(|id| scene.executed(id) >= 11) => {
                    Then::Tell("the network heals", vec![Fault::Mend])
                }
                _ => Then::Wait,
            },
            |scene| scene.agreed(12, "both writes are in every log", Vec::new),
        ],
        ..RAFT
    },
    Scenario {
        name: "raft-leader-dies-before-replicating",
        about: "A leader loses its power before anybody else has its last entry. Any of the others can lead next; the entry \
                is replaced when the old leader returns. The client had no answer, and asks the new leader.",
        steps: &[
            |scene| {
                scene.begins(2, || {
                    let text = "nobody hears r0 any more. A client writes";
                    Then::Tell(text, [cut(0, &[1, 2, 3, 4]), vec![ask(1)]].concat())
                })
            },
            |scene| scene.dies(0, "r0 loses its power: only its own log holds the write"),
            |scene| scene.succeeded(1, 4, "the client asked again. r0 returns", || vec![start(0)]),
            |scene| scene.agreed(4, "r0's entry 3 gave way to that of term 2", Vec::new),
        ],
        ..RAFT
    },
    Scenario {
        name: "raft-leader-dies-while-replicating",
        about: "A leader loses its power when one of four followers has its last entry. If that one leads next, the entry \
                survives; if one of the three others does, as here, it is replaced. Either is right: nobody was told that it \
                is committed.",
        steps: &[
            |scene| scene.begins(2, || Then::Tell("only r1 hears r0 now", cut(0, &[2, 3, 4]))),
            |scene| if scene.waited_ms < 50 { Then::Wait } else { Then::Do(vec![ask(1)]) },
            |scene| scene.dies(1, "r0 loses its power: its own log and r1's hold the write"),
            |scene| match scene.leader() {
                Some((_, 1)) => Then::TryAnotherSeed,
                _ => scene.succeeded(1, 4, "the client asked again. r0 returns", || vec![start(0)]),
            },
            |scene| scene.agreed(4, "entry 3 of term 1 is in no log", Vec::new),
        ],
        ..RAFT
    },
    Scenario {
        name: "raft-leader-dies-after-replicating",
        about: "A leader loses its power when a majority has its last entry and the client its answer. Only a replica that \
                has the entry can lead next: one that lacks it asks first, and nobody votes for it (§5.4.1).",
        steps: &[
            |scene| {
                scene.begins(2, || {
                    let text = "r4 hears neither r0 nor the client any more. The client writes";
                    Then::Tell(text, [cut(0, &[4]), cut(5, &[4]), vec![ask(1)]].concat())
                })
            },
            |scene| match scene.waited_ms {
                150.. => scene.dies(1, "r0 loses its power: all but r4 hold the write"),
                _ => Then::Wait,
            },
            |scene| {
                scene.succeeded(2, 4, "r4 could not win, and has the write now. r0 returns", || {
                    vec![start(0)]
                })
            },
            |scene| scene.agreed(4, "entry 3 of term 1 is in every log", Vec::new),
        ],
        ..RAFT
    },
    Scenario {
        name: "raft-divergent-logs",
        about: "A leader and four followers whose logs all differ, as in Figure 7 of the Raft paper: one lacks what is \
                committed, one lacks what is not, one has an entry too many, and one has others in their place. The leader \
                finds for each the last entry that both have, and replaces what follows it (§5.3).",
        steps: DIVERGENT_LOGS,
        ..RAFT
    },
    Scenario {
        name: "raft-three-zones",
        about: "Five replicas in three zones, two and two and one. Whichever zone is lost, three replicas are left, and three \
                are a majority. With two zones the loss of the larger one would stop the cluster.",
        steps: &[
            |scene| {
                scene.begins(2, || {
                    let text = "r0 and r1 lose their power with their zone. A client writes";
                    Then::Tell(text, vec![crash(0), crash(1), ask(1)])
                })
            },
            |scene| {
                let back = || vec![start(0), start(1)];
                scene.succeeded(1, 4, "two zones go on. The third returns", back)
            },
            |scene| scene.agreed(4, "r0 and r1 have what they missed", Vec::new),
        ],
        ..RAFT
    },
    Scenario {
        name: "figure-8",
        about: "Figure 8 of the Raft paper, whose S1 to S5 are r0 to r4: a majority holds entries of an earlier term, and yet \
                they are not committed. A later leader may overwrite them, and does (§5.4.2).",
        steps: &[
            figure_8::a,
            figure_8::b,
            figure_8::keeps_to_itself,
            figure_8::c,
            figure_8::replicates,
            figure_8::d,
            figure_8::returns,
            |scene| {
                scene.agreed(
                    6,
                    "entries 3 and 4 of term 1 are overwritten. Nobody had executed them",
                    Vec::new,
                )
            },
        ],
        ..RAFT
    },
    Scenario {
        name: "figure-8-without-the-rule",
        about: "The same, where a leader commits entries of earlier terms by counting replicas: a client has its answer, and \
                what it wrote is lost.",
        mistake: Some("raft-earlier-term-committed"),
        steps: &[
            figure_8::a,
            figure_8::b,
            figure_8::keeps_to_itself,
            figure_8::c,
            figure_8::replicates,
            figure_8::d,
            figure_8::returns,
            |scene| {
                scene.agreed(
                    6,
                    "entries 3 and 4 of term 1 are overwritten. r0 had executed them",
                    Vec::new,
                )
            },
        ],
        ..RAFT
    },
    Scenario {
        name: "raft-endless-election",
        about: "Fischer, Lynch and Paterson (JACM 1985): whoever chooses when messages arrive can keep replicas from ever \
                deciding. Here two candidates hear of each other's candidacy always too late, and defeat each other term after \
                term. It ends when delays are no longer chosen: timers are random, and one runs out first.",
        replicas: 3,
        clients: 0,
        steps: &[
            |scene| {
                scene.begins(1, || {
                    let text = "r0 loses its power. The network holds back what r1 and r2 say until both ask for votes";
                    Then::Tell(text, [vec![crash(0)], apart()].concat())
                })
            },
            |scene| scene.both_ask(2),
            |scene| scene.both_stand(2, "each votes for itself: nobody leads term 2", apart),
            |scene| scene.both_ask(3),
            |scene| scene.both_stand(3, "nor term 3", apart),
            |scene| scene.both_ask(4),
            |scene| {
                let text = "nor term 4, and so on for ever. But now the network delays no message any more";
                scene.both_stand(4, text, || vec![Fault::Mend])
            },
            |scene| match scene.election(5).asked.len() {
                2.. => Then::TryAnotherSeed,
                _ => scene.agreed(2, "one timer ran out before the other", Vec::new),
            },
        ],
        ..RAFT
    },
    Scenario {
        name: "raft-lying-leader",
        about: "Three replicas of Raft, and the leader lies: it tells r2 that the client wrote nothing. The client has its \
                answer, two ledgers differ, and nobody notices, for replicas of Raft believe each other. Four of PBFT stand \
                the same (see four-with-a-liar).",
        replicas: 3,
        adversaries: &[(0, "raft-lying-leader")],
        steps: &[
            |scene| {
                scene.begins(2, || {
                    let far = Fault::SlowLink { from: 0, to: 2, by: 5_000 };
                    Then::Tell("r2 is a little further away. A client writes", vec![far, ask(1)])
                })
            },
            |scene| scene.agreed(3, "r1 and r2 executed different blocks", Vec::new),
        ],
        ..RAFT
    },
    Scenario {
        name: "raft-lying-follower",
        about: "Three replicas of Raft, and a follower lies: it acknowledges a write that it throws away. The leader counts it, \
                answers the client, and loses its power: the write is lost.",
        replicas: 3,
        adversaries: &[(1, "raft-lying-follower")],
        steps: &[
            |scene| {
                scene.begins(2, || {
                    Then::Tell("r2 is cut off. A client writes", vec![part(&[2]), ask(1)])
                })
            },
            |scene| scene.dies(0, "the client has its answer. r0 loses its power, and r2 returns"),
            |scene| match scene.leader() {
                Some((_, 1)) => Then::TryAnotherSeed,
                _ => scene.succeeded(1, 3, "r2 leads without the write", Vec::new),
            },
        ],
        ..RAFT
    },
];

pub(super) fn crash(id: u16) -> Fault {
    Fault::Crash { id, boundary: None, down: LONG }
}

fn start(id: u16) -> Fault {
    Fault::Start { id }
}

pub(super) fn ask(more: u64) -> Fault {
    Fault::Ask { more }
}

/// Cuts these off from all others, in both directions.
pub(super) fn part(side: &[End]) -> Fault {
    Fault::Partition { side: side.to_vec(), one_way: false }
}

/// Cuts the links from one end to these.
pub(super) fn cut(from: End, to: &[End]) -> Vec<Fault> {
    to.iter().map(|to| Fault::Cut { from, to: *to }).collect()
}

/// Makes messages between these slower, by microseconds.
pub(super) fn slow(one: End, other: End, by: u64) -> [Fault; 2] {
    [(one, other), (other, one)].map(|(from, to)| Fault::SlowLink { from, to, by })
}

/// Cuts the links between replicas 1 and 2.
fn apart() -> Vec<Fault> {
    [cut(1, &[2]), cut(2, &[1])].concat()
}

/// Cuts the leader's power for a moment, so that there is another election.
fn next_term(scene: &ClusterView<'_>) -> Then {
    match scene.leader() {
        Some((_, id)) if scene.waited_ms >= 50 && scene.agree(1) => {
            Then::Do(vec![Fault::Crash { id, boundary: None, down: 20_000 }])
        }
        _ => Then::Wait,
    }
}

fn isolate_r2(scene: &ClusterView<'_>) -> Then {
    let faults = || vec![part(&[2]), ask(1)];
    scene.begins(2, || Then::Tell("r2 is cut off. A client writes", faults()))
}

fn return_r2(scene: &ClusterView<'_>) -> Then {
    match scene.waited_ms {
        400.. => Then::Tell("r2 returns", vec![Fault::Mend]),
        _ => Then::Wait,
    }
}

/// The steps by which five logs come to differ and become equal again.
const DIVERGENT_LOGS: &[Step] = &[
    // r4 misses an entry that is committed.
    |scene| scene.begins(2, || Then::Do([cut(0, &[4]), vec![ask(1)]].concat())),
    // r0 and r1 alone have the next two.
    |scene| match scene.waited_ms {
        20.. if scene.last(3) == 3 => Then::Do([cut(0, &[2, 3]), vec![ask(2)]].concat()),
        _ => Then::Wait,
    },
    // r0 alone has one more.
    |scene| match scene.waited_ms {
        5.. if scene.last(1) == 5 => Then::Do([cut(0, &[1]), vec![ask(1)]].concat()),
        _ => Then::Wait,
    },
    // r2 is elected without r0 and r1, and keeps its entries to itself.
    |scene| match scene.waited_ms {
        5.. if scene.last(0) == 6 => Then::Do(vec![crash(0), part(&[1])]),
        _ => Then::Wait,
    },
    |scene| scene.elected(2, 2, &[3, 4], || cut(2, &[0, 1, 3, 4])),
    // Only r1 can lead next. The others do not hear it as their leader until all are back.
    |scene| match scene.waited_ms {
        10.. if scene.last(2) > 3 => Then::Do(vec![crash(2), Fault::Mend]),
        _ => Then::Wait,
    },
    |scene| {
        let back = || [cut(1, &[0, 2, 3, 4]), vec![start(0), start(2)]].concat();
        scene.elected(3, 1, &[3, 4], back)
    },
    |scene| match scene.waited_ms {
        10.. => Then::Tell("r1 leads term 3, and no two logs are the same", vec![Fault::Mend]),
        _ => Then::Wait,
    },
    |scene| scene.agreed(6, "all logs are r1's", Vec::new),
];

/// Figure 8, where S1 to S5 are replicas 0 to 4.
mod figure_8 {
    use super::{ClusterView, Then, ask, crash, cut, part, start};
    use crate::fault::Fault;

    pub(super) fn a(scene: &ClusterView<'_>) -> Then {
        let text = "(a) of the others only r1 hears r0 now. A client writes twice";
        // Two entries fill an APPEND: the next leader's own first entry comes later than they do.
        scene.begins(2, || Then::Tell(text, [cut(0, &[2, 3, 4]), vec![ask(2)]].concat()))
    }

    pub(super) fn b(scene: &ClusterView<'_>) -> Then {
        match scene.waited_ms {
            5.. if scene.last(1) == 4 => {
                Then::Tell("(b) r0 loses its power, and r1 is cut off", vec![crash(0), part(&[1])])
            }
            _ => Then::Wait,
        }
    }

    /// Waits until r4 is elected for term 2, and lets no replica hear it.
    pub(super) fn keeps_to_itself(scene: &ClusterView<'_>) -> Then {
        scene.elected(2, 4, &[2, 3], || cut(4, &[0, 1, 2, 3]))
    }

    pub(super) fn c(scene: &ClusterView<'_>) -> Then {
        match scene.waited_ms {
            10.. if scene.last(4) > 2 => {
                let text = "(c) r4 led term 2, and loses its power. r0 is back, until r2 and r3 have its old entries";
                Then::Tell(text, vec![crash(4), Fault::Mend, part(&[1]), start(0)])
            }
            _ => Then::Wait,
        }
    }

    /// Cuts the links from r0 to all others once a majority holds the old entries.
    pub(super) fn replicates(scene: &ClusterView<'_>) -> Then {
        if scene.leader().is_some() && scene.last(2) == 4 && scene.last(3) == 4 {
            return Then::Do(cut(0, &[1, 2, 3, 4]));
        }
        Then::Wait
    }

    pub(super) fn d(scene: &ClusterView<'_>) -> Then {
        match scene.waited_ms {
            10.. => {
                let text = "(d) four logs hold entries 3 and 4 of term 1. r0 loses its power, and r4 is back";
                Then::Tell(text, vec![crash(0), Fault::Mend, part(&[1]), start(4)])
            }
            _ => Then::Wait,
        }
    }

    pub(super) fn returns(scene: &ClusterView<'_>) -> Then {
        match scene.leader() {
            Some((_, 4)) => Then::Tell(
                "r2 and r3 voted for r4, whose log is newer. r1 is back",
                vec![Fault::Mend],
            ),
            _ => Then::Wait,
        }
    }
}

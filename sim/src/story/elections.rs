//! Raft: the story disturbs each leader, and then the election that follows: voters lose their power as they vote,
//! candidates are cut off as they win, leaders that were paused go on as if they still led. Clients write all the
//! while, and the network delivers frames of earlier terms again.

use super::{Next, Story, StoryEntry, Tell, ask};
use crate::fault::Fault;
use crate::node::Node;
use crate::random::Random;
use conclave_engines::raft::family::Family;
use conclave_protocol::engine_status::ReplicaRole;

pub(super) const TALE: StoryEntry = StoryEntry {
    name: "elections",
    transfers: false,
    replicas: None,
    tell: Tell::Raft(|mut random| {
        let left = random.between(1, 6);
        let gentle = random.chance(300);
        Box::new(Elections { random, left, gentle, at: Stage::Rests(0) })
    }),
};

/// No election takes longer, microseconds.
const LONGEST: u64 = 1_500_000;

/// The delay of late answers, microseconds: longer than an election takes.
const LATE: u64 = 500_000;

/// Leaders of a thousand that get late answers.
const LATE_PERMILLE: u64 = 150;

struct Elections {
    random: Random,
    /// The number of leaders that are still to be disturbed.
    left: u64,
    /// Whether the story does no more than let a replica stand for election while another one still leads and has a
    /// lease.
    gentle: bool,
    at: Stage,
}

#[derive(Clone, Copy)]
enum Stage {
    /// Nothing happens until this time.
    Rests(u64),
    /// The story waits for a leader.
    Led,
    /// This leader gets its answers late. From this time on no replica hears it, and it still gets old answers for a
    /// while.
    Late(u16, u64),
    /// This leader was disturbed. The story waits for an election until this time.
    Struck(u16, u64),
}

impl Elections {
    /// Cuts the links between this replica and some others, both ways or one way; clients reach everybody.
    fn part(&mut self, id: u16, others: &[u16]) -> Vec<Fault> {
        let ways = if self.gentle { 0 } else { self.random.below(4) };
        let id = usize::from(id);
        let cuts = others.iter().flat_map(|other| {
            let other = usize::from(*other);
            let there = (ways != 1).then_some(Fault::Cut { from: id, to: other });
            let back = (ways != 2).then_some(Fault::Cut { from: other, to: id });
            there.into_iter().chain(back)
        });
        cuts.collect()
    }

    fn against_leader(&mut self, id: u16, mut others: Vec<u16>) -> Vec<Fault> {
        let down = self.random.between(1, 300) * 1000;
        match if self.gentle { 5 } else { self.random.below(6) } {
            0 => vec![Fault::Pause { id, length: self.random.between(50, 600) * 1000 }],
            1 => vec![Fault::Crash { id, boundary: Some(self.random.below(20)), down }],
            2 => vec![Fault::TransferLeadership],
            3 => self.part(id, &others),
            4 => {
                let spared = self.random.index(others.len());
                others.remove(spared);
                self.part(id, &others)
            }
            _ => {
                let other = *self.random.pick(&others);
                self.part(id, &[other])
            }
        }
    }

    fn in_election(&mut self, leader: u16, candidate: u16, others: &[u16]) -> Vec<Fault> {
        let voters: Vec<u16> = others.iter().copied().filter(|it| *it != leader).collect();
        let id = voters.get(self.random.index(voters.len())).copied().unwrap_or(leader);
        // In case 2 no replica hears the leader, and a voter starts again, which must not vote too early.
        let gentle = if self.random.chance(500) { 2 } else { 7 };
        match if self.gentle { gentle } else { self.random.below(8) } {
            0 => vec![Fault::Tear { id: Some(id), syncs: self.random.below(2) }],
            1 => vec![Fault::Crash { id, boundary: Some(self.random.below(10)), down: 1_000 }],
            2 => {
                let mut faults = self.part(leader, &voters);
                faults.push(Fault::Crash { id, boundary: None, down: 1_000 });
                faults
            }
            3 => vec![Fault::Mend],
            4 => self.part(candidate, others),
            // A replica that does not hear of the election may win the next one by the same voters.
            5 => {
                let deaf = others.iter().copied().find(|other| *other != id).unwrap_or(id);
                let mut faults = self.part(candidate, &[deaf]);
                let boundary = Some(self.random.between(4, 30));
                faults.push(Fault::Crash { id, boundary, down: 1_000 });
                faults
            }
            6 => {
                let boundary = Some(self.random.below(30));
                vec![Fault::Crash { id: candidate, boundary, down: 20_000 }]
            }
            _ => Vec::new(),
        }
    }
}

fn others(nodes: &[Node<Family>], id: u16) -> Vec<u16> {
    nodes.iter().map(|node| node.id).filter(|other| *other != id).collect()
}

/// The replica that has this role in the newest term.
fn newest(nodes: &[Node<Family>], role: ReplicaRole) -> Option<u16> {
    let status = |node: &Node<Family>| node.status().map(|it| (it.view, it.has_role(role)));
    let known = nodes.iter().filter_map(|node| status(node).map(|(view, is)| (view, is, node.id)));
    known.filter(|(_, is, _)| *is).max().map(|(.., id)| id)
}

impl Story<Family> for Elections {
    fn look(&mut self, nodes: &[Node<Family>], now: u64) -> Next {
        match self.at {
            _ if nodes.len() == 1 => Next::Over(Vec::new()),
            Stage::Rests(until) if now < until => Next::Wait,
            Stage::Rests(_) if self.left == 0 => Next::Over(vec![Fault::Mend]),
            Stage::Rests(_) => {
                self.at = Stage::Led;
                let old =
                    if self.gentle { vec![] } else { vec![Fault::KeepFrames, Fault::OldFrames] };
                let mends = self.random.chance(600).then_some(Fault::Mend);
                Next::Strike(mends.into_iter().chain([ask(2)]).chain(old).collect())
            }
            Stage::Led => {
                let Some(leader) = newest(nodes, ReplicaRole::Leader) else { return Next::Wait };
                self.left -= 1;
                if self.random.chance(LATE_PERMILLE) {
                    self.at = Stage::Late(leader, now + 2 * LATE);
                    let slow = |from: u16| {
                        let (from, to) = (from.into(), leader.into());
                        Fault::SlowLink { from, to, by: LATE }
                    };
                    return Next::Strike(others(nodes, leader).into_iter().map(slow).collect());
                }
                self.at = Stage::Struck(leader, now + LONGEST);
                Next::Strike(self.against_leader(leader, others(nodes, leader)))
            }
            Stage::Late(_, until) if now < until => Next::Wait,
            Stage::Late(leader, _) => {
                self.at = Stage::Struck(leader, now + LONGEST);
                let cut = |to: u16| Fault::Cut { from: leader.into(), to: to.into() };
                Next::Strike(others(nodes, leader).into_iter().map(cut).collect())
            }
            Stage::Struck(leader, until) => {
                let candidate = newest(nodes, ReplicaRole::Candidate);
                if candidate.is_none() && now < until {
                    return Next::Wait;
                }
                self.at = Stage::Rests(now + self.random.between(1, 300) * 1000);
                let Some(candidate) = candidate else { return Next::Wait };
                Next::Strike(self.in_election(leader, candidate, &others(nodes, candidate)))
            }
        }
    }
}

//! Raft: Figure 8 of the paper, with five replicas. S1 leads, and only S2 has its last entries. S5 leads the next term and
//! keeps its first entry to itself. One of the first two leads again, and a majority comes to hold the old entries: may
//! they be committed? Then S5 returns, is elected, and overwrites them.

use super::{Next, Story, StoryEntry, Tell, ask};
use crate::fault::Fault;
use crate::node::Node;
use conclave_engines::raft::family::Family;
use conclave_engines::raft::message::Position;
use conclave_protocol::engine_status::ReplicaRole;
use conclave_protocol::types::Sequence;

pub(super) const TALE: StoryEntry = StoryEntry {
    name: "figure-8",
    transfers: false,
    replicas: Some(5),
    tell: Tell::Raft(|_| Box::new(Figure8 { at: Stage::Runs, until: LONGEST })),
};

/// Longest time of one stage, microseconds. If it takes longer, the story is over.
pub(super) const LONGEST: u64 = 1_500_000;

/// Entries that only the first leader and one follower have. They fill one APPEND, so that the next leader's first
/// entry comes later than they do.
const ENTRIES: u64 = 2;

/// How long a message takes to be answered, microseconds.
pub(super) const ANSWERED: u64 = 12_000;

/// Longer than the story, microseconds.
const DOWN: u64 = 5_000_000;

struct Figure8 {
    at: Stage,
    /// When the present stage ends at the latest, microseconds.
    until: u64,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// No fault has happened.
    Runs,
    /// (a) This replica leads, and only the next one hears it. The logs of the others end at this position.
    Leads(u16, Position),
    /// (b) The first leader has no power, and one of the three others is to be elected.
    Fails(u16, Position),
    /// The first of these is about to be elected, and no replica will hear it. The second is the first leader, still
    /// without power.
    Elected(u16, u16, Position),
    /// (c) This second leader has no power, and the old entries are replicated.
    Replicates(u16, Position),
    /// A majority holds the old entries.
    Replicated(u16),
    /// (d) The second leader, which no replica heard, is to be elected again.
    Returns,
}

pub(super) fn cut(from: u16, to: impl IntoIterator<Item = u16>) -> Vec<Fault> {
    let cut = |to: u16| Fault::Cut { from: from.into(), to: to.into() };
    to.into_iter().filter(|to| *to != from).map(cut).collect()
}

pub(super) fn crash(id: u16) -> Fault {
    Fault::Crash { id, boundary: None, down: DOWN }
}

/// The newest term that has a leader, and that leader.
pub(super) fn leader(nodes: &[Node<Family>]) -> Option<(u64, u16)> {
    let leads = |node: &Node<Family>| {
        node.status().filter(|it| it.has_role(ReplicaRole::Leader)).map(|it| (it.view, node.id))
    };
    nodes.iter().filter_map(leads).max()
}

impl Figure8 {
    fn next(&mut self, at: Stage, now: u64, faults: Vec<Fault>) -> Next {
        (self.at, self.until) = (at, now + LONGEST);
        Next::Strike(faults)
    }

    /// Whether the present stage began at least `length` ago.
    fn lasts(&self, now: u64, length: u64) -> bool {
        now + LONGEST >= self.until + length
    }

    /// Plays (a) and (b): only one follower gets the last entries of a leader.
    fn begin(&mut self, nodes: &[Node<Family>], now: u64) -> Next {
        let last = |id: u16| nodes[usize::from(id)].last();
        match self.at {
            Stage::Runs => {
                let Some((_, id)) = leader(nodes) else { return Next::Wait };
                let end = last(id).filter(|end| nodes.iter().all(|it| it.last() == Some(*end)));
                let Some(end) = end.filter(|end| end.index > Sequence(1)) else {
                    return Next::Wait;
                };
                let deaf = [2, 3, 4].map(|place| (id + place) % 5);
                self.next(Stage::Leads(id, end), now, [cut(id, deaf), vec![ask(3)]].concat())
            }
            Stage::Leads(id, end) => {
                let heard = last((id + 1) % 5);
                // By then the follower's disk holds them.
                if heard.is_none_or(|it| it.index < end.index.plus(ENTRIES))
                    || !self.lasts(now, ANSWERED)
                {
                    return Next::Wait;
                }
                let faults = vec![crash(id), crash((id + 1) % 5)];
                self.next(Stage::Fails(id, end), now, faults)
            }
            Stage::Fails(id, end) => {
                let three = || [2, 3, 4].map(|place| &nodes[usize::from((id + place) % 5)]);
                let term = |node: &Node<Family>| node.status().map(|it| it.view);
                let stands = three().into_iter().find(|node| {
                    let asked = three().iter().all(|other| term(other) == term(node));
                    let status = node.status();
                    asked
                        && status.is_some_and(|it| {
                            it.has_role(ReplicaRole::Candidate) && it.view > end.term.0
                        })
                });
                let Some(node) = stands else { return Next::Wait };
                self.next(Stage::Elected(node.id, id, end), now, cut(node.id, 0..5))
            }
            _ => Next::Wait,
        }
    }
}

impl Story<Family> for Figure8 {
    fn look(&mut self, nodes: &[Node<Family>], now: u64) -> Next {
        if nodes.len() != 5 || now > self.until {
            return Next::Over(vec![Fault::Mend]);
        }
        match self.at {
            Stage::Elected(id, first, end) => {
                let own = nodes[usize::from(id)].last().is_some_and(|it| it.term > end.term);
                // By then its disk holds its first entry.
                if !own || !self.lasts(now, ANSWERED) {
                    return Next::Wait;
                }
                let back = [first, (first + 1) % 5].map(|id| Fault::Start { id });
                let faults = [vec![crash(id), Fault::Mend], back.to_vec()].concat();
                self.next(Stage::Replicates(id, end), now, faults)
            }
            Stage::Replicates(id, end) => {
                let holds = |node: &&Node<Family>| {
                    let last = node.last();
                    node.id != id && last.is_some_and(|it| it.index > end.index)
                };
                let Some((_, leader)) = leader(nodes).filter(|(_, leader)| *leader != id) else {
                    return Next::Wait;
                };
                if nodes.iter().filter(holds).count() < 3 {
                    return Next::Wait;
                }
                self.next(Stage::Replicated(id), now, cut(leader, 0..5))
            }
            Stage::Replicated(id) if self.lasts(now, ANSWERED) => {
                let Some((term, _)) = leader(nodes) else { return Next::Wait };
                let of_term =
                    |node: &&Node<Family>| node.last().is_some_and(|it| it.term.0 == term);
                let mut faults: Vec<Fault> =
                    nodes.iter().filter(of_term).map(|node| crash(node.id)).collect();
                faults.extend([Fault::Mend, Fault::Start { id }]);
                self.next(Stage::Returns, now, faults)
            }
            Stage::Replicated(_) => Next::Wait,
            Stage::Returns if leader(nodes).is_some() => {
                let all = (0..5).map(|id| Fault::Start { id });
                Next::Over(all.chain([ask(1)]).collect())
            }
            Stage::Returns => Next::Wait,
            _ => self.begin(nodes, now),
        }
    }
}

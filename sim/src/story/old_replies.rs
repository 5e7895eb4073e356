//! Raft: replies that are two terms old, with five replicas. A leader's last entries reach one follower, which
//! acknowledges them, and the next leader replaces them. Then the first leader is elected again and puts a new entry at
//! one of their indexes, which reaches one other follower. The old acknowledgement arrives once more: does it count as
//! the third copy? Both replicas with the new entry fail, and the others elect a leader without it.

use super::figure_8::{ANSWERED, LONGEST, crash, cut, leader};
use super::{Next, Story, StoryEntry, Tell, ask};
use crate::fault::Fault;
use crate::node::Node;
use conclave_engines::raft::family::Family;
use conclave_engines::raft::message::Position;
use conclave_protocol::engine_status::ReplicaRole;
use conclave_protocol::types::Sequence;

pub(super) const TALE: StoryEntry = StoryEntry {
    name: "old-replies",
    transfers: false,
    replicas: Some(5),
    tell: Tell::Raft(|_| {
        Box::new(OldReplies { at: Stage::Runs, since: 0, first: 0, end: Position::default() })
    }),
};

struct OldReplies {
    at: Stage,
    /// When the present stage began, microseconds.
    since: u64,
    /// The first leader. The next replica is the follower that acknowledges its last entries.
    first: u16,
    /// Where all logs ended before those entries.
    end: Position,
}

/// From `Replaces` on, the numbers are the three other replicas, and the first of them is the second leader.
#[derive(Clone, Copy)]
enum Stage {
    /// No fault has happened.
    Runs,
    /// Only one follower hears the first leader.
    Leads,
    /// That follower has the entries, and is about to acknowledge them.
    Acknowledges,
    /// Both have no power, and the three others elect the second leader.
    Fails,
    /// The first leader is back, and its entries are replaced.
    Replaces([u16; 3]),
    /// The second leader has no power, and only the first one can win an election.
    Stands([u16; 3]),
    /// Only one follower will hear the first leader once it is elected.
    Elected([u16; 3]),
    /// The old frames are in flight.
    Counts([u16; 3]),
    /// The replicas without the new entry elect a leader.
    Returns,
}

impl OldReplies {
    /// The next stage and the faults with which it begins, if the present one is complete.
    fn advance(&mut self, nodes: &[Node<Family>], waited: u64) -> Option<(Stage, Vec<Fault>)> {
        let last = |id: u16| nodes[usize::from(id)].last();
        let status = |id: u16| nodes[usize::from(id)].status();
        let (first, follower) = (self.first, (self.first + 1) % 5);
        let three = |first: u16| [2, 3, 4].map(|place| (first + place) % 5);
        // The entries of later leaders must not reach beyond the acknowledged ones.
        let no_clients = || Fault::Partition { side: (0..5).collect(), one_way: false };
        match self.at {
            Stage::Runs => {
                let (_, id) = leader(nodes)?;
                (self.first, self.end) = (id, last(id)?);
                let is_level = (0..5).all(|other| last(other) == Some(self.end));
                (is_level && self.end.index > Sequence(1))
                    .then(|| (Stage::Leads, [cut(id, three(id)), vec![ask(3)]].concat()))
            }
            Stage::Leads => (last(follower)?.index >= self.end.index.plus(2))
                .then(|| (Stage::Acknowledges, vec![no_clients()])),
            Stage::Acknowledges => {
                (waited >= ANSWERED).then(|| (Stage::Fails, vec![crash(first), crash(follower)]))
            }
            Stage::Fails => {
                let (_, second) = leader(nodes)?;
                let mut others = three(first);
                others.sort_by_key(|id| *id != second);
                let faults = vec![Fault::Mend, no_clients(), Fault::Start { id: first }];
                Some((Stage::Replaces(others), faults))
            }
            Stage::Replaces(others @ [second, one, other]) => {
                let is_level = others.iter().all(|id| last(*id) == last(first));
                let faults = || [vec![crash(second)], cut(one, [other]), cut(other, [one])];
                (is_level && waited >= ANSWERED).then(|| (Stage::Stands(others), faults().concat()))
            }
            Stage::Stands(others @ [_, _, other]) => {
                let own = status(first).filter(|it| it.has_role(ReplicaRole::Candidate))?;
                let is_asked = own.view > last(first)?.term.0 && status(other)?.view == own.view;
                is_asked.then(|| (Stage::Elected(others), cut(first, [other])))
            }
            Stage::Elected(others) => {
                leader(nodes).map(|_| (Stage::Counts(others), vec![Fault::OldFrames]))
            }
            Stage::Counts([second, one, _]) => (waited >= 2 * ANSWERED).then(|| {
                let back = [second, follower].map(|id| Fault::Start { id });
                (Stage::Returns, [&[crash(first), crash(one), Fault::Mend][..], &back].concat())
            }),
            Stage::Returns => None,
        }
    }
}

impl Story<Family> for OldReplies {
    fn look(&mut self, nodes: &[Node<Family>], now: u64) -> Next {
        let waited = now - self.since;
        let is_told = matches!(self.at, Stage::Returns)
            && leader(nodes).is_some_and(|(term, id)| {
                let has_own =
                    |node: &&Node<Family>| node.last().is_some_and(|it| it.term.0 == term);
                nodes.iter().filter(has_own).any(|node| node.id != id)
            });
        if nodes.len() != 5 || waited > LONGEST || is_told {
            let all = nodes.iter().map(|node| Fault::Start { id: node.id });
            return Next::Over(all.chain([Fault::Mend, ask(1)]).collect());
        }
        let Some((at, mut faults)) = self.advance(nodes, waited) else { return Next::Wait };
        if matches!(at, Stage::Leads) {
            faults.push(Fault::KeepFrames);
        }
        (self.at, self.since) = (at, now);
        Next::Strike(faults)
    }
}

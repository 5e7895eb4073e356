//! Most journals of a cluster without liars are lost, and the operators let those replicas adopt a survivor's log.
//!
//! They follow the manual: all replicas are stopped, every journal that is left is packed, and the others get a survivor's members
//! file. The adopted log may lack entries that were committed, which the command makes its operator accept. Such a run ends there,
//! since clients have seen what is gone. But no ledger that is left may hold one of those entries, unless the command refuses.
//! Any other run goes on with all its checks.

use super::World;
use crate::check::raft::Log;
use crate::engine::Simulated;
use crate::node::Node;
use crate::node::home::OperatorStanding;
use conclave_crypto::reached;
use conclave_engines::raft::{Adopted, Raft};
use conclave_protocol::commit_proof::verify_proof;
use conclave_protocol::membership::Member;
use conclave_protocol::types::{ReplicaId, Sequence};

/// The name of the property that adoption keeps each block of a surviving ledger, or is refused because of such a block.
pub(crate) const KEPT: &str = "a surviving block is kept";

impl<E: Simulated> World<E> {
    /// Lets these replicas, which have lost their journals, adopt one. Returns whether the run can go on.
    pub(super) fn adopt(&mut self, victims: &[u16]) -> bool {
        (0..self.fabric.n).for_each(|id| self.crash(id));
        let Some(adopted) = self.adopted_by(victims) else { return false };
        let log = Log::read(&Vec::from_iter(
            adopted.records.iter().map(|record| (record.key, record.bytes.clone())),
        ));
        let lacks = |(height, proof): &(Sequence, Vec<u8>)| {
            !log.leads_to(*height, verify_proof(proof).ok())
        };
        let loses_entries = lacks(&self.fabric.decided);
        let refuses = |id: &&u16| {
            let (height, proof) = self.nodes[usize::from(**id)].ledger.last_proof();
            !adopted.includes(height, &proof)
        };
        if let Some(id) = victims.iter().find(refuses) {
            reached!("a surviving ledger prevents an adoption");
            if !loses_entries {
                self.report(KEPT, format!("r{id} refuses a log that has all committed entries"));
            }
            return false;
        }
        if let Some(node) = self.nodes.iter().find(|node| lacks(&node.ledger.last_proof())) {
            let (id, height) = (node.id, node.ledger.height());
            self.report(KEPT, format!("the adopted log lacks block {height} of r{id}"));
        }
        if loses_entries {
            reached!("an adoption loses committed entries");
            return false;
        }
        reached!("replicas adopt a survivor's log");
        self.fabric.trace.line(
            self.fabric.now,
            format_args!("{victims:?} adopt a log that ends at {}", adopted.last),
        );
        let members = self.members_of_survivors();
        for id in victims {
            let node = &mut self.nodes[usize::from(*id)];
            node.adopt(&adopted.records);
            node.home.members.extend_from_slice(&members);
        }
        (0..self.fabric.n).for_each(|id| self.start(id));
        true
    }

    /// The survivors as their own members files list them. The log may already name a key that a survivor has not taken yet.
    fn members_of_survivors(&self) -> Vec<Member> {
        let listed = |node: &Node<E>| {
            let member = self.fabric.chronicle.replica(node.id)?;
            Some(Member { key: node.home.key.public(), ..member.clone() })
        };
        self.nodes.iter().filter(|node| node.lost.is_none()).filter_map(listed).collect()
    }

    /// The journal that all these replicas get; `None` if the command refuses it because of its members, or no journal is left.
    fn adopted_by(&self, victims: &[u16]) -> Option<Adopted> {
        let has_pack =
            |node: &&Node<E>| node.lost.is_none() && node.home.standing != OperatorStanding::Spare;
        let pack = |node: &Node<E>| Some((ReplicaId(node.id), node.journal.read(0).ok()?));
        let (packed, journals): (Vec<_>, Vec<_>) =
            self.nodes.iter().filter(has_pack).filter_map(pack).unzip();
        let adopted = Raft::adopt(&self.fabric.genesis, journals, self.fabric.wall(0)).ok()?;
        let all_vote = victims.iter().all(|id| adopted.voters.contains(&ReplicaId(*id)));
        (all_vote && adopted.has_member(packed[adopted.source])).then_some(adopted)
    }
}

//! The liar towards clients.
//!
//! Tries: answers with a changed result, a block that was never decided, a false path, in another replica's name, with
//! an attestation of something else, or not at all. Some lies are the same at each liar, so that f of them agree.
//! Stopped by: a client believes f+1 equal attested results, each bound to its block by a Merkle path and a signature.

use super::forge::garbage;
use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_crypto::digest::Digest;
use conclave_crypto::merkle::MerkleTree;
use conclave_protocol::frames::client_wire::NodeFrame;
use conclave_protocol::message::{Attestation, BlockReplies, result_leaf};
use conclave_protocol::outcome::{Outcome, Refusal};
use conclave_protocol::wire;

#[derive(Clone, Copy)]
enum Lie {
    Result,
    Block,
    Path,
    Name,
    Attestation,
    Silence,
    Busy,
}

pub(super) fn attack() -> Attack {
    Attack {
        name: "reply-liar",
        tries: "answers clients with false results, blocks, paths and names",
        make: Make::Replica(|random| {
            let lies = [
                Lie::Result,
                Lie::Block,
                Lie::Path,
                Lie::Name,
                Lie::Attestation,
                Lie::Silence,
                Lie::Busy,
            ];
            Box::new(ReplyLiar { lie: *random.pick(&lies) })
        }),
    }
}

struct ReplyLiar {
    lie: Lie,
}

/// Returns a block whose one answer is a refusal, attested with its own key. It is the same at every liar.
fn refusal(context: &TraitorContext<'_>, truth: &BlockReplies) -> BlockReplies {
    let mut lie = truth.clone();
    lie.results.truncate(1);
    let Some(entry) = lie.results.first_mut() else { return lie };
    entry.result = wire::encode(&Outcome::Refused(Refusal::NotRegistered));
    let tree = MerkleTree::new(vec![result_leaf(&entry.request, &entry.result)]);
    entry.path = tree.path(0);
    lie.header.results_root = tree.root();
    let attestation = Attestation {
        epoch: lie.header.epoch,
        height: lie.header.height,
        header: lie.header.hash(),
        replica: context.id,
    };
    lie.attestation = context.sign(attestation).signature;
    lie
}

impl Adversary for ReplyLiar {
    fn answering(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: u16,
        frame: &NodeFrame,
    ) -> SendVerdict<NodeFrame> {
        let NodeFrame::Replies(truth) = frame else { return SendVerdict::Pass };
        let mut lie = BlockReplies::clone(truth);
        match self.lie {
            Lie::Result => {
                for entry in &mut lie.results {
                    entry.result.push(0);
                }
            }
            Lie::Block => lie = refusal(context, truth),
            Lie::Path => {
                for entry in &mut lie.results {
                    entry.path.siblings.push(Digest::ZERO);
                    entry.path.count = entry.path.count.saturating_add(1);
                }
            }
            Lie::Name => {
                let others = context.others();
                lie.replica = *context.random.pick(&others);
            }
            Lie::Attestation => lie.attestation = garbage(context.random),
            Lie::Silence => return SendVerdict::Drop,
            Lie::Busy => {
                let busy = lie.results.iter().map(|entry| NodeFrame::Busy {
                    request: entry.request,
                    reason: "x".repeat(200),
                });
                return SendVerdict::Instead(busy.collect());
            }
        }
        SendVerdict::Instead(vec![NodeFrame::Replies(Box::new(lie))])
    }
}

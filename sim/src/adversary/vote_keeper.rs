//! The keeper of votes: it sends a replica that restarts all signed messages of that replica that it ever received.
//!
//! Tries: tells a correct replica of votes, VIEW-CHANGEs, NEW-VIEWs and CHECKPOINTs that its journal lacks, so that the
//! replica takes its journal for an old copy and rejoins without need. To see as many votes as possible, it votes for
//! batches that nobody proposed, in this view and the next, so that others show it the proposals, and it asks for
//! VIEW-CHANGEs by name.
//! Stopped by: a signed message leaves only after the record of it is on the disk, so that a journal accounts for
//! everything that others can have seen, whenever the power fails.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_engines::pbft::message::{Message, OwnVotes};
use conclave_protocol::kind;
use conclave_protocol::message::CheckpointVote;
use conclave_protocol::statements::certificate::Vote;
use conclave_protocol::statements::prepared::primary;
use conclave_protocol::statements::view_change::{NewView, Sealed, ViewChange};
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn attack() -> Attack {
    Attack {
        name: "vote-keeper",
        tries: "tells who restarts of all that it ever signed",
        make: Make::Replica(|random| {
            Box::new(VoteKeeper { provokes: random.chance(500), kept: BTreeMap::new() })
        }),
    }
}

/// The signed messages of one replica.
#[derive(Default)]
struct KeptVotes {
    votes: BTreeMap<(Epoch, View, Sequence, u8), Vote>,
    change: Option<Arc<Sealed<ViewChange>>>,
    new_view: Option<Arc<Sealed<NewView>>>,
    checkpoint: Option<Signed<CheckpointVote>>,
}

struct VoteKeeper {
    /// Votes for batches that nobody proposed, so that others show it the proposals.
    provokes: bool,
    kept: BTreeMap<ReplicaId, KeptVotes>,
}

impl VoteKeeper {
    fn keep(&mut self, signer: ReplicaId, kind: u8, vote: &Vote) {
        let it = vote.statement;
        let kept = self.kept.entry(signer).or_default();
        kept.votes.insert((it.epoch, it.view, it.sequence, kind), *vote);
    }

    fn keep_all(&mut self, context: &TraitorContext<'_>, from: ReplicaId, message: &Message) {
        let members = Arc::clone(&context.knows.membership);
        match message {
            Message::PrePrepare(it) => self.keep(from, kind::PRE_PREPARE, &it.vote),
            Message::Prepare(vote) => self.keep(from, kind::PREPARE, vote),
            Message::Commit(vote) => self.keep(from, kind::COMMIT, vote),
            Message::Proposed(vote) if vote.statement.epoch == members.epoch => {
                self.keep(primary(&members, vote.statement.view), kind::PRE_PREPARE, vote);
            }
            Message::ViewChange(change) => {
                let kept = self.kept.entry(change.value().replica).or_default();
                let order = |it: &Sealed<ViewChange>| (it.value().epoch, it.value().view);
                if kept.change.as_ref().is_none_or(|known| order(known) < order(change)) {
                    kept.change = Some(Arc::clone(change));
                }
            }
            Message::NewView(new_view) if new_view.value().epoch == members.epoch => {
                let leader = primary(&members, new_view.value().view);
                self.kept.entry(leader).or_default().new_view = Some(Arc::clone(new_view));
            }
            Message::Checkpoint(vote) => {
                let kept = self.kept.entry(vote.value.replica).or_default();
                let height = |it: &Signed<CheckpointVote>| it.value.checkpoint.height;
                if kept.checkpoint.as_ref().is_none_or(|known| height(known) < height(vote)) {
                    kept.checkpoint = Some(vote.clone());
                }
            }
            _ => {}
        }
    }

    /// Returns an answer with all that is known of this replica. Of its votes it has the newest, up to what one answer
    /// may hold.
    fn answer(&self, context: &TraitorContext<'_>, to: ReplicaId, token: u64) -> Option<Message> {
        let kept = self.kept.get(&to)?;
        let most = context.genesis.limits.window.saturating_mul(3) as usize;
        let newest = kept.votes.iter().rev().take(most);
        let votes = newest.map(|((.., kind), vote)| (*kind, *vote)).collect();
        Some(Message::OwnVotes(Arc::new(OwnVotes {
            token,
            votes,
            view_change: kept.change.clone(),
            new_view: kept.new_view.clone(),
            checkpoint: kept.checkpoint.clone(),
        })))
    }
}

impl Adversary for VoteKeeper {
    fn receiving(
        &mut self,
        context: &mut TraitorContext<'_>,
        from: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        let Some(message) = message else { return true };
        if let Message::OwnVotesQuery { token } = message
            && let Some(answer) = self.answer(context, from, *token)
        {
            context.send(from, &answer);
            return false;
        }
        self.keep_all(context, from, message);
        true
    }

    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        // It already voted in this slot, for a batch that nobody proposed: a second vote would be evidence.
        let votes = matches!(message, Message::Prepare(_)) && !context.is_primary();
        if self.provokes && votes { SendVerdict::Drop } else { SendVerdict::Pass }
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        if !self.provokes || context.is_primary() {
            return;
        }
        let (epoch, view) = (context.knows.epoch, context.knows.view);
        let digest = Digest::ZERO;
        for view in [view, view.next()] {
            if primary(&context.knows.membership, view) == context.id {
                continue;
            }
            for ahead in 1..=2 {
                let sequence = context.knows.decided.plus(ahead);
                let vote = context.vote(kind::PREPARE, epoch, view, sequence, digest);
                context.send_all(&Message::Prepare(vote));
            }
        }
        let changes: Vec<Digest> =
            self.kept.values().filter_map(|it| it.change.as_ref()).map(|it| it.name()).collect();
        if let Some(name) = changes.first().copied()
            && context.random.chance(200)
        {
            let name =
                if context.random.chance(500) { name } else { *context.random.pick(&changes) };
            context.send_all(&Message::FetchViewChange { name });
        }
    }
}

//! The attacks. The documentation of each says what it tries and what stops it. Where replicas propose in turn,
//! a traitor is "the primary" in each of its turns.

use super::attack_context::AttackContext;
use super::{Honest, TraitorMessage, TraitorVerdict, invented};
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::Signed;
use conclave_engines::byzantine::message::SharedMessage;
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::kind;
use conclave_protocol::message::{
    Batch, Checkpoint, CheckpointVote, Request, RequestBody, SignedRequest,
};
use conclave_protocol::statements::certificate::{Statement, Vote};
use conclave_protocol::types::{ReplicaId, RequestNumber, Sequence, SessionId, View};
use std::iter::once;
use std::sync::Arc;

/// Messages that a flood sends to each replica at each tick of 10 ms.
const FLOOD: usize = 8;

/// Votes with a wrong signature that are sent to each replica at each tick. They cost the sender next to nothing.
const SIGNATURES: usize = 64;

/// How long a slow primary holds each proposal, in percent of the view-change timeout.
const SLOW_PERCENT: u64 = 60;

/// One way to attack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attack {
    /// As primary, two batches for one slot: half of the others are told one, half the other.
    /// Stopped by quorums that share a correct replica (OSDI'99 §4.2); proven by the two signatures.
    Equivocate,
    /// Says nothing at all, but keeps its connections. Stopped by the timers of backups.
    Silent,
    /// As primary, holds each proposal for most of the timeout. Stopped by comparing its delay with
    /// those of earlier primaries.
    Slow,
    /// Votes for one batch with half of the replicas, and for another one with each of the others. Stopped by quorums.
    VoteEquivocator,
    /// Votes with signatures that do not verify, as fast as it can. Stopped by cheap checks that come first, and by a
    /// queue for each peer.
    CorruptSignatures,
    /// Frames that are no messages: random, cut, changed, with lengths that lie.
    Malformed,
    /// Asks for everything again and again, and wants to leave every view.
    Spam,
    /// Leaves the view it leads, and sends two VIEW-CHANGEs for each view; with Tendermint, prevotes nil in each round
    /// beside its prevote for the batch. Proven by their signatures.
    ViewChanges,
    /// CHECKPOINTs of states that nobody has, two for each height. Proven by their signatures.
    Checkpoints,
    /// As primary, proposes requests that no client signed. Proven by the proposal and its batch.
    ForgedRequests,
    /// Forwards requests of clients that it makes up, with valid signatures. Stopped by the genesis's list of clients,
    /// before any signature is checked.
    Strangers,
    /// Keeps its ledger at an old state, and replies to every read from it at once. Stopped by clients, which need equal
    /// results of a quorum.
    StaleReads,
    /// Omits, alters and invents the events that it sends to watchers. Stopped by clients, which need f+1 replicas to
    /// agree on the next change.
    FalseEvents,
}

impl Attack {
    /// All of them.
    pub const ALL: [Self; 13] = [
        Self::Equivocate,
        Self::Silent,
        Self::Slow,
        Self::VoteEquivocator,
        Self::CorruptSignatures,
        Self::Malformed,
        Self::Spam,
        Self::ViewChanges,
        Self::Checkpoints,
        Self::ForgedRequests,
        Self::Strangers,
        Self::StaleReads,
        Self::FalseEvents,
    ];

    /// The attack's name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Equivocate => "equivocate",
            Self::Silent => "silent",
            Self::Slow => "slow",
            Self::VoteEquivocator => "vote-equivocator",
            Self::CorruptSignatures => "corrupt-signatures",
            Self::Malformed => "malformed",
            Self::Spam => "spam",
            Self::ViewChanges => "view-changes",
            Self::Checkpoints => "checkpoints",
            Self::ForgedRequests => "forged-requests",
            Self::Strangers => "strangers",
            Self::StaleReads => "stale-reads",
            Self::FalseEvents => "false-events",
        }
    }

    /// The attack of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|attack| attack.name() == name)
    }

    /// Decides what becomes of a message of the honest half.
    pub(super) fn sending<E: Honest>(
        self,
        context: &mut AttackContext,
        to: ReplicaId,
        message: &E::Message,
    ) -> TraitorVerdict<E::Message> {
        if E::shows_proposal(message) {
            return TraitorVerdict::Drop;
        }
        match self {
            Self::Equivocate => instead(equivocate::<E>(context, to, message)),
            Self::Silent => TraitorVerdict::Drop,
            Self::Slow if E::proposed(message).is_some() => {
                TraitorVerdict::Later(context.timeout_ms * SLOW_PERCENT / 100)
            }
            Self::VoteEquivocator if to.0.is_multiple_of(2) => TraitorVerdict::Pass,
            Self::VoteEquivocator => {
                instead(E::other_vote(context, message, invented(to.0.into())))
            }
            Self::ForgedRequests => instead(forged_request::<E>(context, message)),
            Self::Malformed => {
                // Kept, to be damaged and sent again.
                context.last = E::encode(message);
                TraitorVerdict::Pass
            }
            Self::ViewChanges => {
                let said = once(message.clone()).chain(E::other_view_change(context, message));
                TraitorVerdict::Instead(said.map(TraitorMessage::Message).collect())
            }
            Self::Slow
            | Self::CorruptSignatures
            | Self::Spam
            | Self::Checkpoints
            | Self::Strangers
            | Self::StaleReads
            | Self::FalseEvents => TraitorVerdict::Pass,
        }
    }

    /// Returns the messages that the attack sends by itself to each replica at each tick.
    pub(super) fn speak<E: Honest>(
        self,
        context: &mut AttackContext,
        to: ReplicaId,
        status: &EngineStatus,
    ) -> Vec<TraitorMessage<E::Message>> {
        let said = match self {
            Self::Malformed => return (0..FLOOD).map(|_| malformed(context)).collect(),
            Self::CorruptSignatures => corrupt_signatures::<E>(context, status),
            Self::Spam => spam::<E>(context, status),
            Self::Strangers => vec![E::forward(strangers(context))],
            // Not from the start: the two VIEW-CHANGEs only differ if something was prepared before.
            Self::ViewChanges if status.decided >= Sequence(20) => {
                vec![E::unrest(context, status, 0)]
            }
            Self::Checkpoints => two_checkpoints(context, to, status).map(E::Message::from).into(),
            Self::ViewChanges
            | Self::Equivocate
            | Self::Silent
            | Self::Slow
            | Self::VoteEquivocator
            | Self::ForgedRequests
            | Self::StaleReads
            | Self::FalseEvents => Vec::new(),
        };
        said.into_iter().map(TraitorMessage::Message).collect()
    }
}

/// Sends this message in place of the honest half's, if there is one.
fn instead<M>(other: Option<M>) -> TraitorVerdict<M> {
    other.map_or(TraitorVerdict::Pass, |other| {
        TraitorVerdict::Instead(vec![TraitorMessage::Message(other)])
    })
}

/// Proposes another batch for the slot of a statement.
fn propose<E: Honest>(context: &AttackContext, statement: Statement, batch: Batch) -> E::Message {
    let statement = Statement { digest: batch.digest(), ..statement };
    E::proposal(context.vote(kind::PRE_PREPARE, statement), Arc::new(batch))
}

fn equivocate<E: Honest>(
    context: &AttackContext,
    to: ReplicaId,
    message: &E::Message,
) -> Option<E::Message> {
    let (statement, batch) = E::proposed(message)?;
    if to.0.is_multiple_of(2) || batch.change.is_some() {
        return None;
    }
    // As valid as the first: the same requests, a millisecond later.
    let timestamp = batch.timestamp.plus(1);
    let other = Batch::new(timestamp, batch.checkpoint, None, batch.requests.clone());
    Some(propose::<E>(context, statement, other))
}

fn forged_request<E: Honest>(context: &AttackContext, message: &E::Message) -> Option<E::Message> {
    let (statement, batch) = E::proposed(message)?;
    let body = RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(1),
        acknowledged: RequestNumber(0),
        operations: Vec::new(),
    };
    let victim = Request { client: batch.requests.first()?.key().client, body };
    let forged = Arc::new(SignedRequest::sign(&victim, &context.key, &context.cluster));
    Some(propose::<E>(context, statement, Batch::new(batch.timestamp, false, None, vec![forged])))
}

fn corrupt_signatures<E: Honest>(
    context: &mut AttackContext,
    status: &EngineStatus,
) -> Vec<E::Message> {
    let signature = context.key.sign(b"something else");
    let votes = |_| {
        let ahead = 1 + context.below(context.window / 2);
        let (epoch, view) = (status.epoch, View(status.view));
        let sequence = status.decided.plus(ahead);
        let statement = Statement { epoch, view, sequence, digest: invented(ahead) };
        E::votes(Vote { statement, signature })
    };
    (0..SIGNATURES / 2).flat_map(votes).collect()
}

fn malformed<M>(context: &mut AttackContext) -> TraitorMessage<M> {
    let choice = context.below(5);
    let mut bytes = match choice {
        0 => {
            let length = context.below(2048);
            (0..length).map(|_| context.random().to_le_bytes()[0]).collect()
        }
        // A variant that may exist, then noise.
        1 => {
            let variant = u32::try_from(context.below(24)).unwrap_or(0);
            let noise = (0..context.below(256)).map(|_| context.random().to_le_bytes()[0]);
            variant.to_le_bytes().into_iter().chain(noise).collect()
        }
        _ => context.last.clone(),
    };
    let length = bytes.len() as u64;
    if choice == 2 {
        bytes.truncate(usize::try_from(context.below(length)).unwrap_or(0));
    } else if choice == 3 && length > 0 {
        let at = usize::try_from(context.below(length)).unwrap_or(0);
        bytes[at] ^= 1 << context.below(8);
    } else if choice == 4 && length > 12 {
        // A length that lies.
        bytes[4..12].copy_from_slice(&u64::MAX.to_le_bytes());
    }
    TraitorMessage::Raw(Arc::new(bytes))
}

fn spam<E: Honest>(context: &mut AttackContext, status: &EngineStatus) -> Vec<E::Message> {
    let (random, far) = (context.random(), context.below(1 << 40));
    let questions = [
        SharedMessage::FetchDecided { after: Sequence(0) },
        SharedMessage::FetchBatch { sequence: status.decided, digest: invented(random) },
        SharedMessage::OwnVotesQuery { token: random },
    ];
    let mut said = vec![E::unrest(context, status, 0), E::unrest(context, status, far)];
    said.extend(questions.map(E::Message::from));
    said.extend(E::question(invented(random)));
    said
}

/// One request of each of some clients that no replica knows.
fn strangers(context: &mut AttackContext) -> Vec<Arc<SignedRequest>> {
    let requests = (0..FLOOD).map(|_| {
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&context.random().to_le_bytes());
        let key = SecretKey::from_seed(seed);
        let body = RequestBody::Submit {
            session: SessionId(1),
            number: RequestNumber(1),
            acknowledged: RequestNumber(0),
            operations: Vec::new(),
        };
        let request = Request { client: key.public(), body };
        Arc::new(SignedRequest::sign(&request, &key, &context.cluster))
    });
    requests.collect()
}

fn two_checkpoints(
    context: &AttackContext,
    to: ReplicaId,
    status: &EngineStatus,
) -> [SharedMessage; 2] {
    let epoch = status.epoch;
    let vote = |root| {
        let height = Sequence((status.stable.0 / context.interval + 1) * context.interval);
        let checkpoint =
            Checkpoint { epoch, height, header: invented(1), state_root: invented(root) };
        let value = CheckpointVote { checkpoint, replica: context.id };
        SharedMessage::Checkpoint(Signed::sign(value, &context.key, &context.cluster))
    };
    [vote(u64::from(to.0)), vote(100)]
}

#[cfg(test)]
mod tests {
    use super::Attack;

    #[test]
    fn every_attack_has_a_name_of_its_own() {
        for attack in Attack::ALL {
            assert_eq!(Attack::named(attack.name()), Some(attack));
        }
        assert_eq!(Attack::named("help"), None);
    }
}

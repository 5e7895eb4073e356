//! The attacks. The documentation of each says what it tries and what stops it.

use super::{TraitorMessage, Verdict, invented};
use conclave_consensus::agreement::engine::{Engine, EngineStatus};
use conclave_consensus::agreement::pbft::Pbft;
use conclave_consensus::agreement::pbft::certificate::Statement;
use conclave_consensus::agreement::pbft::message::{Message, PrePrepare, Sealed, ViewChange, Vote};
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::common::message::{
    Batch, Checkpoint, CheckpointVote, Request, RequestBody, SignedRequest, kind,
};
use conclave_consensus::common::types::{ReplicaId, RequestNumber, Sequence, SessionId, View};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::Signed;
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
    /// Leaves the view it leads, and sends two VIEW-CHANGEs for each view. Proven by their signatures.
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
    pub(super) fn sending(
        self,
        context: &mut AttackContext,
        to: ReplicaId,
        message: &Message,
    ) -> Verdict {
        // With this message the honest half would help to prove an attack: it shows a proposal to a replica that voted
        // for another one.
        if matches!(message, Message::Proposed(_)) {
            return Verdict::Drop;
        }
        match self {
            Self::Equivocate => equivocate(context, to, message),
            Self::Silent => Verdict::Drop,
            Self::Slow if matches!(message, Message::PrePrepare(_)) => {
                Verdict::Later(context.timeout_ms * SLOW_PERCENT / 100)
            }
            Self::VoteEquivocator => other_vote(context, to, message),
            Self::ForgedRequests => forged_request(context, message),
            Self::Malformed => {
                // Kept, to be damaged and sent again.
                context.last = Pbft::encode(message);
                Verdict::Pass
            }
            Self::ViewChanges => two_view_changes(context, message),
            Self::Slow
            | Self::CorruptSignatures
            | Self::Spam
            | Self::Checkpoints
            | Self::Strangers
            | Self::StaleReads
            | Self::FalseEvents => Verdict::Pass,
        }
    }

    /// Returns the messages that the attack sends by itself to each replica at each tick.
    pub(super) fn speak(
        self,
        context: &mut AttackContext,
        to: ReplicaId,
        status: &EngineStatus,
    ) -> Vec<TraitorMessage> {
        match self {
            Self::CorruptSignatures => corrupt_signatures(context, status),
            Self::Malformed => (0..FLOOD).map(|_| malformed(context)).collect(),
            Self::Spam => spam(context, status),
            Self::Strangers => vec![strangers(context)],
            // Not from the start: the two VIEW-CHANGEs only differ if something was prepared before.
            Self::ViewChanges if status.decided >= Sequence(20) => {
                let (epoch, view) = (status.epoch, View(status.view));
                vec![TraitorMessage::Message(Message::Suspect { epoch, view })]
            }
            Self::Checkpoints => two_checkpoints(context, to, status),
            Self::ViewChanges
            | Self::Equivocate
            | Self::Silent
            | Self::Slow
            | Self::VoteEquivocator
            | Self::ForgedRequests
            | Self::StaleReads
            | Self::FalseEvents => Vec::new(),
        }
    }
}

/// The means of an attack: the traitor's key, the limits of its cluster, and a source of random numbers.
pub struct AttackContext {
    /// The traitor's own id.
    pub id: ReplicaId,
    key: Arc<SecretKey>,
    cluster: Digest,
    timeout_ms: u64,
    window: u64,
    interval: u64,
    state: u64,
    last: Vec<u8>,
}

impl AttackContext {
    /// Makes the context of an attack by this replica.
    #[must_use]
    pub fn new(id: ReplicaId, key: Arc<SecretKey>, genesis: &Genesis, seed: u64) -> Self {
        let limits = &genesis.limits;
        let (timeout_ms, window) = (limits.view_change_timeout_ms, limits.window);
        let interval = limits.checkpoint_interval.max(1);
        let cluster = genesis.cluster();
        Self { id, key, cluster, timeout_ms, window, interval, state: seed | 1, last: Vec::new() }
    }

    /// xorshift64: quality does not matter here.
    fn random(&mut self) -> u64 {
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        self.state
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.random() % limit.max(1)
    }

    fn vote(&self, kind: u8, statement: Statement) -> Vote {
        let signature = self.key.sign(&statement.covered(&self.cluster, kind));
        Vote { statement, signature }
    }
}

fn equivocate(context: &AttackContext, to: ReplicaId, message: &Message) -> Verdict {
    let Message::PrePrepare(PrePrepare { vote, batch, .. }) = message else { return Verdict::Pass };
    if to.0.is_multiple_of(2) || batch.change.is_some() {
        return Verdict::Pass;
    }
    // As valid as the first: the same requests, a millisecond later.
    let timestamp = batch.timestamp.plus(1);
    let other = Arc::new(Batch::new(timestamp, batch.checkpoint, None, batch.requests.clone()));
    let statement = Statement { digest: other.digest(), ..vote.statement };
    let vote = context.vote(kind::PRE_PREPARE, statement);
    Verdict::Instead(vec![TraitorMessage::Message(Message::PrePrepare(PrePrepare::new(
        vote, other,
    )))])
}

fn other_vote(context: &AttackContext, to: ReplicaId, message: &Message) -> Verdict {
    let changed = |vote: &Vote, kind| {
        let digest = invented(vote.statement.sequence.0 * 1000 + u64::from(to.0));
        context.vote(kind, Statement { digest, ..vote.statement })
    };
    if to.0.is_multiple_of(2) {
        return Verdict::Pass;
    }
    if let Message::Prepare(vote) = message {
        return Verdict::Instead(vec![TraitorMessage::Message(Message::Prepare(changed(
            vote,
            kind::PREPARE,
        )))]);
    }
    if let Message::Commit(vote) = message {
        return Verdict::Instead(vec![TraitorMessage::Message(Message::Commit(changed(
            vote,
            kind::COMMIT,
        )))]);
    }
    Verdict::Pass
}

fn forged_request(context: &mut AttackContext, message: &Message) -> Verdict {
    let Message::PrePrepare(PrePrepare { vote, batch, .. }) = message else { return Verdict::Pass };
    if batch.requests.is_empty() {
        return Verdict::Pass;
    }
    let body = RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(1),
        acknowledged: RequestNumber(0),
        operations: Vec::new(),
    };
    let victim = Request { client: batch.requests[0].key().client, body };
    let forged = Arc::new(SignedRequest::sign(&victim, &context.key, &context.cluster));
    let other = Arc::new(Batch::new(batch.timestamp, false, None, vec![forged]));
    let statement = Statement { digest: other.digest(), ..vote.statement };
    let vote = context.vote(kind::PRE_PREPARE, statement);
    Verdict::Instead(vec![TraitorMessage::Message(Message::PrePrepare(PrePrepare::new(
        vote, other,
    )))])
}

fn corrupt_signatures(context: &mut AttackContext, status: &EngineStatus) -> Vec<TraitorMessage> {
    let mut said = Vec::with_capacity(SIGNATURES);
    let signature = context.key.sign(b"something else");
    for number in 0..SIGNATURES {
        let ahead = 1 + context.below(context.window / 2);
        let (epoch, view) = (status.epoch, View(status.view));
        let sequence = status.decided.plus(ahead);
        let statement = Statement { epoch, view, sequence, digest: invented(ahead) };
        let vote = Vote { statement, signature };
        let prepare = number % 2 == 0;
        said.push(TraitorMessage::Message(if prepare {
            Message::Prepare(vote)
        } else {
            Message::Commit(vote)
        }));
    }
    said
}

fn malformed(context: &mut AttackContext) -> TraitorMessage {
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

fn spam(context: &mut AttackContext, status: &EngineStatus) -> Vec<TraitorMessage> {
    let (epoch, view) = (status.epoch, View(status.view));
    let random = context.random();
    let messages = [
        Message::Suspect { epoch, view },
        Message::Suspect { epoch, view: View(status.view.saturating_add(context.below(1 << 40))) },
        Message::FetchDecided { after: Sequence(0) },
        Message::FetchBatch { sequence: status.decided, digest: invented(random) },
        Message::FetchViewChange { name: invented(random) },
        Message::OwnVotesQuery { token: random },
    ];
    messages.into_iter().map(TraitorMessage::Message).collect()
}

/// Forwards one request of each of some clients that no replica knows.
fn strangers(context: &mut AttackContext) -> TraitorMessage {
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
    TraitorMessage::Message(Message::Forward(requests.collect()))
}

/// Sends the honest half's VIEW-CHANGE, and another one that claims that nothing was prepared or proven at all.
fn two_view_changes(context: &AttackContext, message: &Message) -> Verdict {
    let Message::ViewChange(sealed) = message else { return Verdict::Pass };
    let empty = ViewChange {
        stable: Sequence(0),
        certificate: None,
        prepared: Vec::new(),
        ..sealed.value().clone()
    };
    let signed = Signed::sign(empty, &context.key, &context.cluster);
    let other = Message::ViewChange(Arc::new(Sealed::new(signed)));
    Verdict::Instead(vec![TraitorMessage::Message(message.clone()), TraitorMessage::Message(other)])
}

fn two_checkpoints(
    context: &AttackContext,
    to: ReplicaId,
    status: &EngineStatus,
) -> Vec<TraitorMessage> {
    let epoch = status.epoch;
    let vote = |root| {
        let height = Sequence((status.stable.0 / context.interval + 1) * context.interval);
        let checkpoint =
            Checkpoint { epoch, height, header: invented(1), state_root: invented(root) };
        let value = CheckpointVote { checkpoint, replica: context.id };
        TraitorMessage::Message(Message::Checkpoint(Signed::sign(
            value,
            &context.key,
            &context.cluster,
        )))
    };
    vec![vote(u64::from(to.0)), vote(100)]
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

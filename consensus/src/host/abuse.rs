//! Limits the useless work that one client or peer can cause: one that causes too much is not read for a while.
//!
//! A client can cause useless work: signatures that do not verify, requests of sessions that never were, the same
//! request again and again, questions without end. None of this is worth a closed connection by itself, and most of it
//! happens to good clients once in a while. So each kind costs some time. A client regains a second of it each second,
//! and has a few seconds in reserve. While it has none left, its connections are not read.
//!
//! Correct requests cost nothing here; their number is bounded by what is ordered. Reads that are not ordered have no
//! such bound and run on the thread that executes blocks, so they cost by their size.
//!
//! The same holds for peers: a correct one sends nothing that does not decode or verify. A peer that floods the others
//! with such messages is treated like one that is down, which costs the others less.

use conclave_crypto::PublicKey;
use conclave_engines::engine::Reject;
use conclave_protocol::allowance::Allowance;
use conclave_protocol::frames::read_wire::Question;
use conclave_protocol::outcome::ReadOutcome;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;
use std::ops::{Add, Sub};
use std::time::Duration;

/// The reserve of each client and peer: enough to send ten thousand requests again after an outage.
const RESERVE: Duration = Duration::from_secs(2);
/// The longest time for which a client or peer is not read.
const DEBT_MAX: Duration = Duration::from_secs(30);
/// Keys that are remembered. A key that has regained all is forgotten. Only registered keys get here.
const CLIENTS_MAX: usize = 4096;

/// An act of a client or peer that only causes work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offence {
    /// Attached its connection to a session, or detached it.
    SessionAttachment,
    /// Sent a request again, which is looked up.
    Resent,
    /// Had this many bytes of answers read for such a request. They are those of its whole block, which are needed to
    /// prove its own.
    Reread(usize),
    /// Sent more requests than a replica queues for one client.
    Excess,
    /// Asked for the status, or for ends of epochs.
    StatusQuery,
    /// Sent a request as new that it had sent before, which Conclave's own client never does.
    Repeated,
    /// Sent a request that was ordered only to be refused.
    Refused,
    /// As a peer, sent what does not decode, or a signature that does not verify.
    Broken,
    /// Sent a frame that does not decode, a request of another client, or a signature that does not verify.
    Forged,
    /// Had a read run that is not ordered.
    Read {
        /// The bytes of its operations.
        operations: usize,
        /// The bytes of its result.
        result: usize,
    },
}

impl Offence {
    /// The offence of a peer whose frame was refused for this reason; `None` if a correct peer may send such a frame.
    #[must_use]
    pub fn of_peer(peer: ReplicaId, reason: &Reject) -> Option<Self> {
        // A correct peer passes on the VIEW-CHANGEs of others, and cannot know that a liar has shown us another one.
        let proven = matches!(reason, Reject::Proven(_, evidence) if evidence.culprit == peer);
        (proven || matches!(reason, Reject::Malformed(_) | Reject::Signature(_)))
            .then_some(Self::Broken)
    }

    /// The charge for a read that ran without being ordered.
    #[must_use]
    pub fn of_read(question: &Question, found: &ReadOutcome) -> Self {
        let result = match found {
            ReadOutcome::State(state) => state.answer.len(),
            ReadOutcome::Elsewhere { .. } | ReadOutcome::NotReadOnly => 0,
        };
        Self::Read { operations: question.operations.len(), result }
    }

    /// The time that the offence takes from a budget.
    #[must_use]
    pub fn cost(self) -> Duration {
        Duration::from_micros(match self {
            // A second for the largest block, several times what reading it takes, since other clients want answers as
            // well.
            Self::Reread(bytes) => 1_000 * (1 + (bytes as u64 >> 16)),
            // A client may read 128 MB a second. A few bytes of operations name a row that has to be looked up, so they
            // count eightfold.
            Self::Read { operations, result } => (8 * operations as u64 + result as u64) / 128,
            // Twice what a look-up and a signature take. After an outage all sessions of a key resend at once.
            Self::Resent => 200,
            Self::SessionAttachment => 1_000,
            Self::Excess => 2_000,
            Self::StatusQuery => 5_000,
            Self::Repeated => 10_000,
            Self::Refused | Self::Broken => 20_000,
            Self::Forged => 250_000,
        })
    }
}

/// The part of its budget that each client or peer has spent. Debts go by key, so that a client with many connections
/// gets no more than with one. `T` is a time of the caller's clock.
#[derive(Debug)]
pub struct Debts<T = Duration>(BTreeMap<PublicKey, Allowance<T>>);

impl<T> Default for Debts<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> Debts<T>
where
    T: Copy + Ord + Add<Duration, Output = T> + Sub<T, Output = Duration>,
{
    /// Charges the key's holder for an offence.
    pub fn charge(&mut self, key: &PublicKey, offence: Offence, now: T) {
        if self.0.len() >= CLIENTS_MAX && !self.0.contains_key(key) {
            self.0.retain(|_, allowance| !allowance.spent(now).is_zero());
            if self.0.len() >= CLIENTS_MAX {
                return;
            }
        }
        self.0.entry(*key).or_default().spend(offence.cost(), RESERVE + DEBT_MAX, now);
    }

    /// How much the key's holder has spent and not regained.
    pub fn spent(&self, key: &PublicKey, now: T) -> Duration {
        self.0.get(key).map_or(Duration::ZERO, |allowance| allowance.spent(now))
    }

    /// Until when the key's holder is not read, if it has spent more than its reserve.
    pub fn throttled_until(&self, key: &PublicKey, now: T) -> Option<T> {
        let beyond = self.spent(key, now).saturating_sub(RESERVE);
        (!beyond.is_zero()).then(|| now + beyond)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::SecretKey;
    use conclave_crypto::signature::Signature;
    use conclave_protocol::evidence::{Evidence, Proof, SignedBody};
    use conclave_protocol::types::Epoch;

    fn client(seed: u8) -> PublicKey {
        SecretKey::from_seed([seed; 32]).public()
    }

    #[test]
    fn a_client_can_resend_ten_thousand_requests_before_its_abuse_budget_is_exhausted() {
        let mut debts = Debts::default();
        let now = Duration::from_secs(100);
        for _ in 0..10_000 {
            debts.charge(&client(1), Offence::Resent, now);
        }
        assert_eq!(
            debts.throttled_until(&client(1), now),
            None,
            "the budget covers forty requests of each of 256 sessions"
        );
        debts.charge(&client(1), Offence::Resent, now);
        assert!(
            debts.throttled_until(&client(1), now).is_some(),
            "the budget covers no more at once"
        );
        assert_eq!(
            debts.throttled_until(&client(2), now),
            None,
            "another client's budget is untouched"
        );
    }

    #[test]
    fn a_peer_is_not_charged_for_passing_on_the_lie_of_another() {
        let statement = SignedBody { body: Vec::new(), signature: Signature::from_bytes([0; 64]) };
        let proof = Proof::Contradiction { first: statement.clone(), second: statement };
        let evidence = Evidence { culprit: ReplicaId(2), epoch: Epoch(0), kind: 0, proof };
        let reason = Reject::Proven("two VIEW-CHANGEs for one view", Box::new(evidence));
        assert_eq!(Offence::of_peer(ReplicaId(1), &reason), None);
        assert_eq!(Offence::of_peer(ReplicaId(2), &reason), Some(Offence::Broken));
    }

    #[test]
    fn answers_that_are_read_again_cost_by_their_size() {
        assert_eq!(Offence::Reread(20_000).cost(), Duration::from_millis(1));
        assert_eq!(Offence::Reread(64 << 20).cost(), Duration::from_millis(1025));
    }

    #[test]
    fn large_unordered_reads_exhaust_the_budget_and_a_steady_load_of_small_ones_does_not() {
        let throttled = |result, per_second: u32| {
            let mut debts = Debts::default();
            (0..5 * per_second).any(|count| {
                let now = Duration::from_secs(100) + Duration::from_secs(1) * count / per_second;
                let key = PublicKey::from_bytes([1; 32]);
                debts.charge(&key, Offence::Read { operations: 50, result }, now);
                debts.throttled_until(&key, now).is_some()
            })
        };
        assert!(throttled(4 << 20, 100));
        assert!(throttled(60 << 10, 5_000));
        assert!(!throttled(600, 100_000));
    }

    #[test]
    fn a_spent_abuse_budget_recovers_as_fast_as_time_passes() {
        let mut debts = Debts::default();
        let start = Duration::from_secs(100);
        for _ in 0..12 {
            debts.charge(&client(1), Offence::Forged, start);
        }
        assert_eq!(debts.throttled_until(&client(1), start), Some(start + Duration::from_secs(1)));
        let later = start + Duration::from_secs(1);
        assert_eq!(debts.throttled_until(&client(1), later), None);
        debts.charge(&client(1), Offence::Forged, later);
        assert!(debts.throttled_until(&client(1), later).is_some(), "the reserve is not whole yet");
    }

    #[test]
    fn no_client_is_shut_out_for_longer_than_the_greatest_debt() {
        let mut debts = Debts::default();
        let now = Duration::from_secs(100);
        for _ in 0..10_000 {
            debts.charge(&client(1), Offence::Forged, now);
        }
        assert_eq!(debts.throttled_until(&client(1), now), Some(now + DEBT_MAX));
        assert_eq!(debts.throttled_until(&client(1), now + DEBT_MAX), None);
    }

    #[test]
    fn the_number_of_clients_with_debts_is_bounded_and_paid_debts_are_forgotten() {
        let mut debts = Debts::default();
        let now = Duration::from_secs(100);
        let key = |n: u32| {
            let mut seed = [9; 32];
            seed[..4].copy_from_slice(&n.to_le_bytes());
            SecretKey::from_seed(seed).public()
        };
        for n in 0..CLIENTS_MAX as u32 + 1 {
            debts.charge(&key(n), Offence::Forged, now);
        }
        assert_eq!(debts.0.len(), CLIENTS_MAX);
        debts.charge(&key(u32::MAX), Offence::Forged, now + DEBT_MAX);
        assert_eq!(debts.0.len(), 1);
    }
}

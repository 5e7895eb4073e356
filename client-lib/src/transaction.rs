//! Transactions: compares, and the reads and writes that run if they hold. They work at every cluster version.

pub use conclave_protocol::kv::{
    Compare, KeyValue, Operation, OperationResult, Relation, Target, Transaction,
};

use conclave_client_core::client_core::Proven;
use conclave_client_core::client_session::Completion;
use conclave_protocol::epoch_chain::EpochLink;
use conclave_protocol::kv::{Answer, prefix_end};
use conclave_protocol::outcome::{Outcome, State};
use conclave_protocol::receipt::{Proof, Receipt};
use conclave_protocol::types::{Sequence, Timestamp};
use conclave_protocol::wire;
use std::borrow::Cow;
use std::time::Instant;

use crate::client::Client;
use crate::crowded_out::{ATTEMPTS_MAX, may_be_crowded_out};
use crate::error::ClientError;

/// A final transaction, with its proof.
#[derive(Debug)]
pub struct Committed {
    /// Whether all compares held, so that `then` ran.
    pub succeeded: bool,
    /// One result per operation that ran, in order.
    pub results: Vec<OperationResult>,
    /// The height of the block that executed the transaction, or of the ledger that an unordered read saw.
    pub height: Sequence,
    /// That block's time.
    pub timestamp: Timestamp,
    proof: Option<Box<(Proof, Vec<EpochLink>)>>,
}

impl Committed {
    /// The text of a receipt file, which proves the request and its result to a third party that has the genesis file.
    /// `None` for a client [without receipts](Client::connect_without_receipts), for a read that was not ordered, and
    /// for a cluster whose replicas are trusted not to lie: they do not sign their answers.
    #[must_use]
    pub fn receipt(&self) -> Option<Vec<u8>> {
        let (proof, links) = self.proof.as_deref()?;
        Some(Receipt::new(proof, links).to_json().into_bytes())
    }

    /// The replicas whose attestations are in the receipt.
    #[doc(hidden)]
    pub fn attesters(&self) -> Vec<u16> {
        let attestations = self.proof.iter().flat_map(|proof| &proof.0.block.attestations);
        attestations.map(|(replica, _)| replica.0).collect()
    }

    /// A result without a proof, for tests of code that processes results.
    #[doc(hidden)]
    pub fn unproven(succeeded: bool, results: Vec<OperationResult>, height: Sequence) -> Self {
        Self { succeeded, results, height, timestamp: Timestamp(0), proof: None }
    }

    /// The result of a read that was not ordered.
    fn read(state: State) -> Result<Self, ClientError> {
        let State { height, timestamp, answer } = state;
        match Answer::decode(&answer) {
            Ok(Answer::Done { succeeded, results }) => {
                Ok(Self { succeeded, results, height, timestamp, proof: None })
            }
            Ok(Answer::Refused(refusal)) => Err(ClientError::Refused(refusal)),
            Err(error) => Err(ClientError::unreadable(error)),
        }
    }

    pub(crate) fn new(proven: Proven, provable: bool) -> Result<Self, ClientError> {
        let Proven { completion, links } = proven;
        let Completion { outcome, proof, .. } = completion;
        let answer = match outcome {
            Outcome::Executed(bytes) => wire::decode::<Answer>(&bytes, wire::FRAME_BYTES_MAX)
                .map_err(ClientError::unreadable)?,
            Outcome::Refused(refusal) => Answer::Refused(refusal),
            Outcome::Duplicate { height, .. } => {
                return Err(ClientError::answer_gone(height));
            }
            Outcome::Opened { .. } => {
                return Err(ClientError::unreadable("a session instead of a result"));
            }
        };
        match answer {
            Answer::Refused(refusal) => Err(ClientError::Refused(refusal)),
            Answer::Done { succeeded, results } => Ok(Self {
                succeeded,
                results,
                height: proof.block.header.height,
                timestamp: proof.block.header.timestamp,
                proof: (provable && proof.is_attested()).then(|| Box::new((proof, links))),
            }),
        }
    }
}

/// The outcome of a compare-and-swap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Swapped {
    /// The key held the expected value, and the new value replaced it.
    Yes,
    /// The key holds this entry instead, or is absent.
    No(Option<KeyValue>),
}

/// # Read and write
///
/// Each method runs one [transaction](crate::transaction), whose result has the receipt.
impl Client {
    /// Sets a key; returns its new version.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn put(&self, key: &[u8], value: &[u8]) -> Result<(u64, Committed), ClientError> {
        let committed = self.transact(&Transaction::put(key, value)).await?;
        match committed.results.as_slice() {
            [OperationResult::Put { version }] => Ok((*version, committed)),
            other => Err(unexpected(other)),
        }
    }

    /// Reads a key, by default with a linearizable read.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn get(&self, key: &[u8]) -> Result<(Option<KeyValue>, Committed), ClientError> {
        let mut committed = self.transact(&Transaction::get(key)).await?;
        match committed.results.pop() {
            Some(OperationResult::Get(found)) => Ok((found, committed)),
            other => Err(unexpected(other.as_slice())),
        }
    }

    /// Removes a key; returns whether it was there.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn delete(&self, key: &[u8]) -> Result<(bool, Committed), ClientError> {
        let committed = self.transact(&Transaction::delete(key)).await?;
        match committed.results.as_slice() {
            [OperationResult::Delete { deleted }] => Ok((*deleted, committed)),
            other => Err(unexpected(other)),
        }
    }

    /// Sets a key if it holds `expected`; `None` expects it to be absent. A [sealed](crate::sealing) value is compared by the
    /// client, not by the replicas.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn compare_and_swap(
        &self,
        key: &[u8],
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> Result<(Swapped, Committed), ClientError> {
        if let Some(expected) = expected
            && !self.keeps_envelopes()
            && self.is_sealed(key).await?
        {
            return Box::pin(self.swap_sealed(key, expected, value)).await;
        }
        self.swap(key, expected, value).await
    }

    /// Reads the keys in `from..to` in order. The reply is cut off at 1 MiB or after `limit` entries (0 for no limit), and the
    /// returned flag says whether more keys follow.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn range(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        limit: u32,
    ) -> Result<(Vec<KeyValue>, bool, Committed), ClientError> {
        let to = to.map(|to| serde_bytes::ByteBuf::from(to.to_vec()));
        let range = Operation::Range { from: from.to_vec(), to, limit };
        let mut committed = self.transact(&Transaction::of(range)).await?;
        match committed.results.pop() {
            Some(OperationResult::Range { entries, more }) => Ok((entries, more, committed)),
            other => Err(unexpected(other.as_slice())),
        }
    }

    /// As [`Self::range`], for all keys that start with `prefix`.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn prefixed(
        &self,
        prefix: &[u8],
        limit: u32,
    ) -> Result<(Vec<KeyValue>, bool, Committed), ClientError> {
        self.range(prefix, prefix_end(prefix).as_deref(), limit).await
    }

    /// Runs one atomic transaction; returns when it is final and f+1 replicas have proven it.
    ///
    /// A transaction that only reads is not ordered, and so has no proof, if the client's
    /// [consistency](Self::with_consistency) is [stale](crate::Consistency::Stale), if it uses
    /// [quorum reads](Self::with_quorum_reads), or if the replicas are trusted not to lie.
    ///
    /// A transaction is submitted again if it was refused because others' reads used up the capacity of its block.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`] when no proof came in time; [`ClientError::is_unknown`] then says
    /// whether it may have run. [`ClientError::Refused`] when the cluster said no.
    pub async fn transact(&self, transaction: &Transaction) -> Result<Committed, ClientError> {
        let called = Instant::now();
        // A transaction that is too large is refused here, without asking the cluster.
        let mut operations = self.encode_within_limit(transaction).await?;
        let is_read = !writes(&transaction.then) && !writes(&transaction.otherwise);
        if !is_read {
            self.expect_write();
        }
        let sealed = self.seal_request(transaction, called).await?;
        if let Cow::Owned(sealed) = &sealed {
            operations = self.encode_within_limit(sealed).await?;
        }
        let result = self.transact_as_it_is(&sealed, operations, called).await;
        if let Err(ClientError::Refused(refusal)) = &result {
            self.on_refused(refusal, called).await;
        }
        let mut committed = result?;
        self.open_result(&mut committed.results[..], is_read, called).await?;
        Ok(committed)
    }

    /// Has the replicas compare the stored bytes of a key.
    pub(crate) async fn swap(
        &self,
        key: &[u8],
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> Result<(Swapped, Committed), ClientError> {
        let expected = expected.map(<[u8]>::to_vec);
        let transaction = Transaction::compare_and_swap(key, expected, value);
        let mut committed = self.transact(&transaction).await?;
        match committed.results.pop() {
            Some(OperationResult::Put { .. }) => Ok((Swapped::Yes, committed)),
            Some(OperationResult::Get(found)) => Ok((Swapped::No(found), committed)),
            other => Err(unexpected(other.as_slice())),
        }
    }

    async fn encode_within_limit(&self, transaction: &Transaction) -> Result<Vec<u8>, ClientError> {
        let operations = wire::encode(transaction);
        if operations.len() > self.transaction_bytes_max() {
            // The limit may have been raised.
            self.catch_up().await;
        }
        if operations.len() > self.transaction_bytes_max() {
            return Err(self.too_large(transaction, operations.len()));
        }
        Ok(operations)
    }

    async fn transact_as_it_is(
        &self,
        transaction: &Transaction,
        operations: Vec<u8>,
        called: Instant,
    ) -> Result<Committed, ClientError> {
        let writes = writes(&transaction.then) || writes(&transaction.otherwise);
        if !writes
            && !self.orders_reads()
            && let Some(state) =
                self.read_unordered(operations.clone(), self.consistency(), called).await?
        {
            return Committed::read(state);
        }
        let mut proven = self.order(operations, writes, called).await?;
        for _ in 1..ATTEMPTS_MAX {
            if !may_be_crowded_out(&proven.completion) {
                break;
            }
            proven = self.order(wire::encode(transaction), writes, called).await?;
        }
        Committed::new(proven, self.has_receipts())
    }

    /// Returns an error that names the longest value if that value alone exceeds the limit, so that splitting the
    /// transaction would not help.
    fn too_large(&self, transaction: &Transaction, bytes: usize) -> ClientError {
        let value_bytes_max = self.limits().value_bytes_max as usize;
        let value_bytes = |operation: &Operation| match operation {
            Operation::Put { value, .. } => value.len(),
            Operation::Get { .. } | Operation::Delete { .. } | Operation::Range { .. } => 0,
        };
        let operations = transaction.then.iter().chain(&transaction.otherwise);
        let compared = transaction.compares.iter().map(|compare| match &compare.target {
            Target::Value(value) => value.len(),
            Target::Version(_) | Target::CreateRevision(_) | Target::ModRevision(_) => 0,
        });
        ClientError::Invalid(match operations.map(value_bytes).chain(compared).max() {
            Some(longest) if longest > value_bytes_max => {
                format!("the value has {longest} bytes; at most {value_bytes_max} are allowed")
            }
            _ => format!(
                "the transaction has {bytes} bytes; at most {} are allowed: split it",
                self.transaction_bytes_max()
            ),
        })
    }
}

/// Whether one of these operations changes a key.
#[doc(hidden)]
pub fn writes(operations: &[Operation]) -> bool {
    operations.iter().any(|operation| match operation {
        Operation::Put { .. } | Operation::Delete { .. } => true,
        Operation::Get { .. } | Operation::Range { .. } => false,
    })
}

fn unexpected(results: &[OperationResult]) -> ClientError {
    ClientError::unreadable(format_args!("{} results that do not match the request", results.len()))
}

//! Answers a batch of reads in parts, so that blocks and other readers do not wait for all of it.

use conclave_ledger::executor::Executor;
use conclave_ledger::state_machine::StateMachine;
use conclave_ledger::storage::Storage;
use conclave_protocol::frames::read_batch::{ReadBatch, ReadResult, Results};
use conclave_protocol::frames::read_wire::Question;
use conclave_protocol::outcome::{ReadOutcome, State};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::ClientId;
use conclave_protocol::wire;

/// A part ends once its results have this many bytes, so that it fits into a frame and blocks do not wait long for it.
const PART_BYTES: usize = 256 << 10;

/// A part also ends once its queries of applications have used this much fuel, about a millisecond.
const PART_FUEL: u64 = 1_000_000;

/// The reply to the first reads of a batch.
#[derive(Debug)]
pub struct PartialReply {
    /// The reply. One read that cannot run refuses the whole batch.
    pub found: ReadOutcome,
    /// The number of reads that it answers.
    pub reads: usize,
    /// The bytes of the results that were read, even if the reply has only their digests.
    pub bytes: usize,
    /// The fuel that queries of applications used.
    pub fuel: u64,
    /// If reads are left: the question that this part answers, and the question for the rest.
    pub split: Option<(Question, Question)>,
}

impl PartialReply {
    /// Runs the first reads of a client's batch at the ledger's tip.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn run<S: Storage, M: StateMachine>(
        executor: &Executor<S, M>,
        client: &ClientId,
        question: &Question,
    ) -> Result<Self, StorageError> {
        let refusal = |found, bytes, fuel| Ok(Self { found, reads: 0, bytes, fuel, split: None });
        let Some(mut batch) = ReadBatch::decode(&question.operations) else {
            return refusal(ReadOutcome::NotReadOnly, 0, 0);
        };
        let (mut results, mut bytes) = (Vec::with_capacity(batch.transactions.len()), 0);
        let mut fuel = 0;
        for transaction in &batch.transactions {
            let result = match executor.read_metered(client, transaction, &mut fuel)? {
                ReadOutcome::State(state) => state.answer,
                found @ (ReadOutcome::Elsewhere { .. } | ReadOutcome::NotReadOnly) => {
                    return refusal(found, bytes, fuel);
                }
            };
            bytes += result.len();
            let whole = ReadResult::Whole(result);
            results.push(if batch.digests { ReadResult::Digest(whole.digest()) } else { whole });
            if bytes >= PART_BYTES || fuel >= PART_FUEL {
                break;
            }
        }
        let reads = results.len();
        let rest = ReadBatch { transactions: batch.transactions.split_off(reads), ..batch };
        let split = (!rest.transactions.is_empty()).then(|| {
            let next = question.token.wrapping_add(reads as u64);
            (batch.question(question.token), rest.question(next))
        });
        let epoch = executor.registry().membership().epoch;
        let members = executor.configuration().members_digest;
        let answer = wire::encode(&Results { epoch, members, results });
        let state = State { height: executor.height(), timestamp: executor.timestamp(), answer };
        Ok(Self { found: ReadOutcome::State(state), reads, bytes, fuel, split })
    }
}

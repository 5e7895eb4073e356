//! Executing transactions.
//!
//! Permissions and sizes are checked before a transaction runs, and on both branches, so that a refusal does not depend
//! on the state. After that only the size of the rows that it examines can lead to a refusal, and then none of its
//! writes remain.
//!
//! A row may be a thousand times as large as the operation that names it. So rows are copied only into the answer and
//! the changelog, whose sizes are capped. Beyond the rows in the answer, an operation looks at one row at most.

use super::Writer;
use crate::budget::Budget;
use crate::overlay::TransactionView;
use crate::state_machine::{Context, FinishedTransaction, StateMachine, StateView};
use conclave_crypto::mistake;
use conclave_protocol::kv::limits::{
    ANSWER_BYTES_MAX, OPERATIONS_MAX, RANGE_BYTES_MAX, sized, too_large,
};
use conclave_protocol::kv::{Answer, KeyValue, OperationResult, Relation, StoredValue};
use conclave_protocol::outcome::Refusal;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use conclave_protocol::{authorize, wire};
use serde::Deserialize;
use serde_bytes::Bytes;
use std::ops::ControlFlow;

/// Bytes of an entry in an answer beside its key and value: two lengths and three numbers.
const ENTRY_OVERHEAD: usize = 40;

/// The key-value store as a state machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyValueStore;

/// A [`conclave_protocol::kv::Transaction`] that borrows its keys and values from the request's bytes: same encoding, no copies.
#[derive(Deserialize)]
struct Transaction<'a> {
    #[serde(borrow)]
    compares: Vec<Compare<'a>>,
    #[serde(borrow)]
    then: Vec<Operation<'a>>,
    #[serde(borrow)]
    otherwise: Vec<Operation<'a>>,
}

#[derive(Deserialize)]
struct Compare<'a> {
    #[serde(borrow)]
    key: &'a Bytes,
    relation: Relation,
    #[serde(borrow)]
    target: Target<'a>,
}

#[derive(Deserialize)]
enum Target<'a> {
    Value(#[serde(borrow)] &'a Bytes),
    CreateRevision(u64),
    ModRevision(u64),
    Version(u64),
}

#[derive(Deserialize)]
enum Operation<'a> {
    Put {
        #[serde(borrow)]
        key: &'a Bytes,
        #[serde(borrow)]
        value: &'a Bytes,
    },
    Get {
        #[serde(borrow)]
        key: &'a Bytes,
    },
    Delete {
        #[serde(borrow)]
        key: &'a Bytes,
    },
    Range {
        #[serde(borrow)]
        from: &'a Bytes,
        #[serde(borrow)]
        to: Option<&'a Bytes>,
        limit: u32,
    },
}

/// What a transaction may still read and examine.
struct Left<'a> {
    answer_bytes: usize,
    /// `None` before cluster version 3, which does not charge for it.
    work: Option<&'a mut Budget>,
}

impl Left<'_> {
    /// Charges for a row whose key and value have so many bytes.
    fn examine(&mut self, bytes: usize) -> Result<(), Refusal> {
        self.work.as_mut().map_or(Ok(()), |work| work.examine_in_transaction(bytes))
    }
}

/// Why a transaction ends without effect.
enum TransactionAbort {
    Refused(Refusal),
    Storage(StorageError),
}

impl From<StorageError> for TransactionAbort {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

impl From<Refusal> for TransactionAbort {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl StateMachine for KeyValueStore {
    fn execute(
        &self,
        view: &mut dyn StateView,
        context: &Context<'_>,
        operations: &[u8],
        budget: Option<&mut Budget>,
    ) -> Result<Vec<u8>, StorageError> {
        encoded(run(view, context, operations, budget))
    }

    fn finish_block(&self, height: Sequence, transactions: &mut [FinishedTransaction<'_>]) {
        super::ambiguous::lower_revisions(height, transactions);
    }
}

fn encoded(result: Result<Answer, TransactionAbort>) -> Result<Vec<u8>, StorageError> {
    match result {
        Ok(answer) => Ok(wire::encode(&answer)),
        Err(TransactionAbort::Refused(refusal)) => Ok(wire::encode(&Answer::Refused(refusal))),
        Err(TransactionAbort::Storage(error)) => Err(error),
    }
}

fn run(
    view: &mut dyn StateView,
    context: &Context<'_>,
    operations: &[u8],
    work: Option<&mut Budget>,
) -> Result<Answer, TransactionAbort> {
    let transaction: Transaction<'_> = wire::decode_borrowed(operations, wire::FRAME_BYTES_MAX)
        // The refusal is replicated, and the decoder's own message may differ between releases.
        .map_err(|_| Refusal::Malformed("the operations are no transaction".to_owned()))?;
    permit(&transaction, context)?;
    let mut budget = Left { answer_bytes: context.answer_bytes_max.min(ANSWER_BYTES_MAX), work };
    let succeeded = all_hold(view, &transaction.compares, &mut budget)?;
    let branch = if succeeded { &transaction.then } else { &transaction.otherwise };
    // A layer that can be dropped is needed only if the transaction may be refused after it has written: at a later
    // read, or for the rows that its writes replace. No row is larger than a frame.
    let replaced_bytes_max = branch.len() * wire::FRAME_BYTES_MAX;
    let may_run_out = budget.work.as_ref().is_some_and(|it| !it.suffices_for(replaced_bytes_max));
    if may_run_out || (branch.len() > 1 && branch.iter().any(Operation::reads)) {
        let mut layer = TransactionView::new(view);
        let results = steps(&mut layer, context, operations, branch, &mut budget)?;
        layer.commit();
        return Ok(Answer::Done { succeeded, results });
    }
    let results = steps(view, context, operations, branch, &mut budget)?;
    Ok(Answer::Done { succeeded, results })
}

/// Runs a branch, which borrows from `operations`, as one revision.
fn steps(
    view: &mut dyn StateView,
    context: &Context<'_>,
    operations: &[u8],
    branch: &[Operation<'_>],
    budget: &mut Left<'_>,
) -> Result<Vec<OperationResult>, TransactionAbort> {
    let mut writer = Writer::new(view, context.height);
    let results = branch.iter().map(|operation| step(&mut writer, operations, operation, budget));
    let results = results.collect::<Result<_, _>>()?;
    if !mistake!("transaction-takes-no-revision") {
        writer.finish();
    }
    Ok(results)
}

/// Checks all that does not depend on the state: role, prefix and sizes.
fn permit(transaction: &Transaction<'_>, context: &Context<'_>) -> Result<(), Refusal> {
    let count = transaction.compares.len() + transaction.then.len() + transaction.otherwise.len();
    if count > OPERATIONS_MAX {
        return Err(Refusal::Malformed(format!(
            "{count} compares and operations, more than the {OPERATIONS_MAX} of one transaction"
        )));
    }
    for compare in &transaction.compares {
        sized("key", compare.key, context.limits.key_bytes_max)?;
    }
    let otherwise = transaction.otherwise.iter().filter(|_| !mistake!("second-branch-unchecked"));
    for operation in transaction.then.iter().chain(otherwise) {
        match operation {
            Operation::Put { key, value } => {
                permit_write(key, context)?;
                sized("value", value, context.limits.value_bytes_max)?;
            }
            Operation::Delete { key } => permit_write(key, context)?,
            Operation::Get { key } => sized("key", key, context.limits.key_bytes_max)?,
            Operation::Range { from, to, .. } => {
                sized("key", from, context.limits.key_bytes_max)?;
                sized("key", to.map_or(&[], |to| &**to), context.limits.key_bytes_max)?;
            }
        }
    }
    Ok(())
}

fn permit_write(key: &[u8], context: &Context<'_>) -> Result<(), Refusal> {
    authorize::writing(context.client)?;
    if key.is_empty() {
        return Err(Refusal::Malformed("an empty key cannot be written".to_owned()));
    }
    authorize::key(context.client, key)?;
    sized("key", key, context.limits.key_bytes_max)
}

/// Whether all compares hold. Each key's row is read once, however many compares name it.
fn all_hold(
    view: &dyn StateView,
    compares: &[Compare<'_>],
    budget: &mut Left<'_>,
) -> Result<bool, TransactionAbort> {
    let mut by_key: Vec<&Compare<'_>> = compares.iter().collect();
    by_key.sort_by_key(|compare| compare.key);
    for compares in by_key.chunk_by(|one, other| one.key == other.key) {
        let key = compares[0].key;
        let (hold, bytes) = inspect(view, key, |stored| {
            let bytes = stored.as_ref().map_or(0, |stored| key.len() + stored.value.len());
            (compares.iter().all(|compare| compare.holds(stored)), bytes)
        })?;
        budget.examine(bytes)?;
        if !hold {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the result of `look` for a key's row, which is not copied, or for `None` if the key is absent.
fn inspect<T>(
    view: &dyn StateView,
    key: &[u8],
    look: impl Fn(Option<StoredValue<'_>>) -> T,
) -> Result<T, StorageError> {
    let mut found = None;
    view.inspect(Table::Store, key, &mut |row| {
        found = Some(StoredValue::parse(row).map(|stored| look(Some(stored))));
    })?;
    found.unwrap_or_else(|| Ok(look(None)))
}

impl Compare<'_> {
    fn holds(&self, stored: Option<StoredValue<'_>>) -> bool {
        let number = |of: fn(&StoredValue<'_>) -> u64, target: &u64| {
            self.relation.between(&stored.as_ref().map_or(0, of), target)
        };
        match &self.target {
            Target::Value(target) => match &stored {
                Some(stored) => self.relation.between(stored.value, target),
                None => self.relation == Relation::NotEqual,
            },
            Target::CreateRevision(target) => number(|stored| stored.create_revision, target),
            Target::ModRevision(target) => number(|stored| stored.mod_revision, target),
            Target::Version(target) => number(|stored| stored.version, target),
        }
    }
}

impl Operation<'_> {
    fn reads(&self) -> bool {
        matches!(self, Operation::Get { .. } | Operation::Range { .. })
    }
}

fn step(
    writer: &mut Writer<'_>,
    operations: &[u8],
    operation: &Operation<'_>,
    budget: &mut Left<'_>,
) -> Result<OperationResult, TransactionAbort> {
    match operation {
        Operation::Put { key, value } => {
            let offset = value.as_ptr().addr() - operations.as_ptr().addr();
            let version = writer.put(key, value, Some(offset), None)?;
            budget.examine(writer.replaced_bytes())?;
            Ok(OperationResult::Put { version })
        }
        Operation::Get { key } => {
            let mut found = None;
            writer.view().inspect(Table::Store, key, &mut |row| {
                found = Some(read(key, row, budget));
            })?;
            Ok(OperationResult::Get(found.transpose()?))
        }
        Operation::Delete { key } => {
            let deleted = writer.delete(key)?;
            budget.examine(writer.replaced_bytes())?;
            Ok(OperationResult::Delete { deleted })
        }
        Operation::Range { from, to, limit } => {
            let limit = if *limit == 0 { usize::MAX } else { *limit as usize };
            range(writer.view(), from, to.map(|to| &**to), limit, budget)
        }
    }
}

fn range(
    view: &dyn StateView,
    from: &[u8],
    to: Option<&[u8]>,
    limit: usize,
    budget: &mut Left<'_>,
) -> Result<OperationResult, TransactionAbort> {
    let mut cap = RANGE_BYTES_MAX.min(budget.answer_bytes);
    let mut entries: Vec<KeyValue> = Vec::new();
    let mut more = false;
    let mut stop = None;
    view.visit(Table::Store, from, to, &mut |key, row| {
        let bytes = entry_bytes(key, row);
        more = !entries.is_empty() && (entries.len() >= limit || bytes > cap);
        if more {
            stop = budget.examine(bytes - ENTRY_OVERHEAD).err().map(TransactionAbort::from);
            return ControlFlow::Break(());
        }
        cap = cap.saturating_sub(bytes);
        match read(key, row, budget) {
            Ok(entry) => entries.push(entry),
            Err(error) => stop = Some(error),
        }
        if stop.is_none() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    stop.map_or(Ok(OperationResult::Range { entries, more }), Err)
}

fn entry_bytes(key: &[u8], row: &[u8]) -> usize {
    ENTRY_OVERHEAD + key.len() + StoredValue::parse(row).map_or(0, |stored| stored.value.len())
}

/// Copies an entry into the answer, if the rest of the budget allows it.
fn read(key: &[u8], row: &[u8], budget: &mut Left<'_>) -> Result<KeyValue, TransactionAbort> {
    let bytes = entry_bytes(key, row);
    budget.examine(bytes - ENTRY_OVERHEAD)?;
    too_large("answer", bytes, budget.answer_bytes)?;
    let StoredValue { create_revision, mod_revision, version, value } = StoredValue::parse(row)?;
    budget.answer_bytes -= bytes;
    Ok(KeyValue {
        key: key.to_vec(),
        value: value.to_vec(),
        create_revision: Sequence(create_revision),
        mod_revision: Sequence(mod_revision),
        version,
    })
}

/// The matches here have no wildcard, so a new variant does not compile until its borrowed twin is compared with it.
#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::kv;

    fn is_same_target(owned: &kv::Target, borrowed: &Target<'_>) -> bool {
        match owned {
            kv::Target::Value(value) => matches!(borrowed, Target::Value(it) if it[..] == *value),
            kv::Target::CreateRevision(n) => {
                matches!(borrowed, Target::CreateRevision(it) if it == n)
            }
            kv::Target::ModRevision(n) => matches!(borrowed, Target::ModRevision(it) if it == n),
            kv::Target::Version(n) => matches!(borrowed, Target::Version(it) if it == n),
        }
    }

    fn is_same_operation(owned: &kv::Operation, borrowed: &Operation<'_>) -> bool {
        match owned {
            kv::Operation::Put { key: k, value: v } => {
                matches!(borrowed, Operation::Put { key, value } if key[..] == *k && value[..] == *v)
            }
            kv::Operation::Get { key: k } => {
                matches!(borrowed, Operation::Get { key } if key[..] == *k)
            }
            kv::Operation::Delete { key: k } => {
                matches!(borrowed, Operation::Delete { key } if key[..] == *k)
            }
            kv::Operation::Range { from: f, to: t, limit: l } => matches!(
                borrowed,
                Operation::Range { from, to, limit }
                    if from[..] == *f && to.map(|it| &it[..]) == t.as_ref().map(|it| &it[..]) && limit == l
            ),
        }
    }

    #[test]
    fn every_target_decodes_as_its_borrowed_twin() {
        use conclave_protocol::kv::Target::{CreateRevision, ModRevision, Value, Version};
        for owned in [Value(vec![1]), CreateRevision(2), ModRevision(3), Version(4)] {
            let bytes = wire::encode(&owned);
            let borrowed = wire::decode_borrowed(&bytes, bytes.len()).unwrap();
            assert!(is_same_target(&owned, &borrowed), "{owned:?}");
        }
    }

    #[test]
    fn every_operation_decodes_as_its_borrowed_twin() {
        for owned in [
            kv::Operation::Put { key: vec![1], value: vec![2] },
            kv::Operation::Get { key: vec![3] },
            kv::Operation::Delete { key: vec![4] },
            kv::Operation::Range { from: vec![5], to: Some(vec![6].into()), limit: 7 },
        ] {
            let bytes = wire::encode(&owned);
            let borrowed = wire::decode_borrowed(&bytes, bytes.len()).unwrap();
            assert!(is_same_operation(&owned, &borrowed), "{owned:?}");
        }
    }
}

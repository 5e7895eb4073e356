//! Executing the operations of a call on keys, by the rules of etcd.

use crate::budget::{Budget, charged};
use crate::kv::{CallAbort, CallContext, Writer};
use crate::leases;
use crate::revisions::Revisions;
use crate::state_machine::StateView;
use conclave_protocol::kv::Row;
use conclave_protocol::kv::call::{
    CallError, Compare, Delete, DeleteResult, Entry, Implied, KeyRange, Op, OpResult, Put,
    PutLease, PutResult, Range, RangeResult, TxnResult,
};
use conclave_protocol::table::Table;
use std::ops::ControlFlow;

/// The most bytes of an entry in a result beside its key and value: two lengths, three numbers and a lease.
const ENTRY_OVERHEAD: usize = 49;

/// Runs an operation. `offsets` has the offset of each put's value in the request.
pub(super) fn execute(
    writer: &mut Writer<'_>,
    context: &mut CallContext<'_>,
    implied: &mut Implied,
    before: Revisions,
    op: &Op,
    offsets: &[usize],
) -> Result<OpResult, CallAbort> {
    let step = plan(writer.view(), &mut context.budget, op, &mut offsets.iter())?;
    CallRun { writer, context, implied, before }.step(step)
}

/// An operation whose compares are decided.
enum ResolvedOp<'a> {
    Range(&'a Range),
    /// With the offset of its value.
    Put(&'a Put, Option<usize>),
    Delete(&'a Delete),
    /// Whether the compares held, and the branch that runs.
    Txn(bool, Vec<ResolvedOp<'a>>),
}

/// Decides all compares before anything is written, and passes the offsets of all puts in `op`.
fn plan<'a>(
    view: &dyn StateView,
    budget: &mut Budget,
    op: &'a Op,
    offsets: &mut std::slice::Iter<'_, usize>,
) -> Result<ResolvedOp<'a>, CallAbort> {
    Ok(match op {
        Op::Range(range) => ResolvedOp::Range(range),
        Op::Put(put) => ResolvedOp::Put(put, offsets.next().copied()),
        Op::Delete(delete) => ResolvedOp::Delete(delete),
        Op::Txn(txn) => {
            let succeeded = all_hold(view, budget, &txn.compares)?;
            if !succeeded {
                skip(&txn.then, offsets);
            }
            let steps = txn.branch(succeeded).iter().map(|op| plan(view, budget, op, offsets));
            let steps = steps.collect::<Result<_, _>>()?;
            if succeeded {
                skip(&txn.otherwise, offsets);
            }
            ResolvedOp::Txn(succeeded, steps)
        }
    })
}

/// Passes the offsets of the puts in a branch that does not run.
fn skip(ops: &[Op], offsets: &mut std::slice::Iter<'_, usize>) {
    for op in ops {
        match op {
            Op::Range(_) | Op::Delete(_) => {}
            Op::Put(_) => _ = offsets.next(),
            Op::Txn(txn) => {
                skip(&txn.then, offsets);
                skip(&txn.otherwise, offsets);
            }
        }
    }
}

fn all_hold(
    view: &dyn StateView,
    budget: &mut Budget,
    compares: &[Compare],
) -> Result<bool, CallAbort> {
    for compare in compares {
        let mut holds = true;
        let count = scan(view, budget, &compare.keys, |_, row, _| {
            holds &= compare.holds_for(&row.key_entry(&[]), Some(row.value));
            Ok(())
        })?;
        if !holds || (count == 0 && !compare.holds(None)) {
            return Ok(false);
        }
    }
    Ok(true)
}

struct CallRun<'a, 'view, 'request> {
    writer: &'a mut Writer<'view>,
    context: &'a mut CallContext<'request>,
    implied: &'a mut Implied,
    before: Revisions,
}

impl CallRun<'_, '_, '_> {
    fn step(&mut self, step: ResolvedOp<'_>) -> Result<OpResult, CallAbort> {
        Ok(match step {
            ResolvedOp::Range(range) => OpResult::Range(self.range(range)?),
            ResolvedOp::Put(put, offset) => OpResult::Put(self.put(put, offset)?),
            ResolvedOp::Delete(delete) => OpResult::Delete(self.delete(delete)?),
            ResolvedOp::Txn(succeeded, steps) => {
                let results = steps.into_iter().map(|step| self.step(step));
                OpResult::Txn(TxnResult { succeeded, results: results.collect::<Result<_, _>>()? })
            }
        })
    }

    fn range(&mut self, range: &Range) -> Result<RangeResult, CallAbort> {
        if let Some(revision) = range.revision {
            self.before.check(revision)?;
            if revision < self.before.current || self.writer.has_written() {
                return Err(CallError::PastRevision.into());
            }
        }
        // One entry beyond the limit tells that more follow. In any other order, the last key may sort first.
        let limit = Some(range.limit).filter(|limit| *limit > 0 && range.is_in_key_order());
        let mut entries = Vec::new();
        let budget = &mut self.context.budget;
        let count = scan(self.writer.view(), budget, &range.keys, |key, row, _| {
            if range.selects(row.create_revision, row.mod_revision)
                && limit.is_none_or(|limit| entries.len() as u64 <= limit)
            {
                entries.push(if range.needs_values() {
                    row.entry(key)
                } else {
                    row.key_entry(key)
                });
            }
            Ok(())
        })?;
        let result = range.finish(entries, count);
        budget.answer(result.entries.iter().map(|it| entry_bytes(&it.key, &it.value)).sum())?;
        Ok(result)
    }

    fn put(&mut self, put: &Put, offset: Option<usize>) -> Result<PutResult, CallAbort> {
        let Put { key, value, lease, previous } = put;
        if let PutLease::Attach(lease) = *lease {
            leases::permit_attach(self.writer.view(), self.context.request.client, lease, key)?;
        }
        let (mut old_lease, mut old_value, mut old_entry) = (None, None, None);
        let budget = &mut self.context.budget;
        let exists = look_up(self.writer.view(), budget, key, |key, row, budget| {
            old_lease = row.lease;
            old_value = value.is_none().then(|| charged(row.value, budget)).transpose()?;
            old_entry = previous.then(|| charged_entry(key, row, budget)).transpose()?;
            Ok(())
        })?;
        if !exists && (value.is_none() || *lease == PutLease::Keep) {
            return Err(CallError::KeyNotFound.into());
        }
        let lease = match *lease {
            PutLease::None => None,
            PutLease::Attach(lease) => Some(lease),
            PutLease::Keep => old_lease,
        };
        let version = match &old_value {
            Some(kept) => self.writer.put(key, kept, None, lease)?,
            None => self.writer.put(key, value.as_deref().unwrap_or_default(), offset, lease)?,
        };
        self.implied.kept.extend(old_value);
        Ok(PutResult { version, previous: old_entry })
    }

    fn delete(&mut self, delete: &Delete) -> Result<DeleteResult, CallAbort> {
        let (mut keys, mut previous) = (Vec::new(), Vec::new());
        let budget = &mut self.context.budget;
        let deleted = scan(self.writer.view(), budget, &delete.keys, |key, row, budget| {
            keys.push(charged(key, budget)?);
            previous.extend(delete.previous.then(|| charged_entry(key, row, budget)).transpose()?);
            Ok(())
        })?;
        for key in &keys {
            self.writer.delete(key)?;
        }
        self.implied.removed.append(&mut keys);
        Ok(DeleteResult { deleted, previous })
    }
}

/// Charges the rows of a range, passes them to `look` in key order, and returns their number.
fn scan(
    view: &dyn StateView,
    budget: &mut Budget,
    keys: &KeyRange,
    mut look: impl FnMut(&[u8], Row<'_>, &mut Budget) -> Result<(), CallError>,
) -> Result<u64, CallAbort> {
    if let Some(key) = keys.single() {
        return look_up(view, budget, key, look).map(u64::from);
    }
    let (mut count, mut looked) = (0, Ok(()));
    view.visit(Table::Store, &keys.from, keys.to.as_deref(), &mut |key, row| {
        count += 1;
        looked = examine(key, row, budget, &mut look);
        if looked.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    if count == 0 {
        budget.examine(0)?;
    }
    looked.map(|()| count)
}

/// As [`scan`], for one key. Returns whether it exists.
fn look_up(
    view: &dyn StateView,
    budget: &mut Budget,
    key: &[u8],
    mut look: impl FnMut(&[u8], Row<'_>, &mut Budget) -> Result<(), CallError>,
) -> Result<bool, CallAbort> {
    let mut looked = None;
    view.inspect(Table::Store, key, &mut |row| {
        looked = Some(examine(key, row, budget, &mut look));
    })?;
    let Some(looked) = looked else {
        budget.examine(0)?;
        return Ok(false);
    };
    looked.map(|()| true)
}

fn examine(
    key: &[u8],
    row: &[u8],
    budget: &mut Budget,
    look: &mut impl FnMut(&[u8], Row<'_>, &mut Budget) -> Result<(), CallError>,
) -> Result<(), CallAbort> {
    let row = Row::parse(row)?;
    budget.examine(key.len() + row.value.len())?;
    Ok(look(key, row, budget)?)
}

/// Copies an entry into the result, if the budget allows it.
fn charged_entry(key: &[u8], row: Row<'_>, budget: &mut Budget) -> Result<Entry, CallError> {
    budget.answer(entry_bytes(key, row.value))?;
    Ok(row.entry(key))
}

fn entry_bytes(key: &[u8], value: &[u8]) -> usize {
    ENTRY_OVERHEAD + key.len() + value.len()
}

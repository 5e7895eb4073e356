//! The checks of a call that do not depend on the state. They cover every branch, whichever would run.

use super::{Call, CallError, Delete, KeyRange, Op, Put, Txn};
use crate::authorize;
use crate::kv::limits::{sized, too_large};
use crate::membership::{ClientEntry, Limits};
use crate::outcome::Refusal;
use conclave_crypto::mistake;
use std::collections::BTreeMap;

impl Call {
    /// Checks the client's role and prefix, the sizes of keys and values, and that no key is written twice. Calls on
    /// leases are checked when they run.
    ///
    /// # Errors
    /// The first rule that the call breaks.
    pub fn check(&self, client: &ClientEntry, limits: &Limits) -> Result<(), CallError> {
        match self {
            Self::Barrier | Self::Lease(_) => Ok(()),
            Self::Compact(_) if mistake!("compaction-beyond-prefix") => Ok(()),
            Self::Compact(_) => Ok(permit_range(client, &KeyRange::ALL)?),
            Self::Op(op) => {
                permit(op, client, limits)?;
                if let Op::Txn(txn) = op {
                    Writes::of(txn)?;
                }
                Ok(())
            }
        }
    }
}

fn permit(op: &Op, client: &ClientEntry, limits: &Limits) -> Result<(), CallError> {
    match op {
        Op::Range(range) => sized_range(&range.keys, limits)?,
        Op::Put(Put { key, value, .. }) => {
            authorize::writing(client)?;
            if key.is_empty() {
                return Err(CallError::EmptyKey);
            }
            authorize::key(client, key)?;
            sized("key", key, limits.key_bytes_max)?;
            sized("value", value.as_deref().unwrap_or_default(), limits.value_bytes_max)?;
        }
        Op::Delete(Delete { keys, .. }) => {
            permit_range(client, keys)?;
            sized_range(keys, limits)?;
        }
        Op::Txn(Txn { compares, then, otherwise }) => {
            compares.iter().try_for_each(|compare| sized_range(&compare.keys, limits))?;
            then.iter().chain(otherwise).try_for_each(|op| permit(op, client, limits))?;
        }
    }
    Ok(())
}

/// Authorizes a client to remove any key of a range.
fn permit_range(client: &ClientEntry, keys: &KeyRange) -> Result<(), Refusal> {
    authorize::writing(client)?;
    let is_covered = KeyRange::prefix(client.prefix.as_slice()).covers(keys);
    if !is_covered && mistake!("range-delete-beyond-prefix") {
        return authorize::key(client, &keys.from);
    }
    if is_covered { Ok(()) } else { Err(Refusal::Prefix) }
}

fn sized_range(keys: &KeyRange, limits: &Limits) -> Result<(), Refusal> {
    sized("key", &keys.from, limits.key_bytes_max)?;
    // The range of a single key ends with that key and one more byte.
    let end_bytes = keys.to.as_ref().map_or(0, Vec::len).saturating_sub(1);
    too_large("key", end_bytes, limits.key_bytes_max as usize)
}

/// The keys that an operation may put, and the ranges that it may delete.
#[derive(Default)]
struct Writes<'a> {
    puts: Vec<&'a [u8]>,
    deletes: Vec<&'a KeyRange>,
}

impl<'a> Writes<'a> {
    /// The writes of both branches, which exclude each other and so may share keys.
    fn of(txn: &'a Txn) -> Result<Self, CallError> {
        let (mut writes, other) = (Self::of_branch(&txn.then)?, Self::of_branch(&txn.otherwise)?);
        writes.puts.extend(other.puts);
        writes.deletes.extend(other.deletes);
        Ok(writes)
    }

    /// The writes of a branch, unless one of its operations puts a key that another one puts or deletes.
    fn of_branch(ops: &'a [Op]) -> Result<Self, CallError> {
        // Each key and range with the index of its operation.
        let (mut puts, mut deletes) = (BTreeMap::new(), Vec::new());
        for (index, op) in ops.iter().enumerate() {
            let writes = match op {
                Op::Range(_) => continue,
                Op::Put(put) => Self { puts: vec![put.key.as_slice()], ..Self::default() },
                Op::Delete(delete) => Self { deletes: vec![&delete.keys], ..Self::default() },
                Op::Txn(txn) => Self::of(txn)?,
            };
            for key in writes.puts {
                if puts.insert(key, index).is_some_and(|other| other != index) {
                    return Err(CallError::DuplicateKey);
                }
            }
            deletes.extend(writes.deletes.into_iter().map(|keys| (keys, index)));
        }
        let puts = Vec::from_iter(puts);
        // Neighbouring keys of one operation form a run. A range that meets two runs meets another operation's key.
        let runs = Vec::from_iter(puts.chunk_by(|one, next| one.1 == next.1));
        for (keys, index) in &deletes {
            let is_below = |(key, _): &(&[u8], usize)| *key < keys.from.as_slice();
            let first = runs.partition_point(|run| run.last().is_some_and(is_below));
            let is_conflict = |run: &&[(&[u8], usize)]| {
                let (key, put_index) = run[run.partition_point(is_below)];
                put_index != *index && keys.contains(key)
            };
            if runs[first..].iter().take(2).any(is_conflict) {
                return Err(CallError::DuplicateKey);
            }
        }
        Ok(Self {
            puts: puts.iter().map(|(key, _)| *key).collect(),
            deletes: deletes.iter().map(|(keys, _)| *keys).collect(),
        })
    }
}

//! Finds the values in requests and results, in every branch and at any depth. Whatever encrypts, decrypts or guards values
//! finds them here, so that it cannot miss a kind of operation.

use super::call::{self, Call, Entry, Event, KeyRange, Op, OpResult, Range, Response, SortBy};
use super::{KeyValue, Operation, OperationResult, Target, Transaction};

/// A request of the store.
pub trait HasValues {
    /// Whether it puts a value, or [examines](Self::examined) any.
    fn has_values(&self) -> bool;

    /// The key and the value of each put.
    fn puts_mut(&mut self) -> Vec<(&[u8], &mut Vec<u8>)>;

    /// The keys whose values it compares or sorts.
    fn examined(&self) -> Vec<ExaminedKeys<'_>>;
}

/// Keys whose values a request compares or sorts.
#[derive(Debug)]
pub struct ExaminedKeys<'a> {
    /// The keys.
    pub keys: KeyRange,
    /// The value with which they are compared; `None` if they are sorted.
    pub value: Option<&'a [u8]>,
}

/// A result of the store, or a part of one.
pub trait HasEntries {
    /// Passes the key and the value of each entry to `visit`.
    fn for_each_entry(&mut self, visit: &mut impl FnMut(&[u8], &mut Vec<u8>));
}

impl HasValues for Transaction {
    fn has_values(&self) -> bool {
        self.then.iter().chain(&self.otherwise).any(|it| matches!(it, Operation::Put { .. }))
            || !self.examined().is_empty()
    }

    fn puts_mut(&mut self) -> Vec<(&[u8], &mut Vec<u8>)> {
        let operations = self.then.iter_mut().chain(&mut self.otherwise);
        Vec::from_iter(operations.filter_map(|operation| match operation {
            Operation::Put { key, value } => Some((key.as_slice(), value)),
            Operation::Get { .. } | Operation::Delete { .. } | Operation::Range { .. } => None,
        }))
    }

    fn examined(&self) -> Vec<ExaminedKeys<'_>> {
        Vec::from_iter(self.compares.iter().filter_map(|compare| {
            let Target::Value(value) = &compare.target else { return None };
            Some(ExaminedKeys { keys: KeyRange::key(compare.key.as_slice()), value: Some(value) })
        }))
    }
}

impl HasValues for Call {
    fn has_values(&self) -> bool {
        matches!(self, Self::Op(op) if op.has_values())
    }

    fn puts_mut(&mut self) -> Vec<(&[u8], &mut Vec<u8>)> {
        if let Self::Op(op) = self { op.puts_mut() } else { Vec::new() }
    }

    fn examined(&self) -> Vec<ExaminedKeys<'_>> {
        if let Self::Op(op) = self { op.examined() } else { Vec::new() }
    }
}

impl HasValues for Op {
    fn has_values(&self) -> bool {
        match self {
            Self::Range(range) => range.has_values(),
            Self::Put(put) => put.value.is_some(),
            Self::Delete(_) => false,
            Self::Txn(txn) => {
                txn.compares.iter().any(|it| matches!(it.target, call::Target::Value(_)))
                    || txn.then.iter().chain(&txn.otherwise).any(Self::has_values)
            }
        }
    }

    fn puts_mut(&mut self) -> Vec<(&[u8], &mut Vec<u8>)> {
        match self {
            Self::Range(_) | Self::Delete(_) => Vec::new(),
            Self::Put(put) => Vec::from_iter(put.value.as_mut().map(|it| (&put.key[..], it))),
            Self::Txn(txn) => {
                txn.then.iter_mut().chain(&mut txn.otherwise).flat_map(Self::puts_mut).collect()
            }
        }
    }

    fn examined(&self) -> Vec<ExaminedKeys<'_>> {
        match self {
            Self::Range(range) => range.examined(),
            Self::Put(_) | Self::Delete(_) => Vec::new(),
            Self::Txn(txn) => {
                let compared = txn.compares.iter().filter_map(|compare| {
                    let call::Target::Value(value) = &compare.target else { return None };
                    Some(ExaminedKeys { keys: compare.keys.clone(), value: Some(value) })
                });
                compared
                    .chain(txn.then.iter().chain(&txn.otherwise).flat_map(Self::examined))
                    .collect()
            }
        }
    }
}

impl HasValues for Range {
    fn has_values(&self) -> bool {
        self.sort_by == SortBy::Value
    }

    fn puts_mut(&mut self) -> Vec<(&[u8], &mut Vec<u8>)> {
        Vec::new()
    }

    fn examined(&self) -> Vec<ExaminedKeys<'_>> {
        Vec::from_iter(
            self.has_values().then(|| ExaminedKeys { keys: self.keys.clone(), value: None }),
        )
    }
}

impl<T: HasEntries> HasEntries for [T] {
    fn for_each_entry(&mut self, visit: &mut impl FnMut(&[u8], &mut Vec<u8>)) {
        self.iter_mut().for_each(|part| part.for_each_entry(visit));
    }
}

impl HasEntries for KeyValue {
    fn for_each_entry(&mut self, visit: &mut impl FnMut(&[u8], &mut Vec<u8>)) {
        visit(&self.key, &mut self.value);
    }
}

impl HasEntries for Entry {
    fn for_each_entry(&mut self, visit: &mut impl FnMut(&[u8], &mut Vec<u8>)) {
        visit(&self.key, &mut self.value);
    }
}

impl HasEntries for Event {
    fn for_each_entry(&mut self, visit: &mut impl FnMut(&[u8], &mut Vec<u8>)) {
        self.entry.for_each_entry(visit);
        self.previous.as_mut_slice().for_each_entry(visit);
    }
}

impl HasEntries for OperationResult {
    fn for_each_entry(&mut self, visit: &mut impl FnMut(&[u8], &mut Vec<u8>)) {
        match self {
            Self::Get(found) => found.as_mut_slice().for_each_entry(visit),
            Self::Range { entries, .. } => entries.for_each_entry(visit),
            Self::Put { .. } | Self::Delete { .. } => {}
        }
    }
}

impl HasEntries for OpResult {
    fn for_each_entry(&mut self, visit: &mut impl FnMut(&[u8], &mut Vec<u8>)) {
        match self {
            Self::Range(range) => range.entries.for_each_entry(visit),
            Self::Put(put) => put.previous.as_mut_slice().for_each_entry(visit),
            Self::Delete(delete) => delete.previous.for_each_entry(visit),
            Self::Txn(txn) => txn.results.for_each_entry(visit),
        }
    }
}

impl HasEntries for Response {
    fn for_each_entry(&mut self, visit: &mut impl FnMut(&[u8], &mut Vec<u8>)) {
        if let Self::Op(result) = self {
            result.for_each_entry(visit);
        }
    }
}

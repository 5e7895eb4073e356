//! The writes that the [`Model`] permits a client. Every branch of a request counts, whichever would run.

use super::model::Model;
use conclave_crypto::envelope::Envelope;
use conclave_protocol::kv::call::{KeyRange, Op};
use conclave_protocol::kv::{Operation, Transaction};
use conclave_protocol::membership::{ClientEntry, Limits, Role};

/// A client, and the limits in force.
pub(super) struct Rights {
    pub client: ClientEntry,
    pub limits: Limits,
}

impl Rights {
    /// Whether the client may write all keys that begin like this.
    pub(super) fn covers(&self, key: &[u8]) -> bool {
        self.client.role != Role::Reader && key.starts_with(&self.client.prefix)
    }
}

impl Model {
    pub(super) fn permits_transaction(&self, transaction: &Transaction, rights: &Rights) -> bool {
        transaction.then.iter().chain(&transaction.otherwise).all(|operation| match operation {
            Operation::Put { key, value } => self.permits_write(key, Some(value), rights),
            Operation::Delete { key } => self.permits_write(key, None, rights),
            Operation::Get { .. } | Operation::Range { .. } => true,
        })
    }

    pub(super) fn permits(&self, op: &Op, rights: &Rights) -> bool {
        match op {
            Op::Range(_) => true,
            Op::Put(put) => self.permits_write(&put.key, put.value.as_deref(), rights),
            Op::Delete(delete) => {
                let (keys, end) = (&delete.keys, KeyRange::prefix(&rights.client.prefix[..]).to);
                rights.covers(&keys.from)
                    && (end.is_none() || (keys.to.is_some() && keys.to <= end))
                    && !self.is_closed(&keys.from)
                    && !self.closed.iter().any(|it| keys.contains(&it.from))
            }
            Op::Txn(txn) => [&txn.then, &txn.otherwise].into_iter().all(|branch| {
                branch.iter().enumerate().all(|(at, op)| {
                    self.permits(op, rights) && !branch[..at].iter().any(|it| collide(it, op))
                })
            }),
        }
    }

    fn permits_write(&self, key: &[u8], value: Option<&[u8]>, rights: &Rights) -> bool {
        let is_sealed = self.sealed.iter().any(|it| it.contains(key));
        let fits = |value: &[u8]| {
            value.len() <= rights.limits.value_bytes_max as usize
                && (!is_sealed || Envelope::parse(value).is_some())
        };
        (1..=rights.limits.key_bytes_max as usize).contains(&key.len())
            && rights.covers(key)
            && !self.is_closed(key)
            && value.is_none_or(fits)
    }
}

/// Whether one may put a key that the other puts or deletes.
fn collide(one: &Op, other: &Op) -> bool {
    match (one, other) {
        (Op::Txn(txn), op) | (op, Op::Txn(txn)) => {
            txn.then.iter().chain(&txn.otherwise).any(|it| collide(it, op))
        }
        (Op::Put(one), Op::Put(other)) => one.key == other.key,
        (Op::Put(put), Op::Delete(delete)) | (Op::Delete(delete), Op::Put(put)) => {
            delete.keys.contains(&put.key)
        }
        _ => false,
    }
}

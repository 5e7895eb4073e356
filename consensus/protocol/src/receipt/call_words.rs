//! Calls and their results in words, one line for each operation. A verifier derives the words of a receipt again and
//! compares them, so they must not change.

use super::quoting::shown;
use crate::kv::call::{
    Call, CallError, Compare, KeyRange, LeaseCall, LeaseId, LeaseResponse, Op, OpResult, Put,
    PutLease, Renewal, Reply, Response, Target,
};
use crate::kv::lease_vote::Vote;

/// The call or the vote on leases in these operations; `None` if they are neither.
#[must_use]
pub fn asked(operations: &[u8]) -> Option<Vec<String>> {
    if let Some(vote) = Vote::decode(operations) {
        return Some(vec![format!("vote to end {} leases", vote.leases.len())]);
    }
    let line = match Call::decode(operations).ok()? {
        Call::Op(op) => return Some(op_lines(&op)),
        Call::Barrier => "barrier".to_owned(),
        Call::Compact(revision) => format!("compact below revision {revision}"),
        Call::Lease(LeaseCall::Grant { ttl_s, .. }) => format!("grant a lease of {ttl_s} s"),
        Call::Lease(LeaseCall::Renew(leases)) => format!("renew {} leases", leases.len()),
        Call::Lease(LeaseCall::Revoke(lease)) => format!("revoke lease {lease}"),
        Call::Lease(LeaseCall::Inspect { lease, .. }) => format!("inspect lease {lease}"),
        Call::Lease(LeaseCall::List { .. }) => "list the leases".to_owned(),
    };
    Some(vec![line])
}

/// A condition, as a script writes it.
#[must_use]
pub fn condition(Compare { keys: range, relation, target }: &Compare) -> String {
    let (property, right) = match target {
        Target::Value(value) => ("value", shown(value)),
        Target::CreateRevision(revision) => ("created", revision.to_string()),
        Target::ModRevision(revision) => ("revision", revision.to_string()),
        Target::Version(version) => ("version", version.to_string()),
        Target::Lease(lease) => ("lease", LeaseId(lease.cast_unsigned()).to_string()),
    };
    format!("{property}({}) {} {right}", keys(range), relation.symbol())
}

pub(super) fn answered(result: &Result<Reply, CallError>) -> Vec<String> {
    let Reply { revision, response } = match result {
        Ok(reply) => reply,
        Err(error) => return vec![format!("refused: {error}")],
    };
    let mut lines = vec![format!("executed, at revision {revision}")];
    match response {
        Response::Barrier { .. } | Response::Compacted => {}
        Response::Op(result) => lines.extend(result_lines(result)),
        Response::Lease(response) => lines.push(lease_line(response)),
    }
    lines
}

fn op_lines(op: &Op) -> Vec<String> {
    let line = match op {
        Op::Range(range) => format!("range {}", keys(&range.keys)),
        Op::Put(Put { key, value, lease, .. }) => {
            let value = value.as_deref().map_or("its present value".to_owned(), shown);
            let lease = match lease {
                PutLease::None => String::new(),
                PutLease::Attach(lease) => format!(", with lease {lease}"),
                PutLease::Keep => ", with its present lease".to_owned(),
            };
            format!("put {} = {value}{lease}", shown(key))
        }
        Op::Delete(delete) => format!("delete {}", keys(&delete.keys)),
        Op::Txn(txn) => {
            let mut lines: Vec<_> =
                txn.compares.iter().map(|compare| format!("if {}", condition(compare))).collect();
            for (head, ops) in [("then:", &txn.then), ("otherwise:", &txn.otherwise)] {
                lines.extend((!ops.is_empty()).then(|| head.to_owned()));
                lines.extend(ops.iter().flat_map(op_lines).map(indented));
            }
            return lines;
        }
    };
    vec![line]
}

fn result_lines(result: &OpResult) -> Vec<String> {
    let (head, below): (_, Vec<String>) = match result {
        OpResult::Range(range) => {
            let entries = range.entries.iter().map(|entry| {
                format!("{}, created at revision {}", shown(&entry.key), entry.create_revision)
            });
            (format!("range: {} of {} keys", range.entries.len(), range.count), entries.collect())
        }
        OpResult::Put(put) => (format!("put: version {}", put.version), Vec::new()),
        OpResult::Delete(delete) => (format!("delete: {} keys", delete.deleted), Vec::new()),
        OpResult::Txn(txn) => {
            let head = if txn.succeeded { "then:" } else { "otherwise:" };
            (head.to_owned(), txn.results.iter().flat_map(result_lines).collect())
        }
    };
    std::iter::once(head).chain(below.into_iter().map(indented)).collect()
}

fn lease_line(response: &LeaseResponse) -> String {
    match response {
        LeaseResponse::Granted { lease, ttl_s } => format!("granted lease {lease} for {ttl_s} s"),
        LeaseResponse::Renewed(renewals) => {
            let renewed = renewals.iter().filter(|it| matches!(it, Renewal::Renewed { .. }));
            format!("renewed {} leases", renewed.count())
        }
        LeaseResponse::Revoked => "revoked".to_owned(),
        LeaseResponse::Inspected { ttl_s, .. } => format!("a lease of {ttl_s} s"),
        LeaseResponse::Listed { leases, .. } => format!("{} leases", leases.len()),
        LeaseResponse::Ended(leases) => format!("ended {} leases", leases.len()),
    }
}

fn keys(keys: &KeyRange) -> String {
    match (keys.single(), &keys.to) {
        (Some(key), _) => shown(key),
        (None, Some(to)) => format!("from {} to {}", shown(&keys.from), shown(to)),
        (None, None) => format!("from {}", shown(&keys.from)),
    }
}

fn indented(mut line: String) -> String {
    line.insert_str(0, "  ");
    line
}

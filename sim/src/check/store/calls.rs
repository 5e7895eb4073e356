//! The replies that the [`Model`] gives to calls. It knows whether a call is refused, and not with which error.

use super::model::{Lease, Model, RequestWrites};
use super::rights::Rights;
use conclave_protocol::kv::Relation;
use conclave_protocol::kv::call::{
    Bounds, Call, Compare, DeleteResult, Entry, LeaseCall, LeaseId, LeaseResponse, Op, OpResult,
    PutLease, PutResult, Range, RangeResult, Renewal, Reply, Response, Revision, SortBy, Target,
    TxnResult,
};
use conclave_protocol::types::RequestPosition;
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// The shortest and the longest time to live, seconds.
const TTL_S_MIN: u64 = 2;
const TTL_S_MAX: u64 = 9_000_000_000;

/// The circumstances of a call.
pub(super) struct Caller<'a> {
    pub rights: &'a Rights,
    pub position: RequestPosition,
    /// When the request was first sent, microseconds.
    pub sent: u64,
    /// The lease that the cluster chose, if the call is a grant that names none.
    pub chosen: Option<LeaseId>,
}

impl Model {
    /// Executes a call; `None` if it is refused.
    pub(super) fn call(&mut self, call: &Call, caller: &Caller<'_>) -> Option<Reply> {
        let response = match call {
            Call::Barrier => Response::Barrier { compacted: self.compacted },
            Call::Op(op) => {
                require(self.permits(op, caller.rights))?;
                let mut draft = self.draft(caller.position.height);
                let result = run(&mut draft, op, &caller.rights.client.prefix)?;
                let writes = draft.finish();
                self.commit(writes);
                Response::Op(result)
            }
            Call::Compact(revision) => {
                require(caller.rights.covers(b""))?;
                require(self.compacted < *revision && *revision <= self.revision)?;
                self.compacted = *revision;
                Response::Compacted
            }
            Call::Lease(call) => Response::Lease(self.lease_call(call, caller)?),
        };
        Some(Reply { revision: self.revision, response })
    }

    fn lease_call(&mut self, call: &LeaseCall, caller: &Caller<'_>) -> Option<LeaseResponse> {
        let Caller { rights, position: renewal, sent, chosen } = *caller;
        let prefix = &rights.client.prefix;
        require(
            rights.covers(prefix)
                || matches!(call, LeaseCall::Inspect { .. } | LeaseCall::List { .. }),
        )?;
        Some(match call {
            LeaseCall::Grant { lease, ttl_s } => {
                let lease = lease.or(chosen).filter(|lease| !self.leases.contains_key(lease))?;
                require(lease != LeaseId(0) && *ttl_s <= TTL_S_MAX)?;
                let (ttl_s, prefix) = (TTL_S_MIN.max(*ttl_s), prefix.to_vec());
                let votes = BTreeSet::new();
                self.leases.insert(lease, Lease { ttl_s, prefix, renewal, sent, votes });
                LeaseResponse::Granted { lease, ttl_s }
            }
            LeaseCall::Renew(leases) => {
                let renew = |lease: &LeaseId| match self.leases.get_mut(lease) {
                    None => Renewal::NotFound,
                    Some(lease) if !lease.prefix.starts_with(prefix) => Renewal::Foreign,
                    Some(lease) => {
                        (lease.renewal, lease.sent) = (renewal, lease.sent.max(sent));
                        lease.votes.clear();
                        Renewal::Renewed { ttl_s: lease.ttl_s }
                    }
                };
                LeaseResponse::Renewed(leases.iter().map(renew).collect())
            }
            LeaseCall::Revoke(lease) => {
                require(self.leases.get(lease)?.prefix.starts_with(prefix))?;
                self.end(*lease);
                LeaseResponse::Revoked
            }
            LeaseCall::Inspect { lease, keys } => {
                let ttl_s = self.leases.get(lease)?.ttl_s;
                let keys = if *keys { self.keys_of(*lease) } else { Vec::new() };
                LeaseResponse::Inspected { ttl_s, keys: keys.into_iter().map(Into::into).collect() }
            }
            LeaseCall::List { after } => {
                let leases = self.leases.keys().copied().filter(|lease| Some(*lease) > *after);
                LeaseResponse::Listed { leases: leases.collect(), more: false }
            }
        })
    }
}

/// Whether an entry's revisions lie within these bounds.
pub(super) fn is_selected(entry: &Entry, created: Bounds, modified: Bounds) -> bool {
    let within = |revision: Revision, Bounds { min, max }| {
        (min.unwrap_or(Revision(0))..=max.unwrap_or(Revision(u64::MAX))).contains(&revision)
    };
    within(entry.create_revision, created) && within(entry.mod_revision, modified)
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

fn run(draft: &mut RequestWrites<'_>, op: &Op, prefix: &[u8]) -> Option<OpResult> {
    Some(match op {
        Op::Range(range) => {
            require(range.revision.is_none_or(|it| draft.is_at(it)))?;
            OpResult::Range(read(range, draft.range(&range.keys)))
        }
        Op::Put(put) => {
            let old = draft.get(&put.key);
            let value = put.value.clone().or_else(|| Some(old.as_ref()?.value.clone()))?;
            let lease = match put.lease {
                PutLease::None => None,
                PutLease::Keep => old.as_ref()?.lease,
                PutLease::Attach(lease) => {
                    let granters = &draft.model().leases.get(&lease)?.prefix;
                    require(granters.starts_with(prefix) && put.key.starts_with(granters))?;
                    Some(lease)
                }
            };
            let version = draft.put(&put.key, value, lease);
            OpResult::Put(PutResult { version, previous: old.filter(|_| put.previous) })
        }
        Op::Delete(delete) => {
            let entries = draft.range(&delete.keys);
            entries.iter().for_each(|entry| draft.delete(&entry.key));
            let deleted = entries.len() as u64;
            let previous = if delete.previous { entries } else { Vec::new() };
            OpResult::Delete(DeleteResult { deleted, previous })
        }
        Op::Txn(txn) => {
            let succeeded = txn.compares.iter().all(|it| holds(it, &draft.before(&it.keys)));
            let branch = if succeeded { &txn.then } else { &txn.otherwise };
            let results = branch.iter().map(|op| run(draft, op, prefix)).collect::<Option<_>>()?;
            OpResult::Txn(TxnResult { succeeded, results })
        }
    })
}

fn read(range: &Range, mut entries: Vec<Entry>) -> RangeResult {
    let count = entries.len() as u64;
    entries.retain(|entry| !range.count_only && is_selected(entry, range.created, range.modified));
    // The sort is stable, and the entries come in the order of their keys.
    entries.sort_by(|one, other| {
        let (one, other) = if range.descending { (other, one) } else { (one, other) };
        match range.sort_by {
            SortBy::Key => one.key.cmp(&other.key),
            SortBy::Version => one.version.cmp(&other.version),
            SortBy::CreateRevision => one.create_revision.cmp(&other.create_revision),
            SortBy::ModRevision => one.mod_revision.cmp(&other.mod_revision),
            SortBy::Value => one.value.cmp(&other.value),
        }
    });
    let more = range.limit > 0 && entries.len() as u64 > range.limit;
    if more {
        entries.truncate(range.limit as usize);
    }
    entries.iter_mut().filter(|_| range.keys_only).for_each(|entry| entry.value.clear());
    RangeResult { entries, more, count }
}

fn holds(compare: &Compare, entries: &[Entry]) -> bool {
    let holds_for = |entry: &Entry| {
        let order = match &compare.target {
            Target::Value(value) => entry.value.cmp(value),
            Target::CreateRevision(target) => (entry.create_revision.0 as i64).cmp(target),
            Target::ModRevision(target) => (entry.mod_revision.0 as i64).cmp(target),
            Target::Version(target) => (entry.version as i64).cmp(target),
            Target::Lease(target) => entry.lease.map_or(0, |lease| lease.0 as i64).cmp(target),
        };
        match compare.relation {
            Relation::Equal => order == Ordering::Equal,
            Relation::NotEqual => order != Ordering::Equal,
            Relation::Less => order == Ordering::Less,
            Relation::Greater => order == Ordering::Greater,
        }
    };
    if entries.is_empty() {
        return !matches!(compare.target, Target::Value(_)) && holds_for(&Entry::default());
    }
    entries.iter().all(holds_for)
}

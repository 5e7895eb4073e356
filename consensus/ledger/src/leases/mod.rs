//! Leases in the replicated state: keys that are removed when their holder stops renewing them.
//!
//! No clock is replicated, and the time of a block is the primary's word. So the state knows only where in the log a
//! lease was last renewed. Each replica times the lease from there by its own clock (`host/leases`), and casts a
//! [`Vote`](conclave_protocol::kv::lease_vote::Vote) when the time is up. The lease ends with the vote that makes f+1, one of which is a correct replica's.
//!
//! Rows in [`Table::Coordination`]; the lease's id is big endian:
//!
//! | key                    | value                                            |
//! |------------------------|--------------------------------------------------|
//! | `l`, lease (8)         | its [`Record`], canonical encoding               |
//! | `k`, lease (8), key    | 1; one row for each key of the lease             |
//! | `c`, client's key (32) | the leases that it has granted and that exist (4) |
//! | `o`, organization      | those of its clients, revoked ones included (4); from cluster version 3 on |

mod calls;
mod counts;
#[cfg(test)]
mod tests;
mod votes;

use crate::kv::Writer;
use crate::kv::lease_records::{RECORD, Record, detach, keys_of, row_key};
use crate::registry::stored_deployments;
use conclave_crypto::mistake;
use conclave_protocol::kv::call::LeaseId;
use conclave_protocol::table::{StorageError, Table};

pub(crate) use calls::{execute, permit_attach};
pub(crate) use counts::count_by_organization;
pub(crate) use votes::Electorate;

/// The shortest time to live, seconds. A grant that asks for less gets this.
pub const TTL_S_MIN: u64 = 2;

/// The longest time to live, seconds, as in etcd.
pub const TTL_S_MAX: u64 = 9_000_000_000;

/// The most leases that one client has granted and that still exist.
pub(crate) const CLIENT_LEASES_MAX: u32 = 65_536;

/// The most leases that the clients of one organization have granted and that still exist, from cluster version 3 on.
/// Those of revoked clients count, or an admin could add one client after another.
pub const ORGANIZATION_LEASES_MAX: u32 = 4 * CLIENT_LEASES_MAX;

/// Removes a lease, and its keys in the writer's revision. Keys that an application has taken over since stay. `charge`
/// gets the bytes of each removed row.
fn end<E: From<StorageError>>(
    writer: &mut Writer<'_>,
    lease: LeaseId,
    record: &Record,
    mut charge: impl FnMut(usize) -> Result<(), E>,
) -> Result<(), E> {
    let view = writer.view();
    view.set(Table::Coordination, row_key(RECORD, lease, &[]), None);
    counts::subtract(view, &record.granter)?;
    let (keys, deployments) = (keys_of(&*view, lease, record)?, stored_deployments(&*view)?);
    for key in keys {
        if deployments.guards(&key) && !mistake!("lease-deletes-application-rows") {
            detach(writer.view(), lease, &key)?;
        } else {
            writer.delete(&key)?;
            charge(writer.replaced_bytes())?;
        }
    }
    Ok(())
}

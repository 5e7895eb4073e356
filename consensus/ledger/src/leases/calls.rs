//! Clients' calls on leases.

use super::{TTL_S_MAX, TTL_S_MIN, counts, end};
use crate::kv::lease_records::{
    KEY, LEASE_KEYS_MAX, RECORD, Record, id_in, keys_of, row_key, weight,
};
use crate::kv::{CallAbort, CallContext, Writer};
use crate::registry::has_stored_switch;
use crate::state_machine::StateView;
use crate::storage::TableReader;
use conclave_crypto::digest::digest;
use conclave_crypto::mistake;
use conclave_protocol::kv::after;
use conclave_protocol::kv::call::{CallError, LeaseCall, LeaseId, LeaseResponse, Renewal};
use conclave_protocol::kv::limits::RENEWALS_MAX;
use conclave_protocol::membership::ClientEntry;
use conclave_protocol::outcome::Refusal;
use conclave_protocol::rules::Rules;
use conclave_protocol::table::Table;
use conclave_protocol::{authorize, wire};
use serde_bytes::ByteBuf;
use std::ops::ControlFlow;

/// The most leases in one response to [`LeaseCall::List`], which then needs no block.
const PAGE_LEASES_MAX: usize = 1_024;

/// Executes a call. The caller drops its writes if it is refused.
pub(crate) fn execute(
    writer: &mut Writer<'_>,
    context: &mut CallContext<'_>,
    call: &LeaseCall,
) -> Result<LeaseResponse, CallAbort> {
    match call {
        LeaseCall::Grant { lease, ttl_s } => grant(writer.view(), context, *lease, *ttl_s),
        LeaseCall::Renew(leases) => renew(writer.view(), context, leases),
        LeaseCall::Revoke(lease) => revoke(writer, context, *lease),
        LeaseCall::Inspect { lease, keys } => inspect(&*writer.view(), context, *lease, *keys),
        LeaseCall::List { after } => list(&*writer.view(), context, *after),
    }
}

/// Checks that this client, which is authorized to write the key, can attach it to the lease.
pub(crate) fn permit_attach(
    view: &dyn StateView,
    client: &ClientEntry,
    lease: LeaseId,
    key: &[u8],
) -> Result<(), CallAbort> {
    let record = existing(view, lease)?;
    authorize::lease(client, &record.prefix)?;
    authorize::leased_key(&record.prefix, key)?;
    if record.keys + weight(key) > LEASE_KEYS_MAX
        && view.get(Table::Coordination, &row_key(KEY, lease, key))?.is_none()
    {
        return Err(CallError::LeaseFull(lease).into());
    }
    Ok(())
}

fn grant(
    view: &mut dyn StateView,
    context: &CallContext<'_>,
    lease: Option<LeaseId>,
    ttl_s: u64,
) -> Result<LeaseResponse, CallAbort> {
    let client = context.request.client;
    authorize::writing(client)?;
    let lease = lease.unwrap_or_else(|| choose_id(context));
    if lease == LeaseId(0) {
        return Err(Refusal::Malformed("the id of a lease cannot be 0".to_owned()).into());
    }
    if ttl_s > TTL_S_MAX {
        return Err(CallError::LeaseTtlTooLarge.into());
    }
    if Record::read(&*view, lease)?.is_some() {
        return Err(CallError::LeaseExists(lease).into());
    }
    counts::add(view, client)?;
    let ttl_s = ttl_s.max(TTL_S_MIN);
    let (granter, prefix, renewal) = (client.key, client.prefix.clone(), context.position);
    Record { ttl_s, granter, prefix, keys: 0, renewal, tally: None }.write(view, lease);
    Ok(LeaseResponse::Granted { lease, ttl_s })
}

/// An id that another client can hardly take first. It is positive as a signed number, like those that etcd chooses.
fn choose_id(context: &CallContext<'_>) -> LeaseId {
    let request = context.request;
    let place = wire::encode(&(context.position, request.timestamp, request.client.key));
    let hash = digest("lease-id", &[&place]);
    let first = hash.as_bytes().first_chunk().expect("a digest has more than eight bytes");
    LeaseId((u64::from_be_bytes(*first) >> 1).max(1))
}

/// One call gathers the renewals of many holders, so none of them may cause a refusal of the others. Renewals are not
/// charged to the block's budget: other clients could use it up, and so end a lease.
fn renew(
    view: &mut dyn StateView,
    context: &CallContext<'_>,
    leases: &[LeaseId],
) -> Result<LeaseResponse, CallAbort> {
    let client = context.request.client;
    authorize::writing(client)?;
    if leases.len() > RENEWALS_MAX {
        let text = format!("{} renewals, more than the {RENEWALS_MAX} of one call", leases.len());
        return Err(Refusal::Malformed(text).into());
    }
    let mut renewals = Vec::with_capacity(leases.len());
    for lease in leases {
        renewals.push(match Record::read(&*view, *lease)? {
            None => Renewal::NotFound,
            Some(record) if authorize::lease(client, &record.prefix).is_err() => Renewal::Foreign,
            Some(record) => {
                let ttl_s = record.ttl_s;
                renewed(record, context).write(view, *lease);
                Renewal::Renewed { ttl_s }
            }
        });
    }
    Ok(LeaseResponse::Renewed(renewals))
}

/// A renewal voids the votes to end the lease.
fn renewed(record: Record, context: &CallContext<'_>) -> Record {
    if mistake!("renewal-keeps-tally") {
        return Record { renewal: context.position, ..record };
    }
    Record { renewal: context.position, tally: None, ..record }
}

fn revoke(
    writer: &mut Writer<'_>,
    context: &mut CallContext<'_>,
    lease: LeaseId,
) -> Result<LeaseResponse, CallAbort> {
    let client = context.request.client;
    authorize::writing(client)?;
    let record = existing(&*writer.view(), lease)?;
    authorize::lease(client, &record.prefix)?;
    charge_rows(context, record.keys as usize)?;
    let pays_for_bytes =
        has_stored_switch(&*writer.view(), Rules::since(|it| it.charges_revoked_bytes))?;
    end(writer, lease, &record, |bytes| {
        context
            .budget
            .examine_bytes(if pays_for_bytes { bytes } else { 0 })
            .map_err(CallAbort::from)
    })?;
    Ok(LeaseResponse::Revoked)
}

fn inspect(
    state: &dyn TableReader,
    context: &mut CallContext<'_>,
    lease: LeaseId,
    with_keys: bool,
) -> Result<LeaseResponse, CallAbort> {
    let record = existing(state, lease)?;
    let mut keys = Vec::new();
    if with_keys {
        charge_rows(context, record.keys as usize)?;
        for key in keys_of(state, lease, &record)? {
            context.budget.answer(size_of::<u64>() + key.len())?;
            keys.push(ByteBuf::from(key));
        }
    }
    Ok(LeaseResponse::Inspected { ttl_s: record.ttl_s, keys })
}

fn list(
    state: &dyn TableReader,
    context: &mut CallContext<'_>,
    last: Option<LeaseId>,
) -> Result<LeaseResponse, CallAbort> {
    let from = last.map_or(vec![RECORD], |last| after(&row_key(RECORD, last, &[])));
    let mut leases = Vec::new();
    let mut stop = None;
    state.visit(Table::Coordination, &from, Some(&[RECORD + 1]), &mut |key, row| {
        let mut take = || -> Result<(), CallAbort> {
            context.budget.examine(row.len())?;
            context.budget.answer(size_of::<LeaseId>())?;
            leases.push(id_in(key)?);
            Ok(())
        };
        stop = take().err();
        if stop.is_some() || leases.len() > PAGE_LEASES_MAX {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    })?;
    let more = leases.len() > PAGE_LEASES_MAX;
    leases.truncate(PAGE_LEASES_MAX);
    stop.map_or(Ok(LeaseResponse::Listed { leases, more }), Err)
}

fn existing(state: &dyn TableReader, lease: LeaseId) -> Result<Record, CallAbort> {
    Ok(Record::read(state, lease)?.ok_or(CallError::LeaseNotFound(lease))?)
}

/// Charges for rows before they are read, so that a refused call costs little.
fn charge_rows(context: &mut CallContext<'_>, rows: usize) -> Result<(), CallError> {
    (0..rows).try_for_each(|_| context.budget.examine(0))
}

//! The idempotency keys of calls, from cluster version 3 on.
//!
//! A session executes each request once, but a caller that has lost its session, or that speaks through a gateway, can
//! only send a new request. With a key, the ledger recognizes that request as the same call.
//!
//! | row of `coordination` | value                                                          |
//! |-----------------------|----------------------------------------------------------------|
//! | `i`, the key's id     | the position of the call, and the digest of its input          |
//! | `j`                   | the numbers of the oldest entry of the queue, and of the next  |
//! | `j`, a number (BE)    | an entry of the queue: the time of a call, and its key's id    |

use crate::rows::parse;
use crate::state_machine::StateView;
use crate::storage::TableReader;
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::mistake;
use conclave_protocol::applications::{Failure, Request};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{RequestPosition, Timestamp};
use conclave_protocol::wire;
use serde::de::DeserializeOwned;

/// The ledger remembers a key for at least this long, by its own time.
pub const IDEMPOTENCY_MS: u64 = 24 * 60 * 60 * 1000;

/// The most keys that a new one makes the ledger forget. It is more than one, so that the rows of a busy day go again.
const FORGOTTEN_MAX: usize = 2;

const QUEUE: &[u8] = b"j";

/// A call that has an idempotency key.
pub(crate) struct KeyedCall {
    id: Digest,
    input: Digest,
}

impl KeyedCall {
    /// A key belongs to an organization, so that a call may be repeated through another of its clients.
    pub(crate) fn new(organization: &str, request: &Request<'_>) -> Self {
        if mistake!("idempotency-keys-are-shared") && !organization.is_empty() {
            return Self::new("", request);
        }
        Self {
            id: digest(
                "idempotency-key",
                &[organization.as_bytes(), request.application.as_bytes()],
            ),
            input: digest("idempotency-input", &[request.json.as_bytes()]),
        }
    }

    /// The reason why this call must not run, if its key is known.
    pub(crate) fn refusal(&self, view: &dyn StateView) -> Result<Option<Failure>, StorageError> {
        let first: Option<(RequestPosition, Digest)> = read(view, &key_row(self.id))?;
        Ok(first.map(|(position, input)| {
            if input == self.input {
                Failure::Repeated(position)
            } else {
                Failure::KeyReused(position)
            }
        }))
    }

    /// The position of the call that has this key, whatever its input was.
    pub(crate) fn first(
        &self,
        rows: &dyn TableReader,
    ) -> Result<Option<RequestPosition>, StorageError> {
        let key = key_row(self.id);
        let row = rows.get(Table::Coordination, &key)?;
        let first: Option<(RequestPosition, Digest)> =
            row.map(|row| parse(Table::Coordination, &key, &row)).transpose()?;
        Ok(first.map(|(position, _)| position))
    }

    /// Records that this call has run, and forgets the oldest keys if their time is up.
    pub(crate) fn remember(
        &self,
        view: &mut dyn StateView,
        position: RequestPosition,
        now: Timestamp,
    ) -> Result<(), StorageError> {
        let (mut oldest, next): (u64, u64) = read(view, QUEUE)?.unwrap_or_default();
        for _ in 0..FORGOTTEN_MAX {
            let entry: Option<(Timestamp, Digest)> = read(view, &queue_row(oldest))?;
            let Some((_, id)) = entry.filter(|(time, _)| time.plus(IDEMPOTENCY_MS) < now) else {
                break;
            };
            view.set(Table::Coordination, key_row(id), None);
            view.set(Table::Coordination, queue_row(oldest), None);
            oldest += 1;
        }
        view.set(
            Table::Coordination,
            key_row(self.id),
            Some(wire::encode(&(position, self.input))),
        );
        view.set(Table::Coordination, queue_row(next), Some(wire::encode(&(now, self.id))));
        view.set(Table::Coordination, QUEUE.to_vec(), Some(wire::encode(&(oldest, next + 1))));
        Ok(())
    }
}

fn read<T: DeserializeOwned>(view: &dyn StateView, key: &[u8]) -> Result<Option<T>, StorageError> {
    view.get(Table::Coordination, key)?.map(|row| parse(Table::Coordination, key, &row)).transpose()
}

fn key_row(id: Digest) -> Vec<u8> {
    [b"i", &id.as_bytes()[..]].concat()
}

fn queue_row(number: u64) -> Vec<u8> {
    [QUEUE, &number.to_be_bytes()].concat()
}

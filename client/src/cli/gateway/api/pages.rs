//! The parameters that the lists of keys and of changes share.

use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::wire;
use data_encoding::HEXLOWER;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::LIMIT_MAX;
use super::parameters::Parameters;
use super::problem::{Problem, ProblemKind};

/// The refusal of a cursor that belongs to another list.
pub(super) const WRONG_AFTER: &str = "after must be the `next` of the page before";

/// The keys of a list, and the page of it that is wanted.
pub(super) struct Paging {
    pub keys: KeyRange,
    pub limit: u32,
    after: Option<Vec<u8>>,
}

impl Paging {
    pub(super) fn of(query: &mut Parameters<'_>) -> Result<Self, Problem> {
        let (key, is_prefix) = query.key_or_prefix()?;
        let keys = if is_prefix { KeyRange::prefix(key) } else { KeyRange::key(key) };
        // Most callers want the whole list, and each page costs a round trip to the replicas.
        let limit = query.number("limit", 1..=LIMIT_MAX)?.unwrap_or(LIMIT_MAX);
        let after = query.parsed("after", "the `next` of the page before", |text| {
            HEXLOWER.decode(text.as_bytes()).ok()
        })?;
        Ok(Self { keys, limit, after })
    }

    /// Where the page begins; `None` for the first one.
    pub(super) fn cursor<C: DeserializeOwned>(&self) -> Result<Option<C>, Problem> {
        let cursor = self.after.as_ref().map(|it| wire::decode(it, 2 * it.len()));
        cursor.transpose().map_err(|_| ProblemKind::Malformed.because(WRONG_AFTER))
    }
}

/// A cursor as the field `next` has it.
pub(super) fn next_text(cursor: &impl Serialize) -> String {
    HEXLOWER.encode(&wire::encode(cursor))
}

//! The entries that `etcdctl get -w json` and etcd's JSON routes print, whose keys and values are base64.
//!
//! Outside their list `kvs` they have the same fields as the entries of `conclave get -w json`, which are text. Only the
//! order of the fields tells the two apart.

use conclave_client_lib::text::from_base64;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::record::{ParsedRecord, Record};

/// One of etcd's entries. etcd leaves out a value that is empty and a lease that is 0.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EtcdEntry<'a> {
    #[serde(borrow)]
    key: &'a RawValue,
    create_revision: &'a RawValue,
    mod_revision: &'a RawValue,
    version: &'a RawValue,
    value: Option<&'a RawValue>,
    lease: Option<&'a RawValue>,
}

impl EtcdEntry<'_> {
    /// Whether the fields are in the order in which etcd prints them.
    pub(super) fn has_etcds_order(&self) -> bool {
        let fields = [self.key, self.create_revision, self.mod_revision, self.version];
        // All of them are slices of one text.
        fields.into_iter().chain(self.value).is_sorted_by_key(|field| field.get().as_ptr())
    }

    /// The record with the decoded key and value; `None` unless both are base64.
    pub(super) fn decode(&self, line: u64) -> Option<ParsedRecord> {
        let decode = |raw: &RawValue| from_base64(&serde_json::from_str::<String>(raw.get()).ok()?);
        let (key, value) = (decode(self.key)?, self.value.map_or(Some(Vec::new()), decode)?);
        let is_leased = is_lease(self.lease);
        let note = (value.is_empty() && !is_leased).then(|| {
            "this key gets an empty value; a dump made with --keys-only has no values".to_owned()
        });
        Some(ParsedRecord {
            is_entry: true,
            is_leased,
            note,
            ..ParsedRecord::new(Record { line, key, value })
        })
    }
}

/// Whether this is etcd's response for a range without keys, which has no list at all.
pub(super) fn is_empty_range(text: &[u8]) -> bool {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Empty {
        #[serde(rename = "header")]
        _header: IgnoredAny,
    }
    text.trim_ascii_start().starts_with(b"{") && serde_json::from_slice::<Empty>(text).is_ok()
}

/// Whether this field names a lease. etcd writes 0 for none.
pub(super) fn is_lease(field: Option<&RawValue>) -> bool {
    field.is_some_and(|it| !it.get().trim_matches(['"', '0']).is_empty())
}

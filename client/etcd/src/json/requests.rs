//! Reads requests from JSON.

use conclave_protocol::json_outline::JsonPart;
use conclave_protocol::kv::call::NESTING_MAX;
use data_encoding::BASE64_NOPAD;
use std::collections::BTreeMap;
use std::fmt::Display;
use tonic::{Code, Status};

use crate::kv::requests::OPERATIONS_MAX;
use crate::messages::Empty;
use crate::messages::cluster::AlarmRequest;
use crate::messages::election::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, UnlockRequest,
};
use crate::messages::kv::{
    CompactionRequest, Compare, DeleteRangeRequest, Operand, PutRequest, RangeRequest, Request,
    RequestOp, TxnRequest,
};
use crate::messages::lease::{LeaseGrantRequest, LeaseName, LeaseTimeToLiveRequest};
use crate::messages::watch::{self, WatchCancelRequest, WatchCreateRequest, WatchRequest};
use crate::status::{TOO_MANY_OPS, own};

/// A request that has a JSON form.
pub(crate) trait FromJson: Sized {
    fn from_fields(fields: &Fields<'_>) -> Result<Self, Status>;

    /// An empty body is a request without fields.
    fn from_json(body: &[u8]) -> Result<Self, Status> {
        let body = if body.trim_ascii().is_empty() { b"{}" } else { body };
        let json = serde_json::from_slice(body).map_err(no_object)?;
        Self::from_fields(&Fields::of(&JsonPart::of(json), 0)?)
    }
}

/// The fields of an object, still as text: a tree of values would take a hundred times the memory of some bodies.
/// Unknown fields are ignored.
pub(crate) struct Fields<'a> {
    /// By their names without underscores and in lower case, since both `range_end` and `rangeEnd` are valid.
    values: BTreeMap<String, JsonPart<'a>>,
    /// The number of objects around this one.
    depth: usize,
}

/// Implements [`FromJson`] for messages, from the method of [`Fields`] that reads each field.
macro_rules! objects {
    ($($message:ident { $($field:ident: $read:ident $(($names:expr))?),* })*) => {$(
        impl FromJson for $message {
            fn from_fields(_fields: &Fields<'_>) -> Result<Self, Status> {
                Ok(Self { $($field: _fields.$read(stringify!($field) $(, &$names)?)?),* })
            }
        }
    )*};
}

objects! {
    Empty {}
    RangeRequest {
        key: bytes, range_end: bytes, limit: integer, revision: integer,
        sort_order: choice(["NONE", "ASCEND", "DESCEND"]),
        sort_target: choice(["KEY", "VERSION", "CREATE", "MOD", "VALUE"]),
        serializable: flag, keys_only: flag, count_only: flag,
        min_mod_revision: integer, max_mod_revision: integer,
        min_create_revision: integer, max_create_revision: integer
    }
    PutRequest { key: bytes, value: bytes, lease: integer, prev_kv: flag, ignore_value: flag, ignore_lease: flag }
    DeleteRangeRequest { key: bytes, range_end: bytes, prev_kv: flag }
    TxnRequest { compare: list, success: list, failure: list }
    CompactionRequest { revision: integer }
    WatchCreateRequest {
        key: bytes, range_end: bytes, start_revision: integer, progress_notify: flag,
        filters: choices(["NOPUT", "NODELETE"]), prev_kv: flag, watch_id: integer, fragment: flag
    }
    WatchCancelRequest { watch_id: integer }
    LeaseGrantRequest { ttl: integer, id: integer }
    LeaseName { id: integer }
    LeaseTimeToLiveRequest { id: integer, keys: flag }
    AlarmRequest { action: choice(["GET", "ACTIVATE", "DEACTIVATE"]) }
    CampaignRequest { name: bytes, lease: integer, value: bytes }
    LeaderKey { name: bytes, key: bytes, rev: integer, lease: integer }
    LeaderRequest { name: bytes }
    ProclaimRequest { leader: message, value: bytes }
    UnlockRequest { key: bytes }
}

impl FromJson for WatchRequest {
    fn from_fields(fields: &Fields<'_>) -> Result<Self, Status> {
        let request = (fields.message("create_request")?.map(watch::Request::Create))
            .or(fields.message("cancel_request")?.map(watch::Request::Cancel))
            .or(fields.message("progress_request")?.map(watch::Request::Progress));
        Ok(Self { request })
    }
}

impl FromJson for Compare {
    fn from_fields(fields: &Fields<'_>) -> Result<Self, Status> {
        let mut operand = None;
        for (name, variant) in [
            ("version", Operand::Version as fn(i64) -> Operand),
            ("create_revision", Operand::CreateRevision),
            ("mod_revision", Operand::ModRevision),
            ("lease", Operand::Lease),
        ] {
            if fields.get(name).is_some() {
                operand = Some(variant(fields.integer(name)?));
            }
        }
        if fields.get("value").is_some() {
            operand = Some(Operand::Value(fields.bytes("value")?));
        }
        Ok(Self {
            result: fields.choice("result", &["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])?,
            target: fields.choice("target", &["VERSION", "CREATE", "MOD", "VALUE", "LEASE"])?,
            key: fields.bytes("key")?,
            operand,
            range_end: fields.bytes("range_end")?,
        })
    }
}

impl FromJson for RequestOp {
    fn from_fields(fields: &Fields<'_>) -> Result<Self, Status> {
        let request = (fields.message("request_range")?.map(Request::Range))
            .or(fields.message("request_put")?.map(Request::Put))
            .or(fields.message("request_delete_range")?.map(Request::DeleteRange))
            .or(fields.message("request_txn")?.map(Request::Txn));
        Ok(Self { request })
    }
}

impl<'a> Fields<'a> {
    fn of(object: &JsonPart<'a>, depth: usize) -> Result<Self, Status> {
        // Each level of transactions is two objects deep: the operation, and its request.
        if depth > 2 * NESTING_MAX {
            return Err(TOO_MANY_OPS.into());
        }
        let values = object.fields().ok_or_else(|| no_object("this is another value"))?;
        let values = values.into_iter().map(|(name, value)| (folded(&name), value)).collect();
        Ok(Self { values, depth })
    }

    /// A field that is present and not null.
    fn get(&self, name: &str) -> Option<&JsonPart<'a>> {
        self.values.get(&folded(name)).filter(|value| value.text() != "null")
    }

    /// Reads a field by `read`, or returns an error that says what was `expected`.
    fn scalar<T: Default>(
        &self,
        name: &str,
        expected: &str,
        read: impl FnOnce(&'a str) -> Option<T>,
    ) -> Result<T, Status> {
        let Some(value) = self.get(name) else { return Ok(T::default()) };
        read(value.text()).ok_or_else(|| must_be(name, expected))
    }

    /// Accepts both alphabets of base64, with or without padding.
    fn bytes(&self, name: &str) -> Result<Vec<u8>, Status> {
        self.scalar(name, "a string in base64", |text| {
            let text: String = serde_json::from_str(text).ok()?;
            let standard = |digit| match digit {
                b'-' => b'+',
                b'_' => b'/',
                digit => digit,
            };
            let digits: Vec<u8> = text.trim_end_matches('=').bytes().map(standard).collect();
            BASE64_NOPAD.decode(&digits).ok()
        })
    }

    fn integer(&self, name: &str) -> Result<i64, Status> {
        self.scalar(name, "a 64-bit integer", |text| {
            let digits = text.trim_matches('"');
            // Python writes a computed time to live as 30.0.
            digits.strip_suffix(".0").unwrap_or(digits).parse().ok()
        })
    }

    fn flag(&self, name: &str) -> Result<bool, Status> {
        self.scalar(name, "true or false", |text| text.parse().ok())
    }

    /// Reads an enumeration by its number or by one of its `names`, which are in the order of their numbers.
    fn choice(&self, name: &str, names: &[&str]) -> Result<i32, Status> {
        self.scalar(name, &format!("one of {}", names.join(", ")), |text| chosen(text, names))
    }

    fn choices(&self, name: &str, names: &[&str]) -> Result<Vec<i32>, Status> {
        self.scalar(name, &format!("a list of {}", names.join(", ")), |_| {
            self.get(name)?.items()?.map(|item| chosen(item.text(), names)).collect()
        })
    }

    fn message<T: FromJson>(&self, name: &str) -> Result<Option<T>, Status> {
        self.get(name).map(|value| self.inner(value)).transpose()
    }

    fn list<T: FromJson>(&self, name: &str) -> Result<Vec<T>, Status> {
        let Some(list) = self.get(name) else { return Ok(Vec::new()) };
        let items = list.items().ok_or_else(|| must_be(name, "a list"))?;
        let items = Vec::from_iter(items.take(OPERATIONS_MAX + 1));
        if items.len() > OPERATIONS_MAX {
            return Err(TOO_MANY_OPS.into());
        }
        items.iter().map(|item| self.inner(item)).collect()
    }

    fn inner<T: FromJson>(&self, value: &JsonPart<'_>) -> Result<T, Status> {
        T::from_fields(&Fields::of(value, self.depth + 1)?)
    }
}

fn no_object(why: impl Display) -> Status {
    own(Code::InvalidArgument, format_args!("a JSON object was expected: {why}"))
}

fn must_be(name: &str, expected: &str) -> Status {
    own(Code::InvalidArgument, format_args!("the field {name} must be {expected}"))
}

fn chosen(text: &str, names: &[&str]) -> Option<i32> {
    let named = (0..).zip(names).find(|(_, name)| **name == text.trim_matches('"'));
    named.map(|(number, _)| number).or_else(|| text.parse().ok())
}

fn folded(name: &str) -> String {
    name.replace('_', "").to_ascii_lowercase()
}

//! Reads requests on keys from JSON.

use conclave_consensus::execution::kv::call::NESTING_MAX;
use data_encoding::BASE64_NOPAD;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use tonic::{Code, Status};

use crate::kv::requests::OPERATIONS_MAX;
use crate::messages::kv::{
    Compare, DeleteRangeRequest, Operand, PutRequest, RangeRequest, Request, RequestOp, TxnRequest,
};
use crate::status::{TOO_MANY_OPS, own};

/// A request that has a JSON form.
pub(crate) trait FromJson: Sized {
    fn from_fields(fields: &Fields<'_>) -> Result<Self, Status>;

    /// An empty body is a request without fields.
    fn from_json(body: &[u8]) -> Result<Self, Status> {
        let body = if body.trim_ascii().is_empty() { b"{}" } else { body };
        Self::from_fields(&Fields::parse(body, 0)?)
    }
}

/// The fields of an object, still as text: a tree of values would take a hundred times the memory of some bodies.
/// Unknown fields are ignored.
pub(crate) struct Fields<'a> {
    /// By their names without underscores and in lower case, since both `range_end` and `rangeEnd` are valid.
    values: BTreeMap<String, &'a RawValue>,
    /// The number of objects around this one.
    depth: usize,
}

impl FromJson for RangeRequest {
    fn from_fields(fields: &Fields<'_>) -> Result<Self, Status> {
        let targets = ["KEY", "VERSION", "CREATE", "MOD", "VALUE"];
        Ok(Self {
            key: fields.bytes("key")?,
            range_end: fields.bytes("range_end")?,
            limit: fields.integer("limit")?,
            revision: fields.integer("revision")?,
            sort_order: fields.choice("sort_order", &["NONE", "ASCEND", "DESCEND"])?,
            sort_target: fields.choice("sort_target", &targets)?,
            keys_only: fields.flag("keys_only")?,
            count_only: fields.flag("count_only")?,
            min_mod_revision: fields.integer("min_mod_revision")?,
            max_mod_revision: fields.integer("max_mod_revision")?,
            min_create_revision: fields.integer("min_create_revision")?,
            max_create_revision: fields.integer("max_create_revision")?,
        })
    }
}

impl FromJson for PutRequest {
    fn from_fields(fields: &Fields<'_>) -> Result<Self, Status> {
        Ok(Self {
            key: fields.bytes("key")?,
            value: fields.bytes("value")?,
            lease: fields.integer("lease")?,
            prev_kv: fields.flag("prev_kv")?,
            ignore_value: fields.flag("ignore_value")?,
            ignore_lease: fields.flag("ignore_lease")?,
        })
    }
}

impl FromJson for DeleteRangeRequest {
    fn from_fields(fields: &Fields<'_>) -> Result<Self, Status> {
        Ok(Self {
            key: fields.bytes("key")?,
            range_end: fields.bytes("range_end")?,
            prev_kv: fields.flag("prev_kv")?,
        })
    }
}

impl FromJson for TxnRequest {
    fn from_fields(fields: &Fields<'_>) -> Result<Self, Status> {
        Ok(Self {
            compare: fields.list("compare")?,
            success: fields.list("success")?,
            failure: fields.list("failure")?,
        })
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
    fn parse(text: &'a [u8], depth: usize) -> Result<Self, Status> {
        // Each level of transactions is two objects deep: the operation, and its request.
        if depth > 2 * NESTING_MAX {
            return Err(TOO_MANY_OPS.into());
        }
        let values: BTreeMap<String, &RawValue> =
            serde_json::from_slice(text).map_err(|error| {
                own(Code::InvalidArgument, format_args!("a JSON object was expected: {error}"))
            })?;
        let values = values.into_iter().map(|(name, value)| (folded(&name), value)).collect();
        Ok(Self { values, depth })
    }

    /// The text of a field that is present and not null.
    fn get(&self, name: &str) -> Option<&'a str> {
        self.values.get(&folded(name)).map(|value| value.get()).filter(|text| *text != "null")
    }

    /// Reads a field by `read`, or returns an error that says what was `expected`.
    fn scalar<T: Default>(
        &self,
        name: &str,
        expected: &str,
        read: impl FnOnce(&'a str) -> Option<T>,
    ) -> Result<T, Status> {
        let Some(text) = self.get(name) else { return Ok(T::default()) };
        read(text).ok_or_else(|| {
            own(Code::InvalidArgument, format_args!("the field {name} must be {expected}"))
        })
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
        self.scalar(name, "a 64-bit integer", |text| text.trim_matches('"').parse().ok())
    }

    fn flag(&self, name: &str) -> Result<bool, Status> {
        self.scalar(name, "true or false", |text| text.parse().ok())
    }

    /// Reads an enumeration by its number or by one of its `names`, which are in the order of their numbers.
    fn choice(&self, name: &str, names: &[&str]) -> Result<i32, Status> {
        self.scalar(name, &format!("one of {}", names.join(", ")), |text| {
            let named = (0..).zip(names).find(|(_, name)| **name == text.trim_matches('"'));
            named.map(|(number, _)| number).or_else(|| text.parse().ok())
        })
    }

    fn message<T: FromJson>(&self, name: &str) -> Result<Option<T>, Status> {
        self.get(name).map(|text| self.inner(text)).transpose()
    }

    fn list<T: FromJson>(&self, name: &str) -> Result<Vec<T>, Status> {
        let items: Vec<&RawValue> =
            self.scalar(name, "a list", |text| serde_json::from_str(text).ok())?;
        if items.len() > OPERATIONS_MAX {
            return Err(TOO_MANY_OPS.into());
        }
        items.into_iter().map(|item| self.inner(item.get())).collect()
    }

    fn inner<T: FromJson>(&self, text: &str) -> Result<T, Status> {
        T::from_fields(&Fields::parse(text.as_bytes(), self.depth + 1)?)
    }
}

fn folded(name: &str) -> String {
    name.replace('_', "").to_ascii_lowercase()
}

//! Writes responses and errors as JSON.

use data_encoding::BASE64;
use http::StatusCode;
use serde_json::{Value, json};
use std::fmt::Display;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::body::text_response;
use crate::messages::cluster::{Member, MemberListResponse, StatusResponse};
use crate::messages::election::{CampaignResponse, LeaderKey, LeaderResponse, LockResponse};
use crate::messages::kv::{
    DeleteRangeResponse, PutResponse, RangeResponse, Response, ResponseOp, TxnResponse,
};
use crate::messages::lease::{
    LeaseLeasesResponse, LeaseName, LeaseResponse, LeaseTimeToLiveResponse,
};
use crate::messages::watch::{Event, EventKind, WatchResponse};
use crate::messages::{HeaderOnly, KeyValue, ResponseHeader};

/// A response or a field that has a JSON form.
pub(crate) trait ToJson {
    /// Null for a default value, which is left out.
    fn to_json(&self) -> Value;
}

/// The HTTP response with this JSON.
pub(crate) fn response(code: StatusCode, json: impl Display) -> http::Response<Body> {
    text_response(code, "application/json", format!("{json}\n"))
}

/// The HTTP status and the body that report an error.
pub(crate) fn error(status: &Status) -> (StatusCode, Value) {
    let code = match status.code() {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::Ok | Code::Cancelled | Code::Unknown | Code::Internal | Code::DataLoss => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
    };
    let text = status.message();
    (code, json!({ "code": status.code() as i32, "error": text, "message": text }))
}

/// Implements [`ToJson`] for messages from their fields, and their names in JSON where those differ.
macro_rules! objects {
    ($($message:ident { $($field:ident $(as $name:literal)?),* })*) => {$(
        impl ToJson for $message {
            fn to_json(&self) -> Value {
                let Self { $($field),* } = self;
                object(&[$(([$($name,)? stringify!($field)][0], $field)),*])
            }
        }
    )*};
}

objects! {
    ResponseHeader { cluster_id, member_id, revision, term as "raft_term" }
    KeyValue { key, create_revision, mod_revision, version, value, lease }
    RangeResponse { header, kvs, more, count }
    PutResponse { header, prev_kv }
    DeleteRangeResponse { header, deleted, prev_kvs }
    TxnResponse { header, succeeded, responses }
    HeaderOnly { header }
    WatchResponse { header, watch_id, created, canceled, compact_revision, cancel_reason, fragment, events }
    LeaseName { id as "ID" }
    LeaseResponse { header, id as "ID", ttl as "TTL" }
    LeaseTimeToLiveResponse { header, id as "ID", ttl as "TTL", granted_ttl as "grantedTTL", keys }
    LeaseLeasesResponse { header, leases }
    Member { id as "ID", name, client_urls as "clientURLs" }
    MemberListResponse { header, members }
    StatusResponse {
        header, version, db_size as "dbSize", leader, index as "raftIndex", term as "raftTerm",
        applied_index as "raftAppliedIndex", errors
    }
    LockResponse { header, key }
    CampaignResponse { header, leader }
    LeaderKey { name, key, rev, lease }
    LeaderResponse { header, kv }
}

impl ToJson for Event {
    fn to_json(&self) -> Value {
        let kind = (self.kind == EventKind::Delete as i32).then(|| "DELETE".to_owned());
        object(&[("type", &kind), ("kv", &self.kv), ("prev_kv", &self.prev_kv)])
    }
}

impl ToJson for String {
    fn to_json(&self) -> Value {
        (!self.is_empty()).then(|| self.clone()).into()
    }
}

impl ToJson for ResponseOp {
    fn to_json(&self) -> Value {
        match &self.response {
            Some(Response::Range(it)) => object(&[("response_range", it)]),
            Some(Response::Put(it)) => object(&[("response_put", it)]),
            Some(Response::DeleteRange(it)) => object(&[("response_delete_range", it)]),
            Some(Response::Txn(it)) => object(&[("response_txn", it)]),
            None => object(&[]),
        }
    }
}

impl ToJson for u64 {
    fn to_json(&self) -> Value {
        (*self != 0).then(|| self.to_string()).into()
    }
}

impl ToJson for i64 {
    fn to_json(&self) -> Value {
        (*self != 0).then(|| self.to_string()).into()
    }
}

impl ToJson for bool {
    fn to_json(&self) -> Value {
        self.then_some(true).into()
    }
}

impl ToJson for Vec<u8> {
    fn to_json(&self) -> Value {
        (!self.is_empty()).then(|| BASE64.encode(self)).into()
    }
}

impl<T: ToJson> ToJson for Vec<T> {
    fn to_json(&self) -> Value {
        if self.is_empty() { Value::Null } else { self.iter().map(T::to_json).collect() }
    }
}

impl<T: ToJson> ToJson for Option<T> {
    fn to_json(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_json)
    }
}

fn object(fields: &[(&str, &dyn ToJson)]) -> Value {
    let fields = fields.iter().map(|(name, field)| ((*name).to_owned(), field.to_json()));
    Value::Object(fields.filter(|(_, value)| !value.is_null()).collect())
}

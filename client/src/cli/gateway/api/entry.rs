//! The route of one key: get, put and delete, with the conditions of RFC 9110, §13.
//!
//! An entry's tag is the revision of its last change. No two writes share one, so a conditional write takes effect at most once.

use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode};
use bytes::Bytes;
use conclave_client_lib::sealing::Protection;
use conclave_client_lib::store::{
    Call, Compare, Delete, Entry, KeyRange, Op, OpResult, Put, Range, Relation, Response, Revision,
    Target, Txn,
};
use conclave_client_lib::{CallFailure, Client, ClientError};
use conclave_etcd::{OwnResponse, Route, WriteOutcome, position_text};
use conclave_protocol::frames::page_wire::PageQuery;
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::ledger::{Attached, ReceiptParameter};
use super::parameters::Parameters;
use super::problem::{Problem, ProblemKind};
use super::{Api, json_in, responding};
use crate::cli::common::sealed_values;

/// The most tags in one header.
const TAGS_MAX: usize = 16;

/// The compares of `If-Match` and `If-None-Match`, which all have to hold.
struct Conditions {
    if_match: Vec<Compare>,
    if_none_match: Vec<Compare>,
}

/// The body of a put. Generated clients may send the other field as null.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EntryValue {
    value: Option<String>,
    value_base64: Option<String>,
}

/// The body of the response to a write.
#[derive(Serialize)]
struct Written {
    #[serde(skip_serializing_if = "Option::is_none")]
    etag: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
    height: u64,
    position: Option<String>,
    #[serde(flatten)]
    receipt: Attached,
}

impl Api {
    pub(super) fn entry(
        &self,
        query: &mut Parameters<'_>,
        head: &Parts,
    ) -> Result<Route<'_>, Problem> {
        let key = query.key()?;
        let conditions = Conditions::of(head, &key)?;
        if head.method == Method::GET {
            return Ok(responding("get", |_| self.read_entry(key, conditions)));
        }
        // Ignoring it would let a retry write again.
        if head.headers.keys().any(|name| name.as_str().contains("idempoten")) {
            return Err(ProblemKind::Malformed.because(
                "only calls of applications take an Idempotency-Key; make this write safe to repeat with If-Match or If-None-Match",
            ));
        }
        let (receipt, writes) = (self.wanted(query)?, Some(key.escape_ascii().to_string()));
        if head.method == Method::DELETE {
            let delete = Op::Delete(Delete { keys: KeyRange::key(key), previous: false });
            let respond = move |_| self.write(self.client.clone(), delete, conditions, receipt);
            return Ok(Route { writes, ..responding("delete", respond) });
        }
        let client = self.with_readers_of(query)?;
        let respond = move |body: Bytes| async move {
            let value = conclave_http::offload(body.len(), async move { value_in(&body) }).await?;
            let put = Op::Put(Put { key, value: Some(value), ..Put::default() });
            self.write(client, put, conditions, receipt).await
        };
        // JSON's escapes make a value longer.
        let body_bytes_max = 2 * self.client.transaction_bytes_max();
        Ok(Route { writes, body_bytes_max, ..responding("put", respond) })
    }

    async fn read_entry(
        &self,
        key: Vec<u8>,
        conditions: Conditions,
    ) -> Result<OwnResponse, Problem> {
        let _turn = self.single.acquire().await;
        let stored = self.client.clone().with_envelopes();
        let query =
            PageQuery { counts: false, ..PageQuery::first(&Range::new(KeyRange::key(key))) };
        let mut paged =
            stored.pages(query).next().await?.expect("even an empty range has one page");
        let Some(found) = paged.page.entries.pop() else {
            // With the height, a caller can later ask the history whether the key has existed since.
            let (status, word) = ProblemKind::UnknownKey.parts();
            let json = json!({"error": word, "message": "this key does not exist", "height": paged.tip.height.0});
            return Ok(OwnResponse::new(status, json.to_string()));
        };
        let mut entries = [found.entry];
        let hold = |compares: &[Compare]| compares.iter().all(|it| it.holds(entries.first()));
        if !hold(&conditions.if_match) {
            return Ok(changed(entries.first()));
        }
        let header = Some(tag_header(entries[0].mod_revision));
        if !hold(&conditions.if_none_match) {
            return Ok(OwnResponse {
                header,
                ..OwnResponse::new(StatusCode::NOT_MODIFIED, String::new())
            });
        }
        let protection = sealed_values::open_values(&self.client, &mut entries, |_| true).await?[0];
        let [entry] = entries;
        // A program must not take an envelope for the value.
        if protection == Protection::Unreadable {
            self.client.open(&entry.key, &entry.value).await?;
        }
        let fields = json!({"etag": tag(entry.mod_revision), "version": entry.version});
        let object = sealed_values::object(&entry.key, Some(&entry.value), protection, fields);
        Ok(OwnResponse { header, ..OwnResponse::new(StatusCode::OK, json!(object).to_string()) })
    }

    async fn write(
        &self,
        client: Client,
        operation: Op,
        Conditions { if_match, if_none_match }: Conditions,
        receipt: ReceiptParameter,
    ) -> Result<OwnResponse, Problem> {
        let compares = [if_match, if_none_match].concat();
        let operation = match compares.first() {
            None => operation,
            Some(Compare { keys, .. }) => {
                let present = Op::Range(Range { keys_only: true, ..Range::new(keys.clone()) });
                Op::Txn(Txn { then: vec![operation], otherwise: vec![present], compares })
            }
        };
        let called = client.call(&Call::Op(operation)).await.map_err(|failure| match failure {
            CallFailure::Client(error) => Problem::of_write(error),
            CallFailure::Refused(_) | CallFailure::NotSwitched => failure.into(),
        })?;
        let result = match &called.response {
            Response::Op(OpResult::Txn(ran)) => ran.results.first(),
            Response::Op(result) => Some(result),
            Response::Barrier { .. } | Response::Compacted | Response::Lease(_) => None,
        };
        let (version, deleted) = match result {
            Some(OpResult::Put(put)) => (Some(put.version), None),
            Some(OpResult::Delete(delete)) => (None, Some(delete.deleted > 0)),
            Some(OpResult::Range(present)) => return Ok(changed(present.entries.first())),
            Some(OpResult::Txn(_)) | None => {
                return Err(Problem::of_write(ClientError::unreadable(
                    "it does not fit the request",
                )));
            }
        };
        let (revision, position) = (version.map(|_| called.revision), called.position());
        let written = Written {
            etag: revision.map(tag),
            version,
            deleted,
            height: called.height.0,
            position: position.map(position_text),
            receipt: self.attach(receipt, position).await,
        };
        Ok(OwnResponse {
            outcome: WriteOutcome::Done(position),
            header: revision.map(tag_header),
            ..OwnResponse::new(
                StatusCode::OK,
                serde_json::to_string(&written).expect("plain fields"),
            )
        })
    }
}

impl Conditions {
    fn of(head: &Parts, key: &[u8]) -> Result<Self, Problem> {
        // An absent key has the revision 0, which no tag names.
        let compare = |relation, revision| Compare {
            keys: KeyRange::key(key),
            relation,
            target: Target::ModRevision(revision),
        };
        let if_match = match tags(head, &IF_MATCH)?[..] {
            [] => Vec::new(),
            [None] => vec![compare(Relation::NotEqual, 0)],
            [Some(revision)] => vec![compare(Relation::Equal, revision)],
            _ => return Err(ProblemKind::Malformed.because("If-Match takes only one tag")),
        };
        let differs = |tag: Option<i64>| match tag {
            None => compare(Relation::Equal, 0),
            Some(revision) => compare(Relation::NotEqual, revision),
        };
        let if_none_match = tags(head, &IF_NONE_MATCH)?.into_iter().map(differs).collect();
        Ok(Self { if_match, if_none_match })
    }
}

/// The revisions that a header names, with `None` for `*`.
fn tags(head: &Parts, name: &HeaderName) -> Result<Vec<Option<i64>>, Problem> {
    let parse = |text: &[u8]| match str::from_utf8(text).ok()?.trim() {
        "*" => Some(None),
        // A shell removes the quotes, and a proxy that compresses adds `W/`.
        tag => tag
            .trim_start_matches("W/")
            .trim_matches('"')
            .parse()
            .ok()
            .filter(|it| *it > 0)
            .map(Some),
    };
    let items =
        head.headers.get_all(name).iter().flat_map(|it| it.as_bytes().split(|it| *it == b','));
    let all: Option<Vec<_>> = items.take(TAGS_MAX + 1).map(parse).collect();
    all.filter(|it| it.len() <= TAGS_MAX).ok_or_else(|| {
        ProblemKind::Malformed
            .because(format!("the header {name} must be * or the ETag of an earlier response"))
    })
}

fn tag(revision: Revision) -> String {
    format!("\"{}\"", revision.0)
}

fn tag_header(revision: Revision) -> Box<(HeaderName, HeaderValue)> {
    Box::new((ETAG, HeaderValue::try_from(tag(revision)).expect("digits in quotes")))
}

/// The response to a request whose condition does not hold. It has the present tag, if the key exists.
fn changed(present: Option<&Entry>) -> OwnResponse {
    let why = match present {
        Some(entry) => {
            format!("the key has the ETag {}, so nothing was changed", tag(entry.mod_revision))
        }
        None => "the key does not exist, so nothing was changed".to_owned(),
    };
    let header = present.map(|entry| tag_header(entry.mod_revision));
    OwnResponse { header, ..ProblemKind::Changed.because(why).into() }
}

fn value_in(body: &[u8]) -> Result<Vec<u8>, Problem> {
    match serde_json::from_str(&json_in(body)?) {
        Ok(EntryValue { value: Some(text), value_base64: None }) => Ok(text.into_bytes()),
        Ok(EntryValue { value: None, value_base64: Some(text) }) => BASE64
            .decode(text.as_bytes())
            .map_err(|_| ProblemKind::Malformed.because("value_base64 is not base64")),
        // Serde's error would repeat the value, which may be secret.
        Ok(_) | Err(_) => Err(ProblemKind::Malformed.because(
            r#"the body must be {"value": "TEXT"}, with a string also for a number or for JSON; all else goes into the URL or a header"#,
        )),
    }
}

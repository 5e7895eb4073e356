//! The state that the routes of the page share, and the form of their replies.

use axum::Json;
use axum::response::{IntoResponse, Response};
use conclave_client_lib::Client;
use conclave_protocol::types::ClientId;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;
use std::fmt::Display;
use std::sync::Arc;

use super::calls::Calls;
use super::demonstration::Demonstration;
use super::feed::Feed;
use super::signers::ShownSigners;
use crate::cli::output::{Failure, without_option};

/// The state of every route.
#[derive(Clone)]
pub(super) struct Site {
    pub client: Arc<Client>,
    pub calls: Arc<Mutex<Calls>>,
    pub feed: Arc<Feed>,
    pub signers: Arc<ShownSigners>,
    /// `None` without `--owner`.
    pub owner: Option<Arc<Owner>>,
    /// `None` outside of `conclave demo --view`.
    pub demonstration: Option<Demonstration>,
}

/// The reply of a route that `api.js` calls.
pub(super) type Reply = Result<Json<Value>, Problem>;

/// One sentence that says why a route has no result. Any error converts into it.
///
/// It is sent as `{"error": …}` with the status 200. A browser logs every other status as an error of the page, and an
/// unknown key or a stopped cluster is none.
#[derive(Serialize)]
pub(super) struct Problem {
    error: String,
    /// Whether a write or a vote may have taken effect all the same.
    is_unknown: bool,
}

impl Problem {
    /// Why a request that changes the ledger has no result.
    pub(super) fn of_write(failure: impl Into<Failure>) -> Self {
        let Failure { message, is_unknown, .. } = failure.into();
        Self { is_unknown, ..message.into() }
    }
}

impl<E: Display> From<E> for Problem {
    fn from(error: E) -> Self {
        Self { error: without_option(&error.to_string()).to_owned(), is_unknown: false }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        Json(self).into_response()
    }
}

/// The key with which the console votes.
pub(super) struct Owner {
    pub key: ClientId,
    pub client: Client,
}

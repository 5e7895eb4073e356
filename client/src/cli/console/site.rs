//! The state that the routes of the page share, and the form of their replies.

use axum::Json;
use axum::response::{IntoResponse, Response};
use conclave_client_lib::Client;
use conclave_protocol::types::ClientId;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::fmt::Display;
use std::sync::Arc;

use super::calls::Calls;
use super::demonstration::Demonstration;
use super::feed::Feed;
use super::signers::ShownSigners;
use crate::cli::output::without_option;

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
pub(super) struct Problem(String);

impl<E: Display> From<E> for Problem {
    fn from(error: E) -> Self {
        Self(without_option(&error.to_string()).to_owned())
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        Json(json!({ "error": self.0 })).into_response()
    }
}

/// The key with which the console votes.
pub(super) struct Owner {
    pub key: ClientId,
    pub client: Client,
}

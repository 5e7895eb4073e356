//! The caller's choices about the inputs of applications.

use conclave_protocol::sealing::Withheld;
use conclave_protocol::sealing::inputs::has_opened;
use std::sync::Arc;

use super::wrap::Wrap;
use crate::error::ClientError;

/// How a client treats the inputs of applications.
#[derive(Clone, Debug)]
pub(crate) struct InputPolicy {
    pub(crate) wrap: Option<Arc<Wrap>>,
    /// Whether the caller has said that its inputs hold no secret.
    pub(crate) is_public: bool,
    pub(crate) demand: Demand,
    /// Tells the user of this program how to wrap a field.
    pub(crate) remedy: fn(&str) -> String,
}

/// The inputs that need an envelope if the client has named readers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Demand {
    /// Every call, so that the same client can also query.
    Calls,
    /// Queries too, since the user has named the readers for this one input.
    All,
    /// Every call, unless the application has secret fields, and its samples show that this call has none of them.
    UndeclaredCalls,
}

impl Default for InputPolicy {
    fn default() -> Self {
        let remedy = |field: &str| format!("wrap {field:?} with `Client::with_wrap`");
        Self { wrap: None, is_public: false, demand: Demand::Calls, remedy }
    }
}

/// Refuses an input that contains the plaintext of a sealed value, before any replica sees it.
///
/// # Errors
/// If the input has a field `$opened`.
pub fn check_unopened(json: &str) -> Result<(), ClientError> {
    if has_opened(json) { Err(Withheld::Opened.into()) } else { Ok(()) }
}

//! A call or a query of an application, as the page sends it.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A call or a query, as the form has it.
#[derive(Clone, Deserialize)]
pub(super) struct Invocation {
    pub name: String,
    /// JSON as it was typed. It stays text both ways, because a browser rounds numbers of more than 53 bits.
    pub input: String,
    pub wrap: Option<Wrapping>,
}

/// The secret fields that the form has marked, and the user's choices for them.
#[derive(Clone, PartialEq, Deserialize)]
pub(super) struct Wrapping {
    pub fields: Vec<String>,
    pub about: String,
    pub seal: Audience,
}

/// A seal with which this client's organization can wrap.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Audience {
    pub prefix: String,
    /// The other organizations that can read its envelopes.
    pub readers: BTreeSet<String>,
}

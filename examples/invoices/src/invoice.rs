//! The rows.

use conclave_application::{Envelope, Refused};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An invoice as its supplier registers it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Draft {
    /// The supplier's own number for it. Its id is the supplier, `/` and this.
    pub number: u64,
    /// The organization that has to pay.
    pub buyer: String,
    /// In cents.
    pub amount: u64,
    /// When it has to be paid, milliseconds since 1970.
    pub due_ms: u64,
    /// The SHA-256 of its document, which stays with the two parties.
    pub document: String,
}

/// An invoice, and how far its financing has come.
#[derive(Debug, Serialize, Deserialize)]
pub struct Invoice {
    /// The organization that has registered it.
    pub supplier: String,
    /// As in [`Draft`].
    pub buyer: String,
    /// As in [`Draft`].
    pub amount: u64,
    /// As in [`Draft`].
    pub due_ms: u64,
    /// As in [`Draft`].
    pub document: String,
    /// Its status.
    pub status: Status,
    /// The sealed rate of each bank that has bid, until one of them finances it. A confirmed rate stays here.
    pub bids: BTreeMap<String, Envelope>,
    /// The bid that the supplier has taken.
    pub financing: Option<Financing>,
}

/// The stages of an invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// It waits for its buyer.
    Registered,
    /// Banks may bid.
    Accepted,
    /// A bank has bought it.
    Financed,
}

/// A bid that was taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Financing {
    /// The bank.
    pub bank: String,
    /// Its discount, in hundredths of a percent; `None` if the supplier has confirmed it, and it is still sealed.
    pub rate: Option<u32>,
}

impl Invoice {
    /// Refuses unless it has this status, and is not due yet.
    pub(crate) fn require(&self, status: Status, now_ms: u64) -> Result<(), Refused> {
        if self.status != status {
            return Err(format!("the invoice is {}", self.status.name()).into());
        }
        if now_ms >= self.due_ms { Err("the invoice is due".into()) } else { Ok(()) }
    }
}

impl Status {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Registered => "registered",
            Self::Accepted => "accepted",
            Self::Financed => "financed",
        }
    }
}

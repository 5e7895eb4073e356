//! The sentence that a reader sees first. It has no word that a caller chose.

use conclave_protocol::receipt::description::Effect;
use std::fmt;

/// What a genuine file proves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A request ran.
    Executed,
    /// An application answered a query.
    Queried,
    /// Only its result tells what a request did.
    Recorded,
    /// A transaction ran its second branch.
    Otherwise,
    /// A request was refused.
    Refused,
    /// A request's result only points to an earlier one.
    Repeated,
    /// A key had a value.
    Value,
    /// A key did not exist.
    Absent,
    /// A client held a lock. Only a fence can tell.
    Held,
}

impl Verdict {
    /// The fact in two parts, of which the second is the one that matters.
    #[must_use]
    pub fn words(self) -> [&'static str; 2] {
        match self {
            Self::Executed => ["the request was ", "carried out"],
            Self::Queried => ["the query was ", "answered"],
            Self::Recorded => ["the request had ", "the result shown"],
            Self::Otherwise => ["a condition of the request ", "did not hold"],
            Self::Refused => ["the request was ", "refused"],
            Self::Repeated => ["the request only ", "repeated an earlier one"],
            Self::Value => ["the key had ", "the value shown"],
            Self::Absent => ["the key ", "did not exist"],
            Self::Held => ["the lock was ", "held"],
        }
    }

    /// Whether a request did not have the effect that its text suggests.
    #[must_use]
    pub fn is_in_vain(self) -> bool {
        matches!(self, Self::Otherwise | Self::Refused | Self::Repeated)
    }
}

impl From<&Effect> for Verdict {
    fn from(effect: &Effect) -> Self {
        match effect {
            Effect::Executed => Self::Executed,
            Effect::Queried => Self::Queried,
            Effect::Otherwise => Self::Otherwise,
            Effect::Refused(_) => Self::Refused,
            Effect::Repeated(_) => Self::Repeated,
            Effect::Recorded => Self::Recorded,
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "It is proven that {}.", self.words().concat())
    }
}

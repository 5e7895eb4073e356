//! Says whose key has signed something. Only the genesis can tell, because a quorum can list any key under any name.

use conclave_protocol::membership::{Genesis, Member};
use serde_json::{Value, json};
use std::fmt;

/// A replica that has signed something. It is displayed as `replica 3 of Harbor` only if the genesis lists its key.
#[derive(Clone, Copy, Debug)]
pub struct Attribution<'a> {
    member: &'a Member,
    /// The entry that has its key in the genesis.
    founder: Option<&'a Member>,
}

impl<'a> Attribution<'a> {
    /// Looks up the key of a replica, as the voters have listed it.
    #[must_use]
    pub fn of(member: &'a Member, genesis: &'a Genesis) -> Self {
        Self { member, founder: genesis.membership.by_key(&member.key) }
    }

    /// Whether the genesis lists the key.
    #[must_use]
    pub fn is_in_genesis(&self) -> bool {
        self.founder.is_some()
    }

    /// The organization by the genesis, or else by the voters' word.
    #[must_use]
    pub fn organization(&self) -> &'a str {
        &self.founder.unwrap_or(self.member).organization
    }

    /// The organization, or else the key and the name under which the voters listed it.
    #[must_use]
    pub fn name(&self) -> String {
        let (key, organization) = (self.member.key, self.organization());
        if self.is_in_genesis() {
            organization.to_owned()
        } else {
            format!("key {key}, which the voters listed under the name {organization}")
        }
    }

    /// The fields `replica`, `organization`, `key` and `in_genesis`.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "replica": self.member.id.0,
            "organization": self.organization(),
            "key": self.member.key.to_string(),
            "in_genesis": self.is_in_genesis(),
        })
    }
}

impl fmt::Display for Attribution<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let link = if self.is_in_genesis() { "of" } else { "with" };
        write!(f, "replica {} {link} {}", self.member.id, self.name())
    }
}

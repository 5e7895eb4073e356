//! The prefixes under which modules keep their events, and all prefixes that are closed to writers.

use crate::applications::Deployments;
use conclave_crypto::mistake;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The prefix of each application's events, by the application's name. It is closed to writers by the first module that imports
/// a function for events, or by a second reservation, and never opens again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventPrefixes(pub BTreeMap<String, String>);

/// The prefixes of applications and of their events.
#[derive(Clone, Copy)]
pub struct ClosedPrefixes<'a>(pub &'a Deployments, pub &'a EventPrefixes);

impl EventPrefixes {
    /// The prefix for the events of an application with this prefix. It lies beside that, so that no range or watch of the
    /// application's rows meets them.
    #[must_use]
    pub fn beside(prefix: &str) -> String {
        format!("{}.events/", prefix.strip_suffix('/').unwrap_or(prefix))
    }

    /// The application to whose events this key belongs.
    #[must_use]
    pub fn owner_of(&self, key: &[u8]) -> Option<&str> {
        let owns = |(_, prefix): &(&String, &String)| key.starts_with(prefix.as_bytes());
        self.0.iter().find(owns).map(|(name, _)| name.as_str())
    }
}

impl<'a> ClosedPrefixes<'a> {
    /// All of them.
    pub fn all(self) -> impl Iterator<Item = &'a str> {
        let events = self.1.0.values().filter(|_| !mistake!("event-prefix-stays-open"));
        self.0.0.values().map(|it| &it.prefix).chain(events).map(String::as_str)
    }

    /// Whether this key lies under one.
    pub fn guards(self, key: &[u8]) -> bool {
        self.all().any(|prefix| key.starts_with(prefix.as_bytes()))
    }

    /// Whether a key with this prefix could lie under one.
    pub fn overlaps(self, prefix: &[u8]) -> bool {
        self.all().map(str::as_bytes).any(|own| prefix.starts_with(own) || own.starts_with(prefix))
    }
}

//! Callers get what they ask for: no write is executed more often than it was called, in whichever sessions and under whichever
//! numbers a client sends it. A call that is said to have failed is never executed, and a result is that of the caller's own operations.

use super::{Check, Fact, Roles};
use crate::structure::decode;
use crate::trace::Trace;
use conclave_protocol::message::SignedRequest;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::types::Sequence;
use std::collections::{BTreeMap, BTreeSet};

/// The name of the property.
pub(crate) const NAME: &str = "callers get what they ask for";

/// The operations that a caller wants executed under a client's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Intent {
    client: u16,
    operations: u128,
}

impl Intent {
    pub(crate) fn of(client: u16, operations: &[u8]) -> Self {
        let mut hash = Trace::default();
        hash.bytes(operations);
        Self { client, operations: hash.hash() }
    }

    fn behind(request: &SignedRequest, roles: &Roles) -> Option<Self> {
        Some(Self::of(*roles.clients.get(&request.key().client)?, request.operations()?))
    }
}

#[derive(Default)]
pub(super) struct Callers {
    /// How many more times each write may be executed.
    open: BTreeMap<Intent, u64>,
    /// The operations that a client may repeat by itself, such as reads and renewals.
    harmless: BTreeSet<Intent>,
    /// Blocks up to here were judged.
    judged: Sequence,
}

impl Check for Callers {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match *fact {
            Fact::Called { intent, writes: true } => *self.open.entry(intent).or_default() += 1,
            Fact::Called { intent, writes: false } => _ = self.harmless.insert(intent),
            Fact::NotSent { intent } => {
                self.close(intent, "is said to have failed, but was executed")?
            }
            Fact::Returned { intent, request }
                if Intent::behind(request, roles) != Some(intent) =>
            {
                return Err(format!(
                    "a caller of c{} gets the result of other operations",
                    intent.client
                ));
            }
            Fact::Executed { replica, executed }
                if roles.is_sound(replica) && executed.header.height > self.judged =>
            {
                self.judged = executed.header.height;
                for (request, result) in executed.batch.requests.iter().zip(&executed.results) {
                    if let (Some(intent), Some(Outcome::Executed(_))) =
                        (Intent::behind(request, roles), decode(&result.outcome))
                    {
                        self.close(intent, "is executed once too often")?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Callers {
    /// Counts one call as over.
    fn close(&mut self, intent: Intent, otherwise: &str) -> Result<(), String> {
        if let Some(open) = self.open.get_mut(&intent).filter(|_| !self.harmless.contains(&intent))
        {
            *open = open
                .checked_sub(1)
                .ok_or_else(|| format!("a write of c{} {otherwise}", intent.client))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{block, executed, roles};
    use super::*;

    #[test]
    fn one_call_allows_one_execution_or_one_failure() {
        let (roles, first, second) = (roles(4, &[]), block(1, &[(0, 1)]), block(2, &[(0, 1)]));
        let request = &first.batch.requests[0];
        let intent = Intent::behind(request, &roles).unwrap();
        let holds = |facts: &[Fact<'_>]| {
            let mut check = Callers::default();
            facts.iter().all(|fact| check.see(fact, &roles).is_ok())
        };
        let (called, failed) = (Fact::Called { intent, writes: true }, Fact::NotSent { intent });
        let (once, again) = (executed(0, &first), executed(0, &second));
        assert!(holds(&[called, once, Fact::Returned { intent, request }, called, again]));
        assert!(!holds(&[called, once, again]));
        assert!(!holds(&[called, once, failed]));
        assert!(!holds(&[called, failed, once]));
        assert!(!holds(&[Fact::Returned { intent: Intent::of(0, b"other"), request }]));
    }
}

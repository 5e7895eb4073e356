//! Validity: no request is executed in the name of a correct client that did not sign it (OSDI'99 §3: faulty clients
//! cannot act for others).

use super::{Check, Fact, Roles};
use conclave_crypto::digest::Digest;
use conclave_protocol::types::Sequence;
use std::collections::BTreeSet;

/// The digests of all requests that correct clients sent.
#[derive(Default)]
pub(super) struct Validity {
    asked: BTreeSet<Digest>,
    /// Blocks up to here were judged.
    judged: Sequence,
}

impl Check for Validity {
    fn name(&self) -> &'static str {
        "validity"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match fact {
            Fact::Asked { request, .. } => {
                self.asked.insert(request.digest());
            }
            Fact::Executed { replica, executed } if roles.is_sound(*replica) => {
                let height = executed.header.height;
                if height <= self.judged {
                    return Ok(());
                }
                self.judged = height;
                for request in &executed.batch.requests {
                    if let Some(client) = roles.clients.get(&request.key().client)
                        && !self.asked.contains(&request.digest())
                    {
                        return Err(format!(
                            "block {height} holds a request that c{client} never signed"
                        ));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{block, executed, request, roles};
    use super::*;

    #[test]
    fn a_request_that_nobody_signed_is_refused() {
        let roles = roles(4, &[]);
        let mut check = Validity::default();
        let asked = request(0, 1);
        check.see(&Fact::Asked { client: 0, request: &asked }, &roles).unwrap();
        assert!(check.see(&executed(1, &block(1, &[(0, 1)])), &roles).is_ok());
        assert!(check.see(&executed(1, &block(2, &[(0, 2)])), &roles).is_err());
    }

    #[test]
    fn a_request_of_a_hostile_client_is_accepted_without_a_record_of_its_sending() {
        let roles = roles(4, &[]);
        let mut check = Validity::default();
        assert!(check.see(&executed(1, &block(1, &[(9, 1)])), &roles).is_ok());
    }
}

//! The model of the clients that may call only some applications.

use conclave_consensus::common::message::SignedRequest;
use conclave_consensus::common::outcome::{Outcome, Refusal};
use conclave_consensus::common::types::ClientId;
use conclave_consensus::execution::applications::{Kind, Request};
use conclave_consensus::execution::governance::{Operation, Reply, extended};
use std::collections::BTreeMap;

/// The applications of each limited client. No run adds such a key twice.
#[derive(Default)]
pub(super) struct Limits(BTreeMap<ClientId, Vec<String>>);

impl Limits {
    pub(super) fn judge(
        &mut self,
        request: &SignedRequest,
        outcome: &Outcome,
    ) -> Result<(), String> {
        let (operations, own) =
            (request.operations().unwrap_or_default(), self.0.get(&request.key().client).cloned());
        if let Some((call, own)) =
            Request::decode(operations).filter(|it| it.kind == Kind::Call).zip(own.as_ref())
        {
            return match (own.iter().any(|it| it == call.application), outcome) {
                (false, Outcome::Executed(_)) | (true, Outcome::Refused(Refusal::Role { .. })) => {
                    Err(format!(
                        "a client that is limited to {own:?} sends {call:?}, and gets {outcome:?}"
                    ))
                }
                _ => Ok(()),
            };
        }
        if !matches!(outcome, Outcome::Executed(it) if Reply::decode(it) == Some(Reply::Done)) {
            return Ok(());
        }
        if let Some(Operation::AddClient { join, .. }) = Operation::decode(operations) {
            self.0.extend(own.map(|own| (join.value.key, own)));
        } else if let Some(extended::Operation::AddLimitedClient(client)) =
            extended::Operation::decode(operations)
        {
            if own.is_some_and(|own| client.applications.iter().any(|it| !own.contains(it))) {
                return Err("an admin grants an application that it may not call".to_owned());
            }
            self.0.insert(client.join.value.key, client.applications);
        }
        Ok(())
    }
}

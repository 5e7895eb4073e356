//! The facts that receipts prove.

use super::VerifiedReceipt;
use crate::applications::DeployRun;
use crate::governance::Operation;
use crate::kv::KeyValue;
use crate::membership::{ClientEntry, Genesis, Member, Role};
use crate::outcome::{Outcome, Refusal};
use crate::proven_header::ProvenHeader;
use crate::request::RequestBody;
use crate::rules::Rules;

/// The facts that a receipt of any version proves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Facts {
    /// The cluster gave this answer to this request.
    Request(RequestFacts),
    /// A key had this value.
    Value(ValueFacts),
}

/// The facts that the receipt of a request proves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestFacts {
    /// The request, its answer and its block.
    pub receipt: VerifiedReceipt,
    /// The client's organization, if the genesis or a row proves it.
    pub organization: Option<String>,
    /// The deployment of the application that was called, if a row proves it.
    pub application: Option<DeployRun>,
}

/// The facts that the proof of a value shows. The key may have changed since.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ValueFacts {
    /// The key.
    pub key: Vec<u8>,
    /// Its entry; `None` if it was absent.
    pub entry: Option<KeyValue>,
    /// The block after which that was so.
    pub block: ProvenHeader,
    /// The quorum that signed the checkpoint.
    pub attested_by: Vec<Member>,
}

impl RequestFacts {
    /// The facts that follow from the genesis alone.
    pub(super) fn new(receipt: VerifiedReceipt, genesis: &Genesis) -> Self {
        let entry = genesis.clients.iter().find(|entry| entry.key == receipt.request.client);
        let entry = entry.filter(|it| fits_client(&receipt.request.body, &receipt.outcome, it));
        Self { organization: entry.map(|it| it.organization.clone()), receipt, application: None }
    }
}

/// Whether the key can have sent this request as this client. Once it is revoked, it may become an owner of another
/// organization.
#[must_use]
pub fn fits_client(body: &RequestBody, outcome: &Outcome, entry: &ClientEntry) -> bool {
    let RequestBody::Submit { operations, .. } = body else { return true };
    let is_admin = entry.role == Role::Admin;
    match Operation::decode(operations) {
        Some(Operation::AddClient { join, .. }) => {
            is_admin && join.value.organization == entry.organization
        }
        Some(Operation::RemoveClient { .. }) => is_admin,
        Some(_) => false,
        None if Rules::NEWEST.governs(operations) => false,
        None => !matches!(outcome, Outcome::Refused(Refusal::Role { .. })),
    }
}

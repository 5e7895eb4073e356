//! The facts that receipts prove.

use super::VerifiedReceipt;
use crate::common::membership::{Genesis, Member};
use crate::common::message::RequestBody;
use crate::common::proven_header::ProvenHeader;
use crate::execution::governance::{DeployRun, Operation};
use crate::execution::kv::KeyValue;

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
        // A revoked client's key may have become an owner of another organization.
        let entry = entry.filter(|_| !is_for_owners(&receipt.request.body));
        Self { organization: entry.map(|it| it.organization.clone()), receipt, application: None }
    }
}

fn is_for_owners(body: &RequestBody) -> bool {
    let RequestBody::Submit { operations, .. } = body else { return false };
    Operation::decode(operations).is_some_and(|it| {
        !it.is_read() && !matches!(it, Operation::AddClient { .. } | Operation::RemoveClient { .. })
    })
}

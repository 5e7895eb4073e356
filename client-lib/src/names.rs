//! Reads the names that organizations have given their clients.

use conclave_protocol::governance::{CLIENTS_PER_PAGE, Operation, Reply};
use conclave_protocol::types::ClientId;
use conclave_protocol::version::ClusterVersion;
use std::collections::{BTreeMap, BTreeSet};

use crate::client::Client;
use crate::error::ClientError;
use crate::governance::GovernError;

#[doc(hidden)]
impl Client {
    /// The present names of those of these clients that have one. Call it after another request, from which this client
    /// has learned the cluster's version: there are no names before version 3.
    pub async fn names(
        &self,
        clients: BTreeSet<ClientId>,
    ) -> Result<BTreeMap<ClientId, String>, GovernError> {
        let mut all = BTreeMap::new();
        if self.cluster_version() < ClusterVersion::THIRD {
            return Ok(all);
        }
        for page in Vec::from_iter(clients).chunks(CLIENTS_PER_PAGE) {
            let Reply::Names(names) =
                self.inquire(&Operation::ListNames(page.to_vec())).await?.reply
            else {
                return Err(ClientError::wrong_result().into());
            };
            all.extend(names);
        }
        Ok(all)
    }
}

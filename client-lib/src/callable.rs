//! Clients that may call only some applications. They need cluster version 5.

use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::CLIENTS_PER_PAGE;
use conclave_protocol::governance::extended::{Denial, Operation, Reply};
use conclave_protocol::types::ClientId;
use conclave_protocol::version::ClusterVersion;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use crate::client::Client;
use crate::error::ClientError;

#[doc(hidden)]
impl Client {
    /// Reads the applications of those of these clients that are limited.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn callable_by(
        &self,
        clients: &[ClientId],
        consistency: Consistency,
    ) -> Result<BTreeMap<ClientId, BTreeSet<String>>, ClientError> {
        let mut all = BTreeMap::new();
        self.catch_up().await;
        // An earlier version would order the read, only to deny it.
        if self.cluster_version() < ClusterVersion::FIFTH {
            return Ok(all);
        }
        for page in clients.chunks(CLIENTS_PER_PAGE) {
            match self
                .read_extended(&Operation::ListCallable(page.to_vec()), consistency, Instant::now())
                .await?
            {
                Some(Reply::Callable(listed)) => all.extend(listed),
                Some(Reply::Denied(denial @ Denial::BlockFull)) => {
                    return Err(ClientError::Answer(denial.to_string()));
                }
                Some(_) | None => {
                    return Err(ClientError::unreadable("it does not fit the request"));
                }
            }
        }
        Ok(all)
    }
}

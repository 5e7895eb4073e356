//! Clients that may call only some applications. They need cluster version 5.

use conclave_consensus::clients::frames::read_wire::Consistency;
use conclave_consensus::common::types::ClientId;
use conclave_consensus::common::version::ClusterVersion;
use conclave_consensus::execution::governance::CLIENTS_PER_PAGE;
use conclave_consensus::execution::governance::extended::{
    Denial, LimitedClient, Operation, Reply,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use crate::client::Client;
use crate::error::ClientError;
use crate::governance::{GovernError, Governed, needs_version};

impl Client {
    /// Registers a client that may call only its applications. An admin that is limited itself grants only its own.
    ///
    /// # Errors
    /// As [`Self::govern`], and before cluster version 5.
    pub async fn add_limited_client(&self, client: LimitedClient) -> Result<Governed, GovernError> {
        let operations = Operation::AddLimitedClient(Box::new(client)).encode();
        match self.order_governance(operations, true, Instant::now()).await {
            Err(GovernError::NotSwitched) => {
                Err(needs_version("a limited client", ClusterVersion::FIFTH).into())
            }
            result => result,
        }
    }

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

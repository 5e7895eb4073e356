//! Keeps the addition or revocation of a client from leaving rights that nobody has asked for. Execution cannot know what was meant.

use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::{ClientRow, Operation, Overview, Reply};
use conclave_protocol::membership::Role;
use conclave_protocol::types::ClientId;

use crate::client::Client;
use crate::error::ClientError;
use crate::governance::GovernError;

/// Whether such a client may write only a part of its organization's keys. Its calls would still act for the whole organization.
#[must_use]
pub fn is_confined(overview: &Overview, organization: &str, role: Role, prefix: &[u8]) -> bool {
    let organization = overview.governance.organizations.get(organization);
    role != Role::Reader
        && organization.is_some_and(|it| {
            it.covers(prefix) && it.prefixes.iter().any(|own| !own.starts_with(prefix))
        })
}

#[doc(hidden)]
impl Client {
    /// Reads all clients, in the order of their keys. Many clients take several reads, which may see different heights.
    pub async fn clients_as(
        &self,
        consistency: Consistency,
    ) -> Result<Vec<ClientRow>, GovernError> {
        let mut all: Vec<ClientRow> = Vec::new();
        loop {
            let after = all.last().map(|row| row.entry.key);
            let page = self.inquire_as(consistency, &Operation::ListClients { after }).await?;
            let Reply::Clients { clients, more } = page.reply else { return Err(unexpected()) };
            let goes_on = more && clients.last().map(|row| row.entry.key) > after;
            all.extend(clients);
            if !goes_on {
                return Ok(all);
            }
        }
    }

    /// Refuses an operation that needs a choice about a client's rights. Returns another one if that is to be sent instead.
    pub(crate) async fn check_rights(
        &self,
        operation: &Operation,
    ) -> Result<Option<Operation>, GovernError> {
        if let Operation::AddClient { join, role, prefix } = operation {
            self.refuse_confined(&join.value.organization, *role, prefix).await?;
        }
        if let Operation::RemoveClient { key, with_added: false } = *operation {
            return self.check_revocation(key).await;
        }
        Ok(None)
    }

    async fn refuse_confined(
        &self,
        name: &str,
        role: Role,
        prefix: &[u8],
    ) -> Result<(), GovernError> {
        let shown = self.inquire_as(Consistency::Linearizable, &Operation::Show).await?;
        let Reply::Overview(overview) = shown.reply else { return Err(unexpected()) };
        if !is_confined(&overview, name, role, prefix) {
            return Ok(());
        }
        let why = "this client's prefix is narrower than its organization's, but it could call every application; name its \
                   applications with `Client::add_limited_client`, or allow all with `Client::govern_unchecked`";
        Err(ClientError::Invalid(why.to_owned()).into())
    }

    async fn check_revocation(&self, key: ClientId) -> Result<Option<Operation>, GovernError> {
        let rows = self.clients_as(Consistency::Linearizable).await?;
        if !rows.iter().any(|row| row.entry.key == key && row.entry.role == Role::Admin) {
            return Ok(None);
        }
        match rows.iter().filter(|row| row.added_by == Some(key)).count() {
            // A thief of the key may add a client until the revocation is executed.
            0 => Ok(Some(Operation::RemoveClient { key, with_added: true })),
            count => Err(ClientError::Invalid(format!(
                "this admin has added {count} of the clients that `conclave clients list` shows, so nothing was revoked; revoke \
                 them too with --with-added, or keep them with --keep-added (in Rust, `with_added` or `Client::govern_unchecked`)"
            ))
            .into()),
        }
    }
}

fn unexpected() -> GovernError {
    ClientError::wrong_result().into()
}

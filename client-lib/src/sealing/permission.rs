//! Keeps back the plain values of a write that the cluster would refuse, because a refused request stays in its block.
//!
//! The home remembers the client's role and prefix, so a permitted write needs no read. The client refuses only after a
//! linearizable read, since it may have been added again with another prefix.

use conclave_protocol::authorize;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::membership::ClientEntry;
use conclave_protocol::outcome::Refusal;
use conclave_protocol::sealing::Readers;
use std::sync::Arc;
use std::time::Instant;

use crate::client::Client;
use crate::error::ClientError;

#[doc(hidden)]
impl Client {
    /// Fails as the cluster would if this client may not put one of these keys.
    pub(super) async fn check_permission(
        &self,
        keys: &[&[u8]],
        called: Instant,
    ) -> Result<(), ClientError> {
        let permits = |entry: &ClientEntry| {
            keys.iter()
                .try_for_each(|key| authorize::writing(entry).and(authorize::key(entry, key)))
        };
        let known = self.known_entry();
        if keys.is_empty() || known.as_ref().is_some_and(|it| permits(it).is_ok()) {
            return Ok(());
        }
        if let Some(entry) = self.read_entry(called).await?.or(known) {
            return permits(&entry).map_err(ClientError::Refused);
        }
        match Box::pin(self.overview()).await {
            Ok(overview) if overview.governance.owners().contains(&self.key()) => {
                Err(ClientError::Refused(Refusal::Role { role: "owner".to_owned() }))
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Reads the client's entry again if the cluster has refused what the remembered one permits.
    pub(crate) async fn on_refused(&self, refusal: &Refusal, called: Instant) {
        if matches!(refusal, Refusal::Prefix | Refusal::Role { .. }) && self.seal_state().has_key()
        {
            // The caller has to learn of the refusal, whatever becomes of this read.
            let _ = self.read_entry(called).await;
        }
    }

    /// The readers that this client has named, with its own organization.
    pub(super) async fn readers(&self, called: Instant) -> Result<Option<Readers>, ClientError> {
        let Some(named) = self.sealed_for() else { return Ok(None) };
        Ok(Some(named.iter().cloned().chain(self.organization(called).await?).collect()))
    }

    /// The client's organization, which never changes; `None` for an owner.
    pub async fn organization(&self, called: Instant) -> Result<Option<String>, ClientError> {
        let entry = match self.known_entry() {
            None => self.read_entry(called).await?,
            known => known,
        };
        Ok(entry.map(|it| it.organization.clone()))
    }

    fn known_entry(&self) -> Option<Arc<ClientEntry>> {
        self.seal_state().entry.read().clone()
    }

    async fn read_entry(&self, called: Instant) -> Result<Option<Arc<ClientEntry>>, ClientError> {
        let client = self.clone().with_timeout(self.timeout().saturating_sub(called.elapsed()));
        let entry = Box::pin(client.entry_as(Consistency::Linearizable, self.key())).await?;
        Ok(entry.map(Arc::new).inspect(|it| self.seal_state().set_entry(it)))
    }
}

//! A client's home in a form from which several connections can start.

use conclave_config::home::client_config::{ClientConfig, ClientHome};
use conclave_crypto::{Digest, SecretKey};
use conclave_protocol::membership::{ClientEntry, Genesis};
use std::sync::Arc;

/// A [`ClientHome`] whose key is shared, since a secret key is never copied.
#[derive(Clone, Debug)]
pub(crate) struct SharedHome {
    pub(crate) config: ClientConfig,
    pub(crate) genesis: Genesis,
    pub(crate) cluster: Digest,
    pub(crate) key: Arc<SecretKey>,
    pub(crate) entry: Option<ClientEntry>,
}

impl From<ClientHome> for SharedHome {
    fn from(ClientHome { config, genesis, cluster, key, entry }: ClientHome) -> Self {
        Self { config, genesis, cluster, key: Arc::new(key), entry }
    }
}

//! Finds out whether a long-running client can do its work, apart from reaching the cluster.

use conclave_config::home::encryption_keys::EncryptionKeys;
use std::time::Instant;

use crate::call_failure::CallFailure;
use crate::client::Client;

impl Client {
    /// Why this client cannot write, if so. After a request has failed, the client orders one of its own that changes nothing, and
    /// only that one's failure counts. So no caller's request can make it look broken.
    #[doc(hidden)]
    pub async fn fault_of_writes(&self) -> Option<String> {
        if !self.has_failed() {
            return None;
        }
        let Err(CallFailure::Client(error)) = self.order_barrier(Instant::now()).await else {
            return None;
        };
        error.is_own().then(|| error.to_string())
    }

    /// Why one of the home's encryption keys cannot be used, if so. Reads would return the envelopes of its values.
    #[doc(hidden)]
    pub async fn fault_of_keys(&self) -> Option<String> {
        self.with_keys(EncryptionKeys::fault).await.ok()?
    }
}

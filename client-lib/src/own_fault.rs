//! Finds out whether a long-running client can do its work, apart from reaching the cluster.

use conclave_config::home::encryption_keys::EncryptionKeys;
use std::time::Instant;

use crate::call_failure::CallFailure;
use crate::client::Client;

#[doc(hidden)]
impl Client {
    /// Why this client cannot write, if so. After a request has failed, the client orders one of its own that changes nothing, and
    /// only that one's failure counts. So no caller's request can make it look broken.
    pub async fn fault_of_writes(&self) -> Option<String> {
        if !self.has_failed() {
            return None;
        }
        let Err(CallFailure::Client(error)) = self.order_barrier(Instant::now()).await else {
            return None;
        };
        error.is_own().then(|| error.to_string())
    }

    /// Why the home lacks an encryption key that it is meant to use, if so. Reads would return envelopes in place of values.
    pub async fn fault_of_keys(&self) -> Option<String> {
        let unreadable = self.with_keys(EncryptionKeys::fault).await.ok()?;
        let is_missing = self.sealed_for().is_some() && !self.seal_state().has_key();
        let why = "--sealed-for needs an encryption key, and this home has none; its owner has to run `conclave sealed key \
                   --out HOME`";
        unreadable.or_else(|| is_missing.then(|| why.to_owned()))
    }
}

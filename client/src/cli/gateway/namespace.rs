//! Checks `--namespace` against the seals and the gateway's prefix. The gateway also starts while the cluster is down, so a write
//! may come before the check, and then waits for it.

use conclave_client_lib::sealing::Seals;
use conclave_client_lib::{Client, ClientError};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::refusals::{prefix_of, shown};
use crate::cli::output::{Failure, warn};

/// The pause before a cluster that has not replied is asked again.
const PAUSE: Duration = Duration::from_secs(1);

/// The prefix of all keys of etcd's API.
pub(super) struct Namespace {
    prefix: Vec<u8>,
    /// Whether it is known to miss no seal, or need not be checked.
    is_cleared: AtomicBool,
}

impl Namespace {
    pub(super) fn new(prefix: Vec<u8>, may_miss_seals: bool) -> Self {
        Self { is_cleared: AtomicBool::new(may_miss_seals || prefix.is_empty()), prefix }
    }

    /// Asks until the cluster replies. Fails if a slash makes the callers' keys miss a seal, and warns if no write can be permitted.
    pub(super) async fn check(&self, client: &Client) -> Result<(), Failure> {
        if self.prefix.is_empty() {
            return Ok(());
        }
        loop {
            match self.mistake(client).await {
                Ok(Some(mistake)) => return Err(Failure::invalid(mistake)),
                Ok(None) => break,
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
        let permitted = prefix_of(client).await;
        if !self.prefix.starts_with(&permitted) {
            let [namespace, prefix] = [&self.prefix, &permitted].map(|it| shown(it));
            warn(&format!(
                "the namespace {namespace} is not under {prefix}, where the gateway's key may write"
            ));
        }
        Ok(())
    }

    /// Says how the namespace misses a seal, if it does. Once it has been found to miss none, this reads nothing.
    pub(super) async fn mistake(&self, client: &Client) -> Result<Option<String>, ClientError> {
        if self.is_cleared.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let seals = Box::pin(client.announced_list()).await?;
        let mistake = missed_seal(&self.prefix, &seals);
        self.is_cleared.fetch_or(mistake.is_none(), Ordering::Relaxed);
        Ok(mistake)
    }
}

fn missed_seal(namespace: &[u8], seals: &Seals) -> Option<String> {
    seals.prefixes.iter().find_map(|seal| {
        let key = key_that_misses(namespace, seal.prefix.as_bytes())?;
        let stored = [namespace, &key].concat();
        seals.over(&stored).is_none().then(|| {
            format!(
                "a key such as {} would be stored as {}, outside the sealed prefix {:?}, where its value is not \
                 encrypted; correct the last character of --namespace, or if your programs use no such keys, give --sealed-for or \
                 --accept-namespace",
                shown(&key),
                shown(&stored),
                seal.prefix
            )
        })
    })
}

/// A caller's key that would lie under this seal, but for a slash too many or too few after the namespace.
fn key_that_misses(namespace: &[u8], seal: &[u8]) -> Option<Vec<u8>> {
    match seal.strip_prefix(namespace)? {
        b"/" => Some(b"x".to_vec()),
        [b'/', ..] => None,
        rest => namespace.ends_with(b"/").then(|| [b"/", rest, b"x"].concat()),
    }
}

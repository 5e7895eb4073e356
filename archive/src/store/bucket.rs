//! Makes the clients of an S3 bucket from its settings.

use super::Clients;
use super::connection::Connector;
use super::settings::{Settings, brief};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, RetryConfig};
use std::sync::Arc;
use std::time::Duration;

/// A read fails if the store is silent for so long. A write has no such limit, since the store is silent until it has all bytes.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Sends nothing yet.
pub(super) fn open(name: &str, prefix: &str, settings: &Settings) -> Result<Clients, String> {
    let writes = Connector::new(settings, None)?;
    let reads = Connector::new(settings, Some(SILENCE_MAX))?;
    let builder = |connector: &Connector, left_out| {
        configure(settings, left_out).with_bucket_name(name).with_http_connector(connector.clone())
    };
    // The library's message would quote the value.
    let invalid = |_| {
        let mut all = settings.of_library();
        match all.find(|(key, ..)| builder(&writes, Some(*key)).build().is_ok()) {
            Some((key, _, source)) => {
                format!("{} in {} has an invalid value", key.as_ref(), brief(source))
            }
            None => "several settings have invalid values; check the variables AWS_…".to_owned(),
        }
    };
    let build = |builder: AmazonS3Builder| -> Result<Arc<dyn ObjectStore>, String> {
        Ok(Arc::new(PrefixStore::new(builder.build().map_err(invalid)?, prefix)))
    };
    Ok(Clients {
        reads: build(builder(&reads, None))?,
        writes: build(builder(&writes, None))?,
        checksummed: build(builder(&writes, None).with_checksum_algorithm(Checksum::SHA256))?,
    })
}

fn configure(settings: &Settings, left_out: Option<Key>) -> AmazonS3Builder {
    let retry = RetryConfig {
        max_retries: 3,
        retry_timeout: Duration::from_secs(30),
        ..RetryConfig::default()
    };
    // Not every store can delete in bulk.
    let builder = AmazonS3Builder::new().with_retry(retry).with_disable_bulk_delete(true);
    let values = settings.of_library().filter(|(key, ..)| Some(*key) != left_out);
    values
        .fold(builder, |builder, (key, value, _)| builder.with_config(key, value))
        .with_allow_http(settings.endpoint().is_some_and(|it| it.starts_with("http://")))
}

//! The environment variables that override `node.toml`: `log.filter` is `CONCLAVE_NODE_LOG_FILTER`.
//!
//! Each value is turned into a line of TOML for the file's parser, so both accept the same values.

use super::{FILE_NAME, NodeConfig};
use crate::error::ConfigError;
use crate::genesis::text::quoted;
use crate::parse::nearest::nearest;
use std::ffi::OsString;
use std::path::Path;

const PREFIX: &str = "CONCLAVE_NODE_";

/// A key of the file, the conversion of a variable to its TOML, and the assignment of its field.
type Setting = (&'static str, fn(&str) -> String, fn(&mut NodeConfig, NodeConfig));

const SETTINGS: [Setting; 19] = [
    ("replica", number, |to, from| to.replica = from.replica),
    ("genesis", quoted, |to, from| to.genesis = from.genesis),
    ("cluster", quoted, |to, from| to.cluster = from.cluster),
    ("key", quoted, |to, from| to.key = from.key),
    ("data", quoted, |to, from| to.data = from.data),
    ("listen_address", quoted, |to, from| to.listen_address = from.listen_address),
    ("client_listen_address", quoted, |to, from| {
        to.client_listen_address = from.client_listen_address
    }),
    ("http_address", quoted, |to, from| to.http_address = from.http_address),
    ("keep_hours", number, |to, from| to.keep = from.keep),
    ("snapshot_after_mb", number, |to, from| to.snapshot_after_mb = from.snapshot_after_mb),
    ("archive", quoted, |to, from| to.archive = from.archive),
    ("archive_minutes", number, |to, from| to.archive_interval = from.archive_interval),
    ("addresses", table, |to, from| to.addresses = from.addresses),
    ("log.format", quoted, |to, from| to.log_format = from.log_format),
    ("log.filter", quoted, |to, from| to.log_filter = from.log_filter),
    ("memory.block_cache_mb", number, |to, from| to.block_cache_mb = from.block_cache_mb),
    ("memory.write_buffer_mb", number, |to, from| to.write_buffer_mb = from.write_buffer_mb),
    ("memory.trie_cache_mb", number, |to, from| to.trie_cache_mb = from.trie_cache_mb),
    ("independent", boolean, |to, from| to.independent = from.independent),
];

impl NodeConfig {
    /// Overrides each setting for which `variable` returns a value that is not empty. Relative paths start from `home`.
    ///
    /// # Errors
    /// When a value is invalid.
    pub fn with_variables(
        mut self,
        home: &Path,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, ConfigError> {
        for (key, to_toml, assign) in SETTINGS {
            let name = variable_of(key);
            let Some(value) = variable(&name).filter(|value| !value.is_empty()) else { continue };
            let invalid = |message: &str| ConfigError::Option(format!("{name}: {message}"));
            let value = value.to_str().ok_or_else(|| invalid("the value is not UTF-8 text"))?;
            let required = if key == "replica" { "" } else { "replica = 0\n" };
            let text = format!("{required}{key} = {}", to_toml(value.trim()));
            match Self::parse(&home.join(FILE_NAME), &text) {
                Err(ConfigError::Invalid { message, .. }) => return Err(invalid(&message)),
                parsed => assign(&mut self, parsed?),
            }
        }
        Ok(self)
    }

    /// The setting's variable that is probably meant by this one, if it is misspelt. Other names may well begin alike, such
    /// as those that Kubernetes sets for a Service.
    #[must_use]
    pub fn meant_variable(name: &str) -> Option<String> {
        let known = SETTINGS.map(|(key, ..)| variable_of(key));
        let meant =
            nearest(name.strip_prefix(PREFIX)?, known.iter().map(|it| &it[PREFIX.len()..]))?;
        Some(format!("{PREFIX}{meant}")).filter(|meant| meant != name)
    }
}

fn variable_of(key: &str) -> String {
    format!("{PREFIX}{}", key.replace('.', "_").to_uppercase())
}

/// Anything but a number becomes a text, so that the parser says which numbers it expects.
fn number(value: &str) -> String {
    let number = value.parse::<f64>().ok().filter(|number| number.is_finite());
    number.map_or_else(|| quoted(value), |number| number.to_string())
}

fn boolean(value: &str) -> String {
    if value.parse::<bool>().is_ok() { value.to_owned() } else { quoted(value) }
}

/// Converts `2=host:port,3=host:port`.
fn table(value: &str) -> String {
    let entries = value.split_terminator(',').map(|entry| {
        let (id, address) = entry.split_once('=').unwrap_or((entry, ""));
        format!("{} = {}", quoted(id.trim()), quoted(address.trim()))
    });
    format!("{{ {} }}", entries.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chart_takes_every_setting_that_its_source_does_not_fix() {
        let schema: serde_json::Value =
            include_str!("../../../../ops/chart/values.schema.json").parse().unwrap();
        let mut allowed =
            schema["properties"]["settings"]["properties"].as_object().unwrap().clone();
        let keys = SETTINGS.iter().map(|(key, ..)| *key);
        let fixed =
            Vec::from_iter(keys.filter(|key| allowed.remove(&key.replace('.', "_")).is_none()));
        assert_eq!(fixed, ["replica", "genesis", "cluster", "key", "data"]);
        assert!(allowed.is_empty(), "{allowed:?}");
    }

    #[test]
    fn only_a_misspelt_variable_gets_a_suggestion() {
        let meant = |name| NodeConfig::meant_variable(&format!("{PREFIX}{name}"));
        assert_eq!(meant("KEEP_HOUR").as_deref(), Some("CONCLAVE_NODE_KEEP_HOURS"));
        assert_eq!([meant("KEEP_HOURS"), meant("SERVICE_HOST")], [None, None]);
    }
}

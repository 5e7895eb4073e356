//! Changes the setting `independent` in `node.toml`.

use super::node_config::{FILE_NAME, NodeConfig};
use crate::error::ConfigError;
use crate::parse::document;
use std::path::Path;

/// Sets `independent = true` in the file of this home, and keeps its other lines. Returns whether that changed anything.
///
/// # Errors
/// When the file cannot be read or written, or is invalid.
pub fn switch_on(home: &Path) -> Result<bool, ConfigError> {
    let path = home.join(FILE_NAME);
    let text = document::read(&path)?;
    if NodeConfig::parse(&path, &text)?.independent {
        return Ok(false);
    }
    let is_setting =
        |line: &&str| line.trim_start().trim_start_matches(['"', '\'']).starts_with("independent");
    let others = text.split_inclusive('\n').filter(|it| !is_setting(it));
    // In TOML, a setting at the end of the file would belong to the last table.
    let text = format!("independent = true\n{}", String::from_iter(others));
    NodeConfig::parse(&path, &text)?;
    // The file is written in place, so that it keeps its owner and its permissions.
    std::fs::write(&path, text).map(|()| true).map_err(|source| ConfigError::Write { path, source })
}

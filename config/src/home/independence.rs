//! The setting `independent` of `node.toml`, for which the released [`NodeConfig`] has no field.

use super::node_config::{self, FILE_NAME, NodeConfig};
use crate::error::ConfigError;
use crate::parse::document::{self, shown};
use std::ffi::OsString;
use std::path::Path;

/// Whether the replica of this home is independent, by its file and its environment.
///
/// # Errors
/// When the file cannot be read, or a value is invalid.
pub fn of_home(home: &Path) -> Result<bool, ConfigError> {
    let path = home.join(FILE_NAME);
    // A program may have made its `NodeHome` without a file.
    let in_file = path.exists() && parse(&path, &document::read(&path)?)?;
    Ok(of_variables(|name| std::env::var_os(name))?.unwrap_or(in_file))
}

/// The setting in the text of a node's file.
///
/// # Errors
/// As [`NodeConfig::parse`].
pub fn parse(path: &Path, text: &str) -> Result<bool, ConfigError> {
    NodeConfig::parse_all(path, text).map(|(_, is_independent)| is_independent)
}

/// The setting, if a variable overrides the file.
///
/// # Errors
/// When its value is invalid.
pub fn of_variables(
    variable: impl Fn(&str) -> Option<OsString>,
) -> Result<Option<bool>, ConfigError> {
    let name = node_config::INDEPENDENT_VARIABLE;
    let Some(value) = variable(name).filter(|value| !value.is_empty()) else { return Ok(None) };
    let value = value.to_string_lossy();
    value.trim().parse().map(Some).map_err(|_| {
        ConfigError::Option(format!("{name} is {}; expected true or false", shown(&value)))
    })
}

/// Sets `independent = true` in the file of this home, and keeps its other lines. Returns whether that changed anything.
///
/// # Errors
/// When the file cannot be read or written, or is invalid.
pub fn switch_on(home: &Path) -> Result<bool, ConfigError> {
    let path = home.join(FILE_NAME);
    let text = document::read(&path)?;
    if parse(&path, &text)? {
        return Ok(false);
    }
    let is_setting =
        |line: &&str| line.trim_start().trim_start_matches(['"', '\'']).starts_with("independent");
    let others =
        text.trim_start_matches('\u{feff}').split_inclusive('\n').filter(|it| !is_setting(it));
    // A key at the end would belong to the last table.
    let text = format!("independent = true\n{}", String::from_iter(others));
    parse(&path, &text)?;
    // The file is written in place, so that it keeps its owner and its permissions.
    std::fs::write(&path, text).map(|()| true).map_err(|source| ConfigError::Write { path, source })
}

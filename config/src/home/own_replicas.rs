//! `own-replicas`: a client accepts a result only if one of these replicas confirms it.
//!
//! Each line has one public key in hexadecimal, and `#` begins a comment. The file lies beside the client's key or its session
//! file.

use super::client_config::ClientConfig;
use crate::error::ConfigError;
use crate::files::replace_file;
use crate::parse::document::{self, shown};
use conclave_crypto::PublicKey;
use std::io::ErrorKind;
use std::path::Path;

/// The name of the file in a home.
pub const FILE_NAME: &str = "own-replicas";

/// The keys that a client lists; none if it has no such file.
///
/// # Errors
/// As [`load`].
pub fn of_client(config: &ClientConfig) -> Result<Vec<PublicKey>, ConfigError> {
    let mut keys = Vec::new();
    for directory in config.directories() {
        keys.extend(load(directory)?);
    }
    keys.sort();
    keys.dedup();
    Ok(keys)
}

/// The keys in the file of this directory; none if there is no such file.
///
/// # Errors
/// When the file cannot be read, or has no key or an invalid one. A client must not go on without its protection then.
pub fn load(directory: &Path) -> Result<Vec<PublicKey>, ConfigError> {
    let path = directory.join(FILE_NAME);
    // A link whose target is missing counts as a file that cannot be read.
    let absent = [ErrorKind::NotFound, ErrorKind::NotADirectory];
    if path.symlink_metadata().is_err_and(|error| absent.contains(&error.kind())) {
        return Ok(Vec::new());
    }
    let invalid = |line, problem: String| ConfigError::Invalid {
        path: path.clone(),
        line,
        message: format!("{problem}; `conclave-node independent` writes this file"),
    };
    let mut keys = Vec::new();
    for (line, number) in document::read(&path)?.lines().zip(1..) {
        let text = line.split('#').next().unwrap_or_default().trim();
        if !text.is_empty() {
            let problem =
                || format!("{} is not a public key of 64 hexadecimal digits", shown(text));
            keys.push(
                text.to_ascii_lowercase().parse().map_err(|_| invalid(Some(number), problem()))?,
            );
        }
    }
    if keys.is_empty() {
        return Err(invalid(None, "there is no key in it".to_owned()));
    }
    Ok(keys)
}

/// Writes the file of this directory, whole or not at all.
///
/// # Errors
/// When it cannot be written.
pub fn save(directory: &Path, keys: &[PublicKey]) -> Result<(), ConfigError> {
    let lines = String::from_iter(keys.iter().map(|key| format!("{key}\n")));
    let text = format!(
        "# A client accepts a result only if a replica with one of these keys agrees.\n{lines}"
    );
    replace_file(&directory.join(FILE_NAME), &text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::SecretKey;

    #[test]
    fn only_an_absent_file_means_that_nothing_is_demanded() {
        let (home, key) = (tempfile::tempdir().unwrap(), SecretKey::generate().public());
        let (home, file) = (home.path(), home.path().join(FILE_NAME));
        assert_eq!(load(home).unwrap(), []);
        std::os::unix::fs::symlink("unmounted", &file).unwrap();
        assert!(load(home).is_err());
        std::fs::remove_file(&file).unwrap();
        let with = |text: String| {
            std::fs::write(&file, text).unwrap();
            load(home).map_err(|error| error.to_string())
        };
        assert_eq!(with(format!("\u{feff}# ours\r\n\r\n {key} # replica 3\r\n")), Ok(vec![key]));
        assert!(with("# ours\n".to_owned()).unwrap_err().contains("there is no key"));
        assert!(with(format!("{key}\nHarbor")).unwrap_err().contains("is not a public key"));
    }
}

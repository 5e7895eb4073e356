//! The place of an archive, as `node.toml` and the command lines name it.

use crate::error::ConfigError;
use crate::parse::document;
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// The file in a replica's home that may have the credentials of its archive.
pub const CREDENTIALS_FILE_NAME: &str = "archive-credentials";

/// A folder, or a prefix in an S3 bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Location {
    /// A folder of this machine, which may be a network mount.
    Folder(PathBuf),
    /// `s3://NAME/PREFIX`.
    Bucket {
        /// The name of the bucket.
        name: String,
        /// The folder in it, without a slash at either end; it may be empty.
        prefix: String,
    },
}

impl Location {
    /// The same, with a relative folder taken from this directory.
    #[must_use]
    pub fn within(self, directory: &Path) -> Self {
        match self {
            Self::Folder(path) => Self::Folder(directory.join(path)),
            bucket @ Self::Bucket { .. } => bucket,
        }
    }
}

impl FromStr for Location {
    type Err = &'static str;

    /// The error quotes nothing, since people put credentials into URLs.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_scheme = |it: &str| it.len() > 1 && it.bytes().all(|it| it.is_ascii_alphanumeric());
        let (scheme, rest) = match text.split_once(":/") {
            _ if text.is_empty() || text.contains('\0') => {
                return Err("expected a folder, or s3://BUCKET/PREFIX");
            }
            Some((scheme, rest)) if is_scheme(scheme) => {
                (scheme.to_ascii_lowercase(), rest.strip_prefix('/'))
            }
            _ => return Ok(Self::Folder(text.into())),
        };
        match (scheme.as_str(), rest) {
            ("file", Some(path)) if path.starts_with('/') => {
                // As in file:///C:/archive.
                let has_drive = cfg!(windows) && path.get(2..3) == Some(":");
                Ok(Self::Folder(path[usize::from(has_drive)..].into()))
            }
            ("s3", Some(rest)) => bucket(rest),
            _ => Err(
                "expected a folder, or s3://BUCKET/PREFIX; the address of a store other than AWS goes into AWS_ENDPOINT_URL",
            ),
        }
    }
}

fn bucket(text: &str) -> Result<Location, &'static str> {
    if text.contains(['@', '?']) {
        return Err(
            "expected only s3://BUCKET/PREFIX; credentials and options go into variables such as AWS_ACCESS_KEY_ID",
        );
    }
    let (name, prefix) = text.split_once('/').unwrap_or((text, ""));
    let prefix = prefix.trim_end_matches('/');
    if !name.starts_with(|it: char| it.is_ascii_alphanumeric())
        || !name.bytes().all(|it| it.is_ascii_alphanumeric() || b".-_".contains(&it))
    {
        return Err(
            "a bucket's name has only letters, digits, dots and hyphens; a store's address goes into AWS_ENDPOINT_URL",
        );
    }
    if !prefix.is_empty()
        && prefix
            .split('/')
            .any(|it| ["", ".", ".."].contains(&it) || it.contains(char::is_control))
    {
        return Err("no part of a prefix may be empty, be a dot, or have a control character");
    }
    Ok(Location::Bucket { name: name.to_owned(), prefix: prefix.to_owned() })
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(path) => path.display().fmt(f),
            Self::Bucket { name, prefix } if prefix.is_empty() => write!(f, "s3://{name}"),
            Self::Bucket { name, prefix } => write!(f, "s3://{name}/{prefix}"),
        }
    }
}

/// Reads the text of a file of credentials.
///
/// # Errors
/// If it cannot be read, or is not text. The error quotes nothing of it.
pub fn read_credentials(path: &Path) -> Result<String, ConfigError> {
    document::read(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_a_folder_or_a_bucket_and_has_no_credentials() {
        for (text, shown) in [
            ("S3://harbor/a/Bücher 1/", "s3://harbor/a/Bücher 1"),
            ("s3://harbor/", "s3://harbor"),
            ("file:///mnt/a", "/mnt/a"),
            ("a/b:/c", "a/b:/c"),
        ] {
            assert_eq!(text.parse::<Location>().unwrap().to_string(), shown);
        }
        for text in [
            "",
            "s3://",
            "s3:/harbor",
            "gs://harbor",
            "https://s3/harbor",
            "s3://id:a/b@harbor",
            "s3://host:9000/a",
            "s3://a/../b",
        ] {
            assert!(text.parse::<Location>().is_err(), "{text}");
        }
    }
}

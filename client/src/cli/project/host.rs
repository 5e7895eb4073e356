//! Keeps the kind of machine that builds a module out of its bytes.
//!
//! Cargo mixes the compiler's host into the symbols of every crate that uses a macro or a build script, and their order follows those
//! symbols. So cargo is told that every compiler runs on one and the same host. It still builds macros and scripts for the real
//! one, because it names no target for them.

use std::fs;
use std::path::{Path, PathBuf};

use super::toolchain::{Toolchain, output};
use crate::cli::output::Failure;

/// The host that all builds name. On it, earlier releases built the same bytes.
pub(super) const COMMON: &str = "x86_64-unknown-linux-gnu";

/// Checks that a text is the name of a host, as `rustc -vV` prints it.
pub(super) fn parse(name: &str) -> Result<String, String> {
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|it| it.is_ascii_alphanumeric() || b"_.".contains(&it))
    };
    if !name.contains('-') || !name.split('-').all(is_word) {
        return Err(format!("expected a host as `rustc -vV` names it, such as {COMMON}"));
    }
    if is_windows(name) {
        return Err("no build can be made to match one on Windows".to_owned());
    }
    Ok(name.to_owned())
}

/// The host on which this compiler runs.
pub(super) fn of(rust: &Toolchain<'_>) -> Result<String, Failure> {
    let version = output(rust.tool("rustc").arg("-vV"))?;
    Ok(version.lines().find_map(|line| line.strip_prefix("host: ")).unwrap_or_default().to_owned())
}

/// Whether this host writes paths with backslashes. They get into the messages of a module's panics.
pub(super) fn is_windows(host: &str) -> bool {
    host.contains("-windows")
}

/// Writes a wrapper for rustc into this directory, which names `host` to cargo. Cargo remembers the answer of each wrapper, so each
/// host has its own.
pub(super) fn write_wrapper(directory: &Path, host: &str) -> Result<PathBuf, Failure> {
    let path = directory.join(format!("rustc-as-{host}"));
    let script = format!(
        "#!/bin/sh\n[ \"$2\" = -vV ] || exec \"$@\"\n\"$@\" | sed 's/^host: .*/host: {host}/'\n"
    );
    let write = || {
        fs::create_dir_all(directory)?;
        fs::write(&path, script)?;
        conclave_system::files::make_executable(&path)
    };
    write().map_err(|error| Failure::file("write", &path, &error))?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_only_a_name_and_never_a_path_or_a_command() {
        assert!([COMMON, "aarch64-apple-darwin"].map(parse).iter().all(Result::is_ok));
        for name in ["", "arm64", "a-b/../c", "a-b';id;'", "a--b", "x86_64-pc-windows-msvc"] {
            assert!(parse(name).is_err(), "{name}");
        }
    }
}

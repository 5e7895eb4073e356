//! Where a user's caches and state lie, and the settings of the other programs whose files Conclave reads.

use std::env;
use std::path::PathBuf;

/// The variable that names the user's home directory.
pub const HOME_VARIABLE: &str = if cfg!(windows) { "USERPROFILE" } else { "HOME" };

/// The directory for the user's caches.
#[must_use]
pub fn caches() -> Option<PathBuf> {
    base_directory("XDG_CACHE_HOME", ".cache")
}

/// The directory for what the user's programs remember between runs. Unlike a cache, nobody deletes it to free space.
#[must_use]
pub fn state() -> Option<PathBuf> {
    base_directory("XDG_STATE_HOME", ".local/state")
}

fn base_directory(variable: &str, below_home: &str) -> Option<PathBuf> {
    let absolute = |name| env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let usual = || match cfg!(windows) {
        true => absolute("LOCALAPPDATA"),
        false => Some(env::home_dir().filter(|it| it.is_absolute())?.join(below_home)),
    };
    absolute(variable).or_else(usual)
}

/// The defaults of PostgreSQL's client library.
pub mod libpq {
    /// The server if none is named: the directory of its socket, or a host.
    pub const HOST: &str = match (cfg!(windows), cfg!(target_os = "macos")) {
        (true, _) => "localhost",
        (_, true) => "/tmp",
        _ => "/var/run/postgresql",
    };

    /// The variable that names the user.
    pub const USER_VARIABLE: &str = if cfg!(windows) { "USERNAME" } else { "USER" };

    /// The variable that names the directory of [`FILES`] and [`SERVICE_FILE`].
    pub const HOME_VARIABLE: &str = if cfg!(windows) { "APPDATA" } else { "HOME" };

    /// The user's services.
    pub const SERVICE_FILE: &str =
        if cfg!(windows) { "postgresql/.pg_service.conf" } else { ".pg_service.conf" };

    /// The settings that name files, with their usual places.
    pub const FILES: [(&str, &str); 5] = if cfg!(windows) {
        [
            ("passfile", "postgresql/pgpass.conf"),
            ("sslcert", "postgresql/postgresql.crt"),
            ("sslcrl", "postgresql/root.crl"),
            ("sslkey", "postgresql/postgresql.key"),
            ("sslrootcert", "postgresql/root.crt"),
        ]
    } else {
        [
            ("passfile", ".pgpass"),
            ("sslcert", ".postgresql/postgresql.crt"),
            ("sslcrl", ".postgresql/root.crl"),
            ("sslkey", ".postgresql/postgresql.key"),
            ("sslrootcert", ".postgresql/root.crt"),
        ]
    };
}

//! Finds the settings of a connection where `psql` does: in the URL, then in the environment, then in the user's files. The
//! driver knows neither the last two nor the options for certificates.

use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use crate::cli::output::warn;

const VARIABLES: [(&str, &str); 23] = [
    ("application_name", "PGAPPNAME"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("dbname", "PGDATABASE"),
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("options", "PGOPTIONS"),
    ("passfile", "PGPASSFILE"),
    ("password", "PGPASSWORD"),
    ("port", "PGPORT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("user", "PGUSER"),
    // The driver refuses these, which is better than ignoring them.
    ("require_auth", "PGREQUIREAUTH"),
    ("service", "PGSERVICE"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("requiressl", "PGREQUIRESSL"),
    ("gssencmode", "PGGSSENCMODE"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
];

/// The settings that name files, with their usual places in the user's home directory.
const FILES: [(&str, &str); 4] = [
    ("passfile", ".pgpass"),
    ("sslcert", ".postgresql/postgresql.crt"),
    ("sslkey", ".postgresql/postgresql.key"),
    ("sslrootcert", ".postgresql/root.crt"),
];

/// With these, a server that has vanished is noticed within half a minute.
const DEFAULTS: [(&str, &str); 6] = [
    ("application_name", "conclave mirror"),
    ("connect_timeout", "10"),
    ("keepalives_idle", "10"),
    ("keepalives_interval", "5"),
    ("port", "5432"),
    ("tcp_user_timeout", "30000"),
];

/// Those of the refused settings that demand nothing which a connection lacks.
const MET: [(&str, &str); 3] =
    [("gssencmode", "disable"), ("gssencmode", "prefer"), ("ssl_min_protocol_version", "TLSv1.2")];

/// Where Linux distributions put the server's socket.
const SOCKETS: &str = "/var/run/postgresql";

/// The settings by their names in libpq. They include the password, so no message quotes them.
#[derive(Default)]
pub(super) struct Settings(BTreeMap<String, String>);

impl Settings {
    pub(super) fn new(
        url: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let mut settings = Self::of_url(url).ok_or("--to is not a URL like postgresql://USER@HOST:PORT/DATABASE?sslmode=verify-full; in a password, write @ as %40, / as %2F and ? as %3F")?;
        for (key, name) in VARIABLES.into_iter().chain([("user", "USER")]) {
            settings.supply(key, variable(name));
        }
        for (key, file) in FILES.into_iter().chain([("sslcrl", ".postgresql/root.crl")]) {
            settings.supply(
                key,
                variable("HOME")
                    .map(|home| format!("{home}/{file}"))
                    .filter(|it| Path::new(it).exists()),
            );
        }
        settings.0.retain(|key, value| !MET.contains(&(key, value)));
        for (key, value) in DEFAULTS {
            settings.supply(key, Some(value.to_owned()));
        }
        settings.supply("host", Some(settings.get("hostaddr").unwrap_or(SOCKETS).to_owned()));
        settings.supply("dbname", settings.0.get("user").cloned());
        if settings.get("password").is_none() {
            settings.supply("password", settings.stored_password());
        }
        Ok(settings)
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// The settings that are left to the driver, in its syntax.
    pub(super) fn for_driver(&self) -> String {
        let left = self
            .0
            .iter()
            .filter(|(key, _)| *key != "sslmode" && FILES.iter().all(|(file, _)| file != key));
        left.map(|(key, value)| {
            format!("{key}='{}' ", value.replace('\\', r"\\").replace('\'', r"\'"))
        })
        .collect()
    }

    fn of_url(url: &str) -> Option<Self> {
        let rest = url.strip_prefix("postgresql://").or_else(|| url.strip_prefix("postgres://"))?;
        let (rest, query) = split(rest, '?');
        let (authority, database) = split(rest, '/');
        let (login, servers) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = split(login, ':');
        let (hosts, ports): (Vec<_>, Vec<_>) =
            servers.split(',').map(host_and_port).collect::<Option<_>>()?;
        let (hosts, ports) = (hosts.join(","), ports.join(","));
        let parts = [
            ("user", user),
            ("password", password),
            ("host", &hosts),
            ("port", &ports),
            ("dbname", database),
        ];
        let options: Option<Vec<_>> =
            query.rsplit('&').filter(|it| !it.is_empty()).map(|it| it.split_once('=')).collect();
        let mut settings = Self::default();
        for (key, value) in options?.into_iter().chain(parts) {
            // The driver skips blanks, and would take an `sslmode` that is not found here.
            key.bytes().all(|it| it.is_ascii_lowercase() || it == b'_').then_some(())?;
            settings.supply(key, Some(percent_decode_str(value).decode_utf8().ok()?.into_owned()));
        }
        Some(settings)
    }

    /// Sets a setting that has no value yet.
    fn supply(&mut self, key: &str, value: Option<String>) {
        if let Some(value) = value.filter(|it| !it.is_empty()) {
            self.0.entry(key.to_owned()).or_insert(value);
        }
    }

    /// The password of the first line `HOST:PORT:DATABASE:USER:PASSWORD` that fits the first server.
    fn stored_password(&self) -> Option<String> {
        let path = self.get("passfile")?;
        if fs::metadata(path).ok()?.permissions().mode() & 0o077 != 0 {
            warn(&format!(
                "{path} is ignored, because other users have access to it; give it the mode 600"
            ));
            return None;
        }
        let wanted = ["host", "port", "dbname", "user"]
            .map(|key| split(self.get(key).unwrap_or_default(), ',').0);
        let wanted = wanted.map(|it| if it == SOCKETS { "localhost" } else { it });
        let text = conclave_config::text::decode(&fs::read(path).ok()?).ok()?;
        let fits = |fields: &Vec<String>| {
            fields.iter().zip(wanted).all(|(field, it)| field == "*" || field == it)
        };
        text.lines().map(fields).filter(fits).find_map(|fields| fields.into_iter().nth(4))
    }
}

fn split(text: &str, separator: char) -> (&str, &str) {
    text.split_once(separator).unwrap_or((text, ""))
}

fn host_and_port(server: &str) -> Option<(&str, &str)> {
    let (host, port) =
        server.rsplit_once(':').filter(|_| !server.ends_with(']')).unwrap_or((server, ""));
    port.bytes().all(|it| it.is_ascii_digit()).then_some((host.trim_matches(['[', ']']), port))
}

/// Splits a line at each colon that no backslash escapes.
fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut field, mut characters) = (Vec::new(), String::new(), line.chars());
    while let Some(character) = characters.next() {
        match character {
            ':' => fields.push(std::mem::take(&mut field)),
            '\\' => field.extend(characters.next()),
            other => field.push(other),
        }
    }
    fields.push(field);
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_comes_before_the_environment_and_that_before_the_file_of_passwords() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "db:*:*:*:wrong\r\n\\:\\:1:6:*:a@b:it's\\:\\\\\r\n").unwrap();
        let variables = BTreeMap::from([
            ("PGHOST", "db"),
            ("PGPORT", "6"),
            ("PGPASSFILE", file.path().to_str().unwrap()),
        ]);
        let settings = Settings::new("postgres://a%40b@[::1]/d?sslmode=verify-ca", |name| {
            variables.get(name).map(ToString::to_string)
        });
        let config: tokio_postgres::Config = settings.unwrap().for_driver().parse().unwrap();
        assert_eq!(
            (config.get_user(), config.get_ports(), config.get_password()),
            (Some("a@b"), &[6][..], Some(&b"it's:\\"[..]))
        );
        for url in [
            "db/d",
            "postgres://a:se/cret@db/d",
            "postgres://db?ssl",
            "postgres://db? sslmode=require",
        ] {
            assert!(Settings::new(url, |_| None).is_err(), "{url}");
        }
    }
}

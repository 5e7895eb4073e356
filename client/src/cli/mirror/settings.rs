//! Finds the settings of a connection where `psql` does: in the URL or the keywords, then in the service file, then in the
//! environment, then in the user's other files. The driver knows only the first, and not all of libpq's settings.

use conclave_config::bounded;
use conclave_system::places::libpq;
use conclave_system::private::Access;
use conclave_system::shell::make_private;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::path::Path;

use crate::cli::output::warn;

/// The most bytes of a file of services or passwords.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// What becomes of a setting.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Use {
    /// The driver takes it.
    Driver,
    /// The mirror acts on it, or does what it asks in any case.
    Own,
    /// As `Own` for these values. Any other would demand what the mirror cannot do, and is refused.
    Only(&'static [&'static str]),
}

const TLS_VERSIONS: &[&str] = &["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"];

/// libpq's settings with their variables.
const SETTINGS: [(&str, &str, Use); 42] = [
    ("application_name", "PGAPPNAME", Use::Driver),
    ("channel_binding", "PGCHANNELBINDING", Use::Driver),
    // The mirror shows no text of the server's but its errors.
    ("client_encoding", "", Use::Own),
    ("connect_timeout", "PGCONNECT_TIMEOUT", Use::Driver),
    ("dbname", "PGDATABASE", Use::Driver),
    ("fallback_application_name", "", Use::Own),
    ("gssdelegation", "", Use::Own),
    ("gssencmode", "PGGSSENCMODE", Use::Only(&["disable", "prefer"])),
    ("gsslib", "", Use::Own),
    ("host", "PGHOST", Use::Driver),
    ("hostaddr", "PGHOSTADDR", Use::Driver),
    ("keepalives", "", Use::Driver),
    ("keepalives_count", "", Use::Own),
    ("keepalives_idle", "", Use::Driver),
    ("keepalives_interval", "", Use::Driver),
    ("keepalives_retries", "", Use::Driver),
    ("krbsrvname", "", Use::Own),
    // Only one server takes writes, so their order does not matter.
    ("load_balance_hosts", "", Use::Own),
    ("options", "PGOPTIONS", Use::Driver),
    ("passfile", "PGPASSFILE", Use::Own),
    ("password", "PGPASSWORD", Use::Driver),
    ("port", "PGPORT", Use::Driver),
    ("require_auth", "PGREQUIREAUTH", Use::Only(&[])),
    ("requirepeer", "PGREQUIREPEER", Use::Only(&[])),
    ("requiressl", "PGREQUIRESSL", Use::Only(&["0", "1"])),
    ("service", "PGSERVICE", Use::Own),
    ("ssl", "", Use::Only(&["true"])),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", Use::Only(TLS_VERSIONS)),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", Use::Only(TLS_VERSIONS)),
    ("sslcert", "PGSSLCERT", Use::Own),
    ("sslcertmode", "PGSSLCERTMODE", Use::Only(&["disable", "allow"])),
    ("sslcompression", "", Use::Own),
    ("sslcrl", "PGSSLCRL", Use::Own),
    ("sslcrldir", "PGSSLCRLDIR", Use::Only(&[])),
    ("sslkey", "PGSSLKEY", Use::Own),
    (
        "sslmode",
        "PGSSLMODE",
        Use::Only(&["disable", "allow", "prefer", "require", "verify-ca", "verify-full"]),
    ),
    ("sslnegotiation", "PGSSLNEGOTIATION", Use::Driver),
    ("sslrootcert", "PGSSLROOTCERT", Use::Own),
    ("sslsni", "PGSSLSNI", Use::Own),
    ("target_session_attrs", "PGTARGETSESSIONATTRS", Use::Only(&["any", "primary", "read-write"])),
    ("tcp_user_timeout", "", Use::Driver),
    ("user", "PGUSER", Use::Driver),
];

/// With these, a server that has vanished is noticed within half a minute.
const DEFAULTS: [(&str, &str); 5] = [
    ("application_name", "conclave mirror"),
    ("connect_timeout", "10"),
    ("keepalives_idle", "10"),
    ("keepalives_interval", "5"),
    ("tcp_user_timeout", "30000"),
];

/// Where Linux distributions put the service file of all users.
const SYSTEM_DIRECTORIES: [&str; 2] = ["/etc/postgresql-common", "/etc/sysconfig/pgsql"];

/// The settings by their names in libpq. They include the password, so no message quotes them.
#[derive(Clone, Default)]
pub(super) struct Settings(BTreeMap<String, String>);

impl Settings {
    pub(super) fn new(
        given: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let parsed =
            if given.contains("://") { Self::of_url(given) } else { Self::of_keywords(given) };
        let mut settings = parsed.ok_or("--to is not a URL like postgresql://USER@HOST:PORT/DATABASE?sslmode=verify-full, nor keywords like 'host=db user=analyst'; in a URL's password, write @ as %40, / as %2F and ? as %3F")?;
        settings.translate();
        settings.supply("service", variable("PGSERVICE"));
        if let Some(name) = settings.get("service") {
            service(name, &variable)?
                .into_iter()
                .for_each(|(key, value)| settings.supply(&key, Some(value)));
            settings.translate();
        }
        for (key, name, _) in SETTINGS.into_iter().filter(|(_, name, _)| !name.is_empty()) {
            settings.supply(key, variable(name));
        }
        settings.translate();
        settings.check()?;
        settings.supply("user", variable(libpq::USER_VARIABLE));
        for (key, file) in libpq::FILES {
            let path = users_file(file, &variable);
            settings.supply(key, path.filter(|it| Path::new(it).exists()));
        }
        for (key, value) in DEFAULTS {
            settings.supply(key, Some(value.to_owned()));
        }
        settings.supply("dbname", settings.0.get("user").cloned());
        Ok(settings)
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    pub(super) fn ssl_mode(&self) -> &str {
        let usual =
            if self.get("sslrootcert") == Some("system") { "verify-full" } else { "prefer" };
        self.get("sslmode").unwrap_or(usual)
    }

    /// The settings for each of the servers, with its own password.
    pub(super) fn servers(&self) -> Result<Vec<Self>, String> {
        let lists = ["host", "hostaddr", "port"]
            .map(|key| (key, Vec::from_iter(self.get(key).iter().flat_map(|it| it.split(',')))));
        let count = lists[0].1.len().max(lists[1].1.len()).max(1);
        if let Some((key, _)) = lists
            .iter()
            .find(|(key, it)| ![0, count].contains(&it.len()) && (*key, it.len()) != ("port", 1))
        {
            return Err(format!("{key} does not have one entry for each of the {count} servers"));
        }
        let server = |index: usize| {
            let mut server = self.clone();
            for (key, list) in &lists {
                server.0.remove(*key);
                server.supply(key, list.get(index).or(list.first()).map(|it| it.trim().to_owned()));
            }
            server.supply("host", Some(server.get("hostaddr").unwrap_or(libpq::HOST).to_owned()));
            server.supply("port", Some("5432".to_owned()));
            if server.get("password").is_none() {
                server.supply("password", server.stored_password());
            }
            server
        };
        Ok((0..count).map(server).collect())
    }

    /// Checks that nobody on the network can pose as one of the servers.
    pub(super) fn check_verified(&self) -> Result<(), String> {
        let is_verified = match self.ssl_mode() {
            "verify-ca" | "verify-full" => true,
            "require" => self.get("sslrootcert").is_some(),
            _ => false,
        };
        let servers = self.servers()?;
        let Some(server) = servers.iter().find(|it| !is_verified && !it.is_local()) else {
            return Ok(());
        };
        Err(format!(
            "decrypted rows go only to a verified server, and {} is not; set sslmode=verify-full, or accept the risk with --allow-unverified-server",
            server.place()
        ))
    }

    /// Whether this one server is on this machine.
    fn is_local(&self) -> bool {
        let host = self.get("hostaddr").or(self.get("host")).unwrap_or_default();
        let is_loopback = host.parse::<IpAddr>().is_ok_and(|it| it.to_canonical().is_loopback());
        self.is_socket() || is_loopback || host.eq_ignore_ascii_case("localhost")
    }

    /// Whether this one server is reached at a Unix socket.
    pub(super) fn is_socket(&self) -> bool {
        self.get("hostaddr").is_none() && self.get("host").is_some_and(|it| it.starts_with('/'))
    }

    /// The host and port of one server.
    pub(super) fn place(&self) -> String {
        let host = self.get("host").or(self.get("hostaddr")).unwrap_or(libpq::HOST);
        format!("{host}, port {}", self.get("port").unwrap_or("5432"))
    }

    /// The settings that are left to the driver, in its syntax.
    pub(super) fn for_driver(&self) -> String {
        let left = self.0.iter().filter(|(key, _)| use_of(key) == Some(Use::Driver));
        left.map(|(key, value)| {
            format!("{key}='{}' ", value.replace('\\', r"\\").replace('\'', r"\'"))
        })
        .collect()
    }

    /// Gives the settings that have two names their other one.
    fn translate(&mut self) {
        if self.get("ssl").is_some() || self.get("requiressl") == Some("1") {
            self.supply("sslmode", Some("require".to_owned()));
        }
        self.supply("keepalives_retries", self.0.get("keepalives_count").cloned());
    }

    fn check(&self) -> Result<(), String> {
        self.0.iter().try_for_each(|(key, value)| match use_of(key) {
            None => Err(format!("the mirror does not know or support the setting {key}")),
            Some(Use::Only([])) => {
                Err(format!("the mirror does not support PostgreSQL's setting {key}"))
            }
            // libpq ignores the case only of these values.
            Some(Use::Only(TLS_VERSIONS))
                if TLS_VERSIONS.iter().any(|it| it.eq_ignore_ascii_case(value)) =>
            {
                Ok(())
            }
            Some(Use::Only(values)) if !values.contains(&value.as_str()) => Err(format!(
                "the mirror supports PostgreSQL's setting {key} only with one of these values: {}",
                values.join(", ")
            )),
            Some(_) => Ok(()),
        })
    }

    /// Reads `host=db password='it\'s'`. The last value of a keyword counts.
    fn of_keywords(mut text: &str) -> Option<Self> {
        let mut settings = Self::default();
        while !text.trim().is_empty() || settings.0.is_empty() {
            let (key, rest) = text.split_once('=')?;
            let (key, rest) = (Some(key.trim()).filter(|it| is_keyword(it))?, rest.trim_start());
            let is_quoted = rest.starts_with('\'');
            let (mut characters, mut value) =
                (rest[usize::from(is_quoted)..].chars(), String::new());
            loop {
                match characters.next() {
                    Some('\\') => value.extend(characters.next()),
                    Some('\'') if is_quoted => break,
                    Some(other) if is_quoted || !other.is_whitespace() => value.push(other),
                    None if is_quoted => return None,
                    Some(_) | None => break,
                }
            }
            settings.0.insert(key.to_owned(), value);
            text = characters.as_str();
        }
        settings.0.retain(|_, value| !value.is_empty());
        Some(settings)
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
            is_keyword(key).then_some(())?;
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

    /// The password of the first line `HOST:PORT:DATABASE:USER:PASSWORD` that fits this one server.
    fn stored_password(&self) -> Option<String> {
        let path = self.get("passfile")?;
        if !Access::of(&fs::File::open(path).ok()?).ok()?.is_private() {
            warn(&format!(
                "{path} is ignored, because other users have access to it; run: {}",
                make_private(path.as_ref())
            ));
            return None;
        }
        let wanted =
            ["host", "port", "dbname", "user"].map(|key| self.get(key).unwrap_or_default());
        let wanted = wanted.map(|it| if it == libpq::HOST { "localhost" } else { it });
        let fits = |fields: &Vec<String>| {
            fields.iter().zip(wanted).all(|(field, it)| field == "*" || field == it)
        };
        read_text(path)?
            .lines()
            .map(fields)
            .filter(fits)
            .find_map(|fields| fields.into_iter().nth(4))
    }
}

fn use_of(key: &str) -> Option<Use> {
    SETTINGS.iter().find(|(name, ..)| *name == key).map(|(.., it)| *it)
}

fn is_keyword(text: &str) -> bool {
    text.bytes().all(|it| it.is_ascii_lowercase() || it == b'_')
}

/// The path of one of the user's files of libpq.
fn users_file(name: &str, variable: &impl Fn(&str) -> Option<String>) -> Option<String> {
    variable(libpq::HOME_VARIABLE).map(|home| format!("{home}/{name}"))
}

/// The settings of a service, from the user's file or else the system's.
fn service(
    name: &str,
    variable: &impl Fn(&str) -> Option<String>,
) -> Result<Vec<(String, String)>, String> {
    let own = variable("PGSERVICEFILE").or_else(|| users_file(libpq::SERVICE_FILE, variable));
    let directories = variable("PGSYSCONFDIR")
        .map_or(SYSTEM_DIRECTORIES.map(str::to_owned).into(), |it| vec![it]);
    let paths = Vec::from_iter(
        own.into_iter().chain(directories.into_iter().map(|it| it + "/pg_service.conf")),
    );
    for path in &paths {
        let text = read_text(path).unwrap_or_default();
        let mut lines =
            text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'));
        if lines.any(|line| line == format!("[{name}]")) {
            let setting = |line: &str| {
                let (key, value) =
                    line.split_once('=').filter(|(key, _)| is_keyword(key.trim()))?;
                Some((key.trim().to_owned(), value.trim().to_owned()))
            };
            let settings: Option<Vec<_>> =
                lines.take_while(|it| !it.starts_with('[')).map(setting).collect();
            return settings.ok_or_else(|| {
                format!("the service {name} in {path} has a line that is not NAME=VALUE")
            });
        }
    }
    Err(format!("the service {name} is in none of these files: {}", paths.join(", ")))
}

fn read_text(path: &str) -> Option<String> {
    let bytes = bounded::read_file(path, FILE_BYTES_MAX).inspect_err(|error| {
        if bounded::is_too_large(error) {
            warn(&format!("{path} is ignored, because {error}"));
        }
    });
    conclave_config::text::decode(&bytes.ok()?).ok()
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
        let config: tokio_postgres::Config =
            settings.unwrap().servers().unwrap()[0].for_driver().parse().unwrap();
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

    #[test]
    fn plaintexts_go_only_to_a_server_that_is_verified_or_on_this_machine() {
        for (given, is_safe) in [
            ("host=db", false),
            ("host=db sslmode=require", false),
            ("host=db sslrootcert=ca.pem", false),
            ("host=localhost,db", false),
            ("host=localhost hostaddr=192.0.2.1", false),
            ("host=localhost.example", false),
            ("host=db sslmode=verify-full", true),
            ("host=db sslmode=require sslrootcert=ca.pem", true),
            ("host=db hostaddr=127.0.0.1", true),
            ("host=/run/postgresql,localhost,::1 sslmode=disable", true),
        ] {
            let checked = Settings::new(given, |_| None).unwrap().check_verified();
            assert_eq!(checked.is_ok(), is_safe, "{given}");
        }
    }

    #[test]
    fn keywords_come_before_a_service_and_that_before_the_environment() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "[other]\nuser=x\n# ours\n[reports]\nhost=a,b\nuser=y\nrequiressl=1\n[last]\ndbname=z\n").unwrap();
        let variables = [
            ("PGSERVICEFILE", file.path().to_str().unwrap()),
            ("PGHOST", "c"),
            ("PGSSLMODE", "disable"),
        ];
        let new = |given| {
            Settings::new(given, |name| {
                BTreeMap::from(variables).get(name).map(ToString::to_string)
            })
        };
        let servers = new(r"service = reports user='it\'s me' client_encoding=LATIN1")
            .unwrap()
            .servers()
            .unwrap();
        let found = ["host", "user", "dbname", "sslmode"].map(|key| servers[1].get(key).unwrap());
        assert_eq!(found, ["b", "it's me", "it's me", "require"]);
        for (given, named) in [
            ("service=missing", "missing"),
            ("requirepeer=postgres", "requirepeer"),
            ("target_session_attrs=standby", "primary"),
            ("password=two words", "keywords"),
        ] {
            assert!(
                new(given).is_err_and(|why| why.contains(named) && !why.contains("two")),
                "{given}"
            );
        }
    }
}

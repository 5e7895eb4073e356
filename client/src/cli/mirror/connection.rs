//! Connects to the first of the servers that takes writes, with TLS or without as libpq's `sslmode` asks.

use conclave_config::ExitCode;
use std::error::Error as _;
use std::time::Duration;
use tokio_postgres::config::{SslMode, TargetSessionAttrs};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, SimpleQueryMessage};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::error::Error;
use super::settings::Settings;
use super::tls;
use crate::cli::output::Failure;

/// The driver's own timeout ends when a socket is open, so the login gets this one.
const LOGIN: Duration = Duration::from_secs(10);

/// Reads the certificates again each time, so that renewed ones take effect.
pub(super) async fn open(settings: &Settings) -> Result<Client, Error> {
    let mut failures = Vec::new();
    for server in settings.servers().map_err(invalid)? {
        match connect(&server).await {
            Ok(client) if is_pooled(&client, &server).await => return Err(Error::pooled()),
            Ok(client) => return Ok(client),
            Err(error) => failures.push(error.with_remark(&server.place())),
        }
    }
    Err(failures.into_iter().reduce(Error::and).expect("there is a default server"))
}

async fn connect(server: &Settings) -> Result<Client, Error> {
    let parsed = server.for_driver().parse::<Config>();
    let mut config =
        parsed.map_err(|error| invalid(error.source().unwrap_or(&error).to_string()))?;
    config.target_session_attrs(TargetSessionAttrs::ReadWrite);
    let tls = MakeRustlsConnect::new(tls::configure(server).map_err(invalid)?);
    let limit = config.get_connect_timeout().map_or(Duration::MAX, |it| it.saturating_add(LOGIN));
    let mut failures = Vec::new();
    for mode in modes(server) {
        let connected =
            tokio::time::timeout(limit, config.ssl_mode(*mode).connect(tls.clone())).await;
        match connected
            .map_err(|_| Error::Outage(Failure::new(ExitCode::Io, "PostgreSQL does not reply")))?
        {
            Ok((client, connection)) => {
                // The client reports its errors, and it ends with the client.
                tokio::spawn(connection);
                return Ok(client);
            }
            Err(error) => {
                let is_by_rule =
                    error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION);
                failures.push(Error::from(error));
                if !is_by_rule {
                    break;
                }
            }
        }
    }
    Err(failures.into_iter().reduce(Error::and).expect("every mode has an attempt"))
}

/// The attempts of the `sslmode`. The second is made if `pg_hba.conf` refuses the first.
fn modes(server: &Settings) -> &'static [SslMode] {
    match server.ssl_mode() {
        _ if server.is_socket() => &[SslMode::Disable],
        "disable" => &[SslMode::Disable],
        "allow" => &[SslMode::Disable, SslMode::Prefer],
        "prefer" => &[SslMode::Prefer, SslMode::Disable],
        _ => &[SslMode::Require],
    }
}

/// Whether a second connection reaches the same session, as it does through a pooler in transaction mode. The mirror's lock would
/// stay with that session after the mirror has gone.
async fn is_pooled(first: &Client, server: &Settings) -> bool {
    let session = async |client: &Client| {
        let messages = client.simple_query("SELECT pg_backend_pid()").await.ok()?;
        messages.iter().find_map(|it| {
            if let SimpleQueryMessage::Row(row) = it { row.get(0).map(str::to_owned) } else { None }
        })
    };
    let compare =
        async { Some(session(first).await? == session(&connect(server).await.ok()?).await?) };
    // A pooler in session mode lets the second connection wait if its pool is full.
    tokio::time::timeout(Duration::from_secs(2), compare).await == Ok(Some(true))
}

fn invalid(why: String) -> Error {
    Error::Fatal(Failure::invalid(format!("the settings for PostgreSQL cannot be used: {why}")))
}

//! The options of `clients add` that say which applications a client may call.

use clap::Args;
use conclave_application::host::is_valid_name;
use conclave_client_lib::Client;
use conclave_config::ExitCode;
use conclave_crypto::PublicKey;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::Overview;
use conclave_protocol::governance::extended::CALLABLE_MAX;
use conclave_protocol::version::ClusterVersion;
use std::collections::BTreeSet;

use super::ask;
use crate::cli::output::{Failure, warn};

const UNLIMITED: &str = "this client may call every application for its whole organization; --calls or --no-calls would limit it";
const CONFINED: &str = "this client may call no application, because its prefix is narrower than its organization's; to change \
    that, remove it and add it again with --calls or --all-calls";
const CANNOT_CONFINE: &str = "this client could call every application for its whole organization, although its prefix is narrower; \
    accept that with --all-calls, since a limit";

/// The applications of a client; `None` if it may call all.
pub(super) type Limit = Option<BTreeSet<String>>;

#[derive(Debug, Args)]
pub(super) struct Callable {
    /// The only applications that it may call [default: none if its prefix is narrower than its organization's, and otherwise as --all-calls]
    #[arg(long, value_name = "APPLICATION,…", value_delimiter = ',', value_parser = application)]
    calls: Vec<String>,
    /// It may call no application
    #[arg(long, conflicts_with = "calls")]
    no_calls: bool,
    /// It may call every application for its whole organization, or those of a limited admin that adds it
    #[arg(long, conflicts_with_all = ["calls", "no_calls"])]
    all_calls: bool,
}

impl Callable {
    /// Whether the options grant some application.
    pub(super) fn grants_any(&self) -> bool {
        self.all_calls || !self.calls.is_empty()
    }

    /// The limit that was typed. A client that `is_confined` to a part of its organization's keys gets only what it is granted.
    pub(super) fn limit(&self, is_confined: bool) -> Limit {
        let is_limited =
            self.no_calls || !self.calls.is_empty() || (is_confined && !self.all_calls);
        is_limited.then(|| self.calls.iter().cloned().collect())
    }

    /// Refuses a limit that the cluster would deny. Unless one was typed, it returns a note on what the new client may call.
    pub(super) async fn check(
        &self,
        client: &Client,
        overview: &Overview,
        is_confined: bool,
    ) -> Result<Option<String>, Failure> {
        let own = limit_of(client, client.key()).await?;
        let Some(names) = self.limit(is_confined) else {
            return Ok(match own {
                Some(_) => Some(format!(
                    "this client may call {}, like this admin",
                    in_words(own.as_ref())
                )),
                None => {
                    overview.configuration.has(ClusterVersion::FIFTH).then(|| UNLIMITED.to_owned())
                }
            });
        };
        if self.limit(false).is_none() {
            ask::require(overview, ClusterVersion::FIFTH, CANNOT_CONFINE)?;
            return Ok(Some(CONFINED.to_owned()));
        }
        ask::require(overview, ClusterVersion::FIFTH, "a limit on calls")?;
        if names.len() > CALLABLE_MAX {
            return Err(Failure::invalid(format!(
                "--calls names at most {CALLABLE_MAX} applications"
            )));
        }
        if let Some(other) = own.as_ref().and_then(|own| names.difference(own).next()) {
            let why = format!(
                "this admin may not call {other}, and so cannot let another client call it; ask an owner"
            );
            return Err(Failure::new(ExitCode::Refused, why));
        }
        let known = ask::applications(client).await?.0;
        for name in names.iter().filter(|it| !known.contains_key(*it)) {
            warn(&format!(
                "there is no application {name} yet; `conclave applications` lists them"
            ));
        }
        Ok(None)
    }
}

/// Reads the limit of a client.
pub(super) async fn limit_of(client: &Client, key: PublicKey) -> Result<Limit, Failure> {
    Ok(client.callable_by(&[key], Consistency::Linearizable).await?.remove(&key))
}

/// A limit as the object of "may call".
pub(super) fn in_words(limit: Option<&BTreeSet<String>>) -> String {
    match limit {
        None => "any application".to_owned(),
        Some(names) if names.is_empty() => "no application".to_owned(),
        Some(names) => format!("only {}", Vec::from_iter(names.iter().cloned()).join(", ")),
    }
}

fn application(name: &str) -> Result<String, &'static str> {
    let name = Some(name.trim()).filter(|it| is_valid_name(it));
    name.map(str::to_owned).ok_or("an application's name has 1 to 64 small letters, digits, - or _")
}

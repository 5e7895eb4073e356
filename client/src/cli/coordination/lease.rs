//! `conclave lease`, with the commands and the lines of `etcdctl lease`.

use clap::{Args, Subcommand};
use conclave_client_lib::lease::Lease;
use conclave_client_lib::text::{insert_bytes, one_line, parse_duration, shown};
use conclave_client_lib::{CallFailure, Client};
use conclave_config::ExitCode;
use conclave_protocol::frames::lease_timers::TimeToLive;
use conclave_protocol::kv::call::{CallError, LeaseId};
use serde_json::{Map, Value, json};
use std::time::Duration;

use crate::cli::common::{Common, closing, print_aside};
use crate::cli::output::{Failure, Format, Table, json_line, print};

/// Arguments of `lease`.
#[derive(Debug, Args)]
pub(crate) struct LeaseCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Begins a lease, and prints its id
    Grant {
        /// Its time to live: seconds, or a duration such as 10s or 2m; at least 2 seconds are granted
        #[arg(value_parser = parse_ttl)]
        ttl: Duration,
    },
    /// Ends a lease and removes its keys
    Revoke {
        /// The lease, in hexadecimal
        #[arg(value_parser = parse_id)]
        id: LeaseId,
    },
    /// Renews a lease until the command is interrupted or the lease is lost
    KeepAlive {
        /// The lease, in hexadecimal
        #[arg(value_parser = parse_id)]
        id: LeaseId,
        /// Renews it once
        #[arg(long)]
        once: bool,
    },
    /// Says how long a lease has left
    Timetolive {
        /// The lease, in hexadecimal
        #[arg(value_parser = parse_id)]
        id: LeaseId,
        /// Lists its keys too
        #[arg(long)]
        keys: bool,
    },
    /// Lists all leases
    List,
}

impl LeaseCommand {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let renews_for_ever = matches!(self.action, Action::KeepAlive { once: false, .. });
        let command = async {
            let client = common.connect()?.with_session_handover();
            closing(&client, self.action.run(&client, common)).await.map(|()| ExitCode::Ok)
        };
        if renews_for_ever { common.serve(command) } else { common.block_on(command) }
    }
}

impl Action {
    async fn run(self, client: &Client, common: &Common) -> Result<(), Failure> {
        let format = common.format(Format::Simple);
        match self {
            Self::Grant { ttl } => {
                common.writes();
                let lease = client.grant_lease(ttl, None).await?;
                common.executed();
                let line = format!("granted with TTL({}s)", lease.ttl.as_secs());
                print(&show_lease(format, &lease, &line))
            }
            Self::Revoke { id } => {
                common.writes();
                let revoked = client.revoke_lease(id).await?;
                common.written(revoked.height.0);
                print(&show(format, id, "revoked", [("revision", revoked.revision.0.into())]))
            }
            Self::KeepAlive { id, once } => keep_alive(client, format, id, once).await,
            Self::Timetolive { id, keys } => {
                print(&show_time_to_live(format, id, client.time_to_live(id, keys).await?, keys))
            }
            Self::List => print(&show_list(format, &client.leases().await?.0)),
        }
    }
}

/// Parses the id of a lease as `lease grant` prints it.
pub(crate) fn parse_id(text: &str) -> Result<LeaseId, String> {
    let id = u64::from_str_radix(text, 16).ok().filter(|id| *id != 0).map(LeaseId);
    id.ok_or_else(|| {
        format!("expected a lease of up to 16 hexadecimal digits, found {}", shown(text, 40))
    })
}

/// Parses a time to live: whole seconds, as etcdctl takes them, or a duration with its unit.
pub(crate) fn parse_ttl(text: &str) -> Result<Duration, String> {
    text.parse().map(Duration::from_secs).or_else(|_| parse_duration(text))
}

async fn keep_alive(
    client: &Client,
    format: Format,
    id: LeaseId,
    once: bool,
) -> Result<(), Failure> {
    let not_found = CallFailure::Refused(CallError::LeaseNotFound(id));
    let mut lease = client.renew_lease(id).await?.ok_or(not_found)?;
    let mut kept = (!once).then(|| client.keep_alive(lease));
    loop {
        let line = format!("keepalived with TTL({})", lease.ttl.as_secs());
        // The renewals go on while the reader of a pipe pauses, and after it has left.
        print_aside(show_lease(format, &lease, &line)).await?;
        let Some(kept) = &mut kept else { return Ok(()) };
        let renewed = kept.renewed().await;
        lease = renewed.map_err(|lost| Failure::new(ExitCode::Error, lost.to_string()))?;
    }
}

fn show_lease(format: Format, lease: &Lease, line: &str) -> Vec<u8> {
    show(format, lease.id, line, [("ttl_s", lease.ttl.as_secs().into())])
}

fn show_time_to_live(
    format: Format,
    id: LeaseId,
    found: Option<TimeToLive>,
    with_keys: bool,
) -> Vec<u8> {
    let Some(TimeToLive { granted, remaining, keys, .. }) = found else {
        return show(format, id, "already expired", [("found", false.into())]);
    };
    let (granted, remaining) = (granted.as_secs(), remaining.as_secs());
    let mut line = format!("granted with TTL({granted}s), remaining({remaining}s)");
    let mut fields =
        vec![("found", true.into()), ("ttl_s", granted.into()), ("remaining_s", remaining.into())];
    if with_keys {
        let text = |key: &Vec<u8>| String::from_utf8_lossy(&one_line(key)).into_owned();
        let names = keys.iter().map(text).collect::<Vec<_>>().join(" ");
        line.push_str(&format!(", attached keys([{names}])"));
        let object = |key: &Vec<u8>| {
            let mut object = Map::new();
            insert_bytes(&mut object, "key", key);
            Value::from(object)
        };
        let listed =
            if format == Format::Json { keys.iter().map(object).collect() } else { names.into() };
        fields.push(("keys", listed));
    }
    show(format, id, &line, fields)
}

fn show_list(format: Format, leases: &[LeaseId]) -> Vec<u8> {
    let ids = leases.iter().map(LeaseId::to_string);
    match format {
        Format::Simple => {
            let lines: String = ids.map(|id| id + "\n").collect();
            format!("found {} leases\n{lines}", leases.len()).into_bytes()
        }
        Format::Table => {
            let mut table = Table::new(&["lease"]);
            ids.for_each(|id| table.row([id]));
            table.render().into_bytes()
        }
        Format::Json => json_line(&json!({ "leases": ids.collect::<Vec<_>>() })),
    }
}

/// One lease: as a line that goes on with these words, or as a table or JSON with these fields.
fn show(
    format: Format,
    id: LeaseId,
    words: &str,
    fields: impl IntoIterator<Item = (&'static str, Value)>,
) -> Vec<u8> {
    let fields = [("lease", Value::from(id.to_string()))].into_iter().chain(fields);
    match format {
        Format::Simple => format!("lease {id} {words}\n").into_bytes(),
        Format::Table => {
            let (names, values): (Vec<_>, Vec<_>) = fields.unzip();
            let cell =
                |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let mut table = Table::new(&names);
            table.row(values.iter().map(cell));
            table.render().into_bytes()
        }
        Format::Json => json_line(&fields.collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::kv::call::Revision;

    #[test]
    fn ids_are_hexadecimal_and_a_time_to_live_needs_no_unit() {
        assert_eq!(parse_id("00000000000000ff"), Ok(LeaseId(255)));
        for text in ["", "0", "xyz", "-1", "10000000000000000"] {
            assert!(parse_id(text).unwrap_err().contains("hexadecimal"), "{text}");
        }
        assert_eq!(parse_ttl("90"), parse_ttl("1.5m"));
        assert!(parse_ttl("-3").is_err() && parse_ttl("soon").is_err());
    }

    #[test]
    fn the_time_to_live_reads_as_in_etcdctl_and_json_keeps_keys_that_are_not_text() {
        let found = TimeToLive {
            granted: Duration::from_secs(60),
            remaining: Duration::from_millis(41_900),
            keys: vec![b"a\nb".to_vec(), vec![0xFF]],
            revision: Revision(3),
        };
        let shown = |format, found| show_time_to_live(format, LeaseId(26), found, true);
        assert_eq!(
            String::from_utf8(shown(Format::Simple, Some(found.clone()))).unwrap(),
            "lease 000000000000001a granted with TTL(60s), remaining(41s), attached keys([a\\nb \u{FFFD}])\n"
        );
        let json: Value = serde_json::from_slice(&shown(Format::Json, Some(found))).unwrap();
        assert_eq!(json["keys"], json!([{ "key": "a\nb" }, { "key_base64": "/w==" }]));
        assert_eq!(shown(Format::Simple, None), b"lease 000000000000001a already expired\n");
    }
}

//! `conclave organizations` and `conclave limits`: the settings in force that proposals change.

use conclave_config::ExitCode;
use conclave_protocol::limits::LIMIT_KEYS;
use serde_json::{Map, json};

use super::ask;
use crate::cli::common::{Common, closing};
use crate::cli::output::{Failure, Format, Table, print_json};

/// Lists the organizations.
pub(in crate::cli) async fn organizations(common: &Common) -> Result<ExitCode, Failure> {
    let client = common.connect()?;
    let overview = closing(&client, ask::settings(&client)).await?;
    let mut table = Table::new(&["organization", "prefixes", "quota", "owner without a vote"]);
    let mut rows = Vec::new();
    for (name, organization) in &overview.governance.organizations {
        let (quota, owner) = (organization.quota, organization.owner);
        let prefixes = organization.prefixes.iter().map(|prefix| String::from_utf8_lossy(prefix));
        let prefixes: Vec<_> = prefixes.collect();
        let quoted: Vec<_> = prefixes.iter().map(|prefix| format!("\"{prefix}\"")).collect();
        table.row([
            name.clone(),
            if quoted.is_empty() { "none".to_owned() } else { quoted.join(" ") },
            quota.to_string(),
            owner.map_or_else(|| "-".to_owned(), |key| key.to_string()),
        ]);
        rows.push(
            json!({"organization": name, "prefixes": prefixes, "quota": quota, "owner": owner}),
        );
    }
    match common.format(Format::Table) {
        Format::Json => print_json(&rows.into())?,
        Format::Simple | Format::Table => table.print()?,
    }
    Ok(ExitCode::Ok)
}

/// Lists the limits.
pub(in crate::cli) async fn limits(common: &Common) -> Result<ExitCode, Failure> {
    let client = common.connect()?;
    let overview = closing(&client, ask::settings(&client)).await?;
    let (mut table, mut object) = (Table::new(&["limit", "value", "in the genesis"]), Map::new());
    for limit in &LIMIT_KEYS {
        let value = (limit.get)(&overview.configuration.limits);
        let first = (limit.get)(&client.genesis().limits);
        table.row([limit.key.to_owned(), value.to_string(), first.to_string()]);
        object.insert(limit.key.to_owned(), value.into());
    }
    match common.format(Format::Table) {
        Format::Json => print_json(&object.into())?,
        Format::Simple | Format::Table => table.print()?,
    }
    Ok(ExitCode::Ok)
}

//! `conclave organizations` and `conclave limits`: the settings in force that proposals change.

use conclave_config::{ExitCode, nearest};
use conclave_consensus::common::limits::{LIMIT_KEYS, LimitKey};
use serde_json::{Map, json};

use super::ask;
use crate::cli::common::{Common, closing};
use crate::cli::output::{Failure, Format, Table, print_json};
use crate::text::shown;

/// Lists the organizations.
pub(in crate::cli) async fn organizations(common: &Common) -> Result<ExitCode, Failure> {
    let client = common.connect()?;
    let overview = closing(&client, ask::overview(&client)).await?;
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
    let overview = closing(&client, ask::overview(&client)).await?;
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

/// Reads `NAME=VALUE` as a limit and a value within its range.
pub(in crate::cli) fn parse_limit(text: &str) -> Result<(LimitKey, u64), Failure> {
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    let limit = LIMIT_KEYS.into_iter().find(|limit| limit.key == name).ok_or_else(|| {
        let advice = match nearest(name, LIMIT_KEYS.map(|limit| limit.key)) {
            Some(meant) => format!("did you mean {meant}?"),
            None => format!("expected one of: {}", LIMIT_KEYS.map(|limit| limit.key).join(", ")),
        };
        Failure::invalid(format!("{} is not a limit; {advice}", shown(name, 80)))
    })?;
    let (min, max) = (limit.min, limit.max);
    let value = value.parse().ok().filter(|value| (min..=max).contains(value)).ok_or_else(|| {
        Failure::invalid(format!(
            "{} is not a valid setting; expected {name}=VALUE, with a whole number from {min} to {max}",
            shown(text, 80)
        ))
    })?;
    Ok((limit, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_needs_a_known_limit_and_a_value_within_its_range() {
        let parse = |text| parse_limit(text).map(|(limit, value)| (limit.key, value));
        assert_eq!(parse("in_flight_max=4").unwrap(), ("in_flight_max", 4));
        for (text, words) in [
            ("in_flight_mx=4", "did you mean in_flight_max?"),
            ("in_flight_max", "from 1 to 16"),
            ("in_flight_max=17", "from 1 to 16"),
        ] {
            let failure = parse(text).unwrap_err();
            assert!(failure.message.contains(words), "{failure}");
        }
    }
}

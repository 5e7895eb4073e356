//! `conclave call --dry-run`, and a dry run as JSON.

use conclave_client_core::events::{emitted_json, one_line_of_json};
use conclave_client_lib::Client;
use conclave_client_lib::applications::reason_with;
use conclave_client_lib::internal::input_of;
use conclave_client_lib::text::{insert_bytes, one_line};
use conclave_config::ExitCode;
use conclave_protocol::applications::{DryRun, Failure as Reason, RequestKind};
use serde_json::{Map, Value, json};

use super::common::{Common, closing};
use super::output::{Failure, Format, print};

/// Prints a dry run. It exits as the call would.
pub(super) async fn run(
    client: &Client,
    name: &str,
    kind: RequestKind,
    input: &str,
    common: &Common,
) -> Result<ExitCode, Failure> {
    let tried = closing(client, client.dry_run(name, input_of(kind), input)).await?;
    if tried.reply.as_ref().err().is_none_or(Reason::is_of_application) {
        match common.format(Format::Simple) {
            Format::Json => print((to_json(&tried, Map::new()) + "\n").as_bytes())?,
            Format::Simple | Format::Table => print(&lines(&tried))?,
        }
    }
    let refused = |why| Failure::new(ExitCode::Refused, words(why, &tried));
    tried.reply.as_ref().map(|_| ExitCode::Ok).map_err(refused)
}

/// A dry run as an object with these further fields. The reply and the events' data stay text, which keeps all their digits.
pub(super) fn to_json(tried: &DryRun, mut fields: Map<String, Value>) -> String {
    let writes = tried.writes.iter().map(|(key, value)| {
        let mut write = Map::new();
        insert_bytes(&mut write, "key", key);
        match value {
            Some(value) => insert_bytes(&mut write, "value", value),
            None => _ = write.insert("value".into(), Value::Null),
        }
        write
    });
    fields.insert("writes".into(), Value::from_iter(writes));
    for (name, number) in
        [("forgets", tried.forgotten), ("fuel", tried.fuel), ("fuel_max", tried.fuel_max)]
    {
        fields.insert(name.into(), number.into());
    }
    let reply = match &tried.reply {
        Ok(reply) => format!(r#""reply":{},"#, one_line_of_json(reply)),
        Err(why) => {
            fields.extend(refusal_fields(why));
            fields.insert("message".into(), words(why, tried).into());
            fields.extend(is_withheld(tried).then(|| ("withheld".to_owned(), true.into())));
            String::new()
        }
    };
    let events = Vec::from_iter(tried.events.iter().map(emitted_json)).join(",");
    format!(r#"{{{reply}"events":[{events}],{}"#, &Value::from(fields).to_string()[1..])
}

/// Whether the client has refused the input itself. The replicas have a remark only for a run, which has fuel.
pub(super) fn is_withheld(tried: &DryRun) -> bool {
    tried.fuel_max == 0 && !tried.remark.is_empty()
}

fn words(failure: &Reason, tried: &DryRun) -> String {
    if is_withheld(tried) {
        tried.remark.clone()
    } else {
        reason_with(failure, Some(&tried.remark))
    }
}

/// The fields by which a program tells an application's failures apart: a `code`, and the `reason` of a refusal.
pub(super) fn refusal_fields(failure: &Reason) -> Map<String, Value> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the application has not run")]
    let (code, reason) = match failure {
        Reason::Refused(reason) => ("refused", Some(reason)),
        Reason::Malformed => ("malformed", None),
        Reason::Panicked => ("panicked", None),
        Reason::OutOfFuel => ("out_of_fuel", None),
        _ => return Map::new(),
    };
    let reason = reason.map(|it| ("reason".to_owned(), json!(it)));
    Map::from_iter([("code".to_owned(), json!(code))].into_iter().chain(reason))
}

fn lines(DryRun { reply, writes, events, forgotten, fuel, fuel_max, .. }: &DryRun) -> Vec<u8> {
    let mut text = Vec::new();
    let mut line = |label: &str, parts: &[&[u8]]| {
        let parts = Vec::from_iter(parts.iter().map(|part| one_line(part).to_vec()));
        text.extend([format!("{label:<7}").as_bytes(), &parts.join(&b' '), b"\n"].concat());
    };
    reply.iter().for_each(|reply| line("reply", &[one_line_of_json(reply).as_bytes()]));
    for (key, value) in writes {
        match value {
            Some(value) if value.is_empty() => line("put", &[key]),
            Some(value) => line("put", &[key, value]),
            None => line("delete", &[key]),
        }
    }
    events
        .iter()
        .for_each(|it| line("event", &[it.kind.as_bytes(), one_line_of_json(&it.data).as_bytes()]));
    if *forgotten > 0 {
        line("forget", &[format!("up to {forgotten} events").as_bytes()]);
    }
    // An input that was withheld has not run.
    if *fuel_max > 0 {
        line("fuel", &[format!("{fuel} of {fuel_max}").as_bytes()]);
    }
    text
}

//! `conclave history`: every version of a key, or else the changes of a [period](super::period).

use clap::Args;
use conclave_client_lib::browse::{BrowseError, Browser, Change, History, HistoryOptions};
use conclave_client_lib::text::{cell, insert_bytes};
use conclave_config::{ExitCode, date};
use conclave_protocol::key_changes::KeyChange;
use serde_json::{Map, Value, json};
use std::ffi::OsString;

use super::browsing::{
    author_text, cut, gap_text, insert_author, no_key, suspects_json, warn_of_suspects, weaker_mark,
};
use super::period::Period;
use crate::cli::common::sealed_values::{self, visible};
use crate::cli::common::typed::Typed;
use crate::cli::common::{Common, closing, print_aside};
use crate::cli::output::{Failure, Format, Table, json_line};

/// The most versions of a key, unless the user asks for more.
const LIMIT_DEFAULT: u32 = 1000;

/// The characters of a value that a table shows.
const VALUE_SHOWN_MAX: usize = 60;

/// The characters of a call that a table shows.
const CALL_SHOWN_MAX: usize = 100;

/// Arguments of `history`.
#[derive(Debug, Args)]
#[command(after_help = "\
Each fact has a mark. Proven: this command checked signatures. Agreed: f+1 replicas say the same.
Reported: it is one replica's word. The command exits with 1 if versions are missing. Long values
and calls are cut, except with -w json.

With --prefix or any option below it, the command lists all changes of a period, deletes included, the
oldest first. With -w json, each is a line. If it cannot list all of them, it lists none.")]
pub(crate) struct HistoryCommand {
    /// Which key
    key: OsString,
    /// Also lists the deletes of the key, and the versions before them
    #[arg(long)]
    deleted: bool,
    /// This many changes at most; 0 is no limit [default: 1000, and no limit in a period]
    #[arg(long, value_name = "N", conflicts_with = "proof")]
    limit: Option<u32>,
    #[command(flatten)]
    typed: Typed,
    #[command(flatten)]
    period: Period,
}

impl HistoryCommand {
    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let key = self.typed.key(&self.key)?;
        if self.period.is_given()? {
            return self.period.run(common, key, self.limit.filter(|it| *it > 0)).await;
        }
        let client = common.connect()?;
        let limit =
            Some(self.limit.unwrap_or(LIMIT_DEFAULT)).filter(|it| *it > 0).unwrap_or(u32::MAX);
        let mut options = HistoryOptions::default();
        options.versions_max = limit.into();
        options.earlier_max = if self.deleted { limit as usize } else { 1 };
        let format = common.format(Format::Table);
        let keep = |change| Some(if format == Format::Json { change } else { shortened(change) });
        let fetch = async {
            let mut browser = Browser::open(&client).await?;
            let history = browser.history_keeping(&key, options, keep).await?;
            Ok::<_, BrowseError>((browser, history))
        };
        let (browser, mut history) = closing(&client, fetch).await?;
        warn_of_suspects(&browser);
        let deleted = last_delete(&history).map(|change| change.position.height);
        let unlisted = history.earlier.as_ref().and_then(|earlier| earlier.clone().err());
        let is_unknown = deleted.is_none() && unlisted.is_none();
        if history.version == 0 && (is_unknown || !self.deleted) {
            let advice = match (deleted, &unlisted) {
                (Some(_), _) => "; --deleted lists its versions".to_owned(),
                (None, Some(why)) => format!(" now, and its deletes cannot be listed: {why}"),
                (None, None) => String::new(),
            };
            return Err(Failure::new(
                ExitCode::Error,
                format!("{}{advice}", no_key(&key, deleted)),
            ));
        }
        if self.deleted
            && let Some(Ok(earlier)) = &mut history.earlier
        {
            let fitting = (limit as usize).saturating_sub(history.current.len());
            earlier.more |= earlier.changes.len() > fitting;
            earlier.pruned_below.take_if(|_| earlier.changes.len() > fitting);
            earlier.changes.truncate(fitting);
        }
        print_aside(match format {
            Format::Json => json_line(&history_json(&key, &history, &browser)),
            Format::Simple | Format::Table => self.text(&history).into_bytes(),
        })
        .await?;
        let missing = history.gap.as_ref().map(gap_text).or_else(|| {
            let why = unlisted.filter(|_| self.deleted)?;
            Some(format!("the deletes of the key cannot be listed: {why}"))
        });
        missing.map_or(Ok(ExitCode::Ok), |message| Err(Failure::new(ExitCode::Error, message)))
    }

    fn text(&self, history: &History) -> String {
        let earlier = history.earlier.iter().flatten().flat_map(|earlier| &earlier.changes);
        let changes = history.current.iter().chain(earlier.filter(|_| self.deleted));
        let mut header = vec!["version", "value", "written by", "ledger time", "block", "mark"];
        header.extend(changes.clone().any(|change| change.call.is_some()).then_some("request"));
        let mut table = Table::new(&header);
        for change in changes {
            let call = change.call_without_key.as_ref().map(|call| cut(call, CALL_SHOWN_MAX));
            table.row(row(change).into_iter().chain(call));
        }
        let mut text = table.render();
        if let (Some(newest), Some(oldest)) = (history.current.first(), history.current.last()) {
            let [newest, oldest] = [newest, oldest].map(|it| it.change.version().unwrap_or(0));
            let sentence = match (newest, oldest) {
                (1, _) => "Version 1 is the only one".to_owned(),
                _ if newest == oldest => format!("Version {newest} is the newest"),
                _ => format!("The versions run from {newest} to {oldest} without a gap"),
            };
            let is_cut = oldest > 1 && history.gap.is_none();
            let advice = if is_cut { "; --limit leaves out the older ones" } else { "" };
            text += &format!("\n{sentence} ({}){advice}.", history.mark);
        }
        let sentence = match (&history.earlier, last_delete(history)) {
            (Some(Ok(earlier)), Some(delete)) if !self.deleted => format!(
                "An earlier key of this name was deleted in block {} ({}); --deleted lists its versions.",
                delete.position.height,
                delete.mark.min(earlier.mark)
            ),
            (Some(Ok(earlier)), _) if earlier.more => {
                let why = earlier.pruned_below.map_or_else(
                    || "--limit leaves out the older ones".to_owned(),
                    |floor| format!("the blocks below {floor} were pruned"),
                );
                format!("No later change is left out ({}); {why}.", earlier.mark)
            }
            (Some(Ok(earlier)), Some(_)) => {
                format!("No earlier change is left out ({}).", earlier.mark)
            }
            (Some(Ok(earlier)), None) => format!("The key was never deleted ({}).", earlier.mark),
            (Some(Err(why)), _) => format!("Earlier deletes cannot be listed: {why}."),
            (None, _) => return text + "\n",
        };
        format!("{text}\n{sentence}\n")
    }
}

/// The delete that ended the key's last life.
pub(crate) fn last_delete(history: &History) -> Option<&Change> {
    history.earlier.as_ref()?.as_ref().ok()?.changes.first()
}

/// A history as one JSON document, with whole values.
pub(crate) fn history_json(key: &[u8], history: &History, browser: &Browser) -> Value {
    let changes = |changes: &[Change]| Value::from_iter(changes.iter().map(change_json));
    let earlier = history.earlier.as_ref().map(|earlier| match earlier {
        Ok(earlier) => json!({
            "changes": changes(&earlier.changes),
            "mark": earlier.mark.to_string(),
            "more": earlier.more,
            "pruned_below": earlier.pruned_below,
        }),
        Err(reason) => json!({"reason": reason}),
    });
    let missing =
        history.gap.as_ref().map(|gap| json!({"newest": gap.newest, "reason": gap.reason}));
    let mut json = json!({
        "height": history.height.0,
        "version": history.version,
        "versions": changes(&history.current),
        "complete": history.current.len() as u64 == history.version,
        "mark": history.mark.to_string(),
        "missing": missing,
        "earlier": earlier,
        "suspects": suspects_json(browser),
    });
    if let Some(object) = json.as_object_mut() {
        insert_bytes(object, "key", key);
    }
    json
}

/// One change as a JSON object.
pub(crate) fn change_json(change: &Change) -> Map<String, Value> {
    let mut object = Map::new();
    object.insert("version".into(), change.change.version().into());
    object.insert("deleted".into(), (change.change == KeyChange::Delete).into());
    if let KeyChange::Put { value, .. } = &change.change {
        insert_bytes(&mut object, "value", value);
        object.extend(sealed_values::fields(change.protection));
    }
    if let Some(call) = &change.call {
        object.insert("call".into(), call.as_str().into());
    }
    insert_author(&mut object, &change.author);
    object.insert("height".into(), change.position.height.0.into());
    object.insert("index".into(), change.position.index.into());
    object.insert("timestamp_ms".into(), change.timestamp.0.into());
    object.insert("time".into(), date(change.timestamp).into());
    object.insert("mark".into(), change.mark.to_string().into());
    object
}

/// A change with only as much of its value and its call as a table shows.
fn shortened(mut change: Change) -> Change {
    // A character has up to four bytes. The last one decides whether a cell gets quotes.
    const START_BYTES: usize = 4 * (VALUE_SHOWN_MAX + 1);
    if let KeyChange::Put { value, .. } = &mut change.change
        && value.len() > START_BYTES + 4
    {
        *value = [&value[..START_BYTES], &value[value.len() - 4..]].concat();
    }
    for call in [&mut change.call, &mut change.call_without_key].into_iter().flatten() {
        *call = cut(call, CALL_SHOWN_MAX);
    }
    change
}

fn row(change: &Change) -> [String; 6] {
    let (version, value) = match &change.change {
        KeyChange::Put { version, value } => {
            (version.to_string(), cell(visible(value, change.protection), VALUE_SHOWN_MAX))
        }
        KeyChange::Delete => ("deleted".to_owned(), String::new()),
    };
    let (time, height) = (date(change.timestamp), change.position.height.to_string());
    let weaker = weaker_mark(&change.author, change.mark).map(|it| format!("; author {it}"));
    let mark = format!("{}{}", change.mark, weaker.unwrap_or_default());
    [version, value, author_text(&change.author), time, height, mark]
}

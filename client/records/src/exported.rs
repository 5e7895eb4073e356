//! Recognizes what `conclave export` has written, also after a spreadsheet has saved it.
//!
//! Each function takes the value of a record: a row of CSV as an object of strings, or a JSON object that is stored whole.

use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

use conclave_sheet::{BLOCK, DECRYPTED, INCOMPLETE};

/// Whether this is a whole row or line of an export. Importing it would replace a value by its rendering.
#[must_use]
pub fn is_export(value: &[u8]) -> bool {
    let row = fields(value);
    let number = |name: &str| {
        let cell = row.get(name)?;
        cell.as_f64().or_else(|| cell.as_str()?.trim().replace(',', ".").parse().ok())
    };
    // Every write raises the ledger's revision, whereas other people's revisions start again with each version.
    let has_counters =
        number("version").zip(number("revision")).is_some_and(|(version, revision)| {
            (1.0..revision).contains(&version) && version.fract() == 0.0 && revision.fract() == 0.0
        });
    let is_line = row.contains_key("mod_revision");
    let is_row = row.values().all(Value::is_string) && starts_with_key(value);
    let has_all = |names: &[&str]| names.iter().all(|it| row.contains_key(*it));
    let is_of_the_past = has_all(&[BLOCK])
        || has_all(&["mod_revision", "written"])
        || has_all(&["deleted", "height", "index", "timestamp_ms"]);
    row.contains_key(INCOMPLETE)
        || is_of_the_past
        || (has_counters && row.contains_key("key") && (is_line || is_row))
}

/// Whether it has the text that an export writes in place of a sealed value.
#[must_use]
pub fn has_placeholder(value: &[u8], placeholder: &str) -> bool {
    str::from_utf8(value).is_ok_and(|it| it.contains(placeholder))
        && fields(value).get("value").is_some_and(|it| it == placeholder)
}

/// Whether it has a plaintext that an export has decrypted.
#[must_use]
pub fn was_decrypted(value: &[u8]) -> bool {
    if !str::from_utf8(value).is_ok_and(|it| it.contains('$') || it.contains("\"readable\"")) {
        return false;
    }
    let row = fields(value);
    let is_plaintext = |(name, cell): (&String, &Value)| {
        let is_marked = name == DECRYPTED || name.split('.').skip(1).any(|it| it == "$opened");
        is_marked && cell.as_str().is_some_and(|it| !it.is_empty())
    };
    row.iter().any(is_plaintext)
        || ["sealed", "readable"].iter().all(|it| row.get(*it) == Some(&Value::Bool(true)))
}

/// The fields of an object under their names in lower case, since people and programs change the case of a header.
/// A list or an object is given as null, because its tree could take a hundred times its size.
fn fields(value: &[u8]) -> Map<String, Value> {
    let row: BTreeMap<String, &RawValue> = serde_json::from_slice(value).unwrap_or_default();
    let scalar = |cell: &RawValue| {
        Some(cell.get()).filter(|it| !it.starts_with(['[', '{'])).and_then(|it| it.parse().ok())
    };
    let lowered =
        |(name, cell): (String, _)| (name.trim().to_lowercase(), scalar(cell).unwrap_or_default());
    row.into_iter().map(lowered).collect()
}

fn starts_with_key(value: &[u8]) -> bool {
    value.get(..7).is_some_and(|start| start.eq_ignore_ascii_case(br#"{"key":"#))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_is_told_from_other_peoples_files() {
        for (row, expected) in [
            (r#"{"key":"a","zip":"'01067","version":"1","revision":"2"}"#, true),
            (r#"{"KEY":"a","VERSION":"3,0","REVISION":"40,0","my sum":""}"#, true),
            (r#"{"id":"a","$Incomplete":""}"#, true),
            (r#"{"key":"a","version":"1","$Block":"7"}"#, true),
            (r#"{"key":"a","mod_revision":2,"value":"1","version":1,"written":null}"#, true),
            (r#"{"deleted":true,"height":2,"index":0,"key":"a","timestamp_ms":1}"#, true),
            (r#"{"key":"a","mod_revision":2,"revision":2,"value":"1","version":1}"#, true),
            (r#"{"key":"a","version":"1","revision":"1"}"#, false),
            (r#"{"key":"a","version":"1.2","revision":"3"}"#, false),
            (r#"{"key":"a","version":"2","revision":"B"}"#, false),
            (r#"{"key":"a","version":1,"revision":2}"#, false),
            (r#"{"part":"a","key":"b","version":"1","revision":"2"}"#, false),
        ] {
            assert_eq!(is_export(row.as_bytes()), expected, "{row}");
        }
    }

    #[test]
    fn a_plaintext_is_recognized_under_any_spelling_of_its_column() {
        for row in
            [r#"{"$DECRYPTED":"TRUE"}"#, r#"{"Bid.$Opened":"150"}"#, r#"{"bid.$opened.rate":"1"}"#]
        {
            assert!(was_decrypted(row.as_bytes()), "{row}");
        }
        assert!(!was_decrypted(br#"{"$decrypted":"","price":"$5"}"#));
    }
}

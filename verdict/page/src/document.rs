//! Finds the auditor's document in what a file proves.

use conclave_consensus::clients::json_fields::{self, Lists};
use data_encoding::{BASE64, HEXLOWER};
use serde_json::value::{RawValue, to_raw_value};
use sha2::{Digest as _, Sha256};

use crate::report::{Line, Section, Span, quoted, spans};

/// The most places that are named.
const PLACES_MAX: usize = 5;

/// A document, and the places that have identified it so far.
pub(crate) struct Document<'a> {
    name: &'a str,
    hash: [u8; 32],
    places: Vec<Line>,
}

impl<'a> Document<'a> {
    pub(crate) fn new(name: &'a str, hash: [u8; 32]) -> Self {
        Self { name, hash, places: Vec::new() }
    }

    /// Notes where a value identifies the document. Only whole fields count, since a longer text may say "not" before the hash.
    pub(crate) fn seek(&mut self, value: &[u8], place: impl Fn() -> Line) {
        // A failed download leaves an empty file, and the entries of indexes are empty too.
        if !value.is_empty() && Sha256::digest(value)[..] == self.hash {
            self.note(spans!["Its content is "], place());
        } else if value == self.hash
            || str::from_utf8(value).is_ok_and(|it| self.is_named(it.trim()))
        {
            self.note(spans!["Its SHA-256 is "], place());
        } else if let Ok(json) = serde_json::from_slice(value)
            && has_one_reading(json)
        {
            json_fields::visit(json, Lists::Split, &mut |path, field| {
                if serde_json::from_str::<String>(field.get()).is_ok_and(|it| self.is_named(&it)) {
                    let start = if path.is_empty() {
                        spans!["Its SHA-256 is "]
                    } else {
                        spans!["Its SHA-256 is the field ", quoted(path), " of "]
                    };
                    self.note(start, place());
                }
            });
        }
    }

    pub(crate) fn is_found(&self) -> bool {
        !self.places.is_empty()
    }

    pub(crate) fn section(self) -> Section {
        let mut lines = if self.is_found() {
            vec![spans![
                quoted(self.name),
                " is ",
                Span::Strong("exactly the file"),
                " that is named here:"
            ]]
        } else {
            vec![
                spans![
                    quoted(self.name),
                    " is ",
                    Span::Alarm("not confirmed"),
                    ". The file proves no value, write or successful call that clearly names its SHA-256. A sealed value counts only once it is disclosed."
                ],
                spans!["Its SHA-256 is ", HEXLOWER.encode(&self.hash)],
            ]
        };
        lines.extend(self.places);
        Section { title: "Your document", lines }
    }

    fn is_named(&self, text: &str) -> bool {
        let bare = ["sha256:", "sha256-", "0x"]
            .iter()
            .find_map(|it| text.strip_prefix(it))
            .unwrap_or(text);
        bare.eq_ignore_ascii_case(&HEXLOWER.encode(&self.hash))
            || [text, bare].contains(&&*BASE64.encode(&self.hash))
    }

    fn note(&mut self, start: Line, place: Line) {
        if self.places.len() < PLACES_MAX {
            self.places.push(start.into_iter().chain(place).chain(spans!["."]).collect());
        }
    }
}

/// Whether no object repeats a name. Parsers disagree on which of the two fields counts.
fn has_one_reading(json: &RawValue) -> bool {
    let count = |json: &RawValue| {
        let mut fields = 0;
        json_fields::visit(json, Lists::Split, &mut |_, _| fields += 1);
        fields
    };
    json.get()
        .parse::<serde_json::Value>()
        .and_then(|it| to_raw_value(&it))
        .is_ok_and(|parsed| count(&parsed) == count(json))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_field_names_a_document() {
        let hash = Sha256::digest("a deed").into();
        for (value, expected) in [
            ("a deed", true),
            ("#\n", true),
            (r#"{"a":[{"b":"sha256:#"}]}"#, true),
            (r##"{"a":"#","a":"other"}"##, false),
            ("not #", false),
            (r##"{"#":"#0"}"##, false),
        ] {
            let mut document = Document::new("deed.pdf", hash);
            document.seek(value.replace('#', &HEXLOWER.encode(&hash)).as_bytes(), Vec::new);
            assert_eq!(document.is_found(), expected, "{value}");
        }
    }
}

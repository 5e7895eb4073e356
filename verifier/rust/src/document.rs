//! Finds the auditor's document in what a file proves.

use conclave_protocol::applications::{Answer, Request};
use conclave_protocol::json_fields::{self, Lists};
use conclave_protocol::key_changes::{KeyChange, changes};
use conclave_protocol::kv::{self, HasEntries as _, call};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::{Facts, Receipt, ValueFacts};
use data_encoding::{BASE64, HEXLOWER};
use serde_json::value::RawValue;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};

use crate::verdict::Verdict;
use crate::verified::Verified;

/// The most mentions that are reported.
const MENTIONS_MAX: usize = 5;

/// The levels of JSON that are checked for repeated names. The search itself does not go as deep.
const LEVELS_MAX: usize = 16;

/// The reason why a file without a [`Mention`] does not confirm a document.
pub const NO_MENTION: &str = "The file proves no value, write or successful call that clearly names its SHA-256. A sealed value counts only once it is disclosed.";

/// A part of a sentence.
#[derive(Clone, Debug)]
pub enum Words {
    /// The verifier's own words.
    Own(&'static str),
    /// A key or a path, which anybody may have chosen.
    Quoted(Vec<u8>),
}

/// A sentence that says where a file identifies a document.
pub type Mention = Vec<Words>;

/// A proven value.
enum Holder<'a> {
    Request,
    Reply,
    Value,
    Read(&'a [u8]),
    Written(&'a [u8]),
    Disclosed,
}

struct Search {
    hash: [u8; 32],
    mentions: Vec<Mention>,
}

impl Verified<'_> {
    /// The places at which the file identifies the document with this SHA-256.
    pub fn mentions(&self, hash: [u8; 32]) -> Vec<Mention> {
        let mut search = Search { hash, mentions: Vec::new() };
        match (&self.facts, self.file.receipt().request()) {
            (Facts::Value(ValueFacts { entry, .. }), _) => {
                entry.iter().for_each(|entry| search.seek(&entry.value, &Holder::Value));
            }
            (Facts::Request(facts), receipt) => {
                let receipt = receipt.expect("it proves a request");
                search.seek_in_request(receipt, &facts.receipt.outcome, self.verdict());
            }
        }
        let input = self.file.input_disclosure().map(|it| &it.opening.value[..]);
        if let Some(value) = self.disclosed().map(|(_, value)| value).or(input) {
            search.seek(value, &Holder::Disclosed);
        }
        search.mentions
    }
}

impl Search {
    fn seek_in_request(&mut self, receipt: &Receipt, outcome: &Outcome, verdict: Verdict) {
        let Outcome::Executed(result) = outcome else { return };
        if let Some(call) = receipt.request.operations().and_then(Request::decode) {
            // Anybody can name any document in a query, or in a call that fails.
            if verdict == Verdict::Executed {
                self.seek(call.json.as_bytes(), &Holder::Request);
            }
            if let Some(Answer { reply: Ok(reply), .. }) = Answer::decode(result) {
                self.seek(reply.as_bytes(), &Holder::Reply);
            }
        }
        // A value that the same request replaced was never in the ledger. The request may even have read it.
        let changes = BTreeMap::from_iter(changes(&receipt.request, &receipt.result));
        for (key, change) in &changes {
            if let KeyChange::Put { value, .. } = change {
                self.seek(value, &Holder::Written(key));
            }
        }
        let on_read = &mut |key: &[u8], value: &mut Vec<u8>| {
            if !changes.contains_key(key) {
                self.seek(value, &Holder::Read(key));
            }
        };
        if let Ok(Ok(mut reply)) = call::Reply::decode(result) {
            reply.response.for_each_entry(on_read);
        } else if let Ok(kv::Answer::Done { mut results, .. }) = kv::Answer::decode(result) {
            results.for_each_entry(on_read);
        }
    }

    /// Notes where a value identifies the document. Only whole fields count, since a longer text may say "not" before the hash.
    fn seek(&mut self, value: &[u8], holder: &Holder<'_>) {
        // A failed download leaves an empty file, and the entries of indexes are empty too.
        if !value.is_empty() && Sha256::digest(value)[..] == self.hash {
            self.note(&[Words::Own("Its content is ")], holder);
        } else if value == self.hash
            || str::from_utf8(value).is_ok_and(|it| self.is_named(it.trim()))
        {
            self.note(&[Words::Own("Its SHA-256 is ")], holder);
        } else if let Ok(json) = serde_json::from_slice(value)
            && has_one_reading(json, LEVELS_MAX)
        {
            json_fields::visit(json, Lists::Split, &mut |path, field| {
                if !serde_json::from_str::<String>(field.get()).is_ok_and(|it| self.is_named(&it)) {
                    return;
                }
                let field = [
                    Words::Own("Its SHA-256 is the field "),
                    Words::Quoted(path.into()),
                    Words::Own(" of "),
                ];
                self.note(
                    if path.is_empty() { &[Words::Own("Its SHA-256 is ")] } else { &field },
                    holder,
                );
            });
        }
    }

    fn is_named(&self, text: &str) -> bool {
        let bare = ["sha256:", "sha256-", "0x"]
            .iter()
            .find_map(|it| text.strip_prefix(it))
            .unwrap_or(text);
        bare.eq_ignore_ascii_case(&HEXLOWER.encode(&self.hash))
            || [text, bare].contains(&&*BASE64.encode(&self.hash))
    }

    fn note(&mut self, start: &[Words], holder: &Holder<'_>) {
        let (words, key) = match *holder {
            Holder::Request => ("the request", None),
            Holder::Reply => ("the reply", None),
            Holder::Value => ("the value", None),
            Holder::Read(key) => ("the value read from ", Some(key)),
            Holder::Written(key) => ("the value written to ", Some(key)),
            Holder::Disclosed => ("the disclosed value", None),
        };
        if self.mentions.len() < MENTIONS_MAX {
            let start = start.iter().cloned().chain([Words::Own(words)]);
            let key = key.map(|key| Words::Quoted(key.to_vec()));
            self.mentions.push(start.chain(key).chain([Words::Own(".")]).collect());
        }
    }
}

/// Whether no object repeats a name. Parsers disagree on which of the two fields counts.
fn has_one_reading(json: &RawValue, levels: usize) -> bool {
    let Some(levels) = levels.checked_sub(1) else { return true };
    match json.get().as_bytes().first() {
        Some(b'{') => json_fields::of_object(json).is_ok_and(|fields| {
            let mut names = BTreeSet::new();
            fields.iter().all(|(name, field)| names.insert(name) && has_one_reading(field, levels))
        }),
        Some(b'[') => serde_json::from_str::<Vec<&RawValue>>(json.get())
            .is_ok_and(|items| items.iter().all(|item| has_one_reading(item, levels))),
        _ => true,
    }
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
            (r##"{"a":"#","b":[{"c":{},"c":{}}]}"##, false),
            ("not #", false),
            (r##"{"#":"#0"}"##, false),
        ] {
            let mut search = Search { hash, mentions: Vec::new() };
            search.seek(value.replace('#', &HEXLOWER.encode(&hash)).as_bytes(), &Holder::Value);
            assert_eq!(!search.mentions.is_empty(), expected, "{value}");
        }
    }
}

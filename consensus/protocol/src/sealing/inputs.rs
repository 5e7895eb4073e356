//! Sealed values in the JSON of calls, replies and events.
//!
//! An envelope is an object with exactly the fields of [`Wrapped`]. A reader who can decrypt it adds the field [`OPENED`]. That
//! field has to mean that this reader has checked the commitment, so the reader removes any that it finds. And no client sends
//! one, because it would publish the value.

use crate::json_outline::JsonPart;
use conclave_crypto::envelope::Opening;
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use serde::de::value::MapDeserializer;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The field with an envelope's value.
pub const OPENED: &str = "$opened";

/// The most levels of arrays and objects, as in serde_json.
const DEPTH_MAX: usize = 128;

/// A path shows so many characters of a name, since each envelope below that name repeats it.
const NAME_CHARACTERS_MAX: usize = 100;

/// So many envelopes of a text get a path. A path may be hundreds of times as long as its envelope.
pub const PATHS_MAX: usize = 256;

/// The envelope of an input. A module has it as `conclave_application::Envelope`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Wrapped {
    /// The sealed prefix whose secret has encrypted it.
    pub prefix: String,
    /// The organization that has made it.
    pub by: String,
    /// Its subject.
    pub about: String,
    /// The [envelope](conclave_crypto::envelope) in hexadecimal.
    pub sealed: String,
}

/// Gives the JSON for the field [`OPENED`] of an envelope, if it can.
pub type Opener<'a> = &'a mut dyn FnMut(&Wrapped) -> Option<String>;

impl Wrapped {
    /// The bytes of the envelope; `None` if they are not hexadecimal.
    #[must_use]
    pub fn bytes(&self) -> Option<Vec<u8>> {
        HEXLOWER_PERMISSIVE.decode(self.sealed.as_bytes()).ok()
    }
}

/// Copies JSON onto one line without any field [`OPENED`], and then adds those that `open` gives. Numbers keep all their digits.
///
/// A part that is nested more than 128 levels deep, or an object with a name that is not Unicode, becomes a string. An error
/// there would let one event stop all who read it.
///
/// # Errors
/// If the text is not JSON.
pub fn open_all(json: &str, open: Opener<'_>) -> serde_json::Result<String> {
    let mut copied = String::with_capacity(json.len());
    copy(&JsonPart::of(serde_json::from_str(json)?), open, DEPTH_MAX, &mut copied);
    Ok(copied)
}

/// The envelopes in a text, at any depth. One that is not JSON has none.
#[must_use]
pub fn envelopes_in(json: &[u8]) -> Vec<Wrapped> {
    let mut found = Vec::new();
    let note = &mut |it: &Wrapped| {
        found.push(it.clone());
        None
    };
    if let Ok(value) = serde_json::from_slice(json) {
        copy(&JsonPart::of(value), note, DEPTH_MAX, &mut String::new());
    }
    found
}

/// The envelopes that [`envelopes_in`] finds and that `is_wanted`, each with its path, such as `bids.0.rate`. A name that its object
/// repeats is numbered, as in `rate#2`. A backslash precedes any dot, `#` or backslash within a name. After the first
/// [`PATHS_MAX`], each path is `…`.
#[must_use]
pub fn envelopes_at(json: &[u8], is_wanted: &dyn Fn(&Wrapped) -> bool) -> Vec<(String, Wrapped)> {
    let mut found = Vec::new();
    if let Ok(value) = serde_json::from_slice(json) {
        walk(&JsonPart::of(value), &mut Vec::new(), &mut |path, envelope| {
            if is_wanted(&envelope) {
                let path = if found.len() < PATHS_MAX { path.join(".") } else { "…".to_owned() };
                found.push((path, envelope));
            }
        });
    }
    found
}

/// The JSON of an opening's value; `None` if its sender has sealed something else.
#[must_use]
pub fn value_of(opening: &Opening) -> Option<String> {
    open_all(str::from_utf8(&opening.value).ok()?, &mut |_| None).ok()
}

/// The JSON with which an opening is shown to a module, which has it as `conclave_application::Opening`.
#[must_use]
pub fn disclosure_of(opening: &Opening) -> Option<String> {
    let value = value_of(opening).and(str::from_utf8(&opening.value).ok())?;
    Some(json!({"blinding": HEXLOWER.encode(&opening.blinding), "value": value}).to_string())
}

/// Whether this JSON has a field [`OPENED`], at any depth and in any spelling.
#[must_use]
pub fn has_opened(json: &str) -> bool {
    let mut rest = if json.contains(OPENED) || json.contains("\\u") { json } else { "" };
    while let Some(start) = rest.find('"') {
        let mut strings =
            serde_json::Deserializer::from_str(&rest[start..]).into_iter::<&RawValue>();
        let Some(Ok(string)) = strings.next() else { return false };
        rest = &rest[start + string.get().len()..];
        let is_field = rest.trim_start().starts_with(':');
        if is_field && serde_json::from_str::<String>(string.get()).is_ok_and(|it| it == OPENED) {
            return true;
        }
    }
    false
}

fn walk(
    value: &JsonPart<'_>,
    path: &mut Vec<String>,
    on_envelope: &mut dyn FnMut(&[String], Wrapped),
) {
    if path.len() == DEPTH_MAX {
        return;
    }
    let fields = kept_fields(value).unwrap_or_default();
    if let Some(envelope) = as_envelope(&fields) {
        return on_envelope(path, envelope);
    }
    let items =
        (0..).map(|index: usize| index.to_string()).zip(value.items().into_iter().flatten());
    for (step, part) in items.chain(with_steps(fields)) {
        path.push(step);
        walk(&part, path, on_envelope);
        path.pop();
    }
}

/// The fields of an object without any [`OPENED`].
fn kept_fields<'a>(value: &JsonPart<'a>) -> Option<Vec<(String, JsonPart<'a>)>> {
    let mut fields = value.fields()?;
    fields.retain(|(name, _)| name != OPENED);
    Some(fields)
}

fn as_envelope(fields: &[(String, JsonPart<'_>)]) -> Option<Wrapped> {
    // Any other value would be read again at each level.
    if fields.is_empty() || !fields.iter().all(|(_, value)| value.text().starts_with('"')) {
        return None;
    }
    let fields = fields.iter().map(|(name, value)| (name.as_str(), value.raw()));
    Wrapped::deserialize(MapDeserializer::new(fields)).ok()
}

/// The fields of an object, each under the name that it has in a path.
fn with_steps<'a>(fields: Vec<(String, JsonPart<'a>)>) -> Vec<(String, JsonPart<'a>)> {
    let step = |name: &str| {
        let (mut characters, mut step) = (name.chars(), String::new());
        for character in characters.by_ref().take(NAME_CHARACTERS_MAX) {
            step.extend(matches!(character, '.' | '#' | '\\').then_some('\\'));
            step.push(character);
        }
        step.extend(characters.next().map(|_| '…'));
        step
    };
    // Two long names may be the same once they are cut.
    let mut counts = BTreeMap::<String, (usize, usize)>::new();
    fields.iter().for_each(|(name, _)| counts.entry(step(name)).or_default().1 += 1);
    let numbered = |(name, value): (String, JsonPart<'a>)| {
        let step = step(&name);
        let (seen, all) = counts.get_mut(&step).expect("it was counted");
        *seen += 1;
        (if *all > 1 { format!("{step}#{seen}") } else { step }, value)
    };
    fields.into_iter().map(numbered).collect()
}

fn copy(value: &JsonPart<'_>, open: Opener<'_>, levels: usize, out: &mut String) {
    if !value.text().starts_with(['[', '{']) {
        out.push_str(value.text());
    } else if levels > 0
        && let Some(items) = value.items()
    {
        out.push('[');
        for (index, item) in items.enumerate() {
            out.extend((index > 0).then_some(','));
            copy(&item, open, levels - 1, out);
        }
        out.push(']');
    } else if levels > 0
        && let Some(fields) = kept_fields(value)
    {
        out.push('{');
        for (index, (name, field)) in fields.iter().enumerate() {
            out.extend((index > 0).then_some(','));
            out.extend([&json!(name).to_string(), ":"]);
            copy(field, open, levels - 1, out);
        }
        if let Some(opened) = as_envelope(&fields).and_then(|it| open(&it)) {
            out.extend([",\"", OPENED, "\":", &opened]);
        }
        out.push('}');
    } else {
        out.push_str(&json!(value.text()).to_string());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_reader_adds_the_field_and_all_else_stays() {
        let envelope = |about| format!(r#""prefix":"p/","by":"a","about":"{about}","sealed":"00""#);
        let (good, bad) = (envelope("good"), envelope("bad"));
        let json = format!(
            "[ 1.00000000000000000001,\n{{{good},\"$opened\":1}}, {{\"\\u0024opened\":2,{bad}}}, {{{good},\"x\":0}} ]"
        );
        let opened = open_all(&json, &mut |it| (it.about == "good").then(|| "7".to_owned()));
        assert_eq!(
            opened.unwrap(),
            format!(
                r#"[1.00000000000000000001,{{{good},"$opened":7}},{{{bad}}},{{{good},"x":0}}]"#
            )
        );
        let deep = "[".repeat(128) + r#"{"$opened":1}"# + &"]".repeat(128);
        for odd in [&deep, r#"{"\ud800":1,"$opened":1}"#] {
            assert!(has_opened(odd) && !has_opened(&open_all(odd, &mut |_| None).unwrap()));
        }
        let nested = Opening::new([0; 32], br#"{"$opened":1,"a":2}"#.to_vec());
        assert_eq!(value_of(&nested).unwrap(), r#"{"a":2}"#);
        assert_eq!(value_of(&Opening::new([0; 32], b"1,\"by\":2".to_vec())), None);
    }

    #[test]
    fn no_two_envelopes_have_the_same_path() {
        let json =
            r#"{"a":{"b":@},"a.b":@,"c":[1,@],"d":@,"d":@,"d#1":@,"$opened":@,"e":{"by":"a"}}"#
                .replace('@', r#"{"prefix":"p/","by":"a","about":"","sealed":"00","$opened":1}"#);
        let (paths, found): (Vec<_>, Vec<_>) =
            envelopes_at(json.as_bytes(), &|_| true).into_iter().unzip();
        assert_eq!(paths, ["a.b", r"a\.b", "c.1", "d#1", "d#2", r"d\#1"]);
        assert_eq!(found, envelopes_in(json.as_bytes()));
    }

    #[test]
    fn the_field_is_found_in_any_spelling_and_only_as_a_field() {
        for json in [r#"{"a":[{"$opened" :1}]}"#, r#"["\"\ud800",{"\u0024opened":1}]"#] {
            assert!(has_opened(json), "{json}");
        }
        for json in [r#"{"a":"$opened"}"#, r#"{"a":"\"$opened\":"}"#, r#"{"$opened2":1}"#] {
            assert!(!has_opened(json), "{json}");
        }
    }
}

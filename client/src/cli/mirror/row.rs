//! Chooses the columns that hold a value.

use conclave_client_lib::sealing::Protection;
use conclave_protocol::kv::call::Entry;
use conclave_records::jsonb;
use conclave_sheet::Flaw;
use std::borrow::Cow;

use crate::cli::copies::copy_source::Inputs;

/// The columns of one key. JSON that had to change is also kept as text.
pub(super) struct Row<'a> {
    pub(super) entry: &'a Entry,
    pub(super) json: Option<Cow<'a, str>>,
    pub(super) text: Option<&'a str>,
    pub(super) bytes: Option<&'a [u8]>,
    pub(super) flaw: Option<Flaw>,
}

impl<'a> Row<'a> {
    pub(super) fn new(entry: &'a Entry, inputs: &'a Inputs) -> Self {
        let (value, text) = (&entry.value[..], as_text(&entry.value));
        // A lone `null` would pass for the value itself.
        let json = text
            .and_then(jsonb::fitted)
            .filter(|it| !matches!(it, Cow::Owned(it) if it.trim() == "null"));
        let original = inputs.original.as_deref();
        let flaw = match &json {
            Some(Cow::Borrowed(json))
                if original.is_none_or(jsonb::fits) && !jsonb::repeats_a_name(json) =>
            {
                inputs.flaw.filter(|it| *it == Flaw::ReplacedField)
            }
            Some(_) => Some(Flaw::ReplacedField),
            None if inputs.protection == Protection::Unreadable => Some(Flaw::SealedValue),
            None if text.is_some_and(|it| jsonb::fitted(it).is_some()) => Some(Flaw::ReplacedField),
            None => Flaw::of_text(value),
        };
        Self {
            entry,
            text: original.or(text).filter(|_| json.is_none() || flaw.is_some()),
            bytes: text.is_none().then_some(value),
            json,
            flaw: flaw.into_iter().chain(inputs.flaw).min(),
        }
    }
}

/// The bytes as a column of text holds them, if one can.
pub(super) fn as_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'))
}

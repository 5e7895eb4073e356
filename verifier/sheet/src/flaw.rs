//! The reasons why a copy lacks something of a value.

use serde::de::IgnoredAny;

/// The text in place of a value that stays sealed.
pub const HIDDEN: &str = "(sealed)";

/// What a row lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flaw {
    /// The value was not decrypted.
    SealedValue,
    /// It begins like an object, but is not JSON.
    MalformedJson,
    /// The copy cannot hold the plaintext of an input.
    UnfitInput,
    /// A field was replaced or left out.
    ReplacedField,
    /// A client has pasted an input outside its seal.
    PastedInput,
    /// An input was not decrypted.
    SealedInput,
}

impl Flaw {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::SealedValue,
        Self::MalformedJson,
        Self::UnfitInput,
        Self::ReplacedField,
        Self::PastedInput,
        Self::SealedInput,
    ];

    /// The flaw of a value that is not JSON, if it was meant to be an object. A sum over a field would skip it.
    pub fn of_text(value: &[u8]) -> Option<Self> {
        let value = value.strip_prefix("\u{feff}".as_bytes()).unwrap_or(value);
        value.trim_ascii_start().starts_with(b"{").then_some(Self::MalformedJson)
    }

    /// As [`Self::of_text`], for a value that may be JSON.
    pub fn of_value(value: &[u8]) -> Option<Self> {
        let is_json =
            || str::from_utf8(value).is_ok_and(|it| serde_json::from_str::<IgnoredAny>(it).is_ok());
        Self::of_text(value).filter(|_| !is_json())
    }

    /// The words in the row.
    pub fn mark(self) -> &'static str {
        match self {
            Self::SealedValue => "sealed value",
            Self::MalformedJson => "malformed JSON",
            Self::UnfitInput => "unfit input",
            Self::ReplacedField => "replaced field",
            Self::PastedInput => "pasted input",
            Self::SealedInput => "sealed input",
        }
    }
}

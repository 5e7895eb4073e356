//! Replaces the escapes of JSON that stand for no character.

use std::borrow::Cow;

/// The bytes of an escape such as `\u00e9`.
const ESCAPE_BYTES: usize = 6;

/// JSON with U+FFFD for each half of a surrogate pair, since parsers refuse a whole object that has one in a name.
#[must_use]
pub fn without_lone_surrogates(json: &str) -> Cow<'_, str> {
    if json.contains('\\') { replace_escapes(json.into(), |_| false) } else { json.into() }
}

/// Replaces each escape that is half of a surrogate pair, or that `is_refused`.
pub fn replace_escapes(mut json: Cow<'_, str>, is_refused: fn(u16) -> bool) -> Cow<'_, str> {
    let unit = |json: &str, at: usize| {
        u16::from_str_radix(json.get(at..at + ESCAPE_BYTES)?.strip_prefix("\\u")?, 16).ok()
    };
    let mut at = 0;
    while let Some(found) = json.as_bytes().iter().skip(at).position(|byte| *byte == b'\\') {
        at += found;
        at += match (unit(&json, at), unit(&json, at + ESCAPE_BYTES)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => 2 * ESCAPE_BYTES,
            (Some(unit), _) if (0xd800..0xe000).contains(&unit) || is_refused(unit) => {
                json.to_mut().replace_range(at..at + ESCAPE_BYTES, "\\ufffd");
                ESCAPE_BYTES
            }
            _ => 2,
        };
    }
    json
}

//! Quotes keys and values for the words of a receipt. A verifier compares those words, so they must not change.

/// Bytes shown of a key or value.
const SHOWN_BYTES_MAX: usize = 80;

pub(super) fn shown(bytes: &[u8]) -> String {
    if bytes.len() > SHOWN_BYTES_MAX {
        let start = bytes[..SHOWN_BYTES_MAX].escape_ascii();
        return format!("\"{start}\"… ({} bytes)", bytes.len());
    }
    match std::str::from_utf8(bytes) {
        Ok(text) => format!("\"{}\"", escaped(text)),
        Err(_) => format!("\"{}\"", bytes.escape_ascii()),
    }
}

/// Writes printable ASCII as it is, but for quotation marks and backslashes, and everything else by its number.
pub(super) fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\0' => escaped.push_str("\\0"),
            '\t' => escaped.push_str("\\t"),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '"' | '\\' => escaped.extend(['\\', character]),
            ' '..='~' => escaped.push(character),
            _ => escaped.push_str(&numbered(character)),
        }
    }
    escaped
}

pub(super) fn numbered(character: char) -> String {
    format!("\\u{{{:x}}}", u32::from(character))
}

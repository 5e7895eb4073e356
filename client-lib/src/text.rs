//! Internal: the conversion of bytes, durations and numbers to and from the text that people and scripts see.
//!
//! Keys and values are bytes; most are text. JSON carries text as a string and anything else under
//! a second name, `…_base64`, so that a script never mistakes one for the other (RFC 4648 §4).

use conclave_config::program::terminal::in_quotes;
use data_encoding::BASE64;
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::time::Duration;

pub use conclave_config::program::terminal::printable;
pub use conclave_config::program::words::thousands;

/// The base64 text of some bytes, padded (RFC 4648 §4).
#[must_use]
pub fn to_base64(bytes: &[u8]) -> String {
    BASE64.encode(bytes)
}

/// The bytes of a padded base64 text; `None` for anything that [`to_base64`] would not write.
#[must_use]
pub fn from_base64(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(text.as_bytes()).ok()
}

/// Puts bytes into a JSON object: under `name` as a string when they are UTF-8, else as base64
/// under `name_base64`.
pub fn insert_bytes(object: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => object.insert(name.to_owned(), Value::from(text)),
        Err(_) => object.insert(format!("{name}_base64"), Value::from(to_base64(bytes))),
    };
}

/// The first `characters_max` characters of an untrusted text, as [`printable`] shows them.
#[must_use]
pub fn printable_start(text: &str, characters_max: usize) -> String {
    printable(&text.chars().take(characters_max).collect::<String>())
}

/// An untrusted text for a message: in quotes, escaped as by [`printable`], and cut to `characters_max` characters.
#[must_use]
pub fn shown(text: &str, characters_max: usize) -> String {
    in_quotes('\'', text, characters_max)
}

/// The first `characters_max` characters of a key or value, followed by `…` if it has more. Backslashes, bytes that are not UTF-8
/// and all that [`printable`] escapes are written as escapes.
#[must_use]
pub fn escaped(bytes: &[u8], characters_max: usize) -> String {
    let mut characters = bytes.utf8_chunks().flat_map(|chunk| {
        let valid = chunk.valid().chars().map(Ok);
        valid.chain(chunk.invalid().iter().map(Err))
    });
    let mut text = String::new();
    for character in characters.by_ref().take(characters_max) {
        match character {
            Ok('\\') => text.push_str(r"\\"),
            Ok(character) => text.push(character),
            Err(byte) => text.extend(byte.escape_ascii().map(char::from)),
        }
    }
    printable(&text) + if characters.next().is_some() { "…" } else { "" }
}

/// As [`escaped`], for a cell of a table. The text is quoted if its beginning or end would otherwise be invisible or ambiguous.
#[must_use]
pub fn cell(bytes: &[u8], characters_max: usize) -> String {
    let text = escaped(bytes, characters_max);
    let is_plain =
        text.trim() == text && !text.starts_with('\'') && !bytes.ends_with("…".as_bytes());
    if is_plain { text } else { format!("'{text}'") }
}

/// Bytes on one line: where they have line breaks, these are shown as `\n` and `\r`, and a backslash as `\\`.
#[must_use]
pub fn one_line(bytes: &[u8]) -> Cow<'_, [u8]> {
    if !bytes.iter().any(|byte| matches!(byte, b'\n' | b'\r')) {
        return Cow::Borrowed(bytes);
    }
    let mut line = Vec::with_capacity(bytes.len() + 8);
    for byte in bytes {
        match byte {
            b'\n' => line.extend_from_slice(b"\\n"),
            b'\r' => line.extend_from_slice(b"\\r"),
            b'\\' => line.extend_from_slice(b"\\\\"),
            other => line.push(*other),
        }
    }
    Cow::Owned(line)
}

/// Reads the escapes of a C string, which are those that `etcdctl txn` reads as well: `\n`, `\t`, `\\`, `\"`, `\x00`,
/// `\101`, `\u00e9` and the like.
///
/// # Errors
/// A sentence about the first invalid escape.
pub fn unescape(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        bytes.extend_from_slice(&rest.as_bytes()[..at]);
        rest = escape(&rest[at + 1..], &mut bytes)?;
    }
    bytes.extend_from_slice(rest.as_bytes());
    Ok(bytes)
}

/// Reads one escape, given without its backslash, and returns the text that follows it.
fn escape<'a>(text: &'a str, bytes: &mut Vec<u8>) -> Result<&'a str, String> {
    let letter = text.chars().next().ok_or("a backslash at the end escapes nothing")?;
    let digits = |from: usize, count: usize, radix: u32| {
        let digits = text.get(from..from + count)?;
        let digits =
            Some(digits).filter(|digits| digits.chars().all(|digit| digit.is_digit(radix)))?;
        u32::from_str_radix(digits, radix).ok()
    };
    let byte = match letter {
        'n' => b'\n',
        't' => b'\t',
        'r' => b'\r',
        'a' => 0x07,
        'b' => 0x08,
        'v' => 0x0b,
        'f' => 0x0c,
        '"' => b'"',
        '\'' => b'\'',
        '\\' => b'\\',
        '0'..='7' => {
            let octal = digits(0, 3, 8).map(u8::try_from);
            let (byte, length) = match octal {
                Some(Ok(byte)) => (byte, 3),
                // A zero alone is the byte 0.
                _ if letter == '0' => (0, 1),
                _ => return Err("\\ takes three octal digits, up to \\377".to_owned()),
            };
            bytes.push(byte);
            return Ok(&text[length..]);
        }
        'x' => {
            let byte = digits(1, 2, 16).and_then(|byte| u8::try_from(byte).ok());
            bytes.push(byte.ok_or("\\x takes two hexadecimal digits")?);
            return Ok(&text[3..]);
        }
        'u' | 'U' => {
            let count = if letter == 'u' { 4 } else { 8 };
            let character = digits(1, count, 16).and_then(char::from_u32);
            let character = character.ok_or_else(|| {
                format!("\\{letter} takes the {count} hexadecimal digits of a character")
            })?;
            bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            return Ok(&text[1 + count..]);
        }
        _ => return Err(format!("unknown escape: \\{letter}")),
    };
    bytes.push(byte);
    Ok(&text[1..])
}

/// `--word` or `--word=…`, but neither `-5` nor `-----BEGIN CERTIFICATE-----`.
#[doc(hidden)]
pub fn looks_like_option(typed: &[u8]) -> bool {
    let Some(name) = typed.strip_prefix(b"--") else { return false };
    let name = name.split(|byte| *byte == b'=').next().unwrap_or_default();
    name.first().is_some_and(u8::is_ascii_lowercase)
        && name.iter().all(|byte| byte.is_ascii_lowercase() || *byte == b'-')
}

/// The longest time that a command or a call waits.
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(366 * 86_400);

/// Parses a duration with its unit, of at most 366 days: `500ms`, `1.5s`, `2m`, `1h 30m`.
///
/// # Errors
/// A sentence that says what was expected.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration = conclave_config::parse_duration(text)?;
    (duration <= DURATION_MAX)
        .then_some(duration)
        .ok_or_else(|| format!("expected at most 366 days, found '{text}'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_differ_have_different_cells() {
        let values: [(&[u8], &str); 8] = [
            (b"a", "a"),
            (b"a ", "'a '"),
            (b"'a '", "''a ''"),
            (b"a\n", r"a\n"),
            (br"a\n", r"a\\n"),
            (b"a\xff", r"a\xff"),
            (b"abcdef", "abcde…"),
            ("abcd…".as_bytes(), "'abcd…'"),
        ];
        for (value, shown) in values {
            assert_eq!(cell(value, 5), shown);
        }
    }
    use conclave_config::program::terminal::for_terminal;

    #[test]
    fn base64_matches_the_vectors_of_rfc_4648() {
        for (plain, text) in [
            ("", ""),
            ("f", "Zg=="),
            ("fo", "Zm8="),
            ("foo", "Zm9v"),
            ("foob", "Zm9vYg=="),
            ("fooba", "Zm9vYmE="),
            ("foobar", "Zm9vYmFy"),
        ] {
            assert_eq!(to_base64(plain.as_bytes()), text);
            assert_eq!(from_base64(text).as_deref(), Some(plain.as_bytes()));
        }
    }

    #[test]
    fn every_byte_survives_base64_and_only_the_canonical_text_is_read() {
        let all: Vec<u8> = (0..=255).collect();
        for length in 0..all.len() {
            assert_eq!(from_base64(&to_base64(&all[..length])), Some(all[..length].to_vec()));
        }
        for refused in ["Zg", "Zg=", "Zh==", "Zg=a", "====", "Z g=", "Zm9v=", "ä==="] {
            assert_eq!(from_base64(refused), None, "{refused}");
        }
    }

    #[test]
    fn bytes_that_are_not_utf8_go_into_a_base64_field() {
        let mut object = Map::new();
        insert_bytes(&mut object, "value", b"plain");
        insert_bytes(&mut object, "key", &[0xff, 0]);
        assert_eq!(Value::from(object).to_string(), r#"{"key_base64":"/wA=","value":"plain"}"#);
    }

    #[test]
    fn only_bytes_with_line_breaks_are_changed_to_stand_on_one_line() {
        for (bytes, line) in [
            (&b"C:\\new \xff"[..], &b"C:\\new \xff"[..]),
            (b"a\nb\\n\r\n", b"a\\nb\\\\n\\r\\n"),
            (b"", b""),
        ] {
            assert_eq!(*one_line(bytes), *line);
        }
    }

    #[test]
    fn escapes_are_those_of_c_and_go() {
        for (text, bytes) in [
            (r#"a\nb\t\\ \"q\" \'"#, &b"a\nb\t\\ \"q\" '"[..]),
            (r"\x00\xff\0\101\377", b"\0\xff\0A\xff"),
            (r"\u00e9\U0001F6A2é", "é🚢é".as_bytes()),
            ("", b""),
        ] {
            assert_eq!(unescape(text).as_deref(), Ok(bytes), "{text}");
        }
        for text in [r"\q", r"\x9", r"\xé", r"\12", r"\777", r"\ud800", r"\u12", "a\\"] {
            assert!(unescape(text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_need_a_unit_and_have_a_limit() {
        for (text, milliseconds) in [
            ("500ms", 500),
            ("10s", 10_000),
            ("2m", 120_000),
            ("1h", 3_600_000),
            ("1.5s", 1500),
            ("0", 0),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(milliseconds)), "{text}");
        }
        for text in
            ["5M", "", "s", "-1s", "10", "1.5", "367d", "1e9h", "1.2.3s", "99999999h", "nan"]
        {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_a_word_behind_two_dashes_looks_like_an_option() {
        for typed in ["--stdn", "--limit=5", "--key-only"] {
            assert!(looks_like_option(typed.as_bytes()), "{typed}");
        }
        for typed in ["-5", "-x", "--", "---", "--5", "-----BEGIN KEY-----", "-- so", "--a b", ""] {
            assert!(!looks_like_option(typed.as_bytes()), "{typed}");
        }
    }

    #[test]
    fn output_for_a_terminal_keeps_its_lines_and_its_meaning_but_cannot_control_the_terminal() {
        let bytes = ["é\t\x1b[2J\r\u{9b}\u{202e}\x7f\n".as_bytes(), b"\x9b\xff"].concat();
        let shown = for_terminal(&bytes);
        assert_eq!(shown, "é\t\\u001b[2J\\u000d\\u009b\\u202e\\u007f\n\\x9b\\xff");
        assert_eq!(unescape(&shown), Ok(bytes));
        let value = Value::from("\\\u{9b}\u{202e}\x1b");
        let shown = for_terminal(value.to_string().as_bytes());
        assert_eq!(serde_json::from_str::<Value>(&shown).unwrap(), value);
    }
}

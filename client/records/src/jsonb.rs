//! Fits JSON to PostgreSQL's `jsonb`. A text that it refused would fail a whole transaction.

use conclave_sheet::escapes::replace_escapes;
use serde::de::IgnoredAny;
use std::borrow::Cow;

/// PostgreSQL parses recursively, and its stack may be as small as 100 kB.
const DEPTH_MAX: usize = 128;

/// The most digits of a number, and its greatest exponent. PostgreSQL takes more, but it prints every zero, so that a small value
/// could become too large to be read or dumped.
const DIGITS_MAX: usize = 400;

/// Whether the text is JSON that `jsonb` holds.
#[must_use]
pub fn fits(text: &str) -> bool {
    matches!(fitted(text), Some(Cow::Borrowed(_)))
}

/// The JSON with `null` for each number or nested part that `jsonb` cannot hold, and U+FFFD for each such character. It is
/// borrowed if nothing had to change, and `None` if the text is not JSON.
#[must_use]
pub fn fitted(text: &str) -> Option<Cow<'_, str>> {
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    let (mut fitted, mut copied, mut at, mut depth) = (String::new(), 0, 0, 0);
    while let Some(first) = text.as_bytes().get(at) {
        let rest = &text[at..];
        let (length, fits) = match first {
            b'"' => (value_length(rest), true),
            b'-' | b'0'..=b'9' => number(rest),
            b'[' | b'{' if depth == DEPTH_MAX => (value_length(rest), false),
            _ => {
                depth =
                    depth + usize::from(b"[{".contains(first)) - usize::from(b"]}".contains(first));
                (1, true)
            }
        };
        if !fits {
            fitted.extend([&text[copied..at], "null"]);
            copied = at + length;
        }
        at += length;
    }
    let fitted =
        if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(fitted + &text[copied..]) };
    Some(replace_escapes(fitted, |unit| unit == 0))
}

/// Whether an object of this valid JSON has a name twice. `jsonb` keeps only the last of those fields.
#[must_use]
pub fn repeats_a_name(json: &str) -> bool {
    let (mut rest, mut names, mut starts) = (json, Vec::<Cow<'_, str>>::new(), Vec::new());
    while let Some(at) = rest.bytes().position(|byte| b"\"{}".contains(&byte)) {
        let token = &rest[at..];
        let length = if token.starts_with('"') { value_length(token).max(1) } else { 1 };
        let (token, after) = token.split_at(length);
        rest = after;
        if token == "{" {
            starts.push(names.len());
        } else if token == "}" {
            let start = starts.pop().unwrap_or_default();
            names[start..].sort_unstable();
            if names[start..].windows(2).any(|pair| pair[0] == pair[1]) {
                return true;
            }
            names.truncate(start);
        } else if rest.trim_start().starts_with(':') {
            let unescaped = token.contains('\\').then(|| serde_json::from_str::<String>(token));
            names.push(
                unescaped.and_then(Result::ok).map_or(token.trim_matches('"').into(), Cow::Owned),
            );
        }
    }
    false
}

/// The length of the string, list or object at the start of valid JSON.
fn value_length(json: &str) -> usize {
    let mut values = serde_json::Deserializer::from_str(json).into_iter::<IgnoredAny>();
    values.next();
    values.byte_offset()
}

/// The length of the number at the start, and whether it is in range.
fn number(json: &str) -> (usize, bool) {
    let length = json.bytes().take_while(|byte| b"0123456789+-.eE".contains(byte)).count();
    let exponent =
        json[..length].split_once(['e', 'E']).map_or(Ok(0), |(_, it)| it.parse::<isize>());
    (length, exponent.is_ok_and(|it| length.max(it.unsigned_abs()) <= DIGITS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_fits_unless_postgresql_could_refuse_it() {
        let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
        for text in [r#" {"é":[true,-1.5E+308,"\\u0000]\ud83d\ude00"]}"#, "null", &nested(128)] {
            assert!(fits(text), "{text}");
        }
        for text in [
            "",
            "01",
            r#"{"\u0000":1}"#,
            r#""\ud800""#,
            r#""\udc00""#,
            "0e999999",
            "1e-20000",
            &nested(129),
        ] {
            assert!(!fits(text), "{text}");
        }
    }

    #[test]
    fn a_name_is_repeated_only_within_one_object() {
        assert!(!repeats_a_name(r#"{"a":{"a":"a"},"b":[{"a":1},{"a":"}\"a\":"}]}"#));
        assert!(repeats_a_name(r#"[{"a":1,"b":{"c":2},"\u0061" :3}]"#));
    }

    #[test]
    fn a_part_that_does_not_fit_spoils_only_itself() {
        let nested = |depth, core: &str| "[".repeat(depth) + core + &"]".repeat(depth);
        let json = format!(
            r#"{{"a":1e999,"\ud800é":"\u0000\\u0000","c":{},"amount":7}}"#,
            nested(200, "1")
        );
        let expected = format!(
            r#"{{"a":null,"\ufffdé":"\ufffd\\u0000","c":{},"amount":7}}"#,
            nested(127, "null")
        );
        assert_eq!(fitted(&json).unwrap(), expected);
        assert!(fits(&expected));
    }
}

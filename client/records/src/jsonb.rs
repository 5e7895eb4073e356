//! Tells which texts PostgreSQL takes as `jsonb`. One that it refused would fail a whole transaction.

use serde::de::IgnoredAny;

/// PostgreSQL parses recursively, and its stack may be as small as 100 kB.
const DEPTH_MAX: usize = 128;

/// The most digits of a number, and its greatest exponent. PostgreSQL takes more, but it prints every zero, so that a small value
/// could become too large to be read or dumped.
const DIGITS_MAX: usize = 400;

/// Whether the text is JSON that `jsonb` holds.
#[must_use]
pub fn fits(text: &str) -> bool {
    if serde_json::from_str::<IgnoredAny>(text).is_err() {
        return false;
    }
    let (mut rest, mut depth) = (text, 0);
    while let Some(first) = rest.bytes().next() {
        let length = match first {
            b'"' => string(rest),
            b'-' | b'0'..=b'9' => number(rest),
            b'[' | b'{' => {
                depth += 1;
                (depth <= DEPTH_MAX).then_some(1)
            }
            b']' | b'}' => {
                depth -= 1;
                Some(1)
            }
            _ => Some(1),
        };
        let Some(length) = length else { return false };
        rest = &rest[length..];
    }
    true
}

/// The length of the string at the start, unless it has a NUL or half of a surrogate pair.
fn string(json: &str) -> Option<usize> {
    let mut strings = serde_json::Deserializer::from_str(json).into_iter::<String>();
    (!strings.next()?.ok()?.contains('\0')).then(|| strings.byte_offset())
}

/// The length of the number at the start, unless it is out of range.
fn number(json: &str) -> Option<usize> {
    let length = json.bytes().take_while(|byte| b"0123456789+-.eE".contains(byte)).count();
    let exponent: isize =
        json[..length].split_once(['e', 'E']).map_or(Ok(0), |(_, it)| it.parse()).ok()?;
    (length.max(exponent.unsigned_abs()) <= DIGITS_MAX).then_some(length)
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
}

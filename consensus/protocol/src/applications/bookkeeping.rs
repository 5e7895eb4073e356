//! The rows that an application keeps only to find other rows. Exports leave them out.
//!
//! Voters sign extracts that say so, and therefore this definition must never change.

use super::EventHead;
use crate::wire;
use serde::Deserialize;

/// The row `NAME/indexes` of a table.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "only its shape matters")]
struct IndexProgress {
    built: Vec<String>,
    building: Vec<String>,
    after: Option<String>,
    dropped: Vec<String>,
}

/// Whether an application's row is the entry of an index, a table's list of indexes, or the head of its events. A caller may
/// choose the end of a key, so the value has to fit too.
#[must_use]
pub fn is_bookkeeping(key: &[u8], value: &[u8]) -> bool {
    if value.is_empty() {
        let after_by = segments(key).skip(1).skip_while(|it| *it != b"by").skip(1);
        after_by.count() >= 3
    } else if key.ends_with(b"/indexes") {
        serde_json::from_slice::<IndexProgress>(value).is_ok()
    } else {
        key.ends_with(b".events/head") && wire::decode::<EventHead>(value, value.len()).is_ok()
    }
}

/// Whether an export of this prefix leaves such rows out. It does not if it names them or a table's rows, or copies the whole store.
#[must_use]
pub fn omits_bookkeeping(prefix: &[u8]) -> bool {
    let is_name = |it: &[u8]| matches!(it, b"by" | b"indexes" | b"head" | b"rows");
    !prefix.is_empty() && !segments(prefix).skip(1).any(is_name)
}

fn segments(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    key.split(|byte| *byte == b'/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_row_with_data_passes_for_bookkeeping_whatever_its_key() {
        let (head, progress) = (
            wire::encode(&EventHead::default()),
            r#"{"built":["buyer"],"building":[],"after":null,"dropped":[]}"#,
        );
        let padded = progress.replace("null", r#"null,"amount":5"#);
        for (key, value, expected) in [
            ("app/inv/by/buyer/globex/acme/7", &b""[..], true),
            ("app/inv/indexes", progress.as_bytes(), true),
            ("app.events/head", &head, true),
            ("app/inv/rows/x/by/a/b/c", b"{}", false),
            ("app/inv/rows/indexes", padded.as_bytes(), false),
            ("app/inv/rows/x.events/head", b"{}", false),
            ("app/voted/by/acme", b"", false),
        ] {
            assert_eq!(is_bookkeeping(key.as_bytes(), value), expected, "{key}");
        }
    }

    #[test]
    fn a_prefix_that_names_bookkeeping_gets_it() {
        for prefix in ["", "app/inv/by", "app/inv/by/buyer/", "app/inv/indexes", "app.events/head"]
        {
            assert!(!omits_bookkeeping(prefix.as_bytes()), "{prefix}");
        }
        for prefix in ["app", "app/", "app/inv/", "app.events/", "by/"] {
            assert!(omits_bookkeeping(prefix.as_bytes()), "{prefix}");
        }
    }
}

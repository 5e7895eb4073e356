//! Replaces values in a caller's JSON, and keeps every other byte.

use serde_json::value::RawValue;

/// The most levels of arrays and objects, as in serde_json.
pub(super) const DEPTH_MAX: usize = 128;

/// Replaces parts that were borrowed from `json`. A part within another one goes with that one.
pub(crate) fn splice(json: &str, mut parts: Vec<(&RawValue, String)>) -> String {
    let start = |part: &RawValue| part.get().as_ptr().addr() - json.as_ptr().addr();
    parts.sort_by_key(|(part, _)| start(part));
    let (mut spliced, mut copied) = (String::with_capacity(json.len()), 0);
    for (part, replacement) in parts {
        if let Some(between) = json.get(copied..start(part)) {
            spliced.extend([between, &replacement]);
            copied = start(part) + part.get().len();
        }
    }
    spliced + &json[copied..]
}

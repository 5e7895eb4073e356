//! Splits a caller's JSON into its fields. A parsed tree would round numbers, sort names, and drop a name that occurs twice.

use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// Deeper parts stay whole, because each level reads its text once more.
const DEPTH_MAX: usize = 8;

/// A part with a longer path stays whole, because each of its fields would repeat that path.
const PATH_BYTES_MAX: usize = 200;

/// Whether the items of a list are fields of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lists {
    /// A list is one field.
    Whole,
    /// Each item is a field, named by its index.
    Split,
}

/// Visits the innermost fields in their order, each with its path, such as `offer.price`. JSON without fields is visited whole,
/// with an empty path. A dot in a name is escaped, so that no field passes for a nested one.
pub fn visit<'a>(json: &'a RawValue, lists: Lists, on_field: &mut dyn FnMut(&str, &'a RawValue)) {
    descend(json, "", 0, lists, on_field);
}

fn descend<'a>(
    json: &'a RawValue,
    path: &str,
    depth: usize,
    lists: Lists,
    on_field: &mut dyn FnMut(&str, &'a RawValue),
) {
    let inner = match json.get().as_bytes().first() {
        _ if depth == DEPTH_MAX || path.len() > PATH_BYTES_MAX => Vec::new(),
        Some(b'{') => of_object(json).unwrap_or_default(),
        Some(b'[') if lists == Lists::Split => {
            let items: Vec<&RawValue> = serde_json::from_str(json.get()).unwrap_or_default();
            items.into_iter().enumerate().map(|(index, item)| (index.to_string(), item)).collect()
        }
        _ => Vec::new(),
    };
    if inner.is_empty() {
        on_field(path, json);
    }
    for (name, field) in inner {
        let name = if name.contains(['.', '\\']) {
            name.replace('\\', r"\\").replace('.', r"\.")
        } else {
            name
        };
        let path = if depth == 0 { name } else { format!("{path}.{name}") };
        descend(field, &path, depth + 1, lists, on_field);
    }
}

/// The fields of an object, in order and with any repetitions.
///
/// # Errors
/// If the JSON is not an object.
pub fn of_object(json: &RawValue) -> serde_json::Result<Vec<(String, &RawValue)>> {
    serde_json::Deserializer::from_str(json.get()).deserialize_map(Fields(Vec::new()))
}

struct Fields<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Visitor<'de> for Fields<'de> {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self::Value, A::Error> {
        while let Some(field) = map.next_entry()? {
            self.0.push(field);
        }
        Ok(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_keep_their_order_their_digits_and_their_repetitions() {
        let json = serde_json::from_str(r#" {"b":1.10,"a":{"c":[1,{}]},"b":2,"a.c":3}"#).unwrap();
        for (lists, expected) in [
            (Lists::Whole, r"b=1.10 a.c=[1,{}] b=2 a\.c=3"),
            (Lists::Split, r"b=1.10 a.c.0=1 a.c.1={} b=2 a\.c=3"),
        ] {
            let mut fields = Vec::new();
            visit(json, lists, &mut |path, field| fields.push(format!("{path}={field}")));
            assert_eq!(fields.join(" "), expected);
        }
    }
}

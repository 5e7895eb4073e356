//! Compares JSON from outside with the value that it has to be.
//!
//! The text is never parsed into a tree, which can take more than a hundred times its size. White space, escapes and the order of
//! fields do not count. A repeated field is a difference, because parsers disagree on which of the two counts.

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;

/// Checks that a text is this value.
///
/// # Errors
/// The name of the first outermost field that differs, is repeated, or is in only one of the two. It is empty if there is no such
/// field, as when the text is not an object.
pub fn compare(json: &str, expected: &Value) -> Result<(), String> {
    let (mut parser, mut field) = (serde_json::Deserializer::from_str(json), String::new());
    let compared =
        ExpectedJson { value: expected, field: Some(&mut field) }.deserialize(&mut parser);
    compared.and_then(|()| parser.end()).map_err(|_| field)
}

struct ExpectedJson<'a> {
    value: &'a Value,
    /// Receives the name of the field that differs.
    field: Option<&'a mut String>,
}

impl<'a> ExpectedJson<'a> {
    fn inner(value: &'a Value) -> Self {
        Self { value, field: None }
    }

    fn differs_in<E: Error>(self, name: &str) -> Result<(), E> {
        self.field.into_iter().for_each(|field| name.clone_into(field));
        require(false)
    }
}

impl<'de> DeserializeSeed<'de> for ExpectedJson<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        match self.value {
            Value::Null => Deserialize::deserialize(parser),
            Value::Bool(value) => require(bool::deserialize(parser)? == *value),
            Value::Number(value) => require(serde_json::Number::deserialize(parser)? == *value),
            Value::String(_) => parser.deserialize_str(self),
            Value::Array(_) => parser.deserialize_seq(self),
            Value::Object(_) => parser.deserialize_map(self),
        }
    }
}

impl<'de> Visitor<'de> for ExpectedJson<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the same value")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        require(self.value == text)
    }

    /// The parser refuses any items that are left over.
    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let mut expected = self.value.as_array().into_iter().flatten();
        expected
            .try_for_each(|it| require(items.next_element_seed(ExpectedJson::inner(it))?.is_some()))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let names = self.value.as_object().into_iter().flat_map(|it| it.keys());
        let mut missing = BTreeSet::from_iter(names.map(String::as_str));
        while let Some(name) = fields.next_key::<String>()? {
            if !missing.remove(name.as_str())
                || fields.next_value_seed(ExpectedJson::inner(&self.value[&name])).is_err()
            {
                return self.differs_in(&name);
            }
        }
        missing.first().map_or(Ok(()), |name| self.differs_in(name))
    }
}

fn require<E: Error>(is_same: bool) -> Result<(), E> {
    if is_same { Ok(()) } else { Err(E::custom("another value")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_spelling_and_the_order_of_fields_are_free() {
        let expected = json!({"a": [1, "x", null], "b": {"c": true}});
        for (json, difference) in [
            (r#" {"b": {"\u0063": true}, "a": [1, "\u0078", null]} "#, None),
            (r#"{"a":[1.0,"x",null],"b":{"c":true}}"#, Some("a")),
            (r#"{"a":[1,"y",null],"b":{"c":true}}"#, Some("a")),
            (r#"{"a":[1,"x",0],"b":{"c":true}}"#, Some("a")),
            (r#"{"a":[1,"x"],"b":{"c":true}}"#, Some("a")),
            (r#"{"a":[1,"x",null,null],"b":{"c":true}}"#, Some("a")),
            (r#"{"a":[1,"x",null],"b":{"c":false}}"#, Some("b")),
            (r#"{"a":[1,"x",null],"b":{"c":true,"c":true}}"#, Some("b")),
            (r#"{"a":[1,"x",null],"b":{}}"#, Some("b")),
            (r#"{"a":[1,"x",null],"b":[true]}"#, Some("b")),
            (r#"{"a":[1,"x",null]}"#, Some("b")),
            (r#"{"a":[1,"x",null],"b":{"c":true},"d":null}"#, Some("d")),
            (r#"{"a":[1,"x",null],"b":{"c":true}} 1"#, Some("")),
            ("[]", Some("")),
        ] {
            assert_eq!(compare(json, &expected).err().as_deref(), difference, "{json}");
        }
    }
}

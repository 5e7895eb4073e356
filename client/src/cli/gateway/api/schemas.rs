//! The JSON schema of an application's inputs, as far as its samples show it.
//!
//! Samples do not say which fields are optional, or list all variants of an inner enum. So no field is required, and no string is
//! limited to the sampled ones.

use conclave_application::declaration::Place;
use serde_json::{Map, Value, json};

/// The schema of the values at a place. It allows anything where the samples show several kinds of value.
pub(super) fn schema(place: &Place) -> Value {
    if place.has_envelope() {
        return json!({"description": "A secret field: the plain value with the parameter wrap, or else an Envelope."});
    }
    let mut kinds = Vec::new();
    for kind in place.scalars().iter().map(scalar).chain(object(place)).chain(array(place)) {
        if !kinds.contains(&kind) {
            kinds.push(kind);
        }
    }
    match &mut kinds[..] {
        [] => json!({}),
        [only] => only.take(),
        _ => json!({"anyOf": kinds}),
    }
}

fn scalar(sample: &Value) -> Value {
    match sample {
        Value::Bool(_) => json!({"type": "boolean"}),
        Value::Number(number) if number.is_f64() => json!({"type": "number", "format": "double"}),
        Value::Number(_) => json!({"type": "integer", "format": "int64"}),
        Value::String(_) | Value::Null | Value::Array(_) | Value::Object(_) => {
            json!({"type": "string"})
        }
    }
}

/// One object with the fields of all samples. Generators make simpler types of that than of a choice among the variants.
fn object(place: &Place) -> Option<Value> {
    let shapes = place.objects();
    if let Some(entry) = place.entry().filter(|_| shapes.len() == 1) {
        return Some(json!({"type": "object", "additionalProperties": schema(entry)}));
    }
    let fields = place.fields().iter().map(|(name, field)| (name.clone(), schema(field)));
    let mut object = json!({"type": "object", "properties": Map::from_iter(fields)});
    if shapes.len() > 1 && shapes.iter().all(|names| names.len() == 1) {
        object["description"] = json!("Give exactly one of the fields.");
    }
    (!shapes.is_empty()).then_some(object)
}

fn array(place: &Place) -> Option<Value> {
    let mut items = (0..place.item_count()).filter_map(|index| place.item(index)).map(schema);
    let first = items.next()?;
    let item = if items.all(|it| it == first) { first } else { json!({}) };
    Some(json!({"type": "array", "items": item}))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(samples: &[&str]) -> Value {
        schema(&Place::of(&Vec::from_iter(samples.iter().map(|it| (*it).to_owned()))))
    }

    #[test]
    fn each_kind_of_sample_has_its_type() {
        let (text, integer) =
            (json!({"type": "string"}), json!({"type": "integer", "format": "int64"}));
        for (samples, expected) in [
            (&["true"][..], json!({"type": "boolean"})),
            (&["1.0"], json!({"type": "number", "format": "double"})),
            (&[r#""open""#, r#""closed""#], text.clone()),
            (&["null"], json!({})),
            (&["[1]"], json!({"type": "array", "items": integer})),
            (&[r#"[1,"text"]"#], json!({"type": "array", "items": {}})),
            (&[r#"{"text":1}"#], json!({"type": "object", "additionalProperties": integer})),
            (
                &[r#""close""#, r#"{"id":1}"#],
                json!({"anyOf": [text, {"type": "object", "properties": {"id": integer}}]}),
            ),
        ] {
            assert_eq!(of(samples), expected, "{samples:?}");
        }
    }

    #[test]
    fn variants_are_fields_and_a_secret_field_takes_any_value() {
        let envelope = r#"{"prefix":"text","by":"text","about":"text","sealed":"text"}"#;
        let found = of(&[&format!(r#"{{"bid":{{"rate":{envelope}}}}}"#), r#"{"close":"text"}"#]);
        assert_eq!(found["properties"]["close"], json!({"type": "string"}));
        let rate = &found["properties"]["bid"]["properties"]["rate"];
        assert!(rate["type"].is_null() && rate["description"].is_string(), "{found}");
    }
}

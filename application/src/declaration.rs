//! Finds an application's secret fields in the samples of its inputs.
//!
//! A field is secret if every sample that has it shows an [`Envelope`](crate::Envelope) there. Clients send no plain value in it.

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;

/// The fields of an envelope.
pub const ENVELOPE_FIELDS: [&str; 4] = ["prefix", "by", "about", "sealed"];

/// The sample of a map has one of these as its only key.
const MAP_KEYS: [&str; 2] = ["text", "1"];

/// All that the samples of one kind of input show at one place.
#[derive(Debug, Default)]
pub struct Place {
    /// The names of each sampled object's fields, in their order.
    objects: Vec<Vec<String>>,
    fields: BTreeMap<String, Place>,
    items: Vec<Place>,
    scalars: Vec<Value>,
    has_envelope: bool,
    /// The path of the first secret field at or below this place.
    secret: Option<String>,
}

/// A sample. Unlike `serde_json::Value`, it keeps the order of fields, by which an array can stand for a struct.
enum Sample {
    Null,
    Scalar(Value),
    Array(Vec<Sample>),
    Object(Vec<(String, Sample)>),
}

impl Place {
    /// The place of the whole input. Samples that are not JSON are ignored.
    #[must_use]
    pub fn of(samples: &[String]) -> Self {
        let mut root = Self::default();
        samples.iter().filter_map(|it| serde_json::from_str(it).ok()).for_each(|it| root.add(it));
        root.name(String::new());
        root
    }

    /// Whether only an envelope or null may stand here.
    #[must_use]
    pub fn is_secret(&self) -> bool {
        self.has_envelope
            && self.scalars.is_empty()
            && self.objects.is_empty()
            && self.items.is_empty()
    }

    /// The path of the first secret field at or below this place, such as `bids.*.rate`. A `*` stands for any item of a list or key
    /// of a map, and `.` for the whole input.
    #[must_use]
    pub fn secret(&self) -> Option<&str> {
        self.secret.as_deref()
    }

    /// The distinct strings, numbers and Booleans that samples have here.
    #[must_use]
    pub fn scalars(&self) -> &[Value] {
        &self.scalars
    }

    /// Whether a sample has an envelope here.
    #[must_use]
    pub fn has_envelope(&self) -> bool {
        self.has_envelope
    }

    /// The names of the fields of each object that a sample has here.
    #[must_use]
    pub fn objects(&self) -> &[Vec<String>] {
        &self.objects
    }

    /// The fields of all those objects.
    #[must_use]
    pub fn fields(&self) -> &BTreeMap<String, Self> {
        &self.fields
    }

    /// The place of any other field, if the samples may show a map here.
    #[must_use]
    pub fn entry(&self) -> Option<&Self> {
        self.fields.get(self.map_key()?)
    }

    /// The place of an item. The last sampled item also stands for all later ones.
    #[must_use]
    pub fn item(&self, index: usize) -> Option<&Self> {
        self.items.get(index).or(self.items.last())
    }

    /// The most items that a sample has here.
    #[must_use]
    pub fn item_count(&self) -> usize {
        self.items.len()
    }

    /// This place and all below it.
    #[must_use]
    pub fn all(&self) -> Vec<&Self> {
        let below = self.fields.values().chain(&self.items).flat_map(Self::all);
        [self].into_iter().chain(below).collect()
    }

    /// The paths of the secret fields at and below this place.
    #[must_use]
    pub fn secret_fields(&self) -> Vec<&str> {
        self.all().into_iter().filter(|it| it.is_secret()).filter_map(Self::secret).collect()
    }

    /// The key that the samples have here, if they may show a map.
    #[must_use]
    pub fn map_key(&self) -> Option<&str> {
        let mut sole = self.objects.iter().filter(|names| names.len() == 1).map(|names| &*names[0]);
        sole.find(|name| MAP_KEYS.contains(name))
    }

    fn add(&mut self, sample: Sample) {
        match sample {
            Sample::Null => {}
            Sample::Scalar(value) if self.scalars.contains(&value) => {}
            Sample::Scalar(value) => self.scalars.push(value),
            Sample::Array(items) => {
                self.items.resize_with(self.items.len().max(items.len()), Self::default);
                self.items.iter_mut().zip(items).for_each(|(place, item)| place.add(item));
            }
            Sample::Object(fields) if are_envelope_fields(fields.iter().map(|it| &*it.0)) => {
                self.has_envelope = true;
            }
            Sample::Object(fields) => {
                let names = Vec::from_iter(fields.iter().map(|(name, _)| name.clone()));
                if !self.objects.contains(&names) {
                    self.objects.push(names);
                }
                for (name, field) in fields {
                    self.fields.entry(name).or_default().add(field);
                }
            }
        }
    }

    /// Finds the paths of the secret fields, once all samples are added.
    fn name(&mut self, path: String) {
        let below =
            |step: &str| if path.is_empty() { step.into() } else { format!("{path}.{step}") };
        let (map_key, is_list) = (self.map_key().map(str::to_owned), self.items.len() == 1);
        for (name, field) in &mut self.fields {
            field.name(below(if map_key.as_ref() == Some(name) { "*" } else { name }));
        }
        for (index, item) in self.items.iter_mut().enumerate() {
            item.name(below(&if is_list { "*".into() } else { index.to_string() }));
        }
        self.secret = if self.is_secret() {
            Some(if path.is_empty() { ".".into() } else { path })
        } else {
            self.fields.values().chain(&self.items).find_map(|it| it.secret.clone())
        };
    }
}

/// Whether these are the names of an envelope's fields, in any order.
pub fn are_envelope_fields<'a>(names: impl ExactSizeIterator<Item = &'a str> + Clone) -> bool {
    names.len() == ENVELOPE_FIELDS.len()
        && ENVELOPE_FIELDS.iter().all(|field| names.clone().any(|name| name == *field))
}

impl<'de> Deserialize<'de> for Sample {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self::Null)
    }
}

impl<'de> Visitor<'de> for Sample {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<Self, E> {
        Ok(Self::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Self, E> {
        Ok(Self::Scalar(value.into()))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Self, E> {
        Ok(Self::Scalar(value.into()))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Self, E> {
        Ok(Self::Scalar(value.into()))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Self, E> {
        Ok(Self::Scalar(value.into()))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Self, E> {
        Ok(Self::Scalar(value.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose())
            .collect::<Result<_, _>>()
            .map(Self::Array)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self, A::Error> {
        std::iter::from_fn(|| fields.next_entry().transpose())
            .collect::<Result<_, _>>()
            .map(Self::Object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_secret_if_every_sample_that_has_it_shows_an_envelope() {
        for (samples, expected) in [
            (r#"{"bid":{"id":"text","rate":@}} {"ask":{"rate":1}} "close""#, "bid.rate"),
            (r#"{"type":"bid","rate":@,"fee":@} {"type":"ask","rate":1,"fee":null}"#, "fee"),
            (
                r#"{"bids":[{"rate":@}],"pair":["text",@],"by":{"text":@}}"#,
                "bids.*.rate by.* pair.1",
            ),
            ("@ not-json", "."),
            (r#"{"rate":{"prefix":"","by":"","about":"","sealed":"","more":1}}"#, ""),
        ] {
            let samples = samples.replace('@', r#"{"by":"","prefix":"","about":"","sealed":""}"#);
            let root = Place::of(&Vec::from_iter(samples.split(' ').map(str::to_owned)));
            assert_eq!(root.secret_fields().join(" "), expected);
            assert_eq!(root.secret(), expected.split_whitespace().next());
        }
    }
}

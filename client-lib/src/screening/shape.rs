//! The shape of an input: a copy that has its names and JSON types, and dummies in place of its values.

use conclave_application::Input;
use conclave_crypto::digest::{Digest, digest};
use serde_json::json;

/// A value of the copy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ValueShape {
    /// The JSON of a dummy, of null, or of a name that the application itself has.
    Leaf(String),
    Array(Vec<ValueShape>),
    Object(Vec<(String, ValueShape)>),
}

impl ValueShape {
    pub(super) fn leaf(json: &str) -> Self {
        Self::Leaf(json.to_owned())
    }

    pub(super) fn digest(&self, input: Input) -> Digest {
        digest("input-shape", &[&[input as u8], self.json().as_bytes()])
    }

    pub(super) fn json(&self) -> String {
        self.json_with(self, self)
    }

    /// The JSON of this shape, with `new` in place of `part`, which is borrowed from it.
    pub(super) fn json_with(&self, part: &Self, new: &Self) -> String {
        let mut json = String::new();
        self.write(&mut json, part, new);
        json
    }

    /// Each object in this shape with its path, the outer ones first. The list ends as soon as it has more than `most`.
    pub(super) fn objects(&self, most: usize) -> Vec<(Vec<&str>, &Self)> {
        let (mut found, mut path, mut open) = (Vec::new(), Vec::new(), vec![(0, None, self)]);
        while let Some((depth, step, shape)) = open.pop().filter(|_| found.len() <= most) {
            path.truncate(depth);
            path.extend(step);
            let depth = path.len();
            match shape {
                Self::Leaf(_) => {}
                Self::Array(items) => open.extend(items.iter().map(|it| (depth, Some("*"), it))),
                Self::Object(fields) => {
                    open.extend(fields.iter().map(|(name, it)| (depth, Some(name.as_str()), it)));
                    found.push((path.clone(), shape));
                }
            }
        }
        found
    }

    fn write(&self, json: &mut String, part: &Self, new: &Self) {
        match if std::ptr::eq(self, part) { new } else { self } {
            Self::Leaf(leaf) => json.push_str(leaf),
            Self::Array(items) => {
                json.push('[');
                for (index, item) in items.iter().enumerate() {
                    json.extend((index > 0).then_some(','));
                    item.write(json, part, new);
                }
                json.push(']');
            }
            Self::Object(fields) => {
                json.push('{');
                for (index, (name, field)) in fields.iter().enumerate() {
                    json.extend((index > 0).then_some(','));
                    json.extend([&json!(name).to_string(), ":"]);
                    field.write(json, part, new);
                }
                json.push('}');
            }
        }
    }
}

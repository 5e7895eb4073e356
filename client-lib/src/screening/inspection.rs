//! Walks an input beside the samples. It finds the plain values in secret fields, and makes the input's [`ValueShape`].

use conclave_application::Input;
use conclave_application::declaration::{Place, are_envelope_fields};
use conclave_protocol::json_outline::JsonPart;
use conclave_protocol::sealing::inputs::Wrapped;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeSet;

use super::declaration::Declaration;
use super::shape::ValueShape;
use super::splicing::{DEPTH_MAX, splice};
use crate::text::printable_start;

/// The digits of an envelope up to the end of its commitment. Every real one has more.
const SEALED_DIGITS_MIN: usize = 144;

/// A path for people shows its last steps, and the beginning of each.
const STEPS_SHOWN_MAX: usize = 8;
const STEP_CHARACTERS_MAX: usize = 40;

/// serde reads no longer tuple, so a longer array is a list.
const TUPLE_ITEMS_MAX: usize = 32;

/// A longer text is not a date, an address or a key, and needs no dummy of its format.
const FORMATTED_BYTES_MAX: usize = 130;

const TEXT: &str = r#""text""#;
const ENVELOPE: &str = r#"{"prefix":"text","by":"text","about":"text","sealed":"text"}"#;

/// The findings in one input.
#[derive(Debug)]
pub(crate) struct Inspection<'d, 'a> {
    /// `None` if the input is not JSON that a parser would read.
    pub(super) shape: Option<ValueShape>,
    /// The plain values in secret fields and in envelopes.
    pub(crate) exposed: Vec<Exposed<'d, 'a>>,
    /// The path of the first envelope that is not in a secret field.
    pub(super) undeclared: Option<String>,
    /// The secret field that a malformed input most likely means.
    pub(crate) nearest_secret: Option<&'d str>,
}

/// A value that is not to be sent.
#[derive(Debug)]
pub(crate) struct Exposed<'d, 'a> {
    pub(crate) value: &'a RawValue,
    /// Its path in the input, for people. Only the first one has a path.
    pub(crate) path: String,
    /// The declared field in which it stands; `None` for an envelope that is not declared.
    pub(crate) secret: Option<&'d str>,
}

/// The values that a shape has in place of the input's.
#[derive(Clone, Copy)]
pub(super) struct Dummies<'n> {
    /// The application's own names, such as those of variants. A string that equals one is no secret, and stays.
    pub(super) names: &'n BTreeSet<String>,
    /// Whether they have to suit a parser that checks their text, as for a date.
    pub(super) are_formatted: bool,
}

/// The place that a value has in the samples.
#[derive(Clone, Copy)]
struct Match<'d> {
    place: &'d Place,
    /// Whether the application's parser is bound to agree. Otherwise the match is a guess.
    is_sure: bool,
}

struct InputWalk<'d, 'a, 'n> {
    dummies: Dummies<'n>,
    path: Vec<String>,
    found: Inspection<'d, 'a>,
}

impl Declaration {
    /// A sample for people, with the text `"secret"` in each secret field, and the paths of those fields. An envelope in its place
    /// would invite them to type their secret into it.
    #[doc(hidden)]
    #[must_use]
    pub fn shown(&self, input: Input, sample: &str) -> (String, BTreeSet<&str>) {
        let secrets = Inspection::of(self, input, sample).exposed;
        let fields = secrets.iter().filter_map(|it| it.secret).collect();
        let placeholders = secrets.iter();
        (splice(sample, placeholders.map(|it| (it.value, "\"secret\"".into())).collect()), fields)
    }

    /// The path of an envelope in this input whose plain value the client would not withhold.
    #[doc(hidden)]
    #[must_use]
    pub fn undeclared_in(&self, input: Input, json: &str) -> Option<String> {
        Inspection::of(self, input, json).undeclared
    }
}

impl<'d, 'a> Inspection<'d, 'a> {
    pub(crate) fn of(declaration: &'d Declaration, input: Input, json: &'a str) -> Self {
        Self::with(
            declaration,
            input,
            json,
            Dummies { names: declaration.names(), are_formatted: false },
        )
    }

    pub(super) fn with(
        declaration: &'d Declaration,
        input: Input,
        json: &'a str,
        dummies: Dummies<'_>,
    ) -> Self {
        let found =
            Self { shape: None, exposed: Vec::new(), undeclared: None, nearest_secret: None };
        let mut walk = InputWalk { dummies, path: Vec::new(), found };
        let root = declaration.root(input).map(|place| Match { place, is_sure: true });
        let shape = serde_json::from_str(json)
            .ok()
            .and_then(|value| walk.visit(&JsonPart::of(value), root));
        Self { shape, ..walk.found }
    }

    /// Whether the input is JSON that a parser would read.
    pub(crate) fn is_json(&self) -> bool {
        self.shape.is_some()
    }
}

impl<'d> Match<'d> {
    fn below(self, place: Option<&'d Place>) -> Option<Self> {
        Some(Self { place: place?, ..self })
    }

    /// The place of a map's values. A struct or enum with the sole field `text` looks like a map, so this is only a guess.
    fn entry(self) -> Option<Self> {
        Some(Self { place: self.place.entry()?, is_sure: false })
    }
}

impl<'d, 'a> InputWalk<'d, 'a, '_> {
    fn visit(&mut self, value: &JsonPart<'a>, at: Option<Match<'d>>) -> Option<ValueShape> {
        let (first, place) = (value.text().as_bytes()[0], at.map(|it| it.place));
        let is_secret = place.is_some_and(Place::is_secret);
        if first == b'n' {
            return Some(ValueShape::leaf("null"));
        }
        if is_secret && is_envelope(value.text()) {
            return Some(ValueShape::leaf(ENVELOPE));
        }
        let secret = place.and_then(Place::secret);
        self.found.nearest_secret = secret.or(self.found.nearest_secret);
        match first {
            _ if is_secret && at.is_some_and(|it| it.is_sure) => Some(self.expose(value, secret)),
            _ if self.path.len() == DEPTH_MAX => None,
            b'{' => self.visit_object(value, at),
            b'[' => self.visit_array(value, at),
            _ => self.dummies.of_scalar(value.text(), place).map(ValueShape::Leaf),
        }
    }

    fn visit_array(&mut self, value: &JsonPart<'a>, at: Option<Match<'d>>) -> Option<ValueShape> {
        let sampled_items = at.map_or(0, |it| it.place.item_count());
        // serde reads a struct from an array too.
        let below = |index: usize| match at?.place.objects() {
            [names] if sampled_items == 0 => at?.below(at?.place.fields().get(names.get(index)?)),
            _ => at?.below(at?.place.item(index)),
        };
        let items = value.items()?.enumerate();
        let items =
            items.map(|(index, item)| self.visit_below(index.to_string(), &item, below(index)));
        let mut items = items.collect::<Option<Vec<_>>>()?;
        // Lists of any length share a shape, as long as their items do.
        if sampled_items == 1 || (sampled_items == 0 && items.len() > TUPLE_ITEMS_MAX) {
            items.sort();
            items.dedup();
        }
        Some(ValueShape::Array(items))
    }

    fn visit_object(&mut self, value: &JsonPart<'a>, at: Option<Match<'d>>) -> Option<ValueShape> {
        let fields = value.fields()?;
        if are_envelope_fields(fields.iter().map(|(name, _)| name.as_str())) {
            self.found.undeclared.get_or_insert_with(|| shown_path(&self.path));
            return Some(if is_envelope(value.text()) {
                ValueShape::leaf(ENVELOPE)
            } else {
                self.expose(value, None)
            });
        }
        let (mut named, mut entries) = (Vec::new(), BTreeSet::new());
        for (name, field) in fields {
            let sampled = at.and_then(|it| it.below(it.place.fields().get(&name)));
            let entry = at.and_then(Match::entry).filter(|_| sampled.is_none());
            let shape = self.visit_below(name.clone(), &field, sampled.or(entry))?;
            if entry.is_some() && !self.dummies.names.contains(&name) {
                entries.insert((name.parse::<i128>().is_ok(), shape));
            } else {
                named.push((name, shape));
            }
        }
        named.sort();
        // The keys of a map are values too. Their dummies differ from the sample's key, so that only a real map accepts them.
        let key = |number: usize, is_number| {
            if is_number { number.to_string() } else { format!("key{number}") }
        };
        named.extend(
            (2..).zip(entries).map(|(number, (is_number, it))| (key(number, is_number), it)),
        );
        Some(ValueShape::Object(named))
    }

    fn visit_below(
        &mut self,
        step: String,
        value: &JsonPart<'a>,
        at: Option<Match<'d>>,
    ) -> Option<ValueShape> {
        self.path.push(step);
        let shape = self.visit(value, at);
        self.path.pop();
        shape
    }

    fn expose(&mut self, value: &JsonPart<'a>, secret: Option<&'d str>) -> ValueShape {
        let path =
            if self.found.exposed.is_empty() { shown_path(&self.path) } else { String::new() };
        self.found.exposed.push(Exposed { value: value.raw(), path, secret });
        ValueShape::leaf(ENVELOPE)
    }
}

impl Dummies<'_> {
    /// The dummy for a string, a number or a Boolean; `None` for a string that is not Unicode.
    fn of_scalar(self, json: &str, place: Option<&Place>) -> Option<String> {
        let text = if json.starts_with('"') {
            Some(serde_json::from_str::<String>(json).ok()?)
        } else {
            None
        };
        // Where the samples show several values or an object too, the value selects a variant, and no other can stand for it.
        let sampled = place
            .filter(|it| self.are_formatted && it.objects().is_empty() && it.item_count() == 0);
        Some(match (text, sampled.map(Place::scalars)) {
            (Some(text), _) if self.names.contains(&text) => json!(text).to_string(),
            (Some(_), Some([sample @ Value::String(_)])) => sample.to_string(),
            (Some(text), _) if self.are_formatted && text.len() <= FORMATTED_BYTES_MAX => {
                json!(masked(&text)).to_string()
            }
            (Some(_), _) => TEXT.to_owned(),
            _ if json.starts_with(['t', 'f']) => "true".to_owned(),
            _ if json.contains(['.', 'e', 'E']) => "1.5".to_owned(),
            _ if json.starts_with('-') => "-1".to_owned(),
            (None, Some([sample @ Value::Number(_)])) => sample.to_string(),
            (None, _) => "1".to_owned(),
        })
    }
}

/// A text of the same format, such as `1111-11-11` for a date. That of an amount does not even have its length.
fn masked(text: &str) -> String {
    if text.parse::<f64>().is_ok() {
        return "1".to_owned();
    }
    let previous = [' '].into_iter().chain(text.chars());
    let mask = |(letter, previous): (char, char)| match letter {
        '0'..='9' => '1',
        'T' | 'Z' | 'x' if previous.is_ascii_digit() => letter,
        'A'..='Z' => 'A',
        _ if letter == ' ' || letter.is_ascii_punctuation() => letter,
        _ => 'a',
    };
    text.chars().zip(previous).map(mask).collect()
}

pub(super) fn shown_path(path: &[impl AsRef<str>]) -> String {
    let steps = path[path.len().saturating_sub(STEPS_SHOWN_MAX)..].iter();
    let steps = Vec::from_iter(steps.map(|it| printable_start(it.as_ref(), STEP_CHARACTERS_MAX)));
    if steps.is_empty() { "the input".to_owned() } else { steps.join(".") }
}

/// Whether this is neither null nor an envelope.
pub(crate) fn is_plain(value: &RawValue) -> bool {
    value.get() != "null" && !is_envelope(value.get())
}

/// Whether this is an envelope that holds a ciphertext.
pub(super) fn is_envelope(json: &str) -> bool {
    serde_json::from_str(json).is_ok_and(|Wrapped { sealed, .. }| {
        sealed.len() >= SEALED_DIGITS_MIN && sealed.bytes().all(|it| it.is_ascii_hexdigit())
    })
}

//! Looks for plain secrets in an input, also where a mistake has moved them.

use conclave_application::Input;
use conclave_application::declaration::{Place, are_envelope_fields};
use conclave_consensus::clients::json_fields::of_object;
use conclave_consensus::clients::sealing::inputs::Wrapped;
use serde_json::json;
use serde_json::value::RawValue;
use std::cell::{LazyCell, OnceCell};
use std::collections::{BTreeMap, BTreeSet};

use super::declaration::Declaration;
use super::splicing::{DEPTH_MAX, items_of, splice};
use crate::text::printable_start;

/// The digits of an envelope up to the end of its commitment. Every real one has more.
const SEALED_DIGITS_MIN: usize = 144;

/// A path for people shows its last steps, and the beginning of each.
const STEPS_SHOWN_MAX: usize = 8;
const STEP_CHARACTERS_MAX: usize = 40;

/// Below so many levels, the arrays and objects of a dummy are empty.
const DUMMY_DEPTH_MAX: usize = 4;

type Fields<'a> = [(String, &'a RawValue)];

/// The findings in one input.
#[derive(Debug, Default)]
pub(crate) struct Inspection<'d, 'a> {
    /// Whether the input is not JSON.
    is_broken: bool,
    /// The plain values in secret fields and in envelopes.
    pub(super) exposed: Vec<Finding<'d, 'a>>,
    /// The values that are secrets if the input is malformed. Only the application's parser can tell.
    suspects: Vec<Finding<'d, 'a>>,
    /// The path of the first envelope that is not in a secret field.
    pub(super) undeclared: Option<String>,
    /// Whether the samples fail to account for some part of the input.
    pub(crate) has_unknown: bool,
}

/// A value that is not to be sent.
#[derive(Debug)]
pub(crate) struct Finding<'d, 'a> {
    pub(crate) value: &'a RawValue,
    /// Its path in the input, for people. Only the first finding of each kind has one.
    pub(crate) path: String,
    /// The declared field for which it stands; `None` for an envelope that is not declared.
    pub(crate) secret: Option<&'d str>,
}

/// The next step for an input, given its findings.
pub(crate) enum Ruling<'i, 'd, 'a> {
    Send,
    /// It is not JSON, so it is withheld.
    Broken,
    /// It is withheld for this value.
    Exposed(&'i Finding<'d, 'a>),
    /// It is sent only if the application's parser accepts the copy, which has a dummy in place of each suspect value.
    Ask {
        suspect: &'i Finding<'d, 'a>,
        copy: String,
    },
}

/// The place that a value has in the samples.
#[derive(Clone, Copy)]
struct Match<'d> {
    place: &'d Place,
    /// Whether the application's parser is bound to agree. Otherwise the match is a guess.
    is_sure: bool,
}

struct Walk<'d, 'a> {
    declaration: &'d Declaration,
    /// The fields that lead to a secret, by name. Only an input with unknown parts needs them.
    namesakes: OnceCell<BTreeMap<&'d str, &'d Place>>,
    path: Vec<String>,
    found: Inspection<'d, 'a>,
}

impl<'d, 'a> Inspection<'d, 'a> {
    pub(crate) fn of(declaration: &'d Declaration, input: Input, json: &'a str) -> Self {
        let Ok(value) = serde_json::from_str(json) else {
            return Self { is_broken: true, has_unknown: true, ..Self::default() };
        };
        let mut walk = Walk {
            declaration,
            namesakes: OnceCell::new(),
            path: Vec::new(),
            found: Self::default(),
        };
        walk.visit(value, declaration.root(input).map(|place| Match { place, is_sure: true }));
        walk.found
    }

    /// Whether the input may be sent without further questions.
    pub(crate) fn is_clear(&self) -> bool {
        !self.is_broken && self.exposed.is_empty() && self.suspects.is_empty()
    }

    /// Rules on the input that was inspected.
    pub(crate) fn ruling(&self, json: &str) -> Ruling<'_, 'd, 'a> {
        match (self.exposed.first(), self.suspects.first()) {
            _ if self.is_broken => Ruling::Broken,
            (Some(exposed), _) => Ruling::Exposed(exposed),
            (None, Some(suspect)) => {
                let dummies =
                    self.suspects.iter().map(|it| (it.value, dummy(it.value, DUMMY_DEPTH_MAX)));
                Ruling::Ask { suspect, copy: splice(json, dummies.collect()) }
            }
            (None, None) => Ruling::Send,
        }
    }
}

impl<'d> Match<'d> {
    fn guess(place: &'d Place) -> Self {
        Self { place, is_sure: false }
    }

    fn below(self, place: Option<&'d Place>) -> Option<Self> {
        Some(Self { place: place?, ..self })
    }

    /// The field of this name. A struct or enum with the sole field `text` looks like a map, so an entry is only a guess.
    fn field(self, name: &str) -> Option<Self> {
        self.below(self.place.fields().get(name)).or_else(|| self.place.entry().map(Self::guess))
    }
}

impl<'d, 'a> Walk<'d, 'a> {
    fn visit(&mut self, value: &'a RawValue, at: Option<Match<'d>>) {
        // If only some samples have an envelope here, they do not say whether this input needs one.
        let is_mixed = at.is_some_and(|it| it.place.has_envelope() && !it.place.is_secret());
        self.found.has_unknown |= is_mixed && is_plain(value);
        match (value.get().as_bytes()[0], at) {
            (b'n', _) => {}
            (_, Some(Match { place, is_sure })) if place.is_secret() => {
                if !is_envelope(value) {
                    self.note(value, place.secret(), is_sure);
                }
            }
            _ if self.path.len() == DEPTH_MAX => self.found.has_unknown = true,
            (b'{', _) => self.visit_object(value, at),
            (b'[', _) => self.visit_array(value, at),
            (_, Some(Match { place, .. })) => self.visit_scalar(value, place),
            (_, None) => self.visit_unknown_scalar(value),
        }
    }

    /// A scalar in place of the object around a secret may be that secret, or the object encoded once more.
    fn visit_scalar(&mut self, value: &'a RawValue, place: &'d Place) {
        self.found.has_unknown |= !place.has_scalar();
        let is_name = value.get().starts_with('"') && !value.get().contains(['{', '[']);
        let may_be_enum = place.has_scalar() || place.objects().iter().any(|it| it.len() == 1);
        if !(is_name && may_be_enum) {
            self.suspect(value, place.secret());
        }
    }

    /// A string may be a whole input, encoded once more.
    fn visit_unknown_scalar(&mut self, value: &'a RawValue) {
        if value.get().starts_with("\"{") {
            let is_inside = |name: &str| value.get().contains(&format!("\\\"{name}\\\""));
            let secret = self
                .namesakes()
                .iter()
                .find(|(name, _)| is_inside(name))
                .and_then(|(_, it)| it.secret());
            self.suspect(value, secret);
        }
    }

    fn visit_array(&mut self, value: &'a RawValue, at: Option<Match<'d>>) {
        let list = at.filter(|it| it.place.item(0).is_some());
        // serde reads a struct from an array too.
        let names = at.and_then(|it| <&[_; 1]>::try_from(it.place.objects()).ok()).map(|it| &it[0]);
        if let (None, None, Some(at)) = (list, names, at)
            && self.suspect(value, at.place.secret())
        {
            return;
        }
        let below = |index: usize| match list {
            Some(list) => list.below(list.place.item(index)),
            None => at.zip(names).and_then(|(at, names)| at.field(names.get(index)?)),
        };
        let items = items_of(value);
        let sampled = list.map_or(names.map_or(0, Vec::len), |it| it.place.item_count());
        let lacking = (items.len()..sampled).find_map(|index| below(index)?.place.secret());
        for (index, item) in items.into_iter().enumerate() {
            self.found.has_unknown |= below(index).is_none();
            self.path.push(index.to_string());
            self.visit(item, below(index));
            if lacking.is_some() && is_plain(item) {
                self.suspect(item, lacking);
            }
            self.path.pop();
        }
    }

    fn visit_object(&mut self, value: &'a RawValue, at: Option<Match<'d>>) {
        // One item may stand where a list of them belongs.
        let item = at.filter(|it| it.place.objects().is_empty()).and_then(|it| it.place.item(0));
        if let Some(item) = item {
            self.found.has_unknown = true;
            return self.visit(value, Some(Match::guess(item)));
        }
        let Ok(fields) = of_object(value) else {
            // One of its names is not Unicode.
            self.found.has_unknown = true;
            self.suspect(value, at.and_then(|it| it.place.secret()));
            return;
        };
        if are_envelope_fields(fields.iter().map(|(name, _)| name.as_str())) {
            if !is_envelope(value) {
                self.note(value, None, true);
            }
            self.found.undeclared.get_or_insert_with(|| shown_path(&self.path));
            return;
        }
        let lacking = LazyCell::new(|| lacking(at?.place, &fields));
        for (name, field) in &fields {
            self.path.push(name.clone());
            let known = at.and_then(|it| it.field(name));
            self.found.has_unknown |= known.is_none();
            let guess = || {
                at.and_then(|it| similar(it.place, name))
                    .or_else(|| self.namesakes().get(name.as_str()).copied())
            };
            match known.or_else(|| guess().map(Match::guess)) {
                None if lacking.is_some() && is_plain(field) => _ = self.suspect(field, *lacking),
                below => self.visit(field, below),
            }
            self.path.pop();
        }
    }

    fn namesakes(&self) -> &BTreeMap<&'d str, &'d Place> {
        self.namesakes.get_or_init(|| self.declaration.by_name())
    }

    /// Suspects a value of being this secret, if there is one. Returns whether it did.
    fn suspect(&mut self, value: &'a RawValue, secret: Option<&'d str>) -> bool {
        if secret.is_some() {
            self.note(value, secret, false);
        }
        secret.is_some()
    }

    fn note(&mut self, value: &'a RawValue, secret: Option<&'d str>, is_sure: bool) {
        let findings = if is_sure { &mut self.found.exposed } else { &mut self.found.suspects };
        let path = if findings.is_empty() { shown_path(&self.path) } else { String::new() };
        findings.push(Finding { value, path, secret });
    }
}

fn shown_path(path: &[String]) -> String {
    let steps = path[path.len().saturating_sub(STEPS_SHOWN_MAX)..].iter();
    let steps = Vec::from_iter(steps.map(|it| printable_start(it, STEP_CHARACTERS_MAX)));
    if steps.is_empty() { "the input".to_owned() } else { steps.join(".") }
}

/// A value with the same names and JSON types as this one, so that a parser is likely to treat both alike.
fn dummy(value: &RawValue, levels: usize) -> String {
    match value.get().as_bytes()[0] {
        b'{' => {
            let fields = of_object(value).unwrap_or_default().into_iter().filter(|_| levels > 0);
            let fields =
                fields.map(|(name, it)| format!("{}:{}", json!(name), dummy(it, levels - 1)));
            format!("{{{}}}", Vec::from_iter(fields).join(","))
        }
        b'[' => {
            let items = items_of(value).into_iter().filter(|_| levels > 0);
            format!("[{}]", Vec::from_iter(items.map(|it| dummy(it, levels - 1))).join(","))
        }
        b'"' => "\"text\"".to_owned(),
        b'n' => "null".to_owned(),
        b't' | b'f' => "true".to_owned(),
        _ => "1".to_owned(),
    }
}

/// A secret that these fields lack, although they otherwise resemble a sampled struct. An object with one field may be an enum.
fn lacking<'d>(place: &'d Place, fields: &Fields<'_>) -> Option<&'d str> {
    let known =
        fields.iter().map(|(name, _)| name).filter(|name| place.fields().contains_key(*name));
    let known = BTreeSet::from_iter(known);
    let resembles =
        |names: &&Vec<String>| names.len() > 1 && known.iter().all(|it| names.contains(it));
    let mut absent =
        place.objects().iter().filter(resembles).flatten().filter(|it| !known.contains(it));
    absent.find_map(|name| place.fields()[name].secret())
}

/// The field that leads to a secret, and whose name is one edit away from this one.
fn similar<'d>(place: &'d Place, name: &str) -> Option<&'d Place> {
    let letters = |name: &str| name.to_lowercase().replace(['_', '-'], "");
    let name = letters(name);
    let is_near = |other: &str| {
        name.len().abs_diff(other.len()) <= 4 && strsim::osa_distance(&name, other) <= 1
    };
    let mut fields = place.fields().iter().filter(|(_, field)| field.secret().is_some());
    fields.find(|(sampled, _)| is_near(&letters(sampled))).map(|(_, field)| field)
}

/// Whether this is neither null nor an envelope.
pub(crate) fn is_plain(value: &RawValue) -> bool {
    value.get() != "null" && !is_envelope(value)
}

/// Whether this is an envelope that holds a ciphertext.
pub(super) fn is_envelope(value: &RawValue) -> bool {
    serde_json::from_str(value.get()).is_ok_and(|Wrapped { sealed, .. }| {
        sealed.len() >= SEALED_DIGITS_MIN && sealed.bytes().all(|it| it.is_ascii_hexdigit())
    })
}

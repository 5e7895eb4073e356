//! The fields that a caller names for encryption, and where they lie in an input.

use conclave_protocol::json_outline::JsonPart;
use serde_json::value::RawValue;

use super::inspection::is_envelope;
use super::splicing::DEPTH_MAX;
use crate::error::ClientError;

/// The fields of an input that the client encrypts, with their subject and their readers.
///
/// The caller names them, and not the application. Otherwise an upgrade could declare other fields, and so publish these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wrap {
    pub(crate) fields: Vec<String>,
    pub(crate) about: String,
    pub(crate) readers: Vec<String>,
    pub(crate) under: Option<String>,
}

impl Wrap {
    /// Wraps every field with one of these names for the subject `about`, so that no others than `readers` and the client's own
    /// organization can read it. The seal is that of the prefix `OWN/FIRST-READER/`, and all readers must be its recipients.
    ///
    /// A name may also be the end of a path, such as `bid.rate`. In `rates.*`, the star stands for each item or entry. Null and
    /// envelopes stay as they are.
    #[must_use]
    pub fn new(
        fields: impl IntoIterator<Item = impl Into<String>>,
        about: impl Into<String>,
        readers: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        Self {
            fields: fields.into_iter().map(Into::into).collect(),
            about: about.into(),
            readers: readers.into_iter().map(Into::into).collect(),
            under: None,
        }
    }

    /// The same, with the seal of this prefix. It may have fewer recipients than the readers.
    #[must_use]
    pub fn under(self, prefix: impl Into<String>) -> Self {
        Self { under: Some(prefix.into()), ..self }
    }

    pub(crate) fn prefix(&self, own: &str) -> Result<String, ClientError> {
        let reader = self.readers.iter().find(|it| *it != own).or(self.readers.first());
        let prefix = self.under.clone().or_else(|| Some(format!("{own}/{}/", reader?)));
        prefix
            .ok_or_else(|| ClientError::withheld("nobody is named who may read the wrapped fields"))
    }
}

/// The shortest name that wraps the field with this declared path: its last name, with the items below that.
#[must_use]
pub fn wrap_name(path: &str) -> &str {
    let is_name = |step: &str| !step.is_empty() && step != "*" && step.parse::<usize>().is_err();
    let starts = path.rmatch_indices('.').map(|(at, _)| at + 1);
    let mut ends = starts.map(|at| &path[at..]);
    ends.find(|end| end.split('.').next().is_some_and(is_name)).unwrap_or(path)
}

/// Whether an input has a field that this name would wrap.
#[must_use]
pub fn has_field(json: &str, name: &str) -> bool {
    serde_json::from_str(json).is_ok_and(|input| !fields_named(input, name).is_empty())
}

/// The values whose paths end with these steps. Those within an envelope are its labels, and do not count.
pub(crate) fn fields_named<'a>(input: &'a RawValue, name: &str) -> Vec<&'a RawValue> {
    let (wanted, mut found) =
        (Vec::from_iter(name.split('.').filter(|it| !it.is_empty())), Vec::new());
    let is_wanted = |path: &[String]| {
        let end = path.len().checked_sub(wanted.len()).map(|at| &path[at..]);
        path.last().is_some_and(|last| last == name)
            || end.is_some_and(|end| {
                end.iter().zip(&wanted).all(|(step, it)| step == it || *it == "*")
            })
    };
    search(&JsonPart::of(input), &mut Vec::new(), &is_wanted, &mut found);
    found
}

fn search<'a>(
    value: &JsonPart<'a>,
    path: &mut Vec<String>,
    is_wanted: &dyn Fn(&[String]) -> bool,
    found: &mut Vec<&'a RawValue>,
) {
    let parts = match value.text().as_bytes()[0] {
        _ if is_wanted(path) => return found.push(value.raw()),
        b'{' if path.len() < DEPTH_MAX && !is_envelope(value.text()) => {
            value.fields().unwrap_or_default()
        }
        b'[' if path.len() < DEPTH_MAX => {
            (0_usize..).map(|it| it.to_string()).zip(value.items().into_iter().flatten()).collect()
        }
        _ => return,
    };
    for (step, part) in parts {
        path.push(step);
        search(&part, path, is_wanted, found);
        path.pop();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::screening::splice;

    #[test]
    fn a_name_finds_every_field_at_the_end_of_a_path_and_all_other_bytes_stay() {
        let json =
            r#" {"bid":{"rate":1.50,"r\u0061te": [2]},"rates":[3,{"a":4}],"a.b":5,"n":1e999} "#;
        for (name, expected) in [
            (
                "rate",
                r#" {"bid":{"rate":X,"r\u0061te": X},"rates":[3,{"a":4}],"a.b":5,"n":1e999} "#,
            ),
            (
                "rates.*",
                r#" {"bid":{"rate":1.50,"r\u0061te": [2]},"rates":[X,X],"a.b":5,"n":1e999} "#,
            ),
            (
                "1.a",
                r#" {"bid":{"rate":1.50,"r\u0061te": [2]},"rates":[3,{"a":X}],"a.b":5,"n":1e999} "#,
            ),
            (
                "a.b",
                r#" {"bid":{"rate":1.50,"r\u0061te": [2]},"rates":[3,{"a":4}],"a.b":X,"n":1e999} "#,
            ),
            (".", " X "),
            ("ask.rate", json),
        ] {
            let found = fields_named(serde_json::from_str(json).unwrap(), name);
            assert_eq!(
                splice(json, found.into_iter().map(|it| (it, "X".into())).collect()),
                expected
            );
        }
    }

    #[test]
    fn the_name_to_wrap_is_the_last_name_of_a_path() {
        let names =
            ["bid.rate", "bids.*.rate", "bid.rates.*", "bid.1", "*", ".", "rate"].map(wrap_name);
        assert_eq!(names, ["rate", "rate", "rates.*", "bid.1", "*", ".", "rate"]);
    }
}

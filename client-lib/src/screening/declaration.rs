//! The secret fields that an application declares in its samples.

use conclave_application::declaration::Place;
use conclave_application::{Forms, Input};
use std::collections::{BTreeMap, BTreeSet};

use super::inspection::Inspection;
use super::splicing::splice;

/// The secret fields of an application's calls and queries. A field is secret if every sample that has it shows an envelope there.
#[derive(Debug, Default)]
pub struct Declaration {
    calls: Place,
    queries: Place,
}

impl Declaration {
    /// The declaration in these samples.
    #[must_use]
    pub fn of(forms: &Forms) -> Self {
        Self::of_samples(&forms.calls, &forms.queries)
    }

    pub(crate) fn of_samples(calls: &[String], queries: &[String]) -> Self {
        Self { calls: Place::of(calls), queries: Place::of(queries) }
    }

    /// Whether any field is secret.
    #[must_use]
    pub fn has_secrets(&self) -> bool {
        self.calls.secret().or(self.queries.secret()).is_some()
    }

    /// The paths of the secret fields, such as `bid.rate`. A `*` stands for any item of a list or key of a map. A setup has none.
    #[must_use]
    pub fn fields(&self, input: Input) -> Vec<&str> {
        self.root(input).map(Place::secret_fields).unwrap_or_default()
    }

    /// The secret fields that are public in a later declaration, or that it lacks.
    #[must_use]
    pub fn dropped_by(&self, later: &Self) -> BTreeSet<&str> {
        let dropped = |input| {
            let kept = later.fields(input);
            self.fields(input).into_iter().filter(move |field| !kept.contains(field))
        };
        [Input::Call, Input::Query].into_iter().flat_map(dropped).collect()
    }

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

    pub(super) fn root(&self, input: Input) -> Option<&Place> {
        match input {
            Input::Call => Some(&self.calls),
            Input::Query => Some(&self.queries),
            Input::Setup => None,
        }
    }

    /// The fields that are secret or lead to a secret, by their names. Of two with one name, a secret one is preferred.
    pub(super) fn by_name(&self) -> BTreeMap<&str, &Place> {
        let places = [&self.calls, &self.queries].into_iter().flat_map(Place::all);
        let named = places.filter(|it| it.entry().is_none()).flat_map(Place::fields);
        let mut fields = Vec::from_iter(named.filter(|(_, it)| it.secret().is_some()));
        fields.sort_by_key(|(_, it)| it.is_secret());
        fields.into_iter().map(|(name, it)| (name.as_str(), it)).collect()
    }
}

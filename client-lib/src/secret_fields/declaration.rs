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

    pub(super) fn of_samples(calls: &[String], queries: &[String]) -> Self {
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
        let placeholders = secrets.iter().filter(|it| it.secret.is_some());
        (splice(sample, placeholders.map(|it| (it.value, "\"secret\"".into())).collect()), fields)
    }

    pub(super) fn root(&self, input: Input) -> Option<&Place> {
        match input {
            Input::Call => Some(&self.calls),
            Input::Query => Some(&self.queries),
            Input::Setup => None,
        }
    }

    /// The places that lead to a secret field, by the names of each object that is sampled there.
    pub(super) fn carriers(&self) -> BTreeMap<BTreeSet<&str>, &Place> {
        let mut carriers = BTreeMap::new();
        for place in [&self.calls, &self.queries].into_iter().flat_map(Place::all) {
            for names in place.objects() {
                if names.iter().any(|name| place.fields()[name].secret().is_some()) {
                    carriers.insert(names.iter().map(String::as_str).collect(), place);
                }
            }
        }
        carriers
    }
}

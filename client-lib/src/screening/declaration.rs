//! The secret fields that an application declares in its samples.

use conclave_application::declaration::Place;
use conclave_application::{Forms, Input};
use std::collections::BTreeSet;

/// The secret fields of an application's calls and queries. A field is secret if every sample that has it shows an envelope there.
#[derive(Debug, Default)]
pub struct Declaration {
    calls: Place,
    queries: Place,
    /// The strings that the samples have as values, among them the names of variants.
    names: BTreeSet<String>,
}

impl Declaration {
    /// The declaration in these samples.
    #[must_use]
    pub fn of(forms: &Forms) -> Self {
        Self::of_samples(&forms.calls, &forms.queries)
    }

    pub(crate) fn of_samples(calls: &[String], queries: &[String]) -> Self {
        let (calls, queries) = (Place::of(calls), Place::of(queries));
        let scalars = [&calls, &queries].into_iter().flat_map(Place::all).flat_map(Place::scalars);
        let names = scalars.filter_map(|it| Some(it.as_str()?.to_owned())).collect();
        Self { calls, queries, names }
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

    /// The secret fields of a later declaration that are public in this one.
    #[must_use]
    pub fn made_secret_by<'l>(&self, later: &'l Self) -> BTreeSet<&'l str> {
        let mut found = BTreeSet::new();
        let mut open = vec![(&self.calls, &later.calls), (&self.queries, &later.queries)];
        while let Some((now, next)) = open.pop() {
            found.extend(next.secret().filter(|_| next.is_secret() && !now.is_secret()));
            open.extend(
                next.fields().iter().filter_map(|(name, it)| Some((now.fields().get(name)?, it))),
            );
            open.extend(
                (0..next.item_count()).filter_map(|index| now.item(index).zip(next.item(index))),
            );
        }
        found
    }

    pub(super) fn root(&self, input: Input) -> Option<&Place> {
        match input {
            Input::Call => Some(&self.calls),
            Input::Query => Some(&self.queries),
            Input::Setup => None,
        }
    }

    pub(super) fn names(&self) -> &BTreeSet<String> {
        &self.names
    }
}

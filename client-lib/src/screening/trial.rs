//! Asks an application's parser whether it reads all of an input, without showing it any of the input's values.

use conclave_application::Input;
use conclave_application::declaration::Place;
use futures_util::future::try_join_all;
use std::collections::BTreeSet;

use super::inspection::{Dummies, Inspection, shown_path};
use super::sample_memory::{PassedInput, Samples};
use super::shape::ValueShape;
use crate::error::ClientError;

/// Each copy but the last two teaches the client the names of one further enum.
const COPIES_MAX: usize = 32;

/// The most objects of a shape. Each takes at least one question.
const OBJECTS_MAX: usize = 256;

/// Replicas cut the parser's words off at so many characters.
const WORDS_CHARACTERS_MAX: usize = 500;

/// The words of serde and of the library for AssemblyScript about mistakes that no other dummy can fix.
const STRUCTURAL: [&str; 6] = [
    "unknown field",
    "unknown variant",
    "missing field",
    "duplicate field",
    "invalid type",
    "invalid length",
];

/// A value that no type reads, except one that takes any JSON.
const UNREADABLE: &str = r#"[[[true]],[1],"text",{}]"#;

/// The name of a field that no application has.
const UNKNOWN: &str = "unknown field";

/// An application's parser for one kind of input.
pub(crate) trait Parser: Sync {
    /// The words with which it refuses this JSON; `None` if it accepts it, or cannot be run.
    fn objection(
        &self,
        json: String,
    ) -> impl Future<Output = Result<Option<String>, ClientError>> + Send;
}

/// The reason why an input must not be sent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TrialFault {
    /// The parser refuses the copy with these words.
    Malformed(String),
    /// The parser would skip the field with this path.
    Ignored(String),
    /// The parser cannot be run on the copy, or the input needs too many questions.
    Untried,
}

/// Tries an input that is JSON, and has no exposed value.
pub(crate) async fn run(
    samples: &Samples,
    (input, json): (Input, &str),
    parser: &impl Parser,
) -> Result<Result<PassedInput, TrialFault>, ClientError> {
    let shape = |names: &BTreeSet<String>, are_formatted| {
        Inspection::with(&samples.declaration, input, json, Dummies { names, are_formatted }).shape
    };
    let (mut names, mut are_formatted) = (samples.names.clone(), false);
    let mut copy = shape(&names, are_formatted);
    for _ in 0..COPIES_MAX {
        let Some(tried) = copy else { break };
        let Some(words) = parser.objection(tried.json()).await? else {
            let trial = Trial { copy: &tried, root: samples.declaration.root(input), parser };
            let passed =
                shape(&names, false).map(|it| PassedInput { shape: it.digest(input), names });
            return Ok(trial.fault().await?.map_or(passed.ok_or(TrialFault::Untried), Err));
        };
        names.extend(listed_names(&words));
        copy = shape(&names, are_formatted);
        if copy.as_ref() == Some(&tried) && may_be_about_text(&words) {
            are_formatted = true;
            copy = shape(&names, are_formatted);
        }
        if copy.as_ref() == Some(&tried) {
            return Ok(Err(TrialFault::Malformed(words)));
        }
    }
    Ok(Err(TrialFault::Untried))
}

/// The variants or fields that the parser says it expects. serde puts each in backquotes.
fn listed_names(words: &str) -> Vec<String> {
    let list = words.split_once("expected").map_or("", |(_, list)| list);
    match list.split_once("one of: ") {
        Some((_, names)) => names.split(", ").map(str::to_owned).collect(),
        None => list.split('`').skip(1).step_by(2).map(str::to_owned).collect(),
    }
}

/// Whether the parser may only have disliked a dummy. A list of variants that was cut off may have gone on with the input's.
fn may_be_about_text(words: &str) -> bool {
    words.chars().count() >= WORDS_CHARACTERS_MAX || !STRUCTURAL.iter().any(|it| words.contains(it))
}

/// The questions about a copy to which the parser has not objected.
struct Trial<'a, P> {
    copy: &'a ValueShape,
    root: Option<&'a Place>,
    parser: &'a P,
}

impl<P: Parser> Trial<'_, P> {
    async fn fault(&self) -> Result<Option<TrialFault>, ClientError> {
        let objects = self.copy.objects(OBJECTS_MAX);
        if objects.len() > OBJECTS_MAX {
            return Ok(Some(TrialFault::Untried));
        }
        // Replicas are silent both if the parser accepts and if they cannot run it. A copy without its end tells the two apart.
        let mut cut = self.copy.json();
        cut.pop();
        let ignored = try_join_all(objects.iter().map(|(path, it)| self.ignored_field(path, it)));
        let (control, ignored) = tokio::try_join!(self.parser.objection(cut), ignored)?;
        let ignored = ignored.into_iter().flatten().next().map(TrialFault::Ignored);
        Ok(if control.is_none() { Some(TrialFault::Untried) } else { ignored })
    }

    /// The path of a field of this object that the parser skips.
    async fn ignored_field(
        &self,
        path: &[&str],
        object: &ValueShape,
    ) -> Result<Option<String>, ClientError> {
        let ValueShape::Object(fields) = object else { return Ok(None) };
        let unreadable =
            |name: &str, times| vec![(name.to_owned(), ValueShape::leaf(UNREADABLE)); times];
        let with = |name: &str, times| {
            let others = fields.iter().filter(|(other, _)| other != name).cloned();
            ValueShape::Object(others.chain(unreadable(name, times)).collect())
        };
        if fields.is_empty() || !self.accepts(object, with(UNKNOWN, 1)).await? {
            return Ok(None);
        }
        // A field or a map that takes any JSON reads all of it. A struct would refuse its own field twice.
        let map_key = self.place_of(path).and_then(Place::map_key);
        let anything = map_key
            .map_or(ValueShape::leaf(UNREADABLE), |it| ValueShape::Object(unreadable(it, 2)));
        if self.accepts(object, anything).await? {
            return Ok(None);
        }
        let is_ignored = async |name| {
            // A field that takes any JSON is still refused if it is repeated. That tells nothing if unknown fields are too.
            Ok::<_, ClientError>(
                self.accepts(object, with(name, 1)).await?
                    && (self.accepts(object, with(name, 2)).await?
                        || !self.accepts(object, with(UNKNOWN, 2)).await?),
            )
        };
        for (name, _) in fields {
            if is_ignored(name).await? {
                return Ok(Some(shown_path(&[path, &[name]].concat())));
            }
        }
        Ok(None)
    }

    async fn accepts(&self, part: &ValueShape, new: ValueShape) -> Result<bool, ClientError> {
        Ok(self.parser.objection(self.copy.json_with(part, &new)).await?.is_none())
    }

    fn place_of(&self, path: &[&str]) -> Option<&Place> {
        path.iter().try_fold(self.root?, |place, step| {
            place.fields().get(*step).or_else(|| place.item(0)).or_else(|| place.entry())
        })
    }
}

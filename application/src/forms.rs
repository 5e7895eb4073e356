//! Describes an application's inputs for people. None of this enters the ledger, so the words may change.

use crate::sample::samples;
use crate::{Application, Json};
use serde::{Deserialize, Serialize};

/// The sample of an envelope.
const ENVELOPE: &str = r#"{"prefix":"text","by":"text","about":"text","sealed":"text"}"#;

/// Samples of an application's inputs as JSON, one for each variant of an enum. A type whose `Deserialize` refuses the
/// sample's values has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forms {
    /// Samples of the setup.
    pub setup: Vec<String>,
    /// Samples of calls.
    pub calls: Vec<String>,
    /// Samples of queries.
    pub queries: Vec<String>,
}

/// One of an application's three inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// The setup of a deployment.
    Setup,
    /// A call.
    Call,
    /// A query.
    Query,
}

impl Forms {
    /// The forms of an application.
    #[must_use]
    pub fn of<A: Application>() -> Self {
        let mut forms = Self {
            setup: samples::<A::Setup>(),
            calls: samples::<A::Call>(),
            queries: samples::<A::Query>(),
        };
        for sample in A::SAMPLES {
            let sample = sample.replace("$envelope", ENVELOPE);
            let is_query = explain::<A>(Input::Query, &sample).is_none();
            // A sample that fits neither type still declares its secret fields.
            if !is_query || explain::<A>(Input::Call, &sample).is_none() {
                forms.calls.push(sample.clone());
            }
            if is_query {
                forms.queries.push(sample);
            }
        }
        forms
    }
}

/// Names the field that makes this input malformed, if it is.
pub(crate) fn explain<A: Application>(input: Input, json: &str) -> Option<String> {
    match input {
        Input::Setup => error_in::<A::Setup>(json),
        Input::Call => error_in::<A::Call>(json),
        Input::Query => error_in::<A::Query>(json),
    }
}

fn error_in<T: Json>(json: &str) -> Option<String> {
    let text = &mut serde_json::Deserializer::from_str(json);
    serde_path_to_error::deserialize::<_, T>(text).err().map(|error| error.to_string())
}

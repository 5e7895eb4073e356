//! Warns of envelopes that clients would not protect, because a caller could send their plain values.

use crate::declaration::{Place, are_envelope_fields};
use crate::forms::explain;
use crate::{Application, Forms, Input};
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::sync::{Mutex, PoisonError};

/// The name that stands for a mistyped one.
const MISTYPED: &str = "mistyped_field";

/// Prints each warning for this input once in a process.
pub(super) fn warn<A: Application>(input: Input, json: &str) {
    static SHOWN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    for warning in warnings::<A>(input, json) {
        if SHOWN.lock().unwrap_or_else(PoisonError::into_inner).insert(warning.clone()) {
            // Unlike `eprintln!`, this also shows in a test that passes.
            let _ = writeln!(std::io::stderr(), "warning: {}: {warning}", A::NAME);
        }
    }
}

fn warnings<A: Application>(input: Input, json: &str) -> Vec<String> {
    let value =
        Some(json).filter(|it| it.contains("\"sealed\"")).map(serde_json::from_str::<Value>);
    let Some(Ok(value)) = value else { return Vec::new() };
    let Forms { calls, queries, .. } = Forms::of::<A>();
    let root = Place::of(if input == Input::Call { &calls } else { &queries });
    let mut envelopes = Vec::new();
    find(&value, Some(&root), "", &mut envelopes);
    let warning = |(pointer, place): (String, Option<&Place>)| {
        let Some(field) = place.filter(|it| it.is_secret()).and_then(Place::secret) else {
            let path = pointer.trim_start_matches('/').replace('/', ".");
            let why = if place.is_some_and(Place::has_envelope) {
                "another sample has a public field there; give one of the two another name"
            } else {
                "no sample shows an envelope there; add one to `SAMPLES`"
            };
            return Some(format!("clients would send a plain value at {path}, because {why}"));
        };
        let mistyped = with_mistyped_name(&value, &pointer)?;
        explain::<A>(input, &mistyped.to_string()).is_none().then(|| {
            format!(
                "a caller who mistypes the optional secret field {field} would publish its value; add #[serde(deny_unknown_fields)] to its type"
            )
        })
    };
    envelopes.into_iter().filter_map(warning).collect()
}

/// Collects the JSON pointer and the place of each envelope.
fn find<'a>(
    value: &Value,
    place: Option<&'a Place>,
    pointer: &str,
    found: &mut Vec<(String, Option<&'a Place>)>,
) {
    if let Some(fields) = value.as_object() {
        if are_envelope_fields(fields.keys().map(String::as_str)) {
            return found.push((pointer.to_owned(), place));
        }
        for (name, field) in fields {
            let place = place.and_then(|it| it.fields().get(name).or_else(|| it.entry()));
            find(field, place, &format!("{pointer}/{name}"), found);
        }
    }
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        find(item, place.and_then(|it| it.item(index)), &format!("{pointer}/{index}"), found);
    }
}

/// The input with a plain value under another name, in place of this field.
fn with_mistyped_name(input: &Value, pointer: &str) -> Option<Value> {
    let (mut input, (parent, name)) = (input.clone(), pointer.rsplit_once('/')?);
    let fields = input.pointer_mut(parent)?.as_object_mut()?;
    fields.remove(name)?;
    fields.insert(MISTYPED.to_owned(), 1.into());
    Some(input)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Caller, Envelope, Refused, State};
    use serde::{Deserialize, Serialize};

    struct Auction;

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type", rename_all = "snake_case")]
    enum Call {
        Bid { rate: Envelope, note: Option<Envelope> },
        Ask { price: Envelope },
    }

    impl Application for Auction {
        const NAME: &str = "auction";
        const VERSION: u32 = 1;
        const SAMPLES: &[&str] =
            &[r#"{"type":"bid","rate":$envelope,"note":$envelope}"#, "[$envelope]"];
        type Setup = ();
        type Call = Call;
        type Query = Vec<Envelope>;
        type Reply = ();

        fn deploy(_: &mut State<'_>, _: Option<u32>, (): ()) -> Result<(), Refused> {
            Ok(())
        }

        fn call(_: &mut State<'_>, _: &Caller, _: Call) -> Result<(), Refused> {
            Ok(())
        }

        fn query(_: &State<'_>, _: Self::Query) -> Result<(), Refused> {
            Ok(())
        }
    }

    #[test]
    fn an_undeclared_envelope_and_an_optional_one_beside_ignored_fields_get_warnings() {
        let envelope = || Envelope::for_test("acme", "7", &1).0;
        let of = |call| warnings::<Auction>(Input::Call, &serde_json::to_string(&call).unwrap());
        assert_eq!(of(Call::Bid { rate: envelope(), note: None }), [""; 0]);
        let optional = of(Call::Bid { rate: envelope(), note: Some(envelope()) });
        assert!(matches!(&optional[..], [it] if it.contains("secret field note ")), "{optional:?}");
        let undeclared = of(Call::Ask { price: envelope() });
        assert!(matches!(&undeclared[..], [it] if it.contains("at price,")), "{undeclared:?}");
        assert_eq!(Forms::of::<Auction>().calls.len(), 1);
    }
}

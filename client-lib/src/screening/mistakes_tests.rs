//! Makes one ordinary mistake in a call with a secret, and sees whether the secret would leave the client.

use conclave_application::{Application, Caller, Envelope, Forms, Input, Refused, State};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

use super::declaration::Declaration;
use super::inspection::{Inspection, Ruling};
use super::splicing::splice;
use super::wrap::fields_named;

const MARKER: u64 = 918_273_645;
const SEEDS: u64 = 6_000;

struct Auction;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Call {
    Bid { id: String, rate: Envelope, note: Option<String> },
    Offer { price: Envelope },
    Reveal(Envelope),
    Pair(String, Envelope),
    Lots(Vec<Lot>),
    Quotes { id: String, rates: BTreeMap<String, Envelope> },
    Series { id: String, steps: Vec<Envelope> },
    Contract { id: String, terms: Terms },
    Tip { id: String, tip: Option<Envelope> },
    Gift(Gift),
    Ask { id: String, rate: u64, note: Option<String> },
    Accept(Vec<String>),
    Ship { id: String, by: Carrier },
    Close,
}

#[derive(Serialize, Deserialize)]
struct Lot {
    number: u64,
    reserve: Envelope,
}

#[derive(Serialize, Deserialize)]
struct Terms {
    days: u64,
    discount: Envelope,
}

/// It ignores unknown fields, and its secret is optional.
#[derive(Serialize, Deserialize)]
struct Gift {
    to: String,
    amount: Option<Envelope>,
}

/// Its public variants have no samples.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Carrier {
    Private(Envelope),
    Rail { line: std::net::Ipv4Addr, rate: Option<(u64, Money)> },
    Collected,
}

#[derive(Serialize, Deserialize)]
struct Money {
    amount: u64,
    currency: String,
}

impl Application for Auction {
    const NAME: &str = "auction";
    const VERSION: u32 = 1;
    type Setup = ();
    type Call = Call;
    type Query = String;
    type Reply = ();

    fn deploy(_: &mut State<'_>, _: Option<u32>, (): ()) -> Result<(), Refused> {
        Ok(())
    }

    fn call(_: &mut State<'_>, _: &Caller, _: Call) -> Result<(), Refused> {
        Ok(())
    }

    fn query(_: &State<'_>, _: String) -> Result<(), Refused> {
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mistake {
    /// Nothing but a forgotten wrap, if even that.
    None,
    Typo,
    OtherName,
    Repeated,
    Misplaced,
    EncodedTwice,
    BrokenJson,
    ByPosition,
    InAList,
    SentAsQuery,
}

/// Valid calls with the marker as their secret, each with the name to wrap.
fn calls() -> Vec<(Value, &'static str)> {
    vec![
        (json!({"bid": {"id": "7", "rate": MARKER, "note": "soon"}}), "rate"),
        (json!({"bid": {"id": "7", "rate": MARKER.to_string()}}), "rate"),
        (json!({"offer": {"price": {"net": MARKER, "currency": "EUR"}}}), "price"),
        (json!({"reveal": MARKER}), "reveal"),
        (json!({"pair": ["7", MARKER]}), "pair.1"),
        (
            json!({"lots": [{"number": 1, "reserve": 5}, {"number": 2, "reserve": MARKER}]}),
            "reserve",
        ),
        (json!({"quotes": {"id": "7", "rates": {"acme": 5, "globex": MARKER}}}), "rates.*"),
        (json!({"series": {"id": "7", "steps": [5, MARKER]}}), "steps.*"),
        (json!({"contract": {"id": "7", "terms": {"days": 30, "discount": MARKER}}}), "discount"),
        (json!({"tip": {"id": "7", "tip": MARKER}}), "tip.tip"),
        (json!({"gift": {"to": "acme", "amount": MARKER}}), "amount"),
        (json!({"ship": {"id": "7", "by": {"private": MARKER}}}), "private"),
    ]
}

fn wrapped(json: &str, name: &str) -> Option<String> {
    let envelope = serde_json::to_string(&Envelope::for_test("acme", "7", &1).0).unwrap();
    let found = fields_named(serde_json::from_str(json).ok()?, name);
    (!found.is_empty())
        .then(|| splice(json, found.into_iter().map(|it| (it, envelope.clone())).collect()))
}

/// The JSON pointers of all values.
fn pointers(value: &Value) -> Vec<String> {
    let fields = value.as_object().into_iter().flatten().map(|(name, it)| (name.clone(), it));
    let items =
        value.as_array().into_iter().flatten().enumerate().map(|(at, it)| (at.to_string(), it));
    let below = fields
        .chain(items)
        .flat_map(|(step, it)| pointers(it).into_iter().map(move |rest| format!("/{step}{rest}")));
    [String::new()].into_iter().chain(below).collect()
}

fn typo(name: &str, random: &mut StdRng) -> String {
    let mut letters = Vec::from_iter(name.chars());
    let (at, letter) = (random.random_range(0..letters.len() - 1), random.random_range('a'..='z'));
    match random.random_range(0..5) {
        0 => letters.swap(at, at + 1),
        1 => _ = letters.remove(at),
        2 => letters.insert(at + 1, letter),
        3 => letters[at] = letter,
        _ => letters.iter_mut().take(at + 1).for_each(char::make_ascii_uppercase),
    }
    String::from_iter(letters)
}

/// The text of a call with this mistake, and the name of the field that it has affected.
fn spoiled(mut call: Value, mistake: Mistake, random: &mut StdRng) -> (String, String) {
    let all = pointers(&call);
    let of_objects = Vec::from_iter(all.iter().filter(|it| call.pointer(it).unwrap().is_object()));
    let (object, other) =
        (*of_objects.choose(random).unwrap(), *of_objects.choose(random).unwrap());
    let fields = call.pointer_mut(object).unwrap().as_object_mut().unwrap();
    let name = Vec::from_iter(fields.keys().cloned()).choose(random).unwrap().clone();
    match mistake {
        Mistake::None | Mistake::SentAsQuery => {}
        Mistake::Typo | Mistake::OtherName => {
            let value = fields.remove(&name).unwrap();
            fields.insert(
                if mistake == Mistake::Typo { typo(&name, random) } else { "value".into() },
                value,
            );
        }
        Mistake::Repeated => {
            fields.insert(format!("{name}-again"), fields[&name].clone());
        }
        Mistake::Misplaced if !other.starts_with(&format!("{object}/{name}")) => {
            let value = fields.remove(&name).unwrap();
            call.pointer_mut(other).unwrap().as_object_mut().unwrap().entry(&name).or_insert(value);
        }
        Mistake::Misplaced => {}
        Mistake::ByPosition => {
            *call.pointer_mut(object).unwrap() = Value::from_iter(fields.clone().into_values())
        }
        Mistake::EncodedTwice | Mistake::InAList => {
            let part = call.pointer_mut(all.choose(random).unwrap()).unwrap();
            *part =
                if mistake == Mistake::InAList { json!([part]) } else { part.to_string().into() };
        }
        Mistake::BrokenJson => {
            let mut text = call.to_string();
            let marks = Vec::from_iter(
                text.match_indices(['{', '}', '[', ']', '"', ':']).map(|(at, _)| at),
            );
            text.remove(*marks.choose(random).unwrap());
            return (text, name);
        }
    }
    (call.to_string().replace("-again", ""), name)
}

/// All that the client would send to the replicas for this input.
fn sent(declaration: &Declaration, input: Input, json: &str) -> String {
    let is_accepted =
        |copy: &str| input == Input::Call && serde_json::from_str::<Call>(copy).is_ok();
    match Inspection::of(declaration, input, json).ruling(json) {
        Ruling::Broken | Ruling::Exposed(_) => String::new(),
        Ruling::Ask { copy, .. } if !is_accepted(&copy) => copy,
        Ruling::Ask { .. } | Ruling::Send => json.to_owned(),
    }
}

#[test]
fn only_the_mistakes_that_the_manual_names_let_a_secret_leave_the_client() {
    use Mistake::{
        BrokenJson, ByPosition, EncodedTwice, InAList, Misplaced, OtherName, Repeated, SentAsQuery,
        Typo,
    };
    let (declaration, calls) = (Declaration::of(&Forms::of::<Auction>()), calls());
    let mistakes = [
        Mistake::None,
        Typo,
        OtherName,
        Repeated,
        Misplaced,
        EncodedTwice,
        BrokenJson,
        ByPosition,
        InAList,
        SentAsQuery,
    ];
    let mut leaks = BTreeMap::new();
    for seed in 0..SEEDS {
        let random = &mut StdRng::seed_from_u64(seed);
        let ((call, wrap), mistake) =
            (calls.choose(random).unwrap(), *mistakes.choose(random).unwrap());
        let (text, name) = spoiled(call.clone(), mistake, random);
        let Some(text) = (if random.random() { wrapped(&text, wrap) } else { Some(text) }) else {
            continue;
        };
        let input = if mistake == SentAsQuery { Input::Query } else { Input::Call };
        if sent(&declaration, input, &text).contains(&MARKER.to_string()) {
            let variant = call.as_object().unwrap().keys().next().unwrap().clone();
            leaks.entry((mistake, variant, name)).or_insert(text);
        }
    }
    leaks
        .iter()
        .for_each(|((mistake, ..), text)| println!("{mistake:?} lets the secret out: {text}"));
    leaks.retain(|(mistake, variant, name), _| {
        let is_ignored = variant == "gift" && matches!(mistake, Typo | OtherName | Misplaced);
        // Neither the key of a map nor a part of the secret has a declared name.
        let is_far = *mistake == OtherName
            || (*mistake == Misplaced && ["globex", "net"].contains(&name.as_str()));
        !is_ignored && !is_far
    });
    assert!(leaks.is_empty(), "{leaks:#?}");
}

#[test]
fn a_valid_call_without_a_plain_secret_is_sent_without_a_question() {
    let declaration = Declaration::of(&Forms::of::<Auction>());
    let public = [
        json!({"ask": {"id": "7", "rate": 1}}),
        json!({"accept": ["{\"rate\":1}"]}),
        json!({"ship": {"id": "7", "by": {"rail": {"line": "10.0.0.1", "rate": null}}}}),
        json!({"ship": {"id": "7", "by": "collected"}}),
        json!({"tip": {"id": "7", "tip": null}}),
        json!({"gift": {"to": "acme"}}),
        json!({"bid": ["7", ["acme/", "acme", "7", "0".repeat(144)], null]}),
        json!("close"),
    ];
    let with_envelopes =
        calls().into_iter().map(|(call, name)| wrapped(&call.to_string(), name).unwrap());
    for call in public.iter().map(Value::to_string).chain(with_envelopes) {
        assert!(serde_json::from_str::<Call>(&call).is_ok(), "{call}");
        let inspection = Inspection::of(&declaration, Input::Call, &call);
        assert!(inspection.is_clear(), "{call}: {inspection:?}");
    }
}

#[test]
fn a_field_with_a_secret_name_is_sent_only_where_the_parser_takes_a_plain_value() {
    let declaration = Declaration::of(&Forms::of::<Auction>());
    let rate = json!([MARKER, {"amount": 5, "currency": "EUR"}]);
    for (call, is_sent) in [
        (json!({"ship": {"id": "7", "by": {"rail": {"line": "10.0.0.1", "rate": rate}}}}), true),
        (json!({"rate": rate}), false),
        (json!({"series": {"id": "7", "steps": [], "rate": rate}}), false),
        (json!({"tender": {"id": "7", "rate": rate, "bank": "acme"}}), false),
        (json!({"input": json!({"bid": {"id": "7", "rate": rate}}).to_string()}), false),
    ] {
        assert_eq!(
            sent(&declaration, Input::Call, &call.to_string()).contains(&MARKER.to_string()),
            is_sent,
            "{call}"
        );
    }
}

#[test]
fn samples_that_disagree_on_a_field_do_not_account_for_a_plain_value_there() {
    let samples = [r#"{"rate":{"prefix":"","by":"","about":"","sealed":""}}"#, r#"{"rate":1}"#]
        .map(str::to_owned);
    let declaration = Declaration::of_samples(&samples, &[]);
    let inspection = Inspection::of(&declaration, Input::Call, r#"{"rate":150}"#);
    assert!(inspection.is_clear() && inspection.has_unknown);
}

#[test]
fn plain_text_in_an_envelope_is_exposed_wherever_that_lies() {
    let declaration = Declaration::of(&Forms::of::<Auction>());
    let envelope =
        |sealed: &str| json!({"prefix": "acme/", "by": "acme", "about": "7", "sealed": sealed});
    for sealed in ["3.9 percent".to_owned(), "39".to_owned(), "0".repeat(144) + " percent"] {
        for call in [json!({"reveal": envelope(&sealed)}), json!({"later": [envelope(&sealed)]})] {
            assert_eq!(
                Inspection::of(&declaration, Input::Call, &call.to_string()).exposed.len(),
                1,
                "{call}"
            );
        }
    }
    let deep = "[".repeat(100_000) + &"]".repeat(100_000);
    assert!(
        Inspection::of(&declaration, Input::Call, &format!(r#"{{"accept":{deep}}}"#)).has_unknown
    );
}

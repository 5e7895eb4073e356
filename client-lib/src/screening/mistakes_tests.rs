//! Makes one ordinary mistake in a call with a secret, and sees whether the secret would leave the client.

use conclave_application::{Application, Caller, Envelope, Forms, Input, Opening, Refused, State};
use conclave_config::home::samples_file::SamplesFile;
use conclave_crypto::Digest;
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

use super::declaration::Declaration;
use super::inspection::Inspection;
use super::sample_memory::Samples;
use super::splicing::splice;
use super::trial::{self, Parser, TrialFault};
use super::wrap::fields_named;
use crate::error::ClientError;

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
    Open { id: String, opening: Opening },
    Annotate { id: String, data: Value, more: BTreeMap<String, Value> },
    Amend(Amendment),
    Close,
}

/// Rust cannot make its samples.
#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Amendment {
    Raise { id: String, step: Envelope },
    Lower { id: String, step: u64 },
    Extend { id: String, until: Date, reason: Option<Value> },
}

#[derive(Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Date(String);

impl TryFrom<String> for Date {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let parts = Vec::from_iter(text.split('-').map_while(|it| it.parse::<u16>().ok()));
        if matches!(parts[..], [1000..=9999, 1..=12, 1..=31]) {
            Ok(Self(text))
        } else {
            Err("not a date")
        }
    }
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
    const SAMPLES: &[&str] = &[
        r#"{"amend":{"type":"raise","id":"text","step":$envelope}}"#,
        r#"{"amend":{"type":"lower","id":"text","step":1}}"#,
    ];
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
    /// A further field has the secret, too.
    Added,
    /// The secret stands in place of a whole part of the call.
    Bare,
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
        (json!({"amend": {"type": "raise", "id": "7", "step": MARKER}}), "step"),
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

/// The text of a call with this mistake.
fn spoiled(mut call: Value, mistake: Mistake, random: &mut StdRng) -> String {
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
        Mistake::Added => {
            _ = fields.insert(
                "fee".into(),
                if random.random() { MARKER.into() } else { MARKER.to_string().into() },
            )
        }
        Mistake::Bare => {
            *call.pointer_mut(object).unwrap() =
                if random.random() { MARKER.into() } else { MARKER.to_string().into() }
        }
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
            return text;
        }
    }
    call.to_string().replace("-again", "")
}

/// The auction's parser, which keeps all that it is shown.
struct Replicas {
    input: Input,
    seen: Mutex<Vec<String>>,
}

impl Parser for Replicas {
    fn objection(&self, json: String) -> impl Future<Output = Result<Option<String>, ClientError>> {
        let error = if self.input == Input::Call {
            serde_json::from_str::<Call>(&json).err()
        } else {
            serde_json::from_str::<String>(&json).err()
        };
        self.seen.lock().push(json);
        std::future::ready(Ok(error.map(|it| it.to_string())))
    }
}

fn samples() -> Samples {
    let (Forms { calls, queries, .. }, shapes, names) =
        (Forms::of::<Auction>(), BTreeSet::new(), BTreeSet::new());
    Samples::new(SamplesFile {
        cluster: Digest::ZERO,
        version: 1,
        digest: None,
        calls,
        queries,
        shapes,
        names,
    })
}

/// Screens an input as a client does. Returns the copies that the replicas see, and why the input itself is withheld.
fn screen(samples: &mut Samples, input: Input, json: &str) -> (Vec<String>, Option<TrialFault>) {
    if samples.cover(input, json) {
        return (Vec::new(), None);
    }
    let inspection = Inspection::of(&samples.declaration, input, json);
    if !inspection.exposed.is_empty() || !inspection.is_json() {
        return (Vec::new(), Some(TrialFault::Untried));
    }
    let replicas = Replicas { input, seen: Mutex::default() };
    let tried = trial::run(samples, (input, json), &replicas).now_or_never().unwrap().unwrap();
    let fault = tried.map(|passed| *samples = Samples::new(samples.file_with(passed))).err();
    (replicas.seen.into_inner(), fault)
}

/// Whether the application reads the marker of this input as the value of a public field.
fn is_public(input: Input, json: &str) -> bool {
    let read = serde_json::from_str::<Call>(json).map(|it| json!(it).to_string());
    input == Input::Query && serde_json::from_str::<String>(json).is_ok()
        || read.is_ok_and(|it| {
            it.matches(&MARKER.to_string()).count() == json.matches(&MARKER.to_string()).count()
        })
}

#[test]
fn no_mistake_lets_a_secret_leave_the_client_except_in_a_public_field() {
    use Mistake::{
        Added, Bare, BrokenJson, ByPosition, EncodedTwice, InAList, Misplaced, OtherName, Repeated,
        SentAsQuery, Typo,
    };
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
        Added,
        Bare,
    ];
    // One client makes all calls, so that a shape which it has learned could let a later mistake through.
    let (mut samples, calls, marker) = (samples(), calls(), MARKER.to_string());
    for call in valid_calls() {
        assert_eq!(screen(&mut samples, Input::Call, &call).1, None, "{call}");
    }
    for seed in 0..SEEDS {
        let random = &mut StdRng::seed_from_u64(seed);
        let ((call, wrap), mistake) =
            (calls.choose(random).unwrap(), *mistakes.choose(random).unwrap());
        let text = spoiled(call.clone(), mistake, random);
        let Some(text) = (if random.random() { wrapped(&text, wrap) } else { Some(text) }) else {
            continue;
        };
        let input = if mistake == SentAsQuery { Input::Query } else { Input::Call };
        let (copies, fault) = screen(&mut samples, input, &text);
        assert!(copies.iter().all(|it| !it.contains(&marker)), "{mistake:?}: {copies:?}");
        assert!(fault.is_some() || is_public(input, &text), "{mistake:?} is sent: {text}");
    }
}

/// Calls that have no plain secret, and most of which no sample covers.
fn valid_calls() -> Vec<String> {
    let rate = json!([MARKER, {"amount": 5, "currency": "EUR"}]);
    let public = [
        json!({"ask": {"id": "7", "rate": 1}}),
        json!({"accept": ["{\"rate\":1}"]}),
        json!({"accept": []}),
        json!({"ship": {"id": "7", "by": {"rail": {"line": "10.0.0.1", "rate": null}}}}),
        json!({"ship": {"id": "7", "by": {"rail": {"line": "192.168.0.1", "rate": rate}}}}),
        json!({"ship": {"id": "7", "by": "collected"}}),
        json!({"tip": {"id": "7", "tip": null}}),
        json!({"gift": {"to": "acme"}}),
        json!({"bid": ["7", ["acme/", "acme", "7", "0".repeat(144)], null]}),
        json!({"open": {"id": "7", "opening": Envelope::for_test("acme", "7", &1).1}}),
        json!({"annotate": {"id": "7", "data": {"a": [{"b": -1.5}]}, "more": {"c": {"d": true}, "e": 1}}}),
        json!({"amend": {"type": "lower", "id": "7", "step": 3}}),
        json!({"amend": {"type": "extend", "id": "7", "until": "2027-01-31", "reason": {"why": "snow"}}}),
        json!("close"),
    ];
    let with_envelopes =
        calls().into_iter().map(|(call, name)| wrapped(&call.to_string(), name).unwrap());
    public.iter().map(Value::to_string).chain(with_envelopes).collect()
}

#[test]
fn a_valid_call_is_sent_and_its_shape_needs_no_second_question() {
    for call in valid_calls() {
        assert!(serde_json::from_str::<Call>(&call).is_ok(), "{call}");
        let samples = &mut samples();
        assert_eq!(screen(samples, Input::Call, &call).1, None, "{call}");
        assert!(
            samples
                .cover(Input::Call, &call.replace("\"7\"", "\"8\"").replace("globex", "initech")),
            "{call}"
        );
    }
}

#[test]
fn the_samples_cover_a_call_with_all_fields_and_lists_of_any_length() {
    let lots = json!({"lots": vec![json!({"reserve": 1, "number": 7}); 5_000]});
    let bid = json!({"bid": {"note": "soon", "id": "7", "rate": 1}});
    for (call, name) in [(lots, "reserve"), (bid, "rate")] {
        assert!(samples().cover(Input::Call, &wrapped(&call.to_string(), name).unwrap()));
    }
}

#[test]
fn an_input_is_withheld_for_the_field_that_the_parser_refuses_or_ignores() {
    let extend = |more: &str| {
        format!(r#"{{"amend":{{"type":"extend","id":"7","until":"2027-01-31",{more}}}}}"#)
    };
    for (call, expected) in [
        (json!({"open": {"id": "7", "opening": MARKER}}).to_string(), "expected struct Opening"),
        (json!({"ship": {"id": "7", "by": "colected"}}).to_string(), "unknown variant"),
        (
            json!({"amend": {"type": "raise", "id": "7", "step": MARKER}}).to_string(),
            "expected struct Envelope",
        ),
        (json!({"gift": {"to": "acme", "amuont": MARKER}}).to_string(), "Ignored(\"gift.amuont\")"),
        (extend(r#""step":918273645"#), "Ignored(\"amend.step\")"),
    ] {
        let fault = format!("{:?}", screen(&mut samples(), Input::Call, &call).1);
        assert!(fault.contains(expected), "{call}: {fault}");
    }
}

#[test]
fn nothing_passes_a_parser_that_cannot_be_run() {
    struct Silent;
    impl Parser for Silent {
        fn objection(
            &self,
            _: String,
        ) -> impl Future<Output = Result<Option<String>, ClientError>> {
            std::future::ready(Ok(None))
        }
    }
    let samples = samples();
    let tried =
        trial::run(&samples, (Input::Call, r#"{"offer":{"net":1}}"#), &Silent).now_or_never();
    assert_eq!(tried.unwrap().unwrap().err(), Some(TrialFault::Untried));
}

#[test]
fn an_upgrade_changes_a_field_only_if_both_versions_have_it_or_it_was_secret() {
    let of = |sample: &str| {
        let sample = sample.replace('@', r#"{"prefix":"","by":"","about":"","sealed":""}"#);
        Declaration::of_samples(&[sample], &[])
    };
    let now = of(r#"{"rate":1,"lots":[{"reserve":1}],"fee":@,"tip":@,"bid":@}"#);
    let next = of(r#"{"rate":@,"lots":[{"reserve":@}],"fee":1,"new":@,"bid":@}"#);
    assert_eq!(Vec::from_iter(now.made_secret_by(&next)), ["lots.*.reserve", "rate"]);
    assert_eq!(Vec::from_iter(now.dropped_by(&next)), ["fee", "tip"]);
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
        !Inspection::of(&declaration, Input::Call, &format!(r#"{{"accept":{deep}}}"#)).is_json()
    );
}

//! Which inputs a client lets pass, and which samples it trusts for that.

use conclave_application::Input;
use conclave_config::home::samples_file::SamplesFile;
use conclave_crypto::{Digest, digest};
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use serde_json::json;

use crate::error::ClientError;
use crate::screening::trial::Parser;
use crate::screening::{Demand, InputPolicy, Samples, Wrap, check_unopened};

/// Replicas that accept everything, and keep what they are shown.
#[derive(Default)]
struct Curious(Mutex<Vec<String>>);

impl Parser for Curious {
    fn objection(&self, json: String) -> impl Future<Output = Result<Option<String>, ClientError>> {
        self.0.lock().push(json);
        std::future::ready(Ok(None))
    }
}

fn bid(sealed: &str) -> String {
    let rate = json!({"prefix": "deals/", "by": "acme", "about": "7", "sealed": sealed});
    json!({"bid": {"id": "7", "rate": rate}}).to_string()
}

fn wrapped_bid() -> String {
    bid(&"ab".repeat(100))
}

/// The samples of version 2 of an application with this call.
fn samples(call: &str) -> Samples {
    let (queries, shapes, names) = Default::default();
    let (cluster, digest, calls) = (Digest::ZERO, Some(Digest::ZERO), vec![call.to_owned()]);
    Samples::new(SamplesFile { cluster, version: 2, digest, calls, queries, shapes, names })
}

/// Why this call of an application with a secret rate is withheld, and what the replicas have seen of it.
fn withheld(json: &str) -> (String, Vec<String>) {
    let (samples, policy, parser) =
        (samples(&wrapped_bid()), InputPolicy::default(), Curious::default());
    assert!(!samples.let_pass(Input::Call, json, false));
    let tried = policy.try_input(&samples, (Input::Call, json), &parser).now_or_never();
    (tried.unwrap().unwrap().unwrap_err(), parser.0.into_inner())
}

#[test]
fn a_call_with_an_envelope_in_its_secret_field_passes() {
    assert!(samples(&wrapped_bid()).let_pass(Input::Call, &wrapped_bid(), true));
}

#[test]
fn a_plain_secret_is_withheld_before_any_replica_is_asked() {
    for (json, words) in [
        (r#"{"bid":{"id":"7","rate":150}}"#, "bid.rate is secret and has no envelope"),
        (&bid("150"), "bid.rate is secret and holds no real envelope"),
        (r#"{"bid":{"id":"7","rate":150"#, "the input is not JSON"),
    ] {
        let (why, seen) = withheld(json);
        assert!(why.starts_with(words) && seen.is_empty(), "{why} {seen:?}");
    }
}

#[test]
fn replicas_that_accept_everything_neither_see_a_mistyped_secret_nor_get_it_sent() {
    let (why, seen) = withheld(r#"{"bid":{"id":"7","raet":918273}}"#);
    assert!(why.starts_with("the replicas could not check"), "{why}");
    assert!(!seen.is_empty() && !seen.concat().contains("918273"), "{seen:?}");
}

#[test]
fn only_a_home_with_a_key_screens_inputs_for_an_application_without_secret_fields() {
    let (public, misdirected) = (samples(r#"{"add":1}"#), r#"{"bid":{"rate":150}}"#);
    assert!(public.let_pass(Input::Call, misdirected, false));
    assert!(!public.let_pass(Input::Call, misdirected, true));
    assert!(public.let_pass(Input::Call, r#"{"add":5}"#, true));
    assert!(public.let_pass(Input::Query, misdirected, true));
}

#[test]
fn samples_excuse_a_missing_envelope_only_on_demand_and_if_they_declare_a_secret() {
    let lenient = InputPolicy { demand: Demand::UndeclaredCalls, ..InputPolicy::default() };
    assert!(lenient.trusts(&samples(&wrapped_bid())));
    assert!(!lenient.trusts(&samples(r#"{"add":1}"#)));
    assert!(!InputPolicy::default().trusts(&samples(&wrapped_bid())));
}

#[test]
fn samples_are_read_again_after_an_upgrade_or_a_restore_but_not_for_a_lagging_replica() {
    let known = samples(&wrapped_bid());
    assert!(known.are_current(2, None, false) && known.are_current(2, Some(Digest::ZERO), false));
    assert!(!known.are_current(3, None, true));
    assert!(!known.are_current(2, Some(digest("other code", &[])), true));
    assert!(!known.are_current(1, None, false) && known.are_current(1, None, true));
}

#[test]
fn an_input_with_the_plaintext_of_an_envelope_is_withheld() {
    assert!(check_unopened(&wrapped_bid()).is_ok());
    assert!(check_unopened(&wrapped_bid().replace(r#""by""#, r#""$opened":150,"by""#)).is_err());
}

#[test]
fn fields_are_wrapped_under_the_prefix_of_the_first_partner_and_never_for_nobody() {
    let wrap = |readers: &[&str]| Wrap::new(["rate"], "7", readers.iter().copied());
    assert_eq!(wrap(&["acme", "bank", "other"]).prefix("acme").unwrap(), "acme/bank/");
    assert_eq!(wrap(&["bank"]).under("deals/").prefix("acme").unwrap(), "deals/");
    assert!(wrap(&[]).prefix("acme").is_err());
}

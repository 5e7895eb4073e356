//! The mistakes in the execution and deployment of applications.

use super::{FAULTS, Mistake, RunShape, mistake};
use crate::application::{RESULTS, ROWS};
use crate::plan::Switch;

/// Faults, and an application that tries every rule.
pub(super) const PROBED: RunShape =
    RunShape { application: Some("probe"), replicas: Some(4), ..FAULTS };

/// The same application, and nothing fails.
const CALM: &[RunShape] = &[RunShape { calm: true, ..PROBED }];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "application-before-switch",
        "a call gets an application's result before the switch of versions",
        &[RESULTS],
        &[RunShape { changes: Switch::Always, calm: true, ..PROBED }],
    ),
    mistake(
        "transaction-writes-application-rows",
        "a transaction may write under an application's prefix",
        &[ROWS],
        CALM,
    ),
    mistake(
        "refused-call-frees-its-key",
        "a call that the application refuses leaves its idempotency key free",
        &[RESULTS],
        CALM,
    ),
    mistake(
        "idempotency-keys-are-shared",
        "all organizations have the same idempotency keys",
        &[RESULTS],
        CALM,
    ),
    mistake(
        "put-writes-application-rows",
        "a put may write under an application's prefix",
        &[ROWS],
        CALM,
    ),
    mistake(
        "range-delete-spans-application",
        "a delete may begin before an application's prefix and span it",
        &[ROWS],
        CALM,
    ),
    mistake(
        "lease-deletes-application-rows",
        "a lease that ends removes keys that an application has taken over",
        &[ROWS],
        CALM,
    ),
    mistake(
        "application-prefixes-overlap",
        "one application's prefix may lie in another's",
        &[ROWS],
        CALM,
    ),
    mistake(
        "deployment-over-foreign-keys",
        "an application is deployed on keys that nobody has reserved",
        &[RESULTS],
        CALM,
    ),
    mistake(
        "deployment-by-quorum-alone",
        "a deployment does not wait for the voters that it leaves unnamed",
        &["governance"],
        CALM,
    ),
    mistake(
        "refused-call-keeps-writes",
        "a transfer that debits and is then refused leaves the debit",
        &[RESULTS],
        &[RunShape { application: Some("bank"), calm: true, ..PROBED }],
    ),
    mistake("panicked-call-keeps-writes", "the writes before a panic stay", &[RESULTS], CALM),
    mistake(
        "application-range-without-end",
        "an application's range runs on beyond its prefix",
        &[RESULTS],
        CALM,
    ),
    mistake(
        "application-swallows-storage-error",
        "a replica goes on after a failed read that the application ignored",
        &[RESULTS, "agreement"],
        &[PROBED],
    ),
    mistake(
        "organization-fuel-unlimited",
        "an organization may use any amount of fuel",
        &[RESULTS],
        CALM,
    ),
    mistake("call-fuel-unlimited", "a call may use any amount of fuel", &[RESULTS], CALM),
    mistake(
        "result-omits-application-writes",
        "the result of a call does not cover its writes",
        &[RESULTS],
        CALM,
    ),
    mistake(
        "missing-version-refuses-calls",
        "a replica that lacks the version in force refuses its calls and goes on",
        &[RESULTS, "agreement"],
        &[PROBED],
    ),
    mistake(
        "other-build-runs",
        "a replica runs another build than the owners voted on",
        &[RESULTS, "agreement"],
        &[PROBED],
    ),
    mistake(
        "failed-version-returns",
        "a version whose deployment failed returns with another digest",
        &[RESULTS],
        CALM,
    ),
    mistake(
        "suspended-application-runs",
        "a suspended application executes calls",
        &[RESULTS],
        CALM,
    ),
    mistake("reader-calls-application", "a reader may call an application", &[RESULTS], CALM),
];

//! The mistakes in sealed prefixes.

use super::authority::GOVERNANCE;
use super::members::QUIET;
use super::{Mistake, RunShape, Who, mistake};
use crate::check::seals::NAME;
use crate::world::seals::{NOT_MISSED, VOTE_NOT_MISSED};
use conclave_protocol::protocols::EngineKind;

const RULES: &[&str] = &[NAME];
const MISSED: &[&str] = &[NOT_MISSED];

const SEAL: RunShape = RunShape { wish: Some("seal"), ..QUIET };

const CALM: &[RunShape] = &[SEAL];

/// Replicas lag and lose their power, with a liar among them or with Raft.
const DISTURBED: &[RunShape] = &[
    RunShape { calm: false, protocol: EngineKind::Raft, replicas: Some(3), ..SEAL },
    RunShape { calm: false, attack: Who::Random, ..SEAL },
];

/// The same, with an application that the owners upgrade.
const UPGRADING: &[RunShape] = &[
    RunShape { application: Some("probe"), ..DISTURBED[0] },
    RunShape { application: Some("probe"), ..DISTURBED[1] },
];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "seal-announced-before-sync",
        "a replica announces a change of the seals that a power failure can undo",
        MISSED,
        DISTURBED,
    ),
    mistake(
        "seal-change-unannounced",
        "a replica announces the seals only to new connections",
        &["changes take effect"],
        CALM,
    ),
    mistake(
        "seals-of-f-plus-one",
        "a client relies on a list that f+1 replicas announce",
        MISSED,
        DISTURBED,
    ),
    mistake(
        "versions-of-f-plus-one",
        "a client relies on the applications' versions that f+1 replicas announce",
        &[VOTE_NOT_MISSED],
        UPGRADING,
    ),
    mistake(
        "seal-succeeds-before-quorum",
        "a change of the seals succeeds once f+1 replicas announce it",
        MISSED,
        DISTURBED,
    ),
    mistake(
        "plain-without-a-key",
        "a client that lacks the key sends the plain value",
        RULES,
        CALM,
    ),
    mistake(
        "sealed-value-compared",
        "a client has the replicas compare a sealed value",
        RULES,
        CALM,
    ),
    mistake(
        "generation-signature-unchecked",
        "a client takes a generation without checking its signature",
        RULES,
        CALM,
    ),
    mistake(
        "other-signer-trusted",
        "a client follows a generation that another key has signed",
        RULES,
        CALM,
    ),
    mistake(
        "earlier-generation-trusted",
        "a client goes back to an earlier generation",
        RULES,
        CALM,
    ),
    mistake(
        "lost-seal-forgotten",
        "a client writes plain values once the ledger has lost a seal",
        RULES,
        CALM,
    ),
    mistake(
        "recipient-of-a-stranger",
        "any key may sign an organization's recipient",
        GOVERNANCE,
        CALM,
    ),
    mistake(
        "replaced-key-returns",
        "a replaced key may become a recipient again",
        GOVERNANCE,
        CALM,
    ),
    mistake(
        "secret-of-a-denied-attempt",
        "each attempt at a generation has the same secret",
        RULES,
        CALM,
    ),
    mistake("seal-taken-over", "another organization may add a generation", GOVERNANCE, CALM),
    mistake("seals-overlap", "a prefix may be sealed within a sealed one", RULES, CALM),
    mistake("seal-over-plain-keys", "a prefix that has keys may be sealed", RULES, CALM),
    mistake("plain-value-under-seal", "replicas store a plain value under a seal", RULES, CALM),
    mistake("commitment-unchecked", "a reader does not check the commitment", RULES, CALM),
    mistake("disclosure-of-any-branch", "a put that did not run can be disclosed", RULES, CALM),
];

//! The mistakes in versions, governance and changes of members.

use super::{FAULTS, Mistake, RunShape, Who, mistake};
use crate::plan::Switch;
use conclave_protocol::protocols::EngineKind;

/// The members change during faults, and nobody lies.
const FAULTY: RunShape = RunShape { changes: Switch::Always, ..FAULTS };

/// The members of a small cluster change, and nothing fails.
pub(super) const QUIET: RunShape = RunShape { calm: true, replicas: Some(4), ..FAULTY };

const CALM: &[RunShape] = &[QUIET];

const FORGED: &[RunShape] = &[lying("change-forger")];

const fn wanting(wish: &'static str) -> RunShape {
    RunShape { wish: Some(wish), ..QUIET }
}

pub(super) const fn lying(attack: &'static str) -> RunShape {
    RunShape { attack: Who::Named(attack), ..QUIET }
}

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "consent-without-format",
        "a consent leaves a ledger that earlier releases open",
        &["switches need consent"],
        CALM,
    ),
    mistake(
        "consent-keeps-format-3",
        "a consent to version 3 leaves a ledger that releases without that version open",
        &["switches need consent"],
        CALM,
    ),
    mistake(
        "consents-outlast-their-voters",
        "a replica keeps the consent of a key that votes no more",
        &["changes take effect"],
        &[wanting("rotate")],
    ),
    mistake(
        "consent-of-another-epoch-charged",
        "a peer is charged for relaying the consents of another epoch's voters",
        &["fair charges"],
        &[wanting("rotate"), FAULTY],
    ),
    mistake(
        "switch-without-consents",
        "a switch takes effect with any consents",
        &["earlier releases can follow", "switches need consent"],
        FORGED,
    ),
    mistake(
        "switch-prepared-unchecked",
        "backups vote for a switch without checking its consents",
        &["earlier releases can follow"],
        FORGED,
    ),
    mistake(
        "encoding-above-version-prepared",
        "backups vote for a change of members before the switch",
        &["earlier releases can follow"],
        FORGED,
    ),
    mistake(
        "switch-voted-without-consent",
        "a replica votes for a switch without its operator's consent",
        &["earlier releases can follow"],
        CALM,
    ),
    mistake(
        "switch-journaled-without-consent",
        "a replica enters the next version without its operator's consent",
        &["earlier releases can follow", "switches need consent"],
        &[QUIET, FAULTY],
    ),
    mistake(
        "switch-has-no-timer",
        "a primary may ignore a complete set of consents",
        &["changes take effect"],
        &[lying("change-ignorer")],
    ),
    mistake(
        "pending-change-has-no-timer",
        "a primary may ignore a pending change",
        &["changes take effect"],
        &[lying("change-ignorer")],
    ),
    mistake(
        "consents-of-others-not-relayed",
        "a replica relays only its own consent",
        &["a healthy cluster keeps its primary"],
        &[lying("consent-splitter")],
    ),
    mistake(
        "ambiguous-revision-reported",
        "a read reports the revision of a block that writes its key again",
        &["no lost update"],
        &[wanting("clients")],
    ),
    mistake(
        "former-owners-vote",
        "the votes of former owners count",
        &["governance"],
        &[wanting("new-owner")],
    ),
    mistake(
        "owner-notice-at-once",
        "a replica's key alone changes its owner",
        &["governance"],
        &[wanting("new-owner")],
    ),
    mistake(
        "removal-below-minimum",
        "a removal may leave fewer than four voters",
        &["changes take effect", "governance", "liveness"],
        &[wanting("remove")],
    ),
    mistake(
        "rotations-unlimited",
        "a replica gets any number of keys a day",
        &["governance"],
        &[wanting("two-rotations")],
    ),
    mistake(
        "admin-reaches-beyond-its-prefix",
        "an admin adds a writer outside its own prefix",
        &["governance"],
        &[wanting("clients")],
    ),
    mistake(
        "former-name-returns",
        "the name of a removed organization is given again",
        &["governance"],
        &[wanting("clients")],
    ),
    mistake(
        "former-replica-returns",
        "the id or the key of a removed replica is admitted again",
        &["governance"],
        &[wanting("return")],
    ),
    mistake(
        "revoked-client-forgets-its-sessions",
        "a client that is added again counts its sessions from the start",
        &["exactly once"],
        &[wanting("clients")],
    ),
    mistake(
        "heirs-share-a-salt",
        "processes that inherit one session number their requests alike",
        &["homes can be copied"],
        CALM,
    ),
    mistake(
        "heir-waits-for-an-ended-epoch",
        "a process that inherits a session waits for ever for replies that it can accept",
        &["liveness"],
        &[RunShape { protocol: EngineKind::Raft, replicas: Some(3), ..QUIET }],
    ),
    mistake(
        "heir-raises-the-fence",
        "a salted request makes its session forget earlier ones",
        &["homes can be copied"],
        CALM,
    ),
    mistake(
        "join-signature-unchecked",
        "a key enters without its own signature",
        &["governance"],
        &[wanting("altered-join")],
    ),
    mistake(
        "owner-join-for-any-use",
        "a key that signed only as an owner becomes a client",
        &["governance"],
        &[wanting("veto")],
    ),
    mistake(
        "proposed-key-registered",
        "a key in an open proposal becomes a client",
        &["governance"],
        &[wanting("veto")],
    ),
    mistake(
        "concentration-unsaid",
        "an organization gets more than f voters, and no proposal says so",
        &["governance"],
        &[wanting("concentration")],
    ),
    mistake(
        "timeout-falls-freely",
        "a proposal lowers a timeout to any value",
        &["governance"],
        &[wanting("short-timeout")],
    ),
    mistake(
        "promoted-before-ready",
        "a learner gets its vote without being ready",
        &["governance"],
        &[wanting("add")],
    ),
    mistake(
        "majorities-swap-in-one-step",
        "with Raft, one change adds a voter and removes another",
        &["governance", "changes take effect"],
        &[RunShape { protocol: EngineKind::Raft, ..wanting("replace") }],
    ),
    mistake(
        "limits-bind-governance",
        "the limits of size apply to proposals",
        &["changes take effect"],
        &[wanting("small-requests")],
    ),
    mistake(
        "limits-bind-changes",
        "the limit of a batch applies to a change",
        &[
            "changes take effect",
            "a healthy cluster keeps its primary",
            "liveness",
            "writes pause briefly",
        ],
        &[wanting("small-requests")],
    ),
    mistake(
        "limits-of-genesis-kept",
        "an engine keeps the limits of the genesis",
        &[
            "changes take effect",
            "a healthy cluster keeps its primary",
            "liveness",
            "writes pause briefly",
        ],
        &[wanting("limit")],
    ),
    mistake(
        "oversized-requests-wait",
        "requests above a lowered limit stay in the queue",
        &[
            "changes take effect",
            "a healthy cluster keeps its primary",
            "liveness",
            "writes pause briefly",
        ],
        &[wanting("small-requests")],
    ),
    mistake(
        "revoked-requests-wait",
        "requests of a revoked key stay in the queue",
        &["a healthy cluster keeps its primary"],
        &[wanting("clients")],
    ),
    mistake(
        "notice-only-to-the-primary",
        "only the primary hears that a learner is ready",
        &["changes take effect"],
        &[RunShape { wish: Some("add"), ..lying("notice-censor") }],
    ),
    mistake(
        "forward-refused-whole",
        "one unknown key makes a replica refuse a whole FORWARD",
        &["forwarded requests arrive"],
        &[
            RunShape { calm: false, ..wanting("add") },
            RunShape { calm: false, ..wanting("clients") },
        ],
    ),
    mistake(
        "learner-ready-far-behind",
        "a learner is ready wherever it stands",
        &["learners and leavers wait for a quorum"],
        &[wanting("add")],
    ),
    mistake(
        "learner-ready-without-journal",
        "a learner is ready although it has lost its journal",
        &["learners and leavers wait for a quorum"],
        &[RunShape { calm: false, ..wanting("observer") }],
    ),
    mistake(
        "leaver-exits-at-once",
        "a removed replica goes before the next voters have entered their epoch",
        &["learners and leavers wait for a quorum"],
        &[RunShape { calm: false, ..wanting("replace") }],
    ),
    mistake(
        "rotated-key-signs-on",
        "a replica signs with a key that was replaced",
        &["one signature for one slot"],
        &[wanting("rotate")],
    ),
    mistake(
        "suspects-of-learners-counted",
        "the SUSPECTs of replicas without a vote count",
        &["a healthy cluster keeps its primary", "leaving a view takes a quorum"],
        &[RunShape { wish: Some("two-observers"), ..lying("outsider") }],
    ),
    mistake(
        "epoch-end-only-from-voters",
        "a replica takes the end of an epoch only from voters that it knows",
        &["changes take effect", "catching up"],
        CALM,
    ),
    mistake(
        "late-entrant-not-helped",
        "a replica that enters an epoch late is not sent what it has refused",
        &["a healthy cluster keeps its primary", "writes pause briefly"],
        CALM,
    ),
    mistake(
        "state-before-its-epochs",
        "a state is fetched before the ends of the epochs below it",
        &["catching up"],
        &[RunShape { protocol: EngineKind::Raft, ..FAULTY }],
    ),
    mistake(
        "client-ignores-announcements",
        "a client learns of new voters only from replies",
        &["clients follow changes", "writes pause briefly"],
        CALM,
    ),
    mistake(
        "client-accepts-ended-epoch",
        "a client believes the members of an epoch that it knows to have ended",
        &["former members have no say"],
        CALM,
    ),
    mistake(
        "receipt-skips-pinned-changes",
        "a receipt above a pin may leave out the pin's changes of members",
        &["receipts"],
        CALM,
    ),
];

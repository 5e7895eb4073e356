//! The mistakes that need an unusual sender, form or time, which drawn requests have.

use super::authority::GOVERNANCE;
use super::{Mistake, RunShape, SEED, mistake};
use crate::check::{registry, store};

pub(super) const DRAWN: &[RunShape] = &[RunShape { requests: true, ..SEED }];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "second-branch-unchecked",
        "a transaction may write any key if its compares fail",
        &[store::RESULTS],
        DRAWN,
    ),
    mistake(
        "admin-of-any-organization",
        "an admin manages the clients of other organizations",
        GOVERNANCE,
        DRAWN,
    ),
    mistake(
        "any-key-on-a-lease",
        "a key outside the granter's prefix is attached to a lease",
        &[store::RESULTS],
        DRAWN,
    ),
    mistake(
        "added-clients-revoked-unchecked",
        "anybody revokes the clients that an owner has added",
        GOVERNANCE,
        DRAWN,
    ),
    mistake(
        "limit-not-stored",
        "a limited client may call every application after a restart",
        &[registry::NAME],
        DRAWN,
    ),
    mistake("anybody-rehearses", "any key rehearses a deployment", GOVERNANCE, DRAWN),
    mistake(
        "proposals-never-expire",
        "a proposal can pass after more than a week",
        GOVERNANCE,
        DRAWN,
    ),
];

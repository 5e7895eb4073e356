//! The mistakes that only slow links and large values show.

use super::{FAULTS, HASTY, Mistake, Shape, mistake, with};
use crate::check::copies;
use crate::client::wiretap::FEW_RESENDS;
use crate::plan::slow_links::SlowLinks;
use crate::world::slow_links::LIARS_RAISE_NOTHING;

const STUCK: &[&str] = &["liveness", "catching up", copies::NAME];

/// The links are slow, and nothing else is wrong.
const SLOW: &[Shape] = &[Shape { slow_links: SlowLinks::Always, calm: true, ..FAULTS }];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "timeout-never-learned",
        "timeouts stop growing at eight times their base",
        STUCK,
        SLOW,
    ),
    mistake(
        "one-leader-raises-timeout",
        "the learned timeout doubles whenever a leader fails",
        &[LIARS_RAISE_NOTHING],
        &[Shape { calm: true, ..with("dripper") }],
    ),
    mistake(
        "quick-decision-lowers-timeout",
        "a small request that is decided quickly resets the learned timeout",
        STUCK,
        SLOW,
    ),
    mistake(
        "crashed-leader-gets-learned-timeout",
        "a leader without a connection is waited for as long as a slow one",
        &["liveness"],
        SLOW,
    ),
    mistake(
        "copy-follows-original",
        "a batch or request is sent again while it is still in flight",
        &[copies::NAME],
        SLOW,
    ),
    mistake(
        "large-request-never-forwarded",
        "no leader is reminded of a large request that only backups have",
        STUCK,
        SLOW,
    ),
    mistake(
        "large-batches-pile-up",
        "a leader proposes a large request while its last attempt is still on the links",
        STUCK,
        SLOW,
    ),
    mistake(
        "large-requests-always-first",
        "small requests share the fate of a large one that does not fit the timeout yet",
        STUCK,
        SLOW,
    ),
    mistake(
        "abandoned-requests-stay",
        "the requests of a closed connection are ordered all the same",
        STUCK,
        SLOW,
    ),
    mistake("oldest-request-dropped", "x", STUCK, HASTY),
    mistake(
        "window-admits-everything",
        "a client sends each request at once, however little the link carries",
        STUCK,
        SLOW,
    ),
    mistake(
        "every-request-is-resent",
        "a client that hears nothing repeats all its requests",
        &[FEW_RESENDS],
        &[Shape { slow_links: SlowLinks::Always, ..FAULTS }],
    ),
];

//! The mistakes that only slow links and large values show.

use super::{FAULTS, Mistake, RunShape, mistake, with};
use crate::check::copies;
use crate::check::goals::FEW_TRANSFERS;
use crate::client::wiretap::FEW_RESENDS;
use crate::plan::{Length, Switch};
use crate::world::slow_links::{LIARS_RAISE_NOTHING, OVERLOAD_LEAVES};
use conclave_protocol::protocols::EngineKind;

/// The links are slow, and nothing else is wrong.
const SLOW: &[RunShape] = &[PBFT, RunShape { protocol: EngineKind::Tendermint, ..PBFT }];
const PBFT: RunShape = RunShape { slow_links: Switch::Always, calm: true, ..FAULTS };

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "timeout-never-learned",
        "the timeout never doubles",
        &["liveness"],
        &[RunShape { hasty: true, ..FAULTS }],
    ),
    mistake(
        "any-change-excuses-its-primary",
        "the timeout never doubles while a change is pending, so slow disks stop the cluster",
        &["liveness", "changes take effect"],
        &[RunShape {
            hasty: true,
            changes: Switch::Always,
            length: Length::Short,
            replicas: Some(7),
            ..FAULTS
        }],
    ),
    mistake(
        "one-leader-raises-timeout",
        "the learned timeout doubles whenever a leader fails",
        &[LIARS_RAISE_NOTHING],
        &[RunShape { calm: true, ..with("dripper") }],
    ),
    mistake(
        "refused-rejoin-raises-timeout",
        "a primary whose Rejoin the backups refuse counts as too slow",
        &[LIARS_RAISE_NOTHING],
        &[RunShape { calm: true, replicas: Some(7), ..with("split-rejoiner") }],
    ),
    mistake(
        "crashed-leader-gets-learned-timeout",
        "a leader without a connection is waited for as long as a slow one",
        &[FEW_TRANSFERS],
        SLOW,
    ),
    mistake(
        "copy-follows-original",
        "a batch or request is sent again while it is still in flight",
        &[copies::NAME],
        SLOW,
    ),
    mistake(
        "abandoned-requests-stay",
        "the requests of a closed connection are ordered all the same",
        &[OVERLOAD_LEAVES],
        SLOW,
    ),
    mistake(
        "window-admits-everything",
        "a client sends each request at once, however little the link carries",
        &[OVERLOAD_LEAVES],
        SLOW,
    ),
    mistake(
        "every-request-is-resent",
        "a client that hears nothing repeats all its requests",
        &[FEW_RESENDS],
        &[RunShape { slow_links: Switch::Always, ..FAULTS }],
    ),
];

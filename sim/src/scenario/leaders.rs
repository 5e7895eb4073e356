//! Measures how long Raft and its relatives have no leader, in the situations in which their leader changes differ.
//!
//! Each situation is a script, played with many seeds. Its pause lasts from its text until a new leader has executed its log.

use super::raft::{ask, crash, cut, part};
use super::script::{ClusterView, Step, Then};
use super::{PLAIN, Scenario, TIMEOUT_MS, play_script};
use crate::fault::Fault;
use conclave_protocol::protocols::{EngineKind, Protocol};
use std::fmt::Write as _;

/// The election timeout of a scenario, milliseconds.
const ELECTION_TIMEOUT_MS: u64 = TIMEOUT_MS / 2;

/// A cluster has stalled if it has no leader after so many election timeouts.
const STALLED_TIMEOUTS: u64 = 40;

const REPLICAS: u16 = 5;

const ALGORITHMS: [Protocol; 4] = [Protocol::Raft, Protocol::Paxos, Protocol::Vsr, Protocol::Zab];

const SITUATIONS: [(&str, &[Step]); 6] = [
    (
        "the leader dies",
        &[|scene| led(scene, |leader| Then::Tell("", vec![crash(leader)])), recovers],
    ),
    (
        "the next in line dies with it",
        &[
            |scene| led(scene, |leader| Then::Tell("", vec![crash(leader), crash(next(leader))])),
            recovers,
        ],
    ),
    (
        "links return when all have timed out, with a round trip of 0.3 T",
        &[
            |scene| led(scene, |leader| Then::Do([cut_all(None), vec![crash(leader)]].concat())),
            |scene| after(scene, || Then::Tell("", [vec![Fault::Mend], slow_all()].concat())),
            recovers,
        ],
    ),
    (
        "the next in line is behind, and times out first",
        &[
            |scene| led(scene, |leader| falls_behind(next(leader))),
            |scene| after_lag(scene, |leader| vec![Fault::Mend, crash(leader)]),
            recovers,
        ],
    ),
    (
        "the replica with the highest id keeps only one link",
        &[|scene| led(scene, |leader| Then::Tell("", one_link(leader))), recovers],
    ),
    (
        "only the second in line reaches a majority, and it is behind",
        &[
            |scene| led(scene, |leader| falls_behind(next(next(leader)))),
            |scene| {
                after_lag(scene, |leader| {
                    [vec![Fault::Mend, crash(leader)], cut_all(Some(next(next(leader))))].concat()
                })
            },
            recovers,
        ],
    ),
];

/// Returns a Markdown table with the median and the longest pause of so many seeds, in election timeouts.
///
/// # Panics
/// If a property does not hold in a run.
#[must_use]
pub fn table(seeds: u64) -> String {
    let names = ALGORITHMS.map(Protocol::name).join(" | ");
    let mut table = format!("| median (longest) pause, in T | {names} |\n|---|---|---|---|---|");
    for (situation, steps) in SITUATIONS {
        let cells = ALGORITHMS.map(|algorithm| cell(pauses(algorithm, steps, seeds)));
        let _ = write!(table, "\n| {situation} | {} |", cells.join(" | "));
    }
    table
}

fn pauses(algorithm: Protocol, steps: &'static [Step], seeds: u64) -> Vec<f64> {
    let (protocol, relative) = (EngineKind::Raft, algorithm.relative());
    let scenario = Scenario { protocol, relative, replicas: REPLICAS, steps, ..PLAIN };
    let pause = |seed| {
        let (played, _) = play_script(&scenario, seed);
        assert_eq!(played.violation, None, "{algorithm}, seed {seed}\n{}", played.diagram);
        played.length as f64 / (1000 * ELECTION_TIMEOUT_MS) as f64
    };
    (1..=seeds).map(pause).collect()
}

fn cell(mut pauses: Vec<f64>) -> String {
    pauses.sort_by(f64::total_cmp);
    let shown = |pause: f64| {
        if pause < STALLED_TIMEOUTS as f64 { format!("{pause:.1}") } else { "stalls".to_owned() }
    };
    let (median, longest) = (shown(pauses[pauses.len() / 2]), shown(pauses[pauses.len() - 1]));
    if median == "stalls" { median } else { format!("{median} ({longest})") }
}

fn next(id: u16) -> u16 {
    (id + 1) % REPLICAS
}

/// Cuts all links between replicas, but for those of the hub.
fn cut_all(hub: Option<u16>) -> Vec<Fault> {
    let spokes = || (0..REPLICAS).filter(move |id| Some(*id) != hub).map(usize::from);
    spokes().flat_map(|from| spokes().map(move |to| Fault::Cut { from, to })).collect()
}

fn slow_all() -> Vec<Fault> {
    let ids = || 0..usize::from(REPLICAS);
    ids().flat_map(|from| ids().map(move |to| Fault::SlowLink { from, to, by: 10_000 })).collect()
}

/// Waits until all replicas follow one leader, and the client has a session.
fn led(scene: &ClusterView<'_>, then: impl FnOnce(u16) -> Then) -> Then {
    scene.leader().filter(|_| scene.agree(2)).map_or(Then::Wait, |(_, leader)| then(leader))
}

/// Waits until every replica that hears no leader has timed out.
fn after(scene: &ClusterView<'_>, then: impl FnOnce() -> Then) -> Then {
    if scene.waited_ms < 3 * ELECTION_TIMEOUT_MS { Then::Wait } else { then() }
}

fn falls_behind(id: u16) -> Then {
    Then::Do(vec![part(&[id.into()]), ask(3)])
}

/// Lets the leader die, and leaves the last of the others a link to the first one only.
fn one_link(leader: u16) -> Vec<Fault> {
    let others = Vec::from_iter((0..REPLICAS).filter(|id| *id != leader).map(usize::from));
    let (last, middle) = (others[3], &others[1..3]);
    let back = middle.iter().flat_map(|id| cut(*id, &[last]));
    back.chain(cut(last, middle)).chain([crash(leader)]).collect()
}

fn after_lag(scene: &ClusterView<'_>, faults: impl FnOnce(u16) -> Vec<Fault>) -> Then {
    after(scene, || scene.leader().map_or(Then::Wait, |(_, leader)| Then::Tell("", faults(leader))))
}

fn recovers(scene: &ClusterView<'_>) -> Then {
    let has_leader = scene.leader().is_some_and(|(_, id)| scene.executed(id) == scene.last(id));
    if has_leader || scene.waited_ms >= STALLED_TIMEOUTS * ELECTION_TIMEOUT_MS {
        return Then::Tell("", vec![Fault::Mend]);
    }
    Then::Wait
}

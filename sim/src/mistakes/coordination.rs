//! The mistakes in revisions, pages, watches, leases and locks.

use super::{FAULTS, Mistake, RunShape, Who, mistake};
use crate::check::store::{COMPACTED, EVENTS, GOES_ON, LEASES_LAST, PAGES, RESULTS, TOKENS};
use crate::client::witnesses;
use crate::plan::Switch;
use conclave_protocol::protocols::EngineKind;

/// Four replicas whose clients coordinate during faults.
const FAULTY: RunShape = RunShape { coordination: Switch::Always, replicas: Some(4), ..FAULTS };

/// Nobody lies and nothing fails.
const CALM: RunShape = RunShape { calm: true, ..FAULTY };

/// Three replicas of Raft during faults.
const RAFT: RunShape = RunShape { protocol: EngineKind::Raft, replicas: Some(3), ..FAULTY };

/// The same while they prune their blocks, and so lose their changes.
const PRUNING: RunShape = RunShape { pruning: Switch::Always, ..RAFT };

/// The same without faults. It is the cheapest kind of run.
const CALM_RAFT: RunShape = RunShape { calm: true, ..RAFT };

/// A voter is added.
const ADDING: RunShape = RunShape { changes: Switch::Always, wish: Some("add"), ..CALM };

/// One of four replicas plays this attack, and nothing else goes wrong.
const fn liar(attack: &'static str) -> RunShape {
    RunShape { attack: Who::Named(attack), ..CALM }
}

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "transaction-takes-no-revision",
        "a transaction changes keys without a revision and without events",
        &[RESULTS, PAGES, EVENTS],
        &[CALM_RAFT],
    ),
    mistake(
        "repeated-writes-not-merged",
        "a transaction that writes a key twice leaves two changes",
        &[RESULTS, PAGES, EVENTS],
        &[CALM_RAFT],
    ),
    mistake(
        "revisions-start-low",
        "the counter of revisions starts below the heights of existing rows",
        &[RESULTS, PAGES, EVENTS],
        &[RunShape { changes: Switch::Always, ..CALM_RAFT }],
    ),
    mistake(
        "compaction-beyond-prefix",
        "a client with a prefix may compact",
        &[RESULTS],
        &[CALM_RAFT],
    ),
    mistake(
        "range-delete-beyond-prefix",
        "only the first key of a deleted range has to lie within the client's prefix",
        &[RESULTS],
        &[CALM_RAFT],
    ),
    mistake(
        "compacted-revision-dropped",
        "a compaction drops the changes of its own revision",
        &[COMPACTED],
        &[CALM_RAFT],
    ),
    mistake(
        "page-shows-later-changes",
        "a page of a past revision shows the current rows",
        &[PAGES],
        &[CALM_RAFT],
    ),
    mistake(
        "pages-not-compared",
        "a client accepts a page from f+1 replicas whose pages differ",
        &[PAGES],
        &[liar("page-forger")],
    ),
    mistake(
        "barrier-too-low",
        "the barrier covers only f+1 of a quorum's tips",
        &[PAGES],
        &[RunShape { calm: false, ..liar("stale-barrier") }],
    ),
    mistake(
        "barrier-unconfirmed",
        "a barrier counts before f+1 replicas have reached it",
        &[PAGES],
        &[liar("future-barrier")],
    ),
    mistake(
        "tips-ranked-by-height",
        "the barrier takes its revision from the tip whose height it takes",
        &[PAGES],
        &[liar("stale-barrier")],
    ),
    mistake(
        "barrier-of-other-voters",
        "a barrier counts replies from states with other voters than the client knows",
        &[witnesses::NAME],
        &[ADDING],
    ),
    mistake(
        "watch-trusts-one-replica",
        "a client takes a change, or that there is none, from one replica",
        &[EVENTS],
        &[liar("event-forger")],
    ),
    mistake(
        "watch-confirms-a-later-change",
        "a change counts as confirmed although it is not the next one of f+1 replicas",
        &[EVENTS],
        &[liar("event-hider")],
    ),
    mistake(
        "watch-delivers-half-a-revision",
        "a watcher gets the changes of a revision before all are confirmed",
        &[EVENTS],
        &[liar("event-hider")],
    ),
    mistake(
        "watch-joins-a-feed-without-its-range",
        "a new watch shares a feed that does not carry its keys",
        &[EVENTS, GOES_ON],
        &[CALM_RAFT],
    ),
    mistake(
        "progress-ignores-late-watches",
        "a stream reports the progress of its foremost feed",
        &[EVENTS],
        &[CALM_RAFT],
    ),
    mistake(
        "progress-falls-back",
        "a stream reports progress below the progress that it has reported before",
        &[EVENTS],
        &[CALM_RAFT],
    ),
    mistake(
        "progress-before-a-start",
        "a stream reports progress below the start of one of its watches",
        &[EVENTS],
        &[CALM_RAFT],
    ),
    mistake(
        "lost-report-unnoticed",
        "a report counts although it does not begin where the last one ended",
        &[EVENTS],
        &[RAFT],
    ),
    mistake(
        "feed-skips-missing-history",
        "a feed passes over the changes that its replica lacks",
        &[EVENTS, GOES_ON],
        &[PRUNING],
    ),
    mistake(
        "watch-trusts-silence",
        "a client never checks a feed that has stopped moving",
        &[GOES_ON],
        &[RAFT],
    ),
    mistake(
        "watch-waits-for-lost-history",
        "a watch waits for changes that too few correct replicas have",
        &[GOES_ON],
        &[RunShape { pruning: Switch::Always, ..liar("feed-refuser") }],
    ),
    mistake(
        "watch-resumes-at-the-barrier",
        "a compacted watch is told to go on at a revision that the replicas lack too",
        &[COMPACTED],
        &[RunShape { calm: true, ..PRUNING }],
    ),
    mistake(
        "lease-prefix-unchecked",
        "a client may renew or revoke a lease whose keys lie outside its prefix",
        &[RESULTS],
        &[CALM_RAFT],
    ),
    mistake(
        "lease-timer-starts-at-zero",
        "a lease is timed from the start of the replica's clock, and not from its renewal",
        &[LEASES_LAST],
        &[CALM_RAFT],
    ),
    mistake(
        "lease-ends-by-one-vote",
        "the vote of one replica ends a lease",
        &[RESULTS],
        &[liar("lease-thief")],
    ),
    mistake(
        "lease-vote-outlasts-renewal",
        "a vote counts for another renewal than it names",
        &[RESULTS],
        &[liar("lease-thief")],
    ),
    mistake(
        "lease-vote-cast-once",
        "a replica never repeats a vote that was not ordered",
        &[GOES_ON],
        &[liar("lease-keeper")],
    ),
    mistake(
        "lease-votes-outlast-their-voters",
        "votes on a lease still count after the voters have changed",
        &[RESULTS],
        &[RunShape { attack: Who::Named("lease-thief"), ..ADDING }],
    ),
    mistake(
        "lease-votes-overtake-renewals",
        "a replica votes to end leases as soon as a new view begins",
        &[LEASES_LAST],
        &[liar("lease-keeper")],
    ),
    mistake(
        "lease-votes-wait-across-views",
        "a vote that waits for the old primary is ordered by the new one",
        &[LEASES_LAST],
        &[liar("lease-keeper")],
    ),
    mistake(
        "lease-votes-wait-in-every-epoch",
        "a replica holds its votes back in each new epoch, however short the last ones were",
        &[GOES_ON],
        &[liar("serial-rejoiner")],
    ),
    mistake(
        "token-is-a-height",
        "a fencing token is the height of its receipt",
        &[TOKENS],
        &[CALM],
    ),
    mistake(
        "token-of-a-waiter",
        "the receipt of a claim that waits for a lock proves a fencing token",
        &[TOKENS],
        &[CALM],
    ),
    mistake(
        "token-without-creation",
        "whoever repeats a claim's reads or puts its key again can sign its token",
        &[TOKENS],
        &[CALM],
    ),
    mistake(
        "token-signed-by-anybody",
        "a fence does not check who has signed a token file",
        &[TOKENS],
        &[CALM],
    ),
    mistake(
        "token-is-a-bare-receipt",
        "a fence admits a receipt of version 3 without the holder's signature",
        &[TOKENS],
        &[CALM],
    ),
    mistake(
        "claim-without-stamp",
        "the result of a claim in version 3 looks like one from before",
        &[TOKENS],
        &[CALM],
    ),
];

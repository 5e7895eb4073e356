//! Situations that once broke a property, each with its cause and a mark that shows that a run still gets there.
//!
//! A bug that a short search finds again is a planted mistake instead, in `sim/src/mistakes/regressions.rs`.

use conclave_protocol::protocols::{EngineKind, Relative};
use conclave_sim::plan::{Attackers, Length, Options, StoryChoice, Switch, Unequal};
use conclave_sim::run;
use conclave_sim::world::RunOutcome;

/// The seeds that are tried if the stored one misses.
const SEARCHED_MAX: u64 = 2_000;

#[test]
fn the_checks_see_a_block_whose_process_died_before_it_could_report_it() {
    let options = Options {
        protocol: EngineKind::Raft,
        replicas: Some(1),
        pruning: Switch::Always,
        coordination: Switch::Always,
        ..short()
    };
    let outcomes = (0..SEARCHED_MAX)
        .map(|seed| run::seed(seed, &options))
        .inspect(|it| assert_eq!(it.finding(), None));
    let found = outcomes
        .filter(|it| it.marks.contains_key("a start finds a block that no process has reported"));
    assert_eq!(found.take(3).count(), 3);
}

#[test]
fn an_entry_is_in_every_block_that_has_its_root() {
    // Blocks 1 and 2 hold the same two requests, and the splicer moves an entry from one to the other.
    let options = Options { story: StoryChoice::Story("forgets-twice"), ..against("splicer") };
    reaching("an entry is moved to another block with the same root", 3001, &options);
    reaching("a moved entry comes from a certified receipt", 5, &options);
}

#[test]
fn a_stale_read_may_come_from_replicas_whose_state_roots_alone_are_wrong() {
    // In the story of split ledgers, the two wrong replicas execute a block and serve it before the others have it.
    let options = Options { story: StoryChoice::Story("split-ledgers"), ..short() };
    reaching("only replicas with wrong state roots have the block of a stale read", 438, &options);
}

#[test]
fn a_rejoin_that_is_executed_after_its_epoch_has_ended_does_not_count_as_refused() {
    // A replica entered an epoch before it executed the Rejoin that began it, and then ignored that member's next Rejoin.
    let outcome =
        reaching("a Rejoin is delivered after its epoch has ended", 2, &against("void-supplier"));
    assert!(!outcome.marks.contains_key("execution refuses a Rejoin"));
}

#[test]
fn a_primary_is_not_found_slow_for_a_backlog_that_is_long_gone() {
    // Most samples were from the backlog after the faults, and the votes on a lease completed them ten seconds later.
    let options = Options { coordination: Switch::Always, ..short() };
    reaching("a quick batch outweighs the slow samples before it", 496, &options);
}

#[test]
fn a_candidate_with_an_outdated_timeout_does_not_outbid_the_others_for_ever() {
    // It sat out four of its own timeouts of 50 ms, and theirs was 400 ms.
    let options = Options {
        protocol: EngineKind::Raft,
        relative: Some(Relative::Paxos),
        story: StoryChoice::Story("longer-lease"),
        ..short()
    };
    reaching("a candidate sits out a longer timeout than its own", 0, &options);
}

#[test]
fn a_primary_that_proposes_only_refused_changes_does_not_stop_the_request_timers() {
    let options =
        Options { story: StoryChoice::Story("liar-leads"), ..against("change-pipeliner") };
    reaching("the request clock runs while decided batches wait for the ledger", 0, &options);
}

#[test]
fn the_bound_of_liveness_allows_for_a_liars_turn_before_each_batch_in_the_queue() {
    let options =
        Options { protocol: EngineKind::Tendermint, unequal: Some(Unequal::LongQueue), ..short() };
    reaching("only the requests before it excuse a request's wait", 0, &options);
}

/// The first run that reaches this mark. If the given seed no longer does, others are tried. Every property must hold in all.
fn reaching(mark: &str, seed: u64, options: &Options) -> RunOutcome {
    for seed in [seed].into_iter().chain(0..SEARCHED_MAX) {
        let (outcome, command) =
            (run::seed(seed, options), format!("run --seed {seed}{}", options.arguments()));
        assert_eq!(outcome.finding(), None, "{command}");
        if outcome.marks.contains_key(mark) {
            println!("{command}: {mark}");
            return outcome;
        }
    }
    panic!("no seed reaches the mark {mark:?}");
}

/// The options name all features, so that a seed keeps its plan when default hunts get new ones.
fn short() -> Options {
    Options { length: Length::Short, plain: true, ..Options::default() }
}

fn against(attack: &str) -> Options {
    Options { attackers: Attackers::Named(attack.to_owned()), ..short() }
}

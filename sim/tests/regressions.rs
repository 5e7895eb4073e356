//! Seeds that once broke a property, each with its cause.

use conclave_config::Protocol;
use conclave_consensus::agreement::raft::family::Relative;
use conclave_sim::plan::short::Length;
use conclave_sim::plan::{Attackers, Options, StoryChoice, Switch};
use conclave_sim::run;

#[test]
fn the_checks_see_a_block_whose_process_died_before_it_could_report_it() {
    let options = Options {
        protocol: Protocol::Raft,
        replicas: Some(1),
        pruning: Switch::Always,
        coordination: Switch::Always,
        ..short()
    };
    let outcomes =
        (0..300).map(|seed| run::seed(seed, &options)).inspect(|it| assert_eq!(it.violation, None));
    let found = outcomes
        .filter(|it| it.marks.contains_key("a start finds a block that no process has reported"));
    assert_eq!(found.take(3).count(), 3);
}

#[test]
fn an_entry_is_in_every_block_that_has_its_root() {
    // Blocks 1 and 2 hold the same two requests, and the splicer moves an entry from one to the other.
    let options = Options { story: StoryChoice::Story("forgets-twice"), ..against("splicer") };
    assert_eq!(run::seed(4424, &options).violation, None);
}

#[test]
fn a_stale_read_may_come_from_replicas_whose_state_roots_alone_are_wrong() {
    // In the story of split ledgers, the two wrong replicas execute a block and serve it before the others have it.
    let options = Options { story: StoryChoice::Story("split-ledgers"), ..short() };
    for seed in [116_869_262, 131_002_030] {
        assert_eq!(run::seed(seed, &options).violation, None, "seed {seed}");
    }
}

#[test]
fn a_rejoin_that_is_executed_after_its_epoch_has_ended_does_not_count_as_refused() {
    // r1 enters epoch 1 before it executes the Rejoin of r3 that began it, and then ignored the next Rejoin of r3.
    let outcome = run::seed(116_867_117, &against("void-supplier"));
    assert_eq!(outcome.violation, None);
    assert!(!outcome.marks.contains_key("execution refuses a Rejoin"));
}

/// The options name all features, so that a seed keeps its plan when default hunts get new ones.
fn short() -> Options {
    Options { length: Length::Short, plain: true, ..Options::default() }
}

fn against(attack: &str) -> Options {
    Options { attackers: Attackers::Named(attack.to_owned()), ..short() }
}

#[test]
fn a_primary_that_gives_up_its_own_slow_proposal_counts_towards_the_learned_timeout() {
    // Each primary asked for a view change just before the backups' timers expired, so the timeout stayed at 16 s.
    let options = Options { calm: true, slow_links: Switch::Always, ..against("large-forwarder") };
    assert_eq!(run::seed(94, &options).violation, None);
}

#[test]
fn a_primary_is_not_found_slow_for_a_backlog_that_is_long_gone() {
    // Most samples were from the backlog after the faults, and the votes on a lease completed them ten seconds later.
    let options = Options { coordination: Switch::Always, ..short() };
    assert_eq!(run::seed(261, &options).violation, None);
}

#[test]
fn a_proposer_that_a_liar_keeps_a_height_behind_gets_help_within_a_short_timeout() {
    // The timeout is 100 ms, and the proposer's STATUS went out after 250 ms.
    let options = Options { protocol: Protocol::Tendermint, calm: true, ..against("splicer") };
    assert_eq!(run::seed(9_300_696, &options).violation, None);
}

#[test]
fn a_proposer_that_lacks_batches_below_a_checkpoint_learns_in_time_who_has_them() {
    // The others waited for its proposal, and sent no STATUS until their timers expired.
    let options = Options { protocol: Protocol::Tendermint, calm: true, ..against("splicer") };
    assert_eq!(run::seed(71_006_769, &options).violation, None);
}

#[test]
fn a_candidate_with_an_outdated_timeout_does_not_outbid_the_others_for_ever() {
    // It sat out four of its own timeouts of 50 ms, and theirs was 400 ms.
    let options = Options {
        protocol: Protocol::Raft,
        relative: Some(Relative::Paxos),
        story: StoryChoice::Story("longer-lease"),
        ..short()
    };
    assert_eq!(run::seed(72_001_296, &options).violation, None);
}

//! Seeds that once broke a property, each with its cause.

use conclave_config::Protocol;
use conclave_consensus::agreement::raft::family::Relative;
use conclave_sim::plan::coordination::Coordination;
use conclave_sim::plan::members::Changes;
use conclave_sim::plan::short::Length;
use conclave_sim::plan::slow_links::SlowLinks;
use conclave_sim::plan::{Attackers, Options, StoryChoice};
use conclave_sim::run;

#[test]
fn the_checks_see_a_block_whose_process_died_before_it_could_report_it() {
    // The only replica dies right after it has written block 24, and block 39 has a duplicate of that block's request.
    let options = Options {
        protocol: Protocol::Raft,
        changes: Changes::Always,
        coordination: Coordination::Always,
        length: Length::Long,
        ..Options::default()
    };
    assert_eq!(run::seed(194_705_143, &options).violation, None);
}

#[test]
fn an_entry_is_in_every_block_that_has_its_root() {
    // Blocks 1 and 2 hold the same two requests, and the splicer moves an entry from one to the other.
    assert_eq!(run::seed(4424, &as_in_a_hunt()).violation, None);
}

#[test]
fn a_stale_read_may_come_from_replicas_whose_state_roots_alone_are_wrong() {
    // In the story of split ledgers, the two wrong replicas execute a block and serve it before the others have it.
    let options = Options { story: StoryChoice::Story("split-ledgers"), ..as_in_a_hunt() };
    for seed in [116_869_262, 131_002_030] {
        assert_eq!(run::seed(seed, &options).violation, None, "seed {seed}");
    }
}

#[test]
fn a_rejoin_that_is_executed_after_its_epoch_has_ended_does_not_count_as_refused() {
    // r1 enters epoch 1 before it executes the Rejoin of r3 that began it, and then ignored the next Rejoin of r3.
    let outcome = run::seed(116_867_117, &as_in_a_hunt());
    assert_eq!(outcome.violation, None);
    assert!(!outcome.marks.contains_key("execution refuses a Rejoin"));
}

/// The options of `conclave-sim hunt` and `run` without arguments.
fn as_in_a_hunt() -> Options {
    Options { length: Length::Mixed, ..Options::default() }
}

#[test]
fn a_primary_that_gives_up_its_own_slow_proposal_counts_towards_the_learned_timeout() {
    // Each primary asked for a view change just before the backups' timers expired, so the timeout stayed at 16 s.
    let options = Options {
        attackers: Attackers::Named("large-forwarder".to_owned()),
        calm: true,
        slow_links: SlowLinks::Always,
        ..as_in_a_hunt()
    };
    assert_eq!(run::seed(94, &options).violation, None);
}

#[test]
fn a_primary_is_not_found_slow_for_a_backlog_that_is_long_gone() {
    // Most samples were from the backlog after the faults, and the votes on a lease completed them ten seconds later.
    assert_eq!(run::seed(261, &as_in_a_hunt()).violation, None);
}

#[test]
fn a_proposer_that_a_liar_keeps_a_height_behind_gets_help_within_a_short_timeout() {
    // The timeout is 100 ms, and the proposer's STATUS went out after 250 ms.
    let options = Options { protocol: Protocol::Tendermint, ..as_in_a_hunt() };
    assert_eq!(run::seed(9_300_696, &options).violation, None);
}

#[test]
fn a_proposer_that_lacks_batches_below_a_checkpoint_learns_in_time_who_has_them() {
    // The others waited for its proposal, and sent no STATUS until their timers expired.
    let options = Options { protocol: Protocol::Tendermint, ..as_in_a_hunt() };
    assert_eq!(run::seed(71_006_769, &options).violation, None);
}

#[test]
fn a_candidate_with_an_outdated_timeout_does_not_outbid_the_others_for_ever() {
    // It sat out four of its own timeouts of 50 ms, and theirs was 400 ms.
    let options =
        Options { protocol: Protocol::Raft, relative: Some(Relative::Paxos), ..as_in_a_hunt() };
    assert_eq!(run::seed(72_001_296, &options).violation, None);
}

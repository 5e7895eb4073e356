//! Seeds that once broke a property, each with its cause.

use conclave_config::Protocol;
use conclave_sim::plan::Options;
use conclave_sim::plan::coordination::Coordination;
use conclave_sim::plan::members::Changes;
use conclave_sim::plan::short::Length;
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
fn a_stale_read_may_come_from_replicas_whose_state_roots_alone_are_wrong() {
    // In the story of split ledgers, the two wrong replicas execute a block and serve it before the others have it.
    for seed in [116_869_262, 131_002_030] {
        assert_eq!(run::seed(seed, &as_in_a_hunt()).violation, None, "seed {seed}");
    }
}

/// The options of `conclave-sim hunt` and `run` without arguments.
fn as_in_a_hunt() -> Options {
    Options { length: Length::Mixed, ..Options::default() }
}

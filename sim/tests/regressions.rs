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

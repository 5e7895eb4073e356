//! Independent replicas and their clients: against two and three colluders of four, and among at most f liars.

use conclave_protocol::protocols::EngineKind;
use conclave_sim::hunt::{Hunt, Until, hunt};
use conclave_sim::plan::Options;
use conclave_sim::run;

const HALTS: &str = "an independent replica halts at another ledger";
const FETCHES_BLOCKS: &str = "an independent replica fetches blocks in place of a state";

/// Requires of both protocols that no seed breaks a property, and that some seed reaches each mark.
fn holds(options: &Options, seeds: u64, marks: &[&str]) {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    for protocol in [EngineKind::Pbft, EngineKind::Tendermint] {
        let (options, until) = (Options { protocol, ..options.clone() }, Until::Seeds(seeds));
        let found = hunt(&Hunt { from: 0, until, jobs, options, stop_at_first: false }, &|_| ());
        let line = |it: &conclave_sim::hunt::Finding| format!("seed {}: {}", it.seed, it.violation);
        let lines = Vec::from_iter(found.findings.iter().map(line));
        assert!(lines.is_empty(), "{protocol:?}\n{}", lines.join("\n"));
        let missing = found.coverage.missing();
        let missing = Vec::from_iter(missing.iter().filter(|it| marks.contains(&it.name)));
        assert!(missing.is_empty(), "no seed of {protocol:?} reaches {missing:?}");
    }
}

#[test]
fn two_colluders_deceive_neither_an_independent_replica_nor_its_clients() {
    let marks = [HALTS, "the victim of a fork has attested two blocks of one height"];
    holds(&Options { colluders: Some(2), ..Options::default() }, 30, &marks);
}

#[test]
fn three_colluders_deceive_neither_an_independent_replica_nor_its_clients() {
    let marks = [HALTS, FETCHES_BLOCKS, "an independent replica refuses a forged request"];
    holds(&Options { colluders: Some(3), ..Options::default() }, 30, &marks);
}

#[test]
fn among_f_liars_independent_replicas_never_halt_and_catch_up_by_blocks() {
    holds(&Options { independent: true, ..Options::default() }, 60, &[FETCHES_BLOCKS]);
}

#[test]
fn the_trace_of_a_collusion_has_both_branches_and_survives_a_panic() {
    let traced = |mistake| {
        let (reader, writer) = std::io::pipe().unwrap();
        let text = std::thread::spawn(|| std::io::read_to_string(reader).unwrap());
        let options = Options { colluders: Some(2), mistake, ..Options::default() };
        (run::traced(18, &options, Some(Box::new(writer))), text.join().unwrap())
    };
    let (_, text) = traced(None);
    assert!(text.contains(" r3 -> ") && text.contains(" copy: r0 -> "));
    let (outcome, text) = traced(Some("commit-quorum-too-small"));
    let violation = outcome.violation.unwrap();
    assert_eq!((violation.property, violation.at), ("nothing panics", outcome.time));
    assert!(outcome.time > 0 && text.contains(" -> "));
}

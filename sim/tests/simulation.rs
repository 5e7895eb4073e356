//! The simulator's suite: every property over many seeds, a sample of which is run twice.
#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use conclave_config::Protocol;
use conclave_consensus::common::membership::Limits;
use conclave_sim::client::Habit;
use conclave_sim::coverage::Coverage;
use conclave_sim::hunt::{Hunt, Until, hunt};
use conclave_sim::plan::coordination::Coordination;
use conclave_sim::plan::members::Changes;
use conclave_sim::plan::pruning::Pruning;
use conclave_sim::plan::{Attackers, Fault, Options, Plan, StoryChoice, long};
use conclave_sim::{mistakes, run, story};
use std::ops::RangeInclusive;

/// The options of seeds that were recorded before members could change.
fn fixed_members() -> Options {
    Options { changes: Changes::Never, ..Options::default() }
}

/// Seeds of the suite.
const SEEDS: u64 = 2_000;

#[test]
fn every_property_holds_in_every_seed_of_the_suite() {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let options = Options::default();
    let order = Hunt { from: 0, until: Until::Seeds(SEEDS), jobs, options, stop_at_first: false };
    let found = hunt(&order, &|_| ());
    let lines: Vec<String> = found
        .findings
        .iter()
        .map(|it| format!("conclave-sim run --seed {}: {}", it.seed, it.violation))
        .collect();
    assert!(lines.is_empty(), "{}", lines.join("\n"));
    assert_eq!(found.seeds, SEEDS);
    assert!(found.repeated >= SEEDS / 50);
    let missing = found.coverage.required_missing();
    assert!(missing.is_empty(), "no seed reaches {missing:?}");
}

/// Seeds of the suite for Raft.
const RAFT_SEEDS: u64 = 1_000;

#[test]
fn raft_keeps_every_property_in_every_seed_of_its_suite() {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let options = Options { protocol: Protocol::Raft, ..Options::default() };
    let until = Until::Seeds(RAFT_SEEDS);
    let found = hunt(&Hunt { from: 0, until, jobs, options, stop_at_first: false }, &|_| ());
    let lines: Vec<String> = found
        .findings
        .iter()
        .map(|it| format!("conclave-sim run --protocol raft --seed {}: {}", it.seed, it.violation))
        .collect();
    assert!(lines.is_empty(), "{}", lines.join("\n"));
    let missing = found.coverage.missing();
    let missing: Vec<_> = missing.iter().filter(|mark| mark.protocol() == Protocol::Raft).collect();
    assert!(missing.is_empty(), "no seed reaches {missing:?}");
}

/// Seeds of the suite for Tendermint.
const TENDERMINT_SEEDS: u64 = 600;

/// Seeds for each story of Tendermint, without other faults.
const STORY_SEEDS: u64 = 8;

#[test]
fn tendermint_keeps_every_property_in_every_seed_of_its_suite_and_in_its_stories() {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let suite = Options { protocol: Protocol::Tendermint, ..Options::default() };
    let told = story::all().filter(|tale| tale.tell.is_of_tendermint()).map(|tale| {
        let (story, attackers) = (StoryChoice::Story(tale.name), Attackers::None);
        let options =
            Options { story, attackers, calm: true, replicas: Some(4), ..fixed_members() };
        (Options { protocol: suite.protocol, ..options }, STORY_SEEDS)
    });
    let mut coverage = Coverage::default();
    for (options, seeds) in told.chain([(suite.clone(), TENDERMINT_SEEDS)]) {
        let (story, until) = (options.story, Until::Seeds(seeds));
        let found = hunt(&Hunt { from: 0, until, jobs, options, stop_at_first: false }, &|_| ());
        assert!(found.findings.is_empty(), "{story:?}: {:?}", found.findings);
        coverage.add(found.coverage.reached());
    }
    let mut missing = coverage.missing();
    missing.retain(|mark| mark.protocol() == Protocol::Tendermint);
    assert!(missing.is_empty(), "no seed reaches {missing:?}");
}

/// Seeds for each protocol in which all clients coordinate, beside those of the suites in which they do.
const COORDINATING: u64 = 100;

#[test]
fn pages_watches_and_leases_keep_their_properties_with_both_protocols() {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    for (protocol, marks) in [
        (
            Protocol::Pbft,
            &["a watcher gets events", "a liar's feed is found out", "a barrier is ordered"][..],
        ),
        (Protocol::Raft, &["a watcher gets events", "a watch is compacted"]),
    ] {
        let options =
            Options { protocol, coordination: Coordination::Always, ..Options::default() };
        let until = Until::Seeds(COORDINATING);
        let found = hunt(&Hunt { from: 0, until, jobs, options, stop_at_first: false }, &|_| ());
        assert!(found.findings.is_empty(), "{protocol}: {:?}", found.findings);
        for mark in marks.iter().chain(&["a past revision is read", "votes end a lease"]) {
            assert!(
                found.coverage.reached().contains_key(mark),
                "{protocol} never reaches: {mark}"
            );
        }
    }
}

/// Runs long plans without attackers, in clusters of these sizes in turn.
fn recovers_from_long_plans(protocol: Protocol, sizes: RangeInclusive<u16>, seeds: u64) {
    for (seed, n) in (0..seeds).zip(sizes.cycle()) {
        let (replicas, attackers) = (Some(n), Attackers::None);
        let options = Options { protocol, replicas, attackers, ..fixed_members() };
        let outcome = run::planned(long::plan(seed, &options), None, None);
        assert_eq!(outcome.violation, None, "seed {seed}, {n} replicas\n{}", outcome.state);
    }
}

#[test]
fn pbft_recovers_from_long_series_of_faults() {
    recovers_from_long_plans(Protocol::Pbft, 4..=7, 40);
}

#[test]
fn tendermint_recovers_from_long_series_of_faults() {
    recovers_from_long_plans(Protocol::Tendermint, 4..=7, 20);
}

#[test]
fn raft_recovers_from_long_series_of_faults() {
    recovers_from_long_plans(Protocol::Raft, 1..=9, 120);
}

/// Seeds of each hunt for marks that only one attack or story reaches.
const AIMED: u64 = 200;

#[test]
fn a_run_does_not_depend_on_the_runs_that_its_thread_made_before() {
    let story = StoryChoice::Story("forgets-twice");
    let options =
        Options { replicas: Some(4), attackers: Attackers::None, story, ..fixed_members() };
    let find = |keyed| (0..).find(|seed| Plan::new(*seed, &options).keyed == keyed).unwrap();
    let (real, simulated) = (find(false), find(true));
    let after = |earlier: u64| {
        let run = || [earlier, simulated].map(|seed| run::seed(seed, &options).hash)[1];
        std::thread::scope(|scope| scope.spawn(run).join().unwrap())
    };
    assert_eq!(after(real), after(simulated));
}

#[test]
fn aimed_hunts_reach_the_marks_that_few_seeds_reach() {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let lied_to = StoryChoice::Story("claimed-state");
    let forgets = StoryChoice::Story("forgets-twice");
    let named = |attack: &str| Attackers::Named(attack.to_owned());
    let lost = [
        "a peer is blamed for a chunk",
        "no peer serves the target any more",
        "a target that nobody serves is held against who named it",
    ];
    let aims: [(Attackers, Option<u16>, StoryChoice, &[&str]); 5] = [
        (named("transfer-poisoner"), Some(7), lied_to, &lost),
        (
            named("lone-server"),
            Some(7),
            lied_to,
            &["a state that at most f peers serve is given up"],
        ),
        (
            named("new-view-liar"),
            None,
            StoryChoice::Nothing,
            &["O of NEW-VIEW does not follow from V"],
        ),
        (
            named("forged-batch"),
            None,
            StoryChoice::Nothing,
            &["a request that nobody signed proves who proposed it"],
        ),
        (Attackers::None, None, forgets, &["certified state was installed"]),
    ];
    for (attackers, replicas, story, marks) in aims {
        let aim = format!("{attackers:?} with {story:?}");
        let options = Options { replicas, attackers, story, ..fixed_members() };
        let until = Until::Seeds(AIMED);
        let found = hunt(&Hunt { from: 0, until, jobs, options, stop_at_first: false }, &|_| ());
        assert!(found.findings.is_empty(), "{aim}: {:?}", found.findings);
        for mark in marks {
            assert!(found.coverage.reached().contains_key(mark), "{aim} never reaches: {mark}");
        }
    }
}

#[test]
fn halves_whose_ledgers_differ_serve_nobody_until_two_are_rebuilt() {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let (story, attackers) = (StoryChoice::Story("split-ledgers"), Attackers::None);
    let calm = Options { story, attackers, calm: true, replicas: Some(4), ..fixed_members() };
    for protocol in [Protocol::Pbft, Protocol::Tendermint] {
        let (options, until) = (Options { protocol, ..calm.clone() }, Until::Seeds(12));
        let found = hunt(&Hunt { from: 0, until, jobs, options, stop_at_first: false }, &|_| ());
        assert!(found.findings.is_empty(), "{protocol}: {:?}", found.findings);
        assert!(found.coverage.reached().contains_key("a dispute ends"), "{protocol}");
    }
}

/// Seeds at which hunts found a property broken. The same seed leads to other runs when the simulator's clients or
/// faults change, so none of them need meet the same fault again: they are a fixed sample of runs far from those of the
/// suite.
#[test]
fn every_property_holds_in_seeds_at_which_hunts_found_a_violation() {
    for seed in [
        6_443,
        9_051,
        202_241,
        214_674,
        217_912,
        349_117,
        358_881,
        1_008_399,
        1_015_613,
        7_033_343,
        30_022_819,
        40_003_533,
        71_003_498,
        800_001_383,
        900_025_958,
    ] {
        let outcome = run::seed(seed, &fixed_members());
        assert_eq!(outcome.violation, None, "seed {seed}");
    }
    // A client waited for the reply to a call that exceeded a lowered `request_bytes_max`.
    assert_eq!(run::seed(625, &Options::default()).violation, None, "seed 625");
    let four = Options { replicas: Some(4), ..fixed_members() };
    for seed in [
        60_009_736, 61_239_839, 61_371_483, 60_761_237, 62_233_198, 61_561_494, 60_533_503,
        60_560_390, 80_116_039,
    ] {
        assert_eq!(run::seed(seed, &four).violation, None, "seed {seed} of four replicas");
    }
    let raft = Options { protocol: Protocol::Raft, ..fixed_members() };
    let violations = [
        (
            1_022_864,
            "two replicas waited sixteen election timeouts for votes that nobody could get",
        ),
        (
            1_138_158,
            "one of two replicas waited as long for votes that only the other one could get",
        ),
        (2_068_059, "a restarted follower was sent the entries behind those that it lacked"),
        (
            2_279_243,
            "a candidate asked for a state that nobody had, and then led without executing",
        ),
        (3_130_575, "a replica waited for the proof of a state's block from one that was down"),
        (3_165_109, "the proof was lost, and the replica waited as long again"),
        (6_085_572, "an empty replica dropped what came before its leader's first heartbeat"),
        (
            6_100_918,
            "a leader whose links had failed waited sixteen election timeouts to stand again",
        ),
        (
            7_125_164,
            "a leader executed entries before it could not lose the one that committed them",
        ),
        (
            9_140_064,
            "a follower waited long for blocks that no replica had, before it took a state",
        ),
        (9_459_748, "a leader waited longer each time that a link dropped an acknowledgement"),
        (
            8_207_517,
            "a replica ignored the only peer alive for seconds, because a link had dropped a part",
        ),
        (11_132_429, "a restarted leader had neither a state nor the blocks for its only follower"),
        (11_477_943, "two replicas with long timeouts granted each other's pre-votes twice"),
    ];
    for (seed, before) in violations {
        assert_eq!(run::seed(seed, &raft).violation, None, "seed {seed} of Raft; before, {before}");
    }
    // A follower took the silence of replicas without blocks for a slow link, and then waited 32 seconds for each.
    let changing = Options { protocol: Protocol::Raft, ..Options::default() };
    assert_eq!(run::seed(482, &changing).violation, None, "seed 482 of Raft");
}

/// Seeds at which replicas pruned blocks that another one lacked.
#[test]
fn a_replica_catches_up_with_peers_that_have_pruned() {
    let coordinating = Options { coordination: Coordination::Always, ..Options::default() };
    // A damaged row of its own made the installation of every state fail.
    assert_eq!(run::seed(300_797, &coordinating).violation, None);
    // A follower waited for each peer in turn, and longer each time.
    let (changes, pruning) = (Changes::Always, Pruning::Always);
    let pruning = Options { changes, pruning, ..Options::default() };
    for (options, seeds) in
        [(pruning, &[201_190, 201_789, 202_331, 202_396][..]), (coordinating, &[300_023, 301_994])]
    {
        let options = Options { protocol: Protocol::Raft, ..options };
        for seed in seeds {
            assert_eq!(run::seed(*seed, &options).violation, None, "seed {seed} of Raft");
        }
    }
}

/// A stream reported the progress of a feed that was stuck, after a watch on another feed had reported more.
#[test]
fn the_progress_of_a_watch_never_falls() {
    let (changes, pruning, coordination) = (Changes::Always, Pruning::Always, Coordination::Always);
    let options =
        Options { protocol: Protocol::Raft, changes, pruning, coordination, ..Options::default() };
    assert_eq!(run::seed(8_401_316, &options).violation, None);
    // Which seeds show the fault changes with the protocol's timing. One counts only if it holds without the mistake.
    let mistake = conclave_sim::mistakes::named("progress-falls-back").expect("a planted mistake");
    let searched = conclave_sim::hunt::mutants::search(mistake, 2_000);
    assert!(searched.caught.is_some() && searched.unclean.is_empty(), "{searched:?}");
}

/// A bit of r1's store flipped, and r1 fell behind before a checkpoint could show that its last blocks were wrong.
#[test]
fn blocks_of_a_damaged_ledger_may_stay_below_an_installed_state() {
    let (changes, coordination) = (Changes::Always, Coordination::Always);
    let options = Options { changes, coordination, ..Options::default() };
    assert_eq!(run::seed(8_501_046, &options).violation, None);
}

/// The heir of a session waited for ever, because it refused replies that were recorded in an epoch that had ended.
#[test]
fn an_heir_gets_a_session_whichever_epoch_the_records_name() {
    let mistake = mistakes::named("heir-waits-for-an-ended-epoch").unwrap();
    let violation = |name| run::seed(27, &mistake.shapes[0].options(name)).violation;
    assert_eq!(violation(None), None);
    assert!(violation(Some(mistake.name)).is_some(), "the seed shows the fault");
}

/// A liar that asked to rejoin in every epoch filled every block.
#[test]
fn changes_of_epoch_do_not_starve_the_requests_of_tendermint() {
    let options = Options { protocol: Protocol::Tendermint, hasty: true, ..Options::default() };
    for seed in [5_013, 5_050, 5_162] {
        assert_eq!(run::seed(seed, &options).violation, None, "seed {seed}");
    }
}

/// The outsider became the primary with a new key, and deposed itself.
#[test]
fn an_outsider_whose_key_was_replaced_changes_no_view() {
    let options = Options { changes: Changes::Always, ..Options::default() };
    assert_eq!(run::seed(200_305, &options).violation, None);
}

/// Seeds whose stories broke a property: a liar sent a Rejoin in each epoch, and the Rejoin of a correct replica was
/// never ordered before it.
#[test]
fn every_property_holds_in_seeds_whose_stories_led_to_a_violation() {
    for (seed, replicas, story) in [
        (907, Some(7), "claimed-state"),
        (970, None, "forgets-twice"),
        (208, Some(7), "claimed-state"),
    ] {
        let options = Options { replicas, story: StoryChoice::Story(story), ..fixed_members() };
        let outcome = run::seed(seed, &options);
        assert_eq!(outcome.violation, None, "seed {seed}, {story}");
    }
}

/// The key of a replica rotates, and it restarts between executing that change and getting its certificate. Its peers
/// refuse its old key by then, so only a members file lets it take the new one.
#[test]
fn a_replica_that_misses_the_certificate_of_its_own_rotation_comes_back() {
    let (changes, coordination) = (Changes::Always, Coordination::Never);
    let options = Options { changes, coordination, ..Options::default() };
    assert_eq!(run::seed(463, &options).violation, None);
}

#[test]
fn a_hundred_replicas_decide_and_replace_their_primary() {
    let (replicas, attackers) = (Some(100), Attackers::None);
    let mut plan = Plan::new(1, &Options { replicas, attackers, calm: true, ..fixed_members() });
    let habit = Habit { requests: 4, outstanding: 1, pause: (50_000, 50_000), ..plan.clients[0] };
    (plan.clients, plan.far) = (vec![habit], Vec::new());
    plan.limits = Limits { view_change_timeout_ms: 200, ..Limits::for_replicas(100) };
    plan.faults = vec![(150_000, Fault::Crash { id: 0, boundary: None, down: 900_000 })];
    (plan.keyed, plan.rests, plan.heal_at) = (true, false, 1_000_000);
    let outcome = run::planned(plan, None, None);
    assert_eq!(outcome.violation, None);
    assert!(outcome.answered >= 4);
    for mark in ["NEW-VIEW built", "a vote in a VIEW-CHANGE was checked before"] {
        assert!(outcome.marks.contains_key(mark), "{mark}");
    }
}

#[test]
fn one_seed_has_one_trace() {
    for seed in [1, 2, 3] {
        let (one, two) =
            (run::seed(seed, &Options::default()), run::seed(seed, &Options::default()));
        assert_eq!(one.hash, two.hash);
        assert_eq!(one.frames, two.frames);
    }
}

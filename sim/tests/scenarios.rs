//! Compares each scenario with its transcript, and asserts that the checkers find what is wrong in the controls.
//!
//! `CONCLAVE_REWRITE=1` writes the transcripts again. Read the changes before you commit them.
#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use conclave_sim::plan::{Attackers, Options};
use conclave_sim::run;
use conclave_sim::scenario::{self, Played};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

fn transcript(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("golden").join(format!("{name}.txt"))
}

/// Every scenario, played once.
static PLAYED: LazyLock<BTreeMap<&str, Played>> =
    LazyLock::new(|| scenario::all().map(|it| (it.name, scenario::play(it))).collect());

fn play(name: &str) -> &'static Played {
    &PLAYED[name]
}

#[test]
fn every_scenario_plays_as_its_transcript_says() {
    let mut changed = Vec::new();
    for (name, Played { diagram: played, .. }) in PLAYED.iter() {
        let path = transcript(name);
        if std::env::var_os("CONCLAVE_REWRITE").is_some() {
            std::fs::write(&path, played).unwrap();
        }
        let known = std::fs::read_to_string(&path).unwrap_or_default();
        if known != *played {
            changed.push(format!("{}\n{played}", path.display()));
        }
    }
    assert!(changed.is_empty(), "differ from their transcripts:\n{}", changed.join("\n"));
    let transcripts = std::fs::read_dir(transcript("any").parent().unwrap()).unwrap().count();
    assert_eq!(transcripts, PLAYED.len(), "a transcript is of no scenario");
}

/// Scenarios with more faults than the protocol tolerates or with a planted mistake, and the property that breaks in
/// each.
const CONTROLS: [(&str, &str); 6] = [
    ("three-with-a-liar", "agreement"),
    ("two-liars-of-four", "agreement"),
    ("figure-8-without-the-rule", "acknowledgements and commits are true"),
    ("raft-isolated-follower-without-pre-vote", "pre-vote"),
    ("raft-lying-leader", "log matching"),
    ("raft-lying-follower", "leader completeness"),
];

#[test]
fn every_property_holds_unless_there_are_more_faults_than_the_protocol_tolerates() {
    for (name, played) in PLAYED.iter() {
        let control = CONTROLS.iter().find(|(control, _)| control == name);
        assert_eq!(played.violation, control.map(|(_, broken)| *broken), "{}", played.diagram);
    }
}

/// Returns the leader of each term that had one.
fn leaders(played: &Played) -> Vec<(u64, u16)> {
    let leader = |(term, election): (&u64, &scenario::Election)| Some((*term, election.leader?));
    played.elections.iter().filter_map(leader).collect()
}

/// The logs that the diagram shows last, as the terms of their entries.
fn last_logs(played: &Played) -> Vec<Vec<&str>> {
    let shown = played.diagram.lines().rev().skip_while(|line| !line.contains("log of"));
    let logs = shown.take_while(|line| line.contains("log of"));
    logs.map(|line| line.rsplit_once("  ").unwrap().1.split(' ').collect()).collect()
}

/// Asserts that the diagram has these texts in this order.
fn says_in_order(played: &Played, all: &[&str]) {
    let mut rest = played.diagram.as_str();
    for text in all {
        let Some((_, after)) = rest.split_once(text) else {
            panic!("{text} is not where it should be\n{}", played.diagram);
        };
        rest = after;
    }
}

#[test]
fn a_good_height_of_tendermint_takes_one_round_of_three_steps() {
    let played = play("tendermint-good-height");
    says_in_order(
        played,
        &["PROPOSAL v0 n2 B", "PREVOTE v0 n2 B", "PRECOMMIT v0 n2 B", "executed 2"],
    );
    assert!(!played.diagram.contains(" nil"), "{}", played.diagram);
}

#[test]
fn a_dead_proposer_causes_a_nil_round_in_each_turn_and_a_timeout_in_the_first() {
    let played = play("tendermint-nil-round");
    let rounds = ["times out", "PRECOMMIT v0 n3 nil", "PROPOSAL v1 n3", "PRECOMMIT v0 n7 nil"];
    says_in_order(played, &rounds);
    let (_, later) = played.diagram.split_once("PROPOSAL v1 n3").unwrap();
    assert!(!later.contains("times out"), "{}", played.diagram);
}

#[test]
fn a_batch_that_one_replica_has_locked_is_decided_in_the_next_round() {
    let again = "PROPOSAL v1 n2 B with its polka of v0";
    let steps = ["PRECOMMIT v0 n2 B", "PRECOMMIT v0 n2 nil", again, "PRECOMMIT v1 n2 B"];
    says_in_order(play("tendermint-carried-lock"), &steps);
}

#[test]
fn the_replica_whose_timer_runs_out_first_is_elected_by_all() {
    let played = play("raft-election");
    assert_eq!(leaders(played), [(1, 0)]);
    assert_eq!(played.elections.len(), 1);
    assert!(played.elections[&1].votes[&0].iter().eq(&[1, 2, 3, 4]));
}

#[test]
fn a_split_vote_elects_nobody_and_the_next_term_has_a_leader() {
    let played = play("raft-split-vote");
    let split = &played.elections[&2];
    assert_eq!((split.votes.len(), split.leader), (2, None));
    assert!(split.votes.values().all(|votes| votes.len() == 1));
    assert_eq!(leaders(played).len(), 2, "r0 leads first, and then one other replica");
}

#[test]
fn a_follower_that_returns_deposes_the_leader_only_without_pre_vote() {
    assert_eq!(leaders(play("raft-isolated-follower")), [(1, 0)]);
    let played = play("raft-isolated-follower-without-pre-vote");
    let leaders = leaders(played);
    assert!(
        leaders.len() == 2 && leaders[1].1 != 2,
        "r2 lacks an entry and cannot lead: {leaders:?}"
    );
    assert!(played.elections[&2].votes.contains_key(&2) && played.elections[&2].leader.is_none());
}

#[test]
fn a_stale_leader_answers_its_client_only_when_the_network_heals() {
    let played = play("raft-stale-leader");
    let leaders = leaders(played);
    assert!(leaders.contains(&(7, 0)) && leaders.last().unwrap().1 >= 2, "{leaders:?}");
    says_in_order(
        played,
        &["the network parts", "c1 answered", "the network heals", "c0 answered"],
    );
    assert_eq!(last_logs(played).len(), 1);
}

/// Replicas wait longer only after terms in which nothing was executed.
#[test]
fn the_seventh_leader_is_replaced_as_fast_as_the_first() {
    let played = play("raft-stale-leader");
    let (_, answered) = played.diagram.split_once("c1 answered after ").unwrap();
    let waited_ms: u64 = answered.split(' ').next().unwrap().parse().unwrap();
    assert!(
        waited_ms < 300,
        "c1 waits {waited_ms} ms, and an election timeout is 75 to 150\n{}",
        played.diagram
    );
}

#[test]
fn an_entry_survives_its_leader_for_certain_only_if_a_majority_holds_it() {
    for (when, term_of_entry_3) in [("before", "2"), ("while", "2"), ("after", "1")] {
        let played = play(&format!("raft-leader-dies-{when}-replicating"));
        assert_eq!(leaders(played).len(), 2);
        let logs = last_logs(played);
        assert_eq!((logs.len(), logs[0][2]), (1, term_of_entry_3), "{}", played.diagram);
    }
    let played = play("raft-leader-dies-after-replicating");
    assert_ne!(leaders(played)[1].1, 4, "r4 lacked the entry");
}

#[test]
fn a_leader_makes_five_divergent_logs_equal() {
    let played = play("raft-divergent-logs");
    let (told, _) = played.diagram.split_once("APPEND").unwrap();
    assert_eq!(told.matches("log of").count(), 5, "{}", played.diagram);
    let logs = last_logs(played);
    assert_eq!((logs.len(), &logs[0][..6]), (1, &["1", "1", "1", "1", "1", "3"][..]));
}

#[test]
fn a_cluster_in_three_zones_survives_the_loss_of_one() {
    let played = play("raft-three-zones");
    assert!(leaders(played)[1].1 >= 2);
    says_in_order(played, &["lose their power", "c0 answered", "The third returns"]);
}

#[test]
fn two_candidates_defeat_each_other_until_messages_are_not_delayed_any_more() {
    let played = play("raft-endless-election");
    for term in 2..=4 {
        let election = &played.elections[&term];
        assert!(election.leader.is_none() && election.votes.keys().eq(&[1, 2]), "{election:?}");
    }
    assert_eq!(leaders(played).len(), 2);
}

#[test]
fn paxos_runs_its_first_phase_once_and_its_second_for_each_value() {
    let played = play("paxos-two-phases");
    says_in_order(
        played,
        &["PREPARE t1", "PROMISE t1", "APPEND t1", "A client writes", "APPEND t1"],
    );
    assert_eq!(played.elections.len(), 1);
}

#[test]
fn a_higher_ballot_takes_the_promises_of_a_lower_one() {
    let played = play("paxos-duel");
    assert_eq!(leaders(played), [(5, 0), (6, 1), (7, 2)]);
    assert_eq!(last_logs(played)[0], ["5", "7"], "nothing of ballot 6 is left");
}

#[test]
fn paxos_and_vsr_pull_what_their_next_leader_lacks_and_zab_chooses_one_that_has_it() {
    says_in_order(play("paxos-adopted-value"), &["c0 answered", "PROMISE", "PULLED", "r2 leader"]);
    says_in_order(
        play("vsr-view-change"),
        &["START-VIEW-CHANGE", "DO-VIEW", "PULLED", "r2 leader"],
    );
    let played = play("zab-election");
    says_in_order(played, &["for r1", "for r0", "NEW-EPOCH", "ACK-EPOCH", "r0 leader"]);
    assert!(!played.diagram.contains("PULL"), "{}", played.diagram);
}

#[test]
fn raft_and_zab_stall_where_only_a_replica_that_is_behind_reaches_a_majority() {
    let table = scenario::leaders::table(3);
    let stalls =
        |row: &str| Vec::from_iter(row.split('|').skip(2).take(4).map(|it| it.contains("stalls")));
    assert_eq!(stalls(table.lines().last().unwrap()), [true, false, false, true], "{table}");
    assert!(table.lines().take(6).all(|row| !row.contains("stalls")), "{table}");
}

#[test]
fn one_lying_replica_of_three_breaks_raft() {
    says_in_order(play("raft-lying-leader"), &["c0 answered", "executed different blocks"]);
    says_in_order(play("raft-lying-follower"), &["c0 answered", "leads without the write"]);
}

#[test]
fn two_liars_of_four_fork_and_the_evidence_names_both() {
    let played = play("two-liars-of-four");
    for liar in ["r0", "r1"] {
        let named = ["r2", "r3"].iter().any(|correct| {
            played.diagram.contains(&format!("{correct} holds evidence against {liar}:"))
        });
        assert!(named, "no correct replica names {liar}\n{}", played.diagram);
    }
    for correct in ["r2", "r3"] {
        let named = format!("holds evidence against {correct}:");
        assert!(!played.diagram.contains(&named), "{correct} is framed\n{}", played.diagram);
    }
}

/// In this seed a primary whose ledger lagged proposed a batch above a Rejoin that it had not executed yet. The
/// replicas decided the batch, and passed it on for execution although the Rejoin had ended the epoch.
#[test]
fn a_batch_that_was_decided_above_the_end_of_its_epoch_is_not_executed() {
    let attackers = Attackers::Named("serial-rejoiner".to_owned());
    let outcome = run::seed(199, &Options { attackers, plain: true, ..Options::default() });
    assert_eq!(outcome.violation, None);
}

#[test]
fn a_reader_may_close_the_pipe_before_the_diagram_ends() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_conclave-sim"));
    let output = command.args(["scenario", "figure-8"]).stdout(writer).output().unwrap();
    assert_eq!(output.status.code(), Some(141), "as if SIGPIPE had ended the process");
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
}

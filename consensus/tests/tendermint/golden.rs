//! Golden scripts, each in the file of its test's name. `UPDATE_GOLDEN=1` rewrites them.
//!
//! The timeout is a second. The proposer of height H in round R is (H + R) mod 4.

use super::peers::Peers;
use crate::common::script::check_with;

fn check(name: &str) {
    let mut peers = Peers::default();
    check_with(&format!("tendermint/{name}.txt"), 4, |script, line| peers.command(script, line));
}

macro_rules! scripts {
    ($($name:ident,)*) => {$(
        #[test]
        fn $name() {
            check(stringify!($name));
        }
    )*};
}

// To be read beside Algorithm 1 of Buchman, Kwon and Milosevic.
scripts! {
    line_14_the_proposer_proposes_a_new_batch_once_it_has_work,
    line_15_the_proposer_proposes_its_valid_value_with_the_polka,
    line_22_a_new_batch_is_prevoted_if_it_is_valid_and_the_lock_allows_it,
    line_28_only_a_polka_that_is_not_older_than_the_lock_overrules_it,
    line_34_prevotes_that_differ_end_in_a_nil_precommit_after_the_timeout,
    line_36_a_polka_locks_its_batch_before_the_precommit_leaves,
    line_42_a_polka_after_the_precommit_gives_the_valid_value_but_no_lock,
    line_44_a_quorum_of_nil_prevotes_brings_a_nil_precommit_at_once,
    line_47_precommits_that_decide_nothing_end_the_round_after_the_timeout,
    line_49_a_quorum_of_precommits_decides_in_any_round,
    line_55_the_highest_round_of_f_plus_one_replicas_is_joined,
    line_57_a_silent_proposer_gets_a_nil_prevote_after_a_timeout_that_grows,
}

// The rules of docs/internals/tendermint.md, each in the sequence that would go wrong without it.
scripts! {
    a_second_certificate_of_a_height_halts_the_replica,
    a_repeated_rejoin_waits_for_the_requests,
    a_good_height_costs_each_replica_one_sync,
    a_lock_outlives_nil_precommits_and_a_restart,
    a_restarted_replica_never_votes_below_its_position,
    a_round_that_is_found_reserved_gets_only_a_nil_precommit,
    a_lock_whose_position_was_cut_off_leaves_only_its_precommit,
    the_certificate_of_a_height_is_durable_before_any_position_above_it,
    a_replica_that_passed_a_step_without_a_vote_counts_for_its_timer,
    a_polka_in_a_precommit_counts_whatever_its_signers_sent_here,
    a_polka_locks_a_replica_that_got_no_proposal,
    a_polka_without_its_batch_does_not_displace_the_valid_value,
    nil_precommits_of_f_plus_one_are_joined_and_the_timeout_still_runs,
    a_proposal_brings_the_certificate_of_the_height_before,
    a_stalled_peer_is_sent_the_newest_votes_or_the_certificate,
    a_replica_that_waits_for_a_proposal_says_how_far_it_has_come,
    a_batch_with_a_polka_is_valid_however_old_it_is,
    an_idle_cluster_adds_one_marked_block_and_then_none,
    timers_run_only_if_something_waits,
    a_request_that_only_one_replica_holds_is_forwarded,
    a_forwarded_copy_of_a_decided_request_is_not_ordered_again,
    a_dead_proposer_costs_one_timeout,
    an_absent_proposer_is_skipped_until_any_vote_of_it_arrives,
    nothing_is_signed_above_a_change_until_the_next_epoch_begins,
    a_height_waits_for_the_batch_before_it_which_may_hold_a_change,
    messages_that_come_early_are_kept_within_bounds,
    only_a_vote_beyond_position_and_reservation_proves_a_rollback,
    a_read_waits_for_the_height_of_a_lock,
    two_votes_in_one_step_are_evidence_and_nil_in_the_next_step_is_not,
}

//! Golden scripts of Raft, to be read beside the paper. `UPDATE_GOLDEN=1` rewrites them.

use crate::common::script::check;
use conclave_engines::raft::Raft;

#[test]
fn an_election_and_the_normal_case_run_as_the_script_says() {
    check::<Raft>("raft_normal.txt", 3);
}

#[test]
fn a_new_leader_repairs_logs_as_the_script_says() {
    check::<Raft>("raft_repair.txt", 3);
}

//! The tests of the protocols and the order of effects, in one program, because each program would be optimized as a
//! whole.

mod authority;
mod common;
mod disputes;
mod marks;
mod pbft_bounds;
mod pbft_epochs;
mod pbft_evidence;
mod pbft_golden;
mod pbft_left_behind;
mod pbft_members;
mod pbft_normal;
mod pbft_paper;
mod pbft_patience;
mod pbft_requests;
mod pbft_rules;
mod pbft_slow;
mod pbft_stale;
mod pbft_statements;
mod pbft_switch;
mod pbft_thresholds;
mod pbft_vouching;
mod raft;
mod replica_order;
mod shares;
mod tendermint;

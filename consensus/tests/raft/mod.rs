//! Raft, beside the extended paper: one replica whose peers the test plays, and whole clusters.

#![allow(
    unreachable_pub,
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "a test stops at surprises"
)]

mod adoption;
mod changing;
mod consenting;
mod elections;
mod figures;
mod golden;
mod governed;
mod installing;
mod learners;
mod lone;
mod paxos;
mod relative;
mod replication;
mod restored;
mod rules;
mod slow;
mod stale;
mod zab;

//! The tests of real processes, linked into one program, since the optimization while linking takes time for each
//! program. The sieges, which take longer, are another program.

mod answers;
mod bad_input;
mod browsing;
mod clocks;
mod compare;
mod console;
mod crashes;
mod demo;
mod doctor;
mod fairness;
mod following;
mod frames;
mod governance_commands;
mod help;
mod ledger_commands;
mod lost_disks;
mod lost_update;
mod manual;
mod members;
mod monitoring;
mod moved_replicas;
mod normal_load;
mod permissions;
mod processes;
mod quorum_reads;
mod pruning;
mod raft;
mod recovery;
mod released;
mod request_window;
mod short_commands;
mod steady_views;
mod switch;
mod traitors;
mod view;

//! The tests of the commands and of storage. They are one program, because each program is optimized as a whole when it
//! is linked, which takes time.

mod commands;
mod interleavings;
mod ledger_commands;
mod recovery;
mod slow_client;
mod storage_cuts;
mod storage_journal;
mod storage_rocks;
mod support;

#[global_allocator]
static ALLOCATOR: conclave_node::Allocator = conclave_node::Allocator;

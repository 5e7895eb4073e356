//! The program of `docs/use/native-applications.md`.

use std::alloc::GlobalAlloc;

// The page marks it `#[global_allocator]`, which would hold for all tests of this program.
static ALLOCATOR: conclave_node::Allocator = conclave_node::Allocator;
static AS_GLOBAL: &(dyn GlobalAlloc + Sync) = &ALLOCATOR;

fn main() -> std::process::ExitCode {
    conclave_node::main(conclave_application::applications![bank::Bank])
}

fn main_with_two_applications() -> std::process::ExitCode {
    use super::application::Invoices;
    conclave_node::main(conclave_application::applications![bank::Bank, Invoices])
}

//! The program behind `make compare`; everything it does is in [`conclave_benches::compare`].

/// The loads run in this process, so it has the allocator of `conclave`.
#[global_allocator]
static ALLOCATOR: conclave_node::Allocator = conclave_node::Allocator;

fn main() -> std::process::ExitCode {
    conclave_benches::compare::main()
}

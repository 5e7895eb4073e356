//! A node with the bank in it. It has all commands of `conclave-node`.

#[global_allocator]
static ALLOCATOR: conclave_node::Allocator = conclave_node::Allocator;

fn main() -> std::process::ExitCode {
    conclave_node::main(conclave_application::applications![bank::Bank])
}

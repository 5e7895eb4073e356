//! `conclave-node`: the node without applications.

use conclave_application::Applications;
use conclave_node::Allocator;

const _: () = assert!(
    !conclave_crypto::simulation::ENABLED,
    "a build for the simulator holds seeded mistakes: build conclave-node without that feature"
);

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> std::process::ExitCode {
    conclave_node::main(Applications::default())
}

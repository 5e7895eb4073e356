//! `conclave-node`: the node without applications.

const _: () = assert!(
    !conclave_crypto::simulation::ENABLED,
    "a build for the simulator holds seeded mistakes: build conclave-node without that feature"
);

/// Memory is often freed by another thread than the one that allocated it: one thread decodes a request, another
/// executes it, a third drops it. With glibc's allocator that takes a twelfth of a loaded node's time.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    conclave_node::main()
}

//! The `conclave` command; everything it does is in the library's [`conclave_client::cli`].

const _: () = assert!(
    !conclave_crypto::simulation::ENABLED,
    "a build for the simulator holds seeded mistakes: build conclave without that feature"
);

/// The client allocates and frees frames, requests and answers by the thousand.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    conclave_client::cli::enable_watchdog();
    conclave_system::process::with_main_stack(|| conclave_client::cli::run(std::env::args_os()))
        .into()
}

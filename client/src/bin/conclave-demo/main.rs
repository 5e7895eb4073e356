//! `conclave-demo`, which `conclave demo` runs: four organizations, one ledger, and every fault that it promises to
//! survive.

mod audience;
mod commands;
mod custody;
mod data;
mod fencing;
mod members;
mod narration;
mod price;
mod sealing;
mod slides;
mod story;
mod tampering;
mod trade;
mod traffic;
mod traitor;

use conclave_client::cli::for_demo::{Demo, run_program};
use conclave_client::cli::output::{Failure, print};
use conclave_config::ExitCode;
use std::io::IsTerminal as _;
use std::path::PathBuf;

use story::Story;

const _: () = assert!(
    !conclave_crypto::simulation::ENABLED,
    "a build for the simulator holds seeded mistakes: build conclave-demo without that feature"
);

/// The story measures writes per second, so its clients allocate as those of `conclave` do.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    run_program(tell).into()
}

async fn tell(demo: Demo, node: PathBuf) -> Result<ExitCode, Failure> {
    let mut directory = tempfile::Builder::new()
        .prefix("conclave-demo-")
        .tempdir()
        .map_err(|error| Failure::new(ExitCode::Io, format!("cannot make a directory: {error}")))?;
    // The story is dropped first, so its replicas have ended before their directory is removed.
    let path = directory.path().to_path_buf();
    directory.disable_cleanup(demo.keep);
    let story = Story::new(&node, &path, demo.protocol, demo.fast);
    let told = if demo.view {
        story.show(demo.listen, std::io::stdout().is_terminal()).await
    } else {
        story.tell().await
    };
    // Without a cluster there are no logs to keep.
    if let Err(failure) = &told
        && path.join("cluster").exists()
    {
        directory.disable_cleanup(true);
        let message =
            format!("{}\nthe replicas' logs are kept in {}", failure.message, path.display());
        return Err(Failure::new(failure.code, message));
    }
    if demo.keep {
        print(format!("the cluster's files are in {}\n", path.display()).as_bytes())?;
    }
    told.map(|()| ExitCode::Ok)
}

//! An owner's checks of a module. `--force` skips none of them.

use conclave_client_lib::text::printable;
use conclave_module::{Module, digest};
use conclave_protocol::governance::Motion;
use std::path::PathBuf;

use crate::cli::common::read_file;
use crate::cli::output::Failure;

/// Checks and translates a module, as every replica will at the last vote.
pub(in crate::cli) fn load(name: &str, version: u32, bytes: &[u8]) -> Result<Module, Failure> {
    let module = Module::load(name, version, bytes).map_err(|why| {
        Failure::invalid(format!(
            "replicas cannot run this module: {}",
            printable(&why.to_string())
        ))
    })?;
    if module.wraps_on_overflow() {
        return Err(Failure::invalid(
            "the module was built without checks for integer overflow: add `overflow-checks = true` to [profile.release] in its Cargo.toml",
        ));
    }
    Ok(module)
}

/// Requires the owner's own file to be the module that the motion deploys.
pub(super) async fn compare(motion: &Motion, file: Option<PathBuf>) -> Result<(), Failure> {
    let why = match (motion.module(), file) {
        (None, None) => return Ok(()),
        (None, Some(_)) => "this proposal deploys no module; leave out --module".to_owned(),
        (Some(proposed), None) => format!(
            "this proposal deploys the module with the SHA-256 {proposed}; give your own build of it with --module"
        ),
        (Some(proposed), Some(path)) => match digest(&read_file("module", path).await?) {
            own if own == proposed => return Ok(()),
            own => format!(
                "your module has the SHA-256 {own}, and the proposed one {proposed}; build it from the same files with the same compiler"
            ),
        },
    };
    Err(Failure::invalid(why))
}

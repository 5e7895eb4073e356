//! The clock of `conclave application dev`, which can jump ahead.
//!
//! A ledger's time never goes back, so one jump would spoil a real cluster for good. Only a genesis with a reserved name, whose
//! replicas are all on one machine, allows it. The cluster id covers both, so no cluster can become such a one later.

use crate::bounded;
use crate::error::ConfigError;
use crate::files::replace_file;
use conclave_protocol::membership::{Genesis, Member};
use std::net::SocketAddr;
use std::path::Path;

/// The name in the genesis of such a cluster.
pub const CLUSTER_NAME: &str = "throwaway-of-application-dev";

/// The file beside the replicas' homes that says by how many milliseconds their clocks are ahead.
pub const FILE_NAME: &str = "clock-offset";

const FILE_BYTES_MAX: u64 = 4 << 10;

/// Whether the replicas of this cluster follow that file.
#[must_use]
pub fn may_jump(genesis: &Genesis) -> bool {
    let is_local =
        |it: &Member| it.address.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback());
    genesis.name == CLUSTER_NAME && genesis.membership.members.iter().all(is_local)
}

/// The offset in this file; `None` if it cannot be read.
#[must_use]
pub fn read(file: &Path) -> Option<u64> {
    str::from_utf8(&bounded::read_file(file, FILE_BYTES_MAX).ok()?).ok()?.trim().parse().ok()
}

/// Sets the offset for all replicas at once.
///
/// # Errors
/// When the file cannot be written.
pub fn write(file: &Path, offset_ms: u64) -> Result<(), ConfigError> {
    replace_file(file, &format!("{offset_ms}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testnet::{TestnetOptions, testnet};

    #[test]
    fn the_clock_jumps_only_with_the_reserved_name_and_all_replicas_on_loopback() {
        let directory = tempfile::tempdir().unwrap();
        let made =
            testnet::<ConfigError>(&TestnetOptions::new(directory.path().join("net")), |_| Ok(()));
        let mut genesis = made.unwrap().genesis;
        assert!(!may_jump(&genesis));
        CLUSTER_NAME.clone_into(&mut genesis.name);
        assert!(may_jump(&genesis));
        for address in ["192.0.2.7:7100", "localhost.example:7100"] {
            address.clone_into(&mut genesis.membership.members[3].address);
            assert!(!may_jump(&genesis), "{address}");
        }
    }
}

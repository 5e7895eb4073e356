//! Loopback addresses that no other test uses.

use crate::wait;
use std::time::Duration;

pub use conclave_client::cli::for_demo::Network;

/// 127.251.0.0/24 is the network of all data sets of releases (`tests/released/make`).
const RELEASED: (u8, u8) = (251, 0);
/// How long to wait for the network of the releases, which another process keeps for as long as its test takes.
const RELEASED_FREE: Duration = Duration::from_secs(600);

/// Takes the network that the genesis of each released data set names. The addresses are part of the cluster id and
/// cannot be changed, so test processes that need them wait for each other.
pub(crate) fn take_released() -> Network {
    let (x, y) = RELEASED;
    wait::until_within(RELEASED_FREE, "the network of the released data to be free", || {
        Network::take_at(x, y).map_err(|error| error.to_string())
    })
}

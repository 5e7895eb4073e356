//! The fuel that the calls of one block share.

use crate::common::version::ClusterVersion;
use conclave_application::fuel::CALL_MAX;
use conclave_crypto::mistake;
use std::collections::BTreeMap;

/// The fuel of one organization in one block. It lasts for a full block of calls that change a few rows each, and is
/// small enough that the blocks in flight do not hold up the requests of others for long.
pub const ORGANIZATION_FUEL_MAX: u64 = 4 * CALL_MAX;

/// From cluster version 3 on, a call's fuel beyond this counts [`LONG_CALL_WEIGHT`] times against its organization. So
/// a block still takes hundreds of ordinary calls, but only one of the longest, and others wait less for it.
const ORDINARY_CALL: u64 = CALL_MAX / 10;
const LONG_CALL_WEIGHT: u64 = 4;

/// The fuel that each organization has used in a block. Clients have no budgets of their own, because an organization
/// can add as many as it likes.
#[derive(Debug, Default)]
pub(crate) struct BlockFuel(BTreeMap<String, u64>);

impl BlockFuel {
    /// Whether a whole call's fuel is left. No call runs with less, so its result never depends on its neighbours.
    pub(crate) fn suffices(&self, organization: &str) -> bool {
        let used = self.0.get(organization).copied().unwrap_or(0);
        used + CALL_MAX <= ORGANIZATION_FUEL_MAX || mistake!("organization-fuel-unlimited")
    }

    /// Charges for a call, whether it failed or not.
    pub(crate) fn charge(&mut self, organization: &str, fuel: u64, version: ClusterVersion) {
        let beyond =
            if version >= ClusterVersion::THIRD { fuel.saturating_sub(ORDINARY_CALL) } else { 0 };
        let fuel = fuel + (LONG_CALL_WEIGHT - 1) * beyond;
        match self.0.get_mut(organization) {
            Some(used) => *used += fuel,
            None => _ = self.0.insert(organization.to_owned(), fuel),
        }
    }
}

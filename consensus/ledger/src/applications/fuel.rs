//! The limits on the work of one organization's calls, so that the requests of others do not wait long behind them.
//!
//! From cluster version 4 on, a call adds its fuel to its organization's *debt*, and each block repays a part. A budget for each
//! block, as earlier versions have it, is not enough: it has to allow one longest call, so every block that waits to be executed
//! can hold one. Clients have no limits of their own, because an organization can add as many as it likes.
//!
//! | row of `coordination`       | value                                     |
//! |-----------------------------|-------------------------------------------|
//! | `d`, an organization's name | a height, and its debt after that block   |

use crate::rows::parse;
use crate::state_machine::StateView;
use conclave_application::fuel::CALL_MAX;
use conclave_crypto::mistake;
use conclave_protocol::rules::Rules;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use std::collections::BTreeMap;

/// The fuel of one organization in one block, before cluster version 4.
pub const ORGANIZATION_FUEL_MAX: u64 = 4 * CALL_MAX;

/// In cluster version 3, a call's fuel beyond this counts [`LONG_CALL_WEIGHT`] times against its organization. So
/// a block still takes hundreds of ordinary calls, but only one of the longest, and others wait less for it.
const ORDINARY_CALL: u64 = CALL_MAX / 10;
const LONG_CALL_WEIGHT: u64 = 4;

/// An organization's calls are busy while its debt exceeds this.
pub const DEBT_MAX: u64 = 30_000_000;

/// The debt that each block repays for each organization.
pub const REPAID_PER_BLOCK: u64 = 10_000_000;

/// The fuel that counts against each organization during one block.
#[derive(Debug)]
pub(crate) struct BlockFuel {
    rules: Rules,
    height: Sequence,
    used: BTreeMap<String, u64>,
}

impl BlockFuel {
    pub(crate) fn new(rules: Rules, height: Sequence) -> Self {
        Self { rules, height, used: BTreeMap::new() }
    }

    /// Whether this organization's next call may run. It then gets its whole fuel, so its result never depends on its neighbours.
    pub(crate) fn suffices(
        &mut self,
        view: &dyn StateView,
        organization: &str,
    ) -> Result<bool, StorageError> {
        let limit = if self.has_debts() { DEBT_MAX } else { ORGANIZATION_FUEL_MAX - CALL_MAX };
        let used = match self.used.get(organization) {
            Some(used) => *used,
            None => {
                let debt = self.debt(view, organization)?;
                *self.used.entry(organization.to_owned()).or_insert(debt)
            }
        };
        Ok(used <= limit || mistake!("organization-fuel-unlimited"))
    }

    /// Charges for a call that [`Self::suffices`] has admitted, whether it failed or not.
    pub(crate) fn charge(&mut self, organization: &str, fuel: u64) {
        let is_weighted = self.rules.weights_long_calls;
        let beyond = if is_weighted { fuel.saturating_sub(ORDINARY_CALL) } else { 0 };
        let used = self.used.get_mut(organization).expect("the call was admitted");
        *used += fuel + (LONG_CALL_WEIGHT - 1) * beyond;
    }

    /// Stores the debts that the next block will not repay in full. Smaller debts need no write, because any older row has also
    /// run down to zero by then.
    pub(crate) fn finish(self, view: &mut dyn StateView) {
        let is_kept = self.has_debts() && !mistake!("debt-ends-with-its-block");
        for (organization, debt) in self.used.iter().filter(|_| is_kept) {
            if *debt > REPAID_PER_BLOCK {
                view.set(
                    Table::Coordination,
                    row_key(organization),
                    Some(wire::encode(&(self.height, debt))),
                );
            }
        }
    }

    fn has_debts(&self) -> bool {
        self.rules.has_fuel_debts || mistake!("debt-before-switch")
    }

    /// The organization's debt at the beginning of this block.
    fn debt(&self, view: &dyn StateView, organization: &str) -> Result<u64, StorageError> {
        let key = row_key(organization);
        let Some(row) = view.get(Table::Coordination, &key)? else { return Ok(0) };
        let (height, debt): (Sequence, u64) = parse(Table::Coordination, &key, &row)?;
        Ok(debt.saturating_sub(REPAID_PER_BLOCK.saturating_mul(self.height.0 - height.0)))
    }
}

fn row_key(organization: &str) -> Vec<u8> {
    [b"d", organization.as_bytes()].concat()
}

//! Tables for the keys whose signatures this process checks most often. A check with a table takes half as long, and
//! computes the same point.

use crate::multiples::Multiples;
use curve25519_dalek::constants::ED25519_BASEPOINT_POINT;
use curve25519_dalek::edwards::EdwardsPoint;
use curve25519_dalek::scalar::Scalar;
use ed25519_dalek::VerifyingKey;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

/// The multiples of one key: 128 KiB, made in the time of four checks.
type Table = Multiples<5>;

/// The checks of one period. It bounds the keys that are counted.
const PERIOD: usize = 16_384;
/// A key with this many checks in one period is busy, so no order of keys makes tables cost more than they save.
const BUSY_CHECKS: usize = 32;
/// The most tables, 16 MiB together.
const TABLES_MAX: usize = 128;

static BASE: LazyLock<Multiples<8>> = LazyLock::new(|| Multiples::of(ED25519_BASEPOINT_POINT));
static KEYS: LazyLock<Mutex<BusyKeys>> = LazyLock::new(Mutex::default);

/// Computes `[s]B − [k]A` for the base point `B` and the key `A`, in variable time.
pub(crate) fn difference(s: &Scalar, k: &Scalar, key: &VerifyingKey) -> EdwardsPoint {
    let table = KEYS.lock().count(key);
    match table {
        Some(table) => BASE.times(s) - table.times(k),
        None => EdwardsPoint::vartime_double_scalar_mul_basepoint(k, &-key.to_edwards(), s),
    }
}

#[derive(Default)]
struct BusyKeys {
    /// The checks of this period, in all and by key.
    checks: usize,
    checks_of: HashMap<[u8; 32], usize>,
    tables: HashMap<[u8; 32], Arc<Table>>,
}

impl BusyKeys {
    /// Counts a check, and returns the key's table if it has one by now.
    fn count(&mut self, key: &VerifyingKey) -> Option<Arc<Table>> {
        if self.checks == PERIOD {
            self.end_period();
        }
        self.checks += 1;
        let checks = self.checks_of.entry(key.to_bytes()).or_default();
        *checks += 1;
        if *checks == BUSY_CHECKS && self.tables.len() < TABLES_MAX {
            let table = || Arc::new(Table::of(key.to_edwards()));
            self.tables.entry(key.to_bytes()).or_insert_with(table);
        }
        self.tables.get(key.as_bytes()).cloned()
    }

    fn end_period(&mut self) {
        let checks_of = std::mem::take(&mut self.checks_of);
        self.tables.retain(|key, _| checks_of.get(key).is_some_and(|it| *it >= BUSY_CHECKS));
        self.checks = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(seed: u8) -> VerifyingKey {
        ed25519_dalek::SigningKey::from_bytes(&[seed; 32]).verifying_key()
    }

    #[test]
    fn a_key_has_a_table_from_when_it_is_busy_until_a_period_in_which_it_is_not() {
        let (mut keys, one, other) = (BusyKeys::default(), key(1), key(2));
        let first = (1..=PERIOD).find(|_| keys.count(&one).is_some());
        assert_eq!(first, Some(BUSY_CHECKS));
        (0..PERIOD).for_each(|_| drop(keys.count(&other)));
        assert!(keys.count(&one).is_some(), "it was busy in the last period");
        (0..PERIOD).for_each(|_| drop(keys.count(&other)));
        assert!(keys.count(&one).is_none());
    }

    #[test]
    fn the_number_of_tables_is_bounded() {
        let mut keys = BusyKeys::default();
        for key in (0..=200).map(key) {
            (0..BUSY_CHECKS).for_each(|_| drop(keys.count(&key)));
        }
        assert_eq!(keys.tables.len(), TABLES_MAX);
    }
}

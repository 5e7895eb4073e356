//! The transactions of a load.

use clap::{Args, ValueEnum};
use conclave_client_lib::Client;
use conclave_client_lib::internal::random_value;
use conclave_protocol::kv::{Operation, Transaction};
use rand::{Rng as _, RngExt as _};
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU64, Ordering};

use super::history::HistoryEntry;
use crate::cli::common::secret_fields::{SecretFields, remedy};

/// The number of keys that a load of reads writes first.
const READ_KEYS: u64 = 256;

/// The most bytes of values in each transaction that writes those keys, unless a single value is longer.
const FILL_BYTES: usize = 128 << 10;

/// Which keys a load of puts writes.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Args)]
pub struct Keys {
    /// The order in which keys are written; a store has more work with random keys
    #[arg(long = "keys-order", value_enum, default_value_t, conflicts_with_all = ["reads", "history"], value_name = "ORDER")]
    pub order: KeysOrder,
    /// Writes the same N keys again and again, so that the state stops growing
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..), conflicts_with_all = ["reads", "history"], value_name = "N")]
    pub overwrite: Option<u64>,
}

impl Keys {
    /// The number of the key that this put writes.
    pub(super) fn cycled(self, number: u64) -> u64 {
        self.overwrite.map_or(number, |keys| number % keys)
    }
}

/// The values of `--keys-order`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeysOrder {
    /// Each key sorts after the one before it
    #[default]
    Ascending,
    /// Each key sorts anywhere among the others, also those of earlier runs
    Random,
}

impl KeysOrder {
    /// The name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Ascending => "ascending",
            Self::Random => "random",
        }
    }
}

/// Makes the transactions of one run, whose keys no other run uses.
#[derive(Debug)]
pub struct Workload {
    prefix: Vec<u8>,
    /// A random number in this run's keys, which tells them from those of other runs.
    run: u64,
    size: usize,
    per_transaction: u32,
    keys: Keys,
    next: AtomicU64,
    /// Whether the load reads keys that were written before, and writes none.
    reads: bool,
}

impl Workload {
    pub(super) fn new(prefix: &[u8], size: usize, per_transaction: u32) -> Self {
        let run = rand::rng().next_u64();
        let (prefix, next) = (prefix.to_vec(), AtomicU64::new(0));
        let keys = Keys::default();
        Self { prefix, run, size, per_transaction, keys, next, reads: false }
    }

    /// The same load on these keys.
    pub(super) fn with_keys(self, keys: Keys) -> Self {
        Self { keys, ..self }
    }

    /// A load of reads. This lets `write` store the keys, and each transaction then reads one of them.
    pub(super) async fn reads<E>(
        prefix: &[u8],
        size: usize,
        write: impl AsyncFn(Transaction) -> Result<(), E>,
    ) -> Result<Self, E> {
        let together = (FILL_BYTES / size.max(1)).clamp(1, READ_KEYS as usize) as u32;
        let mut workload = Self::new(prefix, size, together);
        while workload.next.load(Ordering::Relaxed) < READ_KEYS {
            write(workload.puts()).await?;
        }
        (workload.per_transaction, workload.reads) = (1, true);
        Ok(workload)
    }

    /// The key to read next, if this load reads.
    pub fn key_to_read(&self) -> Option<Vec<u8>> {
        self.reads.then(|| self.key(rand::rng().random_range(0..READ_KEYS)))
    }

    /// The number of operations in one transaction.
    pub fn operations(&self) -> u64 {
        u64::from(self.per_transaction)
    }

    /// Puts of random bytes under the next keys.
    pub fn puts(&self) -> Transaction {
        let first = self.next.fetch_add(self.operations(), Ordering::Relaxed);
        let then = (first..first + self.operations())
            .map(|number| Operation::Put { key: self.key(number), value: random_value(self.size) });
        Transaction { then: then.collect(), ..Transaction::default() }
    }

    fn key(&self, number: u64) -> Vec<u8> {
        let number = self.keys.cycled(number);
        // Keys have the same length in both orders, so that only the order differs between two runs.
        let name = match self.keys.order {
            KeysOrder::Ascending => format!("bench/{:016x}/{number:010}", self.run),
            KeysOrder::Random => {
                format!("bench/{:010x}/{:016x}", scatter(number.wrapping_add(self.run)), self.run)
            }
        };
        [self.prefix.as_slice(), name.as_bytes()].concat()
    }

    /// An operation of a history on one of `keys` shared keys; `last_seen` returns the value that
    /// this client last found or wrote there. Values are unique in a run, so that a checker can
    /// tell which operation wrote them.
    pub(super) fn step(
        &self,
        client: u32,
        keys: u32,
        last_seen: impl Fn(&str) -> Option<String>,
    ) -> HistoryEntry {
        let mut random = rand::rng();
        let key = format!(
            "{}bench/{:016x}/shared/{}",
            String::from_utf8_lossy(&self.prefix),
            self.run,
            random.random_range(0..keys)
        );
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let value =
            || format!("{:<width$}", format!("{client}-{number}"), width = self.size.min(64));
        let (op, value, expected) = match random.random_range(0..100) {
            0..40 => ("put", Some(value()), None),
            40..80 => ("get", None, None),
            80..95 => ("cas", Some(value()), last_seen(&key)),
            _ => ("delete", None, None),
        };
        HistoryEntry { client, op, key, value, expected, ..HistoryEntry::default() }
    }
}

/// A call that a load repeats.
pub(super) struct Call {
    pub(super) application: String,
    pub(super) json: String,
    pub(super) secrets: SecretFields,
}

impl Call {
    /// The client that wraps the secret fields of the call with this number, and its JSON.
    pub(super) fn numbered(&self, client: &Client, number: u64) -> (Client, String) {
        let about = self.secrets.about.as_ref().map(|it| numbered(it, number));
        let secrets = SecretFields { about, ..self.secrets.clone() };
        (secrets.apply(client.clone()).with_remedy(remedy), numbered(&self.json, number))
    }
}

/// A text of the call with this number.
pub(super) fn numbered(json: &str, number: u64) -> String {
    json.replace("{n}", &number.to_string())
}

/// Permutes the numbers of 40 bits, which is ten hexadecimal digits. Each step can be undone, so no two puts get the
/// same key, as they would with random numbers.
fn scatter(number: u64) -> u64 {
    const MASK: u64 = (1 << 40) - 1;
    [0x9e_3779_b97f, 0xbf_5847_6d1d, 0x94_d049_bb13].into_iter().fold(number, |number, odd| {
        let product = number.wrapping_mul(odd) & MASK;
        product ^ (product >> 20)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_put_of_a_run_has_a_key_of_its_own_under_the_clients_prefix() {
        let workload = Workload::new(b"acme/", 32, 10);
        let mut keys = std::collections::BTreeSet::new();
        for _ in 0..10 {
            for operation in workload.puts().then {
                let Operation::Put { key, value } = operation else { panic!("only puts") };
                assert!(key.starts_with(b"acme/bench/"));
                assert_eq!(value.len(), 32);
                assert!(keys.insert(key));
            }
        }
        assert_eq!(keys.len(), 100);
    }

    #[test]
    fn a_history_writes_unique_values_and_swaps_what_was_seen() {
        let workload = Workload::new(b"", 8, 1);
        let steps: Vec<_> =
            (0..500).map(|_| workload.step(7, 3, |_| Some("seen".into()))).collect();
        let values: std::collections::BTreeSet<_> =
            steps.iter().filter_map(|step| step.value.as_ref()).collect();
        let writes = steps.iter().filter(|step| step.value.is_some()).count();
        assert_eq!(values.len(), writes);
        for op in ["put", "get", "cas", "delete"] {
            assert!(steps.iter().any(|step| step.op == op), "{op}");
        }
        assert!(steps.iter().all(|step| (step.op == "cas") == step.expected.is_some()));
    }

    fn written(order: KeysOrder, overwrite: Option<u64>) -> Vec<Vec<u8>> {
        let workload = Workload::new(b"", 0, 100).with_keys(Keys { order, overwrite });
        let key = |operation| {
            let Operation::Put { key, .. } = operation else { panic!("only puts") };
            key
        };
        (0..100).flat_map(|_| workload.puts().then).map(key).collect()
    }

    #[test]
    fn random_keys_are_distinct_unordered_and_as_long_as_ascending_ones() {
        let ascending = written(KeysOrder::Ascending, None);
        assert!(ascending.is_sorted());
        let random = written(KeysOrder::Random, None);
        assert!(random.iter().all(|key| key.len() == ascending[0].len()));
        let rises = random.windows(2).filter(|pair| pair[0] < pair[1]).count();
        assert!((4800..5200).contains(&rises), "{rises}");
        assert_eq!(std::collections::BTreeSet::from_iter(random).len(), 10_000);
    }

    #[test]
    fn the_random_keys_of_two_runs_mix() {
        let runs = [0, 1]
            .map(|run| written(KeysOrder::Random, None).into_iter().map(move |key| (key, run)));
        let all = Vec::from_iter(std::collections::BTreeSet::from_iter(runs.into_iter().flatten()));
        let changes = all.windows(2).filter(|pair| pair[0].1 != pair[1].1).count();
        assert!((9_000..11_000).contains(&changes), "{changes}");
    }

    #[test]
    fn overwriting_cycles_over_the_same_keys_in_either_order() {
        for order in [KeysOrder::Ascending, KeysOrder::Random] {
            let keys = written(order, Some(37));
            assert_eq!(keys[..10_000 - 37], keys[37..]);
            assert_eq!(std::collections::BTreeSet::from_iter(keys).len(), 37);
        }
    }
}

//! A log that is replayed, or executed by replicas of several releases, has one result.

use super::Machine;
use crate::memory_storage::MemoryStorage;
use crate::overlay::BlockView;
use crate::storage::{Durability, Storage, TableReader, WriteBatch};
use conclave_protocol::kv::{Compare, Operation, Relation, Target, Transaction};
use conclave_protocol::table::Table;
use conclave_protocol::wire;

/// Marsaglia's xorshift64: the same numbers in every build.
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) as usize % bound
    }

    fn key(&mut self) -> Vec<u8> {
        vec![b'k', self.below(24) as u8]
    }

    /// Most values are small; the others reach the caps of a range and of an answer.
    fn value(&mut self) -> Vec<u8> {
        let length = [0, 1, 9, 40, 2000, 90_000, 400_000, (1 << 20) - 42, 1 << 20][self.below(9)];
        vec![self.below(3) as u8; length]
    }

    fn compare(&mut self) -> Compare {
        let relation = [Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater];
        let target = match self.below(4) {
            0 => Target::Value(self.value()),
            1 => Target::CreateRevision(self.below(9) as u64),
            2 => Target::ModRevision(self.below(60) as u64),
            _ => Target::Version(self.below(4) as u64),
        };
        Compare { key: self.key(), relation: relation[self.below(4)], target }
    }

    fn operation(&mut self) -> Operation {
        match self.below(8) {
            0 | 1 => Operation::Put { key: self.key(), value: self.value() },
            2 | 3 => Operation::Delete { key: self.key() },
            4 => Operation::Get { key: self.key() },
            _ => {
                let to = (self.below(3) > 0).then(|| self.key().into());
                let limit = [0, 0, 1, 2, 7][self.below(5)];
                Operation::Range { from: self.key(), to, limit }
            }
        }
    }

    fn transaction(&mut self) -> Transaction {
        let compares = (0..self.below(3)).map(|_| self.compare()).collect();
        let then = (0..self.below(9)).map(|_| self.operation()).collect();
        let otherwise = (0..self.below(5)).map(|_| self.operation()).collect();
        Transaction { compares, then, otherwise }
    }
}

/// FNV-1a over words of 8 bytes: fast, and the same in every build.
fn fingerprint(so_far: u64, bytes: &[u8]) -> u64 {
    let words = bytes.chunks(8).map(|chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        u64::from_le_bytes(word)
    });
    let mix = |hash: u64, word: u64| (hash ^ word).wrapping_mul(0x0100_0000_01b3);
    words.fold(mix(so_far, bytes.len() as u64), mix)
}

#[test]
fn transactions_have_the_answers_and_writes_that_the_first_release_gave_them() {
    let storage = MemoryStorage::new();
    let mut numbers = Numbers(0x9e37_79b9_7f4a_7c15);
    let mut found = 0xcbf2_9ce4_8422_2325;
    for height in 1..=60 {
        let mut machine = Machine::new(&storage);
        machine.height = height;
        for _ in 0..8 {
            machine.answer_bytes_max = [usize::MAX, 3 << 20, 1 << 20, 5000][numbers.below(4)];
            let transaction = numbers.transaction();
            found = fingerprint(found, &wire::encode(&machine.run(&transaction)));
        }
        let mut batch = WriteBatch::default();
        let written = std::mem::replace(&mut machine.view, BlockView::new(&storage));
        for (table, key, value) in written.into_overlay().into_writes() {
            match value {
                Some(value) => batch.put(table, key, value),
                None => batch.delete(table, key),
            }
        }
        storage.write(batch, Durability::Synced).unwrap();
    }
    let rows = storage.scan(Table::Store, b"", None, usize::MAX).unwrap();
    found = fingerprint(found, &wire::encode(&rows));
    assert_eq!(
        found, 8_203_308_119_558_957_741,
        "replicas of this release would diverge from those of earlier ones"
    );
}

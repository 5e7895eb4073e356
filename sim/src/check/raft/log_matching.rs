//! Log Matching: if two logs contain an entry with the same index and term, then the logs are identical in all entries up
//! through the given index (Raft, Figure 3).
//!
//! Each entry of one index and term, wherever it is written, has to hold the same batch and follow an entry of the same
//! term.

use super::super::{Check, Fact, Roles};
use super::{Log, Logs, TERM_AND_VOTE};
use conclave_crypto::digest::Digest;
use conclave_engines::engine::JournalKey;
use conclave_protocol::types::{Sequence, Term};
use conclave_protocol::wire;
use std::collections::BTreeMap;

/// The digest of an entry's batch, and the term of the entry before it, where a log reached so far back.
type Held = (Digest, Option<Term>);

/// The logs, and each entry that was ever in one.
#[derive(Default)]
pub(in super::super) struct LogMatching {
    logs: Logs,
    entries: BTreeMap<(Sequence, Term), Held>,
    /// The replica that wrote an entry, as long as no other has.
    sole_holders: BTreeMap<(Sequence, Term), u16>,
}

impl LogMatching {
    fn compare(&mut self, replica: u16, index: Sequence) -> Result<(), String> {
        let Some(log) = self.logs.0.get(&replica) else { return Ok(()) };
        let Some((term, batch)) = log.entries.get(&index).copied() else { return Ok(()) };
        let before = Log::term(log, Sequence(index.0 - 1));
        if !self.entries.contains_key(&(index, term)) {
            self.sole_holders.insert((index, term), replica);
        } else if self.sole_holders.get(&(index, term)) != Some(&replica) {
            self.sole_holders.remove(&(index, term));
        }
        let (known, follows) = self.entries.entry((index, term)).or_insert((batch, before));
        let same = *known == batch && (*follows == before || follows.is_none() || before.is_none());
        *follows = follows.or(before);
        if same {
            Ok(())
        } else {
            Err(format!("r{replica} holds another entry {index} of term {term}"))
        }
    }

    /// A lone voter, or a primary of VSR, can vote for itself and lead in one step. If it loses that write, it has sent nothing
    /// in the term, and may lead it again with other entries.
    fn forget_unseen(&mut self, replica: u16, records: &[(JournalKey, Vec<u8>)]) {
        let record = records.iter().find(|(key, _)| *key == TERM_AND_VOTE);
        let decoded =
            record.and_then(|(_, bytes)| wire::decode(bytes, wire::CONTROL_BYTES_MAX).ok());
        let (durable, vote): (Term, Option<u16>) = decoded.unwrap_or_default();
        self.sole_holders.retain(|entry @ (_, term), holder| {
            let is_unseen =
                *holder == replica && (*term > durable || (*term == durable && vote.is_none()));
            if is_unseen {
                self.entries.remove(entry);
            }
            !is_unseen
        });
    }
}

impl Check for LogMatching {
    fn name(&self) -> &'static str {
        "log matching"
    }

    fn see(&mut self, fact: &Fact<'_>, _: &Roles) -> Result<(), String> {
        self.logs.see(fact);
        if let Fact::Recovered { replica, records } = fact {
            self.forget_unseen(*replica, records);
        }
        let Fact::Journals { replica, write } = fact else { return Ok(()) };
        for record in &write.records {
            if let JournalKey::Sequenced(index, _) = record.key {
                self.compare(*replica, index)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::testing::roles;
    use super::super::testing::entries;
    use super::*;

    #[test]
    fn an_entry_that_follows_a_different_one_in_another_log_is_refused() {
        let mut check = LogMatching::default();
        let mut see = |replica, first, terms: &[u64]| {
            let write = entries(first, terms);
            check.see(&Fact::Journals { replica, write: &write }, &roles(4, &[])).is_ok()
        };
        assert!(see(0, 1, &[1, 1, 3]) && see(1, 1, &[1, 1, 3]) && see(2, 1, &[1, 2]));
        assert!(!see(2, 3, &[3]));
    }
}

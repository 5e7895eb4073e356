//! The keys and values that `ledger export --state`, `snapshot export`, `archive replay --until` and `recover` write for another cluster, and the
//! count of those that they leave out.

use super::journal_tail::Ledger;
use super::{Home, past, scratch, unreadable};
use crate::commands::{CommandError, tell};
use conclave_config::ExitCode;
use conclave_config::saved_seal::SavedSeal;
use conclave_crypto::Digest;
use conclave_ledger::blocks::awaits_certified_state;
use conclave_ledger::registry::{Registry, stored_generation};
use conclave_ledger::storage::{Storage, TableReader};
use conclave_protocol::call_json::bytes;
use conclave_protocol::governance::seals::Seal;
use conclave_protocol::governance::takeover::TAKEOVERS_SEARCHED;
use conclave_protocol::kv::Row;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use serde_json::Value;
use std::io::Write;

/// Rows read at once.
const ROWS_PER_READ: usize = 256;

/// Says why the state of a ledger is of no use for now, if [`awaits_certified_state`].
pub(super) const AWAITS_CERTIFIED_STATE: &str =
    "a certified state is about to replace that of this ledger; start the node and let it finish";

/// Counts the keys that an export wrote, and those that it left out.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::commands) struct StateCounts {
    pub(in crate::commands) written: u64,
    /// Keys that end with a lease, such as locks. Without their leases they would never end.
    pub(in crate::commands) leased: u64,
    /// Progress keys of imports. In another cluster they would tell of imports that never ran there.
    pub(in crate::commands) progress: u64,
    /// Rows of events. They cite this cluster's blocks, and would make the deployment of their module fail in another.
    pub(in crate::commands) events: u64,
    /// Sealed prefixes, each of which has a line.
    pub(in crate::commands) seals: u64,
}

impl StateCounts {
    /// Counts a row of the store, and returns its line for `conclave import` unless it is left out.
    pub(in crate::commands) fn line(
        &mut self,
        key: &[u8],
        row: &[u8],
        registry: &Registry,
    ) -> Result<Option<Value>, StorageError> {
        if registry.event_prefixes().owner_of(key).is_some() {
            self.events += 1;
            return Ok(None);
        }
        let Row { value, lease, .. } = Row::parse(row)?;
        // The end of a lease does not remove a key that has come to belong to an application.
        if lease.is_some() && !registry.deployments().guards(key) {
            self.leased += 1;
            return Ok(None);
        }
        if is_import_progress(key, value) {
            self.progress += 1;
            return Ok(None);
        }
        self.written += 1;
        let mut line = bytes("key", key);
        if let (Value::Object(line), Value::Object(value)) = (&mut line, bytes("value", value)) {
            line.extend(value);
        }
        Ok(Some(line))
    }

    /// The numbers of the keys that were left out, for a command's result.
    pub(in crate::commands) fn left_out_facts(self) -> [(&'static str, Value); 3] {
        [
            ("left_out_event_keys", self.events.into()),
            ("left_out_leased_keys", self.leased.into()),
            ("left_out_progress_keys", self.progress.into()),
        ]
    }

    /// Names the keys that were left out, if there are any.
    pub(in crate::commands) fn left_out(self) -> Option<String> {
        let Self { leased, progress, events, .. } = self;
        let of_events = if events > 0 {
            format!(", {events} of the events of applications")
        } else {
            String::new()
        };
        (leased + progress + events > 0).then(|| {
            format!("{leased} with a lease, {progress} with the progress of an import{of_events}")
        })
    }
}

/// Prints the keys and values after the block `last`, or else the present ones.
pub(super) fn export(
    home: &Home,
    storage: &Ledger,
    last: Option<Sequence>,
    out: &mut impl Write,
) -> Result<ExitCode, CommandError> {
    if awaits_certified_state(storage).map_err(unreadable)? {
        return Err(CommandError::new(ExitCode::Error, AWAITS_CERTIFIED_STATE));
    }
    let cluster = home.genesis.cluster();
    let counts = match last {
        None => write_state(storage, cluster, out)?,
        Some(last) => {
            let directory = scratch::directory()?;
            let state = past::state_after(home, storage, last, directory.path())?;
            write_state(&*state, cluster, out)?
        }
    };
    if let Some(left_out) = counts.left_out() {
        tell(&format!("note: keys written: {}; left out: {left_out}", counts.written));
    }
    Ok(ExitCode::Ok)
}

/// The lines of a sealed prefix: its last generation, and that before each takeover. These lines come first,
/// and let the prefixes' owners keep the values readable.
pub(in crate::commands) fn seal_lines(
    tables: &dyn TableReader,
    seal: &Seal,
    cluster: Digest,
) -> Result<String, StorageError> {
    let (mut lines, mut next) = (Vec::new(), Some(seal.generation));
    while let Some(number) = next.filter(|_| lines.len() <= TAKEOVERS_SEARCHED) {
        let missing = || StorageError {
            operation: "read",
            location: format!("generation {number} of {:?}", seal.prefix),
            reason: "it is missing".to_owned(),
        };
        let generation = stored_generation(tables, &seal.prefix, number)?.ok_or_else(missing)?;
        next = generation.value.last_before_takeover();
        lines.push(SavedSeal { cluster, generation }.line());
    }
    Ok(lines.join("\n"))
}

/// Writes the seals, and then keys and values in the order of keys.
pub(in crate::commands) fn write_state(
    storage: &impl Storage,
    cluster: Digest,
    out: &mut impl Write,
) -> Result<StateCounts, CommandError> {
    let (mut from, mut counts) = (Vec::new(), StateCounts::default());
    // A ledger that was never started has no registry either.
    if storage.last(Table::Store, None).map_err(unreadable)?.is_none() {
        return Ok(counts);
    }
    let registry = Registry::load(storage).map_err(unreadable)?;
    for seal in &registry.seals().prefixes {
        writeln!(out, "{}", seal_lines(storage, seal, cluster).map_err(unreadable)?)?;
        counts.seals += 1;
    }
    loop {
        let rows = storage.scan(Table::Store, &from, None, ROWS_PER_READ).map_err(unreadable)?;
        for (key, row) in &rows {
            if let Some(line) = counts.line(key, row, &registry).map_err(unreadable)? {
                writeln!(out, "{line}")?;
            }
        }
        let Some((last, _)) = rows.last().filter(|_| rows.len() == ROWS_PER_READ) else {
            return Ok(counts);
        };
        // The least key above the last one read.
        from = [last.as_slice(), &[0]].concat();
    }
}

/// Whether this is a row in which `conclave import` notes its progress. Its key is a prefix that the client may write,
/// `_import/` and a name; its value is an object of three fields.
fn is_import_progress(key: &[u8], value: &[u8]) -> bool {
    const NAME: &[u8] = b"_import/";
    const FIELDS: [&str; 3] = ["digest", "finished", "records"];
    key.windows(NAME.len()).any(|part| part == NAME)
        && serde_json::from_slice::<serde_json::Map<String, Value>>(value).is_ok_and(|object| {
            object.len() == 3 && FIELDS.iter().all(|field| object.contains_key(*field))
        })
}

#[cfg(test)]
mod tests {
    use super::is_import_progress;

    #[test]
    fn only_import_progress_is_left_out_of_the_exported_state() {
        let progress = br#"{"records":2,"digest":"00ff","finished":true}"#;
        assert!(is_import_progress(b"_import/a.csv", progress));
        assert!(is_import_progress(b"acme/_import/a.csv", progress));
        assert!(!is_import_progress(b"acme/imports", progress));
        assert!(!is_import_progress(b"_import/a.csv", b"{\"records\":2}"));
        assert!(!is_import_progress(b"_import/a.csv", &[0xff]));
    }
}

//! How an import finds its progress key, and the record at which it continues.

use conclave_client_lib::Client;
use conclave_client_lib::text::thousands;
use conclave_crypto::{Digest, digest};
use conclave_protocol::frames::page_wire::PageQuery;
use conclave_protocol::kv::call::{Entry, KeyRange, Range};
use conclave_records::{ParsedRecord, Record, RecordError};
use std::collections::HashMap;
use std::io::Write as _;
use std::path::Path;
use tokio::sync::mpsc;

use super::Import;
use super::input::PROGRESS;
use super::pipeline::ImportProgress;
use super::sealed_digest::SealedDigest;
use super::sealing::Sender;
use crate::cli::output::{Failure, printable};

/// The start of the names that imports from pipes get.
const PIPE_NAME: &str = "stdin-";

/// The most unfinished imports from pipes that `--resume` without a name lists.
const UNFINISHED_MAX: usize = 5;

/// The most progress keys of pipes that are searched for unfinished imports. Each import from a pipe that was continued
/// leaves one.
const PIPES_MAX: u32 = 10_000;

/// The most sealed values that `--resume` can compare with the ledger's. Each takes 64 bytes of memory.
const COMPARED_MAX: usize = 1_000_000;

/// The progress key of one import.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    name: String,
    pub(super) key: Vec<u8>,
    /// Whether the name was made up for a pipe; the key is then deleted when the import is done.
    pub(super) temporary: bool,
}

impl Import {
    /// The name for the progress key: that of `--name`, or else the file's. A pipe has none, because the next pipe
    /// would share it.
    pub(super) fn file_name(&self) -> Option<String> {
        if let Some(name) = &self.name {
            return Some(name.clone());
        }
        let piped = ["/dev", "/proc"].iter().any(|root| self.file.starts_with(root))
            && !self.file.symlink_metadata().is_ok_and(|it| it.is_file());
        conclave_system::files::name_on_disk(&self.file).filter(|name| !piped && name != "-")
    }

    pub(super) fn checkpoint(&self, prefix: &[u8]) -> Checkpoint {
        let name = self.file_name();
        let temporary = name.is_none();
        Checkpoint::new(prefix, name.unwrap_or_else(piped_name), temporary)
    }

    /// Warns that there is nothing to resume. For a pipe it also lists unfinished imports that the user may mean,
    /// because an import from a pipe is found only by its name.
    pub(super) async fn tell_nothing_found(
        &self,
        client: &Client,
        checkpoint: &Checkpoint,
    ) -> Result<(), Failure> {
        let mut text = "no earlier import to resume; starting with the first record".to_owned();
        if checkpoint.temporary {
            let piped = [client.prefix(), PROGRESS.as_bytes(), PIPE_NAME.as_bytes()].concat();
            let (entries, _, _) = client.prefixed(&piped, PIPES_MAX).await?;
            let unfinished = entries.iter().filter_map(|entry| {
                let name = &entry.key[client.prefix().len() + PROGRESS.len()..];
                let progress = serde_json::from_slice::<ImportProgress>(&entry.value).ok();
                Some((name, progress.filter(|progress| !progress.finished)?))
            });
            for (name, progress) in unfinished.take(UNFINISHED_MAX) {
                text.push_str(&format!(
                    "\n  to resume a pipe that stopped after {} records, add --name {}",
                    thousands(progress.records),
                    printable(&String::from_utf8_lossy(name))
                ));
            }
        }
        // The import goes on even if the warning cannot be shown.
        let _ = writeln!(std::io::stderr(), "warning: {text}");
        Ok(())
    }

    /// The progress from which to start, according to the value of the progress key.
    pub(super) fn start(&self, held: Option<&[u8]>) -> Result<ImportProgress, Failure> {
        let Some(held) = held else { return Ok(ImportProgress::start()) };
        let progress: ImportProgress = serde_json::from_slice(held).map_err(|error| {
            Failure::invalid(format!(
                "the progress key of this import holds no progress ({error}); choose another --name"
            ))
        })?;
        if self.resume {
            return Ok(progress);
        }
        if !progress.finished && progress.records > 0 {
            // The import goes on even if the note cannot be shown.
            let _ = writeln!(
                std::io::stderr(),
                "an import of this name stopped after {} records; starting over, --resume would continue",
                thousands(progress.records)
            );
        }
        Ok(ImportProgress::start())
    }
}

impl Checkpoint {
    /// The key lies under the prefix that this client may write. Elsewhere the client could not write it.
    pub(super) fn new(prefix: &[u8], name: String, temporary: bool) -> Self {
        let key = [prefix, PROGRESS.as_bytes(), name.as_bytes()].concat();
        Self { name, key, temporary }
    }

    /// The options that continue an import that ended early.
    pub(super) fn resume(&self) -> String {
        let name = if self.temporary { format!(" --name {}", self.name) } else { String::new() };
        format!("--resume{name}")
    }

    pub(super) fn how_to_go_on(&self) -> String {
        format!("run again with {}; it skips what is already stored", self.resume())
    }
}

/// A name for an import from a pipe, which no other import has.
fn piped_name() -> String {
    format!("{PIPE_NAME}{:08x}", rand::random::<u32>())
}

/// Skips the records that are in the ledger already and checks that they are the same. Returns the progress after them, and the
/// sealed values among them. Without a `sender`, no record lies under a seal.
pub(super) async fn skip(
    sender: Option<&Sender>,
    records: &mut mpsc::Receiver<Result<ParsedRecord, RecordError>>,
    start: &ImportProgress,
    file: &Path,
) -> Result<(ImportProgress, SealedDigest), Failure> {
    let mut reached = ImportProgress::start();
    let (mut sealed, mut values) = (SealedDigest::default(), HashMap::new());
    while reached.records < start.records {
        let Some(found) = records.recv().await else { break };
        let found =
            found.map_err(|error| Failure::invalid(format!("{}: {error}", file.display())))?;
        reached = reached.after_found(&found);
        if let Some(sender) = sender
            && let Some((seal, keys)) = sender.seal_of(&found).await?
        {
            let Record { key, value, .. } = &found.record;
            sealed.add((seal, &keys), value);
            if values.len() <= COMPARED_MAX {
                values.insert(fingerprint(key), fingerprint(value));
            }
        }
    }
    // Up to release 0.8 the digest left sealed values out, so only the ledger tells whether they are the same.
    let is_same = reached.records == start.records
        && (sealed.matches(reached.digest, start.digest)
            || (reached.digest == start.digest && are_stored(sender, &sealed, values).await?));
    if is_same {
        return Ok((reached, sealed));
    }
    Err(Failure::invalid(format!(
        "the first {} records of {} are not those that were imported before; without --resume the import \
         starts over, and --name gives this file a progress key of its own",
        thousands(start.records),
        file.display()
    )))
}

/// Whether the ledger has all these values, each given by the fingerprints of its key and itself.
async fn are_stored(
    sender: Option<&Sender>,
    sealed: &SealedDigest,
    mut values: HashMap<Digest, Digest>,
) -> Result<bool, Failure> {
    if values.len() > COMPARED_MAX {
        return Ok(false);
    }
    let Some(client) = sender.map(|it| &it.reader) else { return Ok(values.is_empty()) };
    for seal in sealed.seals() {
        let mut pages =
            client.pages(PageQuery::first(&Range::new(KeyRange::prefix(seal.as_bytes()))));
        while let Some(paged) = pages.next().await? {
            for Entry { key, value, .. } in paged.page.entries.iter().map(|it| &it.entry) {
                if values.remove(&fingerprint(key)).is_some_and(|it| it != fingerprint(value)) {
                    return Ok(false);
                }
            }
        }
    }
    Ok(values.is_empty())
}

fn fingerprint(bytes: &[u8]) -> Digest {
    digest("import-compared", &[bytes])
}

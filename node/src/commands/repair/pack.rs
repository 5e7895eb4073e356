//! A pack: the tar archive of a stopped replica's home, without its keys.

use super::{failed, stopped};
use crate::commands::ledger::{Home, height, unreadable};
use crate::commands::{CommandError, binary_output, open_input};
use crate::journal::{self, Records};
use crate::runtime::evidence;
use crate::storage::{Kind, OpenError};
use conclave_config::ExitCode;
use conclave_config::bounded::{Limit, Limited, is_too_large};
use conclave_config::home::members_file;
use conclave_config::home::node_config::{self, NodeConfig};
use conclave_ledger::storage::TableReader as _;
use conclave_protocol::table::Table;
use conclave_protocol::types::{ReplicaId, Sequence};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, BufWriter, Read as _, Write as _};
use std::path::{Path, PathBuf};

/// A pack has one directory, whose name is this and the replica's id.
const DIRECTORY: &str = "replica";

/// The file that says where the ledger ends, so that a reader need not unpack the ledger.
const LAST_BLOCK: &str = "last-block.json";

/// The bytes that are read of that file. A Byzantine quorum's proof fits.
const LAST_BLOCK_MAX: u64 = 1 << 20;

/// The most bytes before the content of an entry. The reader of tar keeps long names and attributes in memory.
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// The most bytes of one file of the journal. The largest is its log, of 160 MiB, which is read whole.
const FILE_BYTES_MAX: u64 = 512 << 20;

/// The most bytes of the journal: the largest window of the largest batches. A sparse entry may claim any length.
const JOURNAL_BYTES_MAX: u64 = 64 << 30;

/// The end of a ledger. The default stands for one that is empty or lost.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct LastBlock {
    pub(super) height: Sequence,
    /// The proof that the ledger keeps of this block.
    pub(super) proof: Vec<u8>,
}

impl LastBlock {
    pub(super) fn of(home: &Home) -> Result<Self, CommandError> {
        let ledger = match home.salvaged_ledger() {
            Err(CommandError::Open(OpenError::Missing { .. } | OpenError::Corrupt { .. })) => {
                return Ok(Self::default());
            }
            opened => opened?,
        };
        let height = height(&ledger).map_err(unreadable)?;
        let proof = ledger.get(Table::Commits, &height.0.to_be_bytes()).map_err(unreadable)?;
        Ok(Self { height, proof: proof.unwrap_or_default() })
    }
}

/// What an adoption needs of a pack.
#[derive(Default)]
pub(super) struct Pack {
    /// The replica that has made it, if its directory still says so.
    pub(super) replica: Option<ReplicaId>,
    /// Where its ledger ends, if the pack says so.
    pub(super) last_block: Option<LastBlock>,
    /// Its journal, unless that is lost.
    pub(super) journal: Option<Records>,
}

/// Writes the pack of a home to standard output. It has a `node.toml` of its own, since the home's may name files outside of it.
pub(super) fn write(directory: &Path) -> Result<(), CommandError> {
    let (home, config) = (stopped(directory)?, NodeConfig::load(directory)?);
    let mut archive = tar::Builder::new(BufWriter::new(binary_output()?));
    let root = PathBuf::from(format!("{DIRECTORY}{}", home.replica));
    let settings = format!(
        "replica = {}\ngenesis = \"genesis.toml\"\nkey = \"key\"\ndata = \"data\"\n",
        home.replica
    );
    // A ledger that cannot be read is packed all the same, for those who investigate it.
    let last_block = LastBlock::of(&home).ok().and_then(|it| serde_json::to_string(&it).ok());
    for (name, text) in [(node_config::FILE_NAME, Some(settings)), (LAST_BLOCK, last_block)] {
        let Some(text) = text else { continue };
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        archive
            .append_data(&mut header, root.join(name), text.as_bytes())
            .map_err(failed(directory))?;
    }
    let parts = [
        (config.genesis, "genesis.toml"),
        (directory.join(members_file::FILE_NAME), members_file::FILE_NAME),
        (home.path(Kind::Ledger), "data/ledger"),
        (home.path(Kind::Journal), "data/journal"),
        (evidence::directory(&config.data), "data/evidence"),
    ];
    for (path, name) in parts.iter().filter(|(path, _)| path.exists()) {
        append(&mut archive, path, &root.join(name)).map_err(failed(path))?;
    }
    archive.into_inner().and_then(|mut out| out.flush()).map_err(failed(directory))
}

/// Adds a file, or a directory without the entries that its file system has made, which may be unreadable.
fn append(archive: &mut tar::Builder<impl io::Write>, path: &Path, name: &Path) -> io::Result<()> {
    archive.append_path_with_name(path, name)?;
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            if !conclave_config::files::is_of_the_file_system(&entry) {
                append(archive, &entry.path(), &name.join(entry.file_name()))?;
            }
        }
    }
    Ok(())
}

/// Reads a pack of this home's cluster. It has an intact journal, or none but a ledger with blocks.
pub(super) fn read(path: &Path, home: &Home) -> Result<Pack, CommandError> {
    let unusable = |why: String| {
        let message = format!(
            "{} has no intact journal of this cluster, as `repair pack` writes it: {why}",
            path.display()
        );
        CommandError::new(ExitCode::InvalidInput, message)
    };
    let file = open_input(path).map_err(failed(path))?;
    let directory = tempfile::tempdir().map_err(failed(&std::env::temp_dir()))?;
    let mut pack = unpack(file, directory.path()).map_err(|error| unusable(error.to_string()))?;
    let has_blocks = pack.last_block.as_ref().is_some_and(|it| it.height > Sequence(0));
    match journal::inspect(directory.path(), &home.genesis.cluster(), &home.resources) {
        Ok(found) if found.damaged => return Err(unusable("its last write is damaged".to_owned())),
        Ok(found) => pack.journal = Some(found.records),
        Err(error) if error.lost() && has_blocks => {}
        Err(error) => {
            let unpacked = directory.path().to_string_lossy();
            return Err(unusable(error.without_advice().replace(&*unpacked, "data/journal")));
        }
    }
    Ok(pack)
}

/// Writes only the plain files directly in `data/journal`, since another organization has made the archive.
fn unpack(file: impl io::Read, journal: &Path) -> io::Result<Pack> {
    let limit = Limit::new(HEADER_BYTES_MAX);
    let mut archive = tar::Archive::new(Limited::new(io::BufReader::new(file), &limit));
    let (mut pack, mut journal_bytes) = (Pack::default(), 0);
    for entry in archive.entries()? {
        let mut entry = entry.map_err(|error| match is_too_large(&error) {
            true => io::Error::other("an entry has a header of more than 1 MiB"),
            false => io::Error::other("it is not a whole tar archive"),
        })?;
        let (path, kind) = (entry.path()?.into_owned(), entry.header().entry_type());
        // The content comes before the next header, whether it is read or skipped.
        let stored = if kind.is_gnu_sparse() { entry.header().entry_size()? } else { entry.size() };
        limit.set(stored.saturating_add(HEADER_BYTES_MAX));
        let Some((parent, name)) = path.parent().zip(path.file_name()) else { continue };
        if !(kind.is_file() || kind.is_gnu_sparse()) {
            continue;
        }
        if parent.ends_with("data/journal") {
            journal_bytes = entry.size().saturating_add(journal_bytes);
            if entry.size() > FILE_BYTES_MAX || journal_bytes > JOURNAL_BYTES_MAX {
                let why = "it has a file of more than 512 MiB, or more than 64 GiB in all";
                return Err(io::Error::other(why));
            }
            io::copy(&mut entry, &mut fs::File::create(journal.join(name))?)?;
        } else if name == LAST_BLOCK {
            pack.last_block = Some(serde_json::from_reader(entry.take(LAST_BLOCK_MAX))?);
        } else {
            continue;
        }
        let id = parent.iter().find_map(|it| it.to_str()?.strip_prefix(DIRECTORY)?.parse().ok());
        pack.replica = id.map(ReplicaId);
    }
    // An archive ends with two empty blocks, of which the first has been read. Without them a cut one would look whole.
    let end = archive.into_inner().read_exact(&mut [0; 512]);
    end.map(|()| pack).map_err(|_| io::Error::other("it is cut short"))
}

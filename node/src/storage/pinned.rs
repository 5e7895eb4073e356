//! The files of a ledger as they were at one moment, for reading beside the replica that writes them.
//!
//! RocksDB never changes a table or blob file, only appends to its manifest and logs, and deletes a file only after the
//! manifest says so. So the files that were opened while the manifest did not change are what a killed replica would
//! have left, and stay readable when the replica deletes them. A temporary directory presents them as an instance: it
//! has copies of the manifest and the logs, and links to the open descriptors of the rest.
//!
//! RocksDB's secondary instances do not keep blob files from vanishing. Its checkpoints need the replica's help, and
//! would fill the replica's disk if their reader were killed. Open files are released however the process ends.

use super::place::CURRENT;
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use tempfile::TempDir;

/// How often the files are listed at most. Each attempt opens only those that are new, so it is quick.
const ATTEMPTS_MAX: usize = 100;

/// The open files, and the directory that presents them.
pub(super) struct PinnedFiles {
    directory: TempDir,
    files: BTreeMap<String, File>,
}

impl PinnedFiles {
    /// Pins the files of the instance at `path`, and changes nothing there.
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        // Only this user may read it, because the logs hold values of the cluster.
        let private = Permissions::from_mode(0o700);
        let directory =
            tempfile::Builder::new().prefix("conclave-").permissions(private).tempdir()?;
        let mut pinned = Self { directory, files: BTreeMap::new() };
        for _ in 0..ATTEMPTS_MAX {
            match pinned.try_pin(path) {
                Ok(true) => return Ok(pinned),
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                Ok(false) | Err(_) => {}
            }
        }
        Err(io::Error::other("its files change too quickly or are missing; try again"))
    }

    /// The directory that can be opened as an instance.
    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Removes the logs once RocksDB has read them, so that an interrupted command leaves no values behind.
    pub(super) fn remove_logs(&mut self) {
        let directory = self.directory.path();
        self.files
            .retain(|name, _| !is_log(name) || fs::remove_file(directory.join(name)).is_err());
    }

    /// Returns whether the manifest stayed the same while the files were opened.
    fn try_pin(&mut self, path: &Path) -> io::Result<bool> {
        let before = manifest(path)?;
        let mut names = vec![before.0.clone()];
        for entry in fs::read_dir(path)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if is_log(&name) || is_immutable(&name) {
                names.push(name);
            }
        }
        let mut lengths = Vec::new();
        for name in &names {
            if !self.files.contains_key(name) {
                self.files.insert(name.clone(), File::open(path.join(name))?);
            }
            let grows = !is_immutable(name);
            lengths.push(if grows { Some(self.files[name].metadata()?.len()) } else { None });
        }
        if manifest(path)? != before {
            return Ok(false);
        }
        for (name, length) in names.iter().zip(lengths) {
            let (file, to) = (&self.files[name], self.path().join(name));
            match length {
                Some(length) => drop(io::copy(&mut file.take(length), &mut File::create(to)?)?),
                None => symlink(conclave_system::files::path_of_open(file), to)?,
            }
        }
        fs::write(self.path().join(CURRENT), format!("{}\n", before.0))?;
        Ok(true)
    }
}

/// The name and the length of the current manifest.
fn manifest(path: &Path) -> io::Result<(String, u64)> {
    let name = fs::read_to_string(path.join(CURRENT))?.trim_end().to_owned();
    if name.strip_prefix("MANIFEST-").is_none_or(|number| number.parse::<u64>().is_err()) {
        return Err(io::Error::other("its file CURRENT does not name a manifest"));
    }
    let length = fs::metadata(path.join(&name))?.len();
    Ok((name, length))
}

fn is_log(name: &str) -> bool {
    Path::new(name).extension().is_some_and(|it| it == "log")
}

fn is_immutable(name: &str) -> bool {
    Path::new(name).extension().is_some_and(|it| it == "sst" || it == "blob")
}

#[cfg(test)]
mod tests {
    use super::super::{Kind, RocksStorage, SharedResources, table_handle};
    use conclave_crypto::Digest;
    use conclave_ledger::storage::{Durability, Storage as _, TableReader as _, WriteBatch};
    use conclave_protocol::table::Table;

    const TABLES: [Table; 2] = [Table::Store, Table::Bodies];

    #[test]
    fn a_reader_keeps_one_state_while_the_writer_replaces_all_files() {
        let directory = tempfile::tempdir().unwrap();
        let (path, resources) = (directory.path().join("ledger"), SharedResources::default());
        let writer = RocksStorage::create(Kind::Ledger, &path, &Digest::ZERO, &resources).unwrap();
        let write = |round: u8| {
            let mut batch = WriteBatch::default();
            for table in TABLES {
                batch.put(table, b"k", vec![round; 20_000]);
            }
            writer.write(batch, Durability::Buffered).unwrap();
            writer.flush().unwrap();
            for table in TABLES {
                let handle = table_handle(&writer.db, table).unwrap();
                writer.db.compact_range_cf(&handle, None::<&[u8]>, None::<&[u8]>);
            }
        };
        let pin = || RocksStorage::open_pinned(&path, &resources).unwrap().0;
        let rounds =
            |reader: RocksStorage| TABLES.map(|it| reader.get(it, b"k").unwrap().unwrap()[0]);
        write(0);
        let first = pin();
        std::thread::scope(|scope| {
            let writing = scope.spawn(|| (1..20).for_each(write));
            while !writing.is_finished() {
                let [one, other] = rounds(pin());
                assert_eq!(one, other);
            }
        });
        assert_eq!((rounds(first), rounds(pin())), ([0, 0], [19, 19]));
    }
}

//! Replicas whose machine has a fault: a wrong clock, small socket buffers, a disk that hangs or is nearly full.

use crate::binaries;
use crate::command::{self, CommandOutcome};
use crate::node::Node;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The faults of a replica's machine; none by default.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    /// Whether it notes what is synced, for [`Self::cut_power`].
    pub notes_syncs: bool,
    /// By how much its clock is ahead, seconds.
    pub ahead_s: u32,
    /// The size that its kernel reports for each socket buffer, in place of the true one. Bytes.
    pub socket_buffer: Option<u32>,
    /// Time by which each sync of its disk takes longer, milliseconds.
    pub sync_ms: u32,
    /// A part of paths, which may have a shell's wildcards, and a file. While that file exists, calls that sync a file
    /// or open a directory with such a path do not return.
    pub hanging: Option<(&'static str, PathBuf)>,
    /// Its disk reports that it is full while this file exists.
    pub full: Option<PathBuf>,
    /// The size of a disk of its own for its data, MiB. Only where [`has_small_disks`] holds.
    pub disk_mib: Option<u32>,
    /// A fault that comes with one of its syncs.
    pub sync_fault: Option<SyncFault>,
}

/// A fault at the sync of this number, counted from 1 and without those of RocksDB's compactions.
#[derive(Clone, Copy, Debug)]
pub enum SyncFault {
    /// The process is killed in place of that sync.
    PowerFails(u32),
    /// That sync and all later ones report a full disk.
    Full(u32),
}

/// Why a test is skipped where [`has_small_disks`] does not hold.
pub const NO_SMALL_DISKS: &str = "this system allows no mount namespace";

/// Whether a process here may mount a small disk that it alone sees.
#[must_use]
pub fn has_small_disks() -> bool {
    command::run(Path::new("unshare"), ["--map-root-user", "--mount", "true"]).code == 0
}

impl Machine {
    /// Starts a replica on this machine.
    ///
    /// # Panics
    /// If it runs already or cannot be started.
    pub fn start(&self, node: &mut Node) {
        let mut commands = self.exports(&node.home);
        if let Some(mib) = self.disk_mib {
            let (data, copy) = (node.data(), node.home.join("data.copy"));
            let (data, copy) = (data.display(), copy.display());
            commands += &format!(
                "; exec unshare --map-root-user --mount sh -c '\
                 cp -a \"{data}\" \"{copy}\" && mount -t tmpfs -o size={mib}m tmpfs \"{data}\" && \
                 cp -a \"{copy}/.\" \"{data}\" && exec \"$0\" \"$@\"' \"$0\" \"$@\""
            );
        }
        node.start_from_shell(&commands);
    }

    /// Runs a command of `conclave-node` on this machine, whose own files go into `directory`. If the power is to fail,
    /// the files below `target` afterwards lose what the command has not synced, even if it came to its end.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn run(&self, directory: &Path, arguments: &[String], target: &Path) -> CommandOutcome {
        fs::write(directory.join(SYNCED_LENGTHS), "").expect("a file of our own");
        let exports = Self { notes_syncs: true, ..self.clone() }.exports(directory);
        let script = format!("{exports}; exec \"$0\" \"$@\"");
        let shell = ["-c".to_owned(), script, binaries::conclave_node().display().to_string()];
        let outcome = command::run(Path::new("sh"), shell.iter().chain(arguments));
        if matches!(self.sync_fault, Some(SyncFault::PowerFails(_))) {
            lose_unsynced(target, &synced_lengths(directory));
        }
        outcome
    }

    /// Kills a replica, and takes from its ledger all that was not synced.
    pub fn cut_power(node: &mut Node) {
        node.kill();
        lose_unsynced(&node.data().join("ledger"), &synced_lengths(&node.home));
    }

    /// The shell command that brings about the faults, by a library that is built in this directory.
    fn exports(&self, directory: &Path) -> String {
        let (source, library) = (directory.join("machine.c"), directory.join("machine.so"));
        let (from, to) = (source.to_string_lossy(), library.to_string_lossy());
        if !library.exists() {
            fs::write(&source, include_str!("machine.c")).expect("a file of our own");
            // `cc` is installed wherever Rust programs are built, since it links them.
            let arguments = ["-shared", "-fPIC", "-O1", "-o", &*to, &*from, "-ldl"];
            command::run(Path::new("cc"), arguments).succeeds();
        }
        let Self { ahead_s, sync_ms, .. } = self;
        let mut commands =
            format!("export LD_PRELOAD='{to}' MACHINE_AHEAD_S={ahead_s} MACHINE_SYNC_MS={sync_ms}");
        if self.notes_syncs {
            commands +=
                &format!(" MACHINE_SYNCED_LENGTHS='{}'", directory.join(SYNCED_LENGTHS).display());
        }
        if let Some(bytes) = self.socket_buffer {
            commands += &format!(" MACHINE_SOCKET_BUFFER={bytes}");
        }
        if let Some((part, file)) = &self.hanging {
            let file = file.display();
            commands += &format!(" MACHINE_HANGING='{part}' MACHINE_WHILE_THERE='{file}'");
        }
        if let Some(file) = &self.full {
            commands += &format!(" MACHINE_FULL_WHILE_THERE='{}'", file.display());
        }
        match self.sync_fault {
            Some(SyncFault::PowerFails(at)) => commands += &format!(" MACHINE_KILLED_AT_SYNC={at}"),
            Some(SyncFault::Full(from)) => commands += &format!(" MACHINE_FULL_FROM_SYNC={from}"),
            None => {}
        }
        commands
    }
}

/// The file that gets a line for each sync.
const SYNCED_LENGTHS: &str = "synced-lengths";

fn synced_lengths(directory: &Path) -> BTreeMap<u64, u64> {
    let list = fs::read_to_string(directory.join(SYNCED_LENGTHS)).expect("a file of our own");
    let lines = list.lines().filter_map(|line| line.split_once(' '));
    lines.filter_map(|(inode, length)| inode.parse().ok().zip(length.parse().ok())).collect()
}

/// Cuts each file below a directory to the length that was synced, by inode. Follows no links.
fn lose_unsynced(directory: &Path, synced: &BTreeMap<u64, u64>) {
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        let found = path.symlink_metadata().expect("it was listed");
        if found.is_dir() {
            lose_unsynced(&path, synced);
        } else if found.is_file() {
            let length = found.len().min(synced.get(&found.ino()).copied().unwrap_or(0));
            let file = fs::File::options().write(true).open(&path);
            file.and_then(|file| file.set_len(length)).expect("a file of our own");
        }
    }
}

//! Replicas whose machine has a fault: a wrong clock, small socket buffers, a disk that hangs or is nearly full.

use crate::command;
use crate::node::Node;
use std::fs;
use std::path::{Path, PathBuf};

/// The faults of a replica's machine; none by default.
#[derive(Clone, Debug, Default)]
pub struct Machine {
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
        let library = node.home.join("machine.so");
        let source = node.home.join("machine.c");
        fs::write(&source, include_str!("machine.c")).expect("a file of our own");
        // `cc` is installed wherever Rust programs are built, since it links them.
        let compiler = Path::new("cc");
        let (from, to) = (source.to_string_lossy(), library.to_string_lossy());
        command::run(compiler, ["-shared", "-fPIC", "-O1", "-o", &*to, &*from, "-ldl"]).succeeds();
        let Self { ahead_s, sync_ms, .. } = self;
        let mut commands =
            format!("export LD_PRELOAD='{to}' MACHINE_AHEAD_S={ahead_s} MACHINE_SYNC_MS={sync_ms}");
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
}

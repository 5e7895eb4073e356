//! The description of a machine, which belongs to every figure measured on it.

use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// The machine that ran a comparison.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Machine {
    /// The cores that this process may use.
    pub cores: usize,
    /// The processor's name.
    pub processor: Option<String>,
    /// The type of the file system with the ledgers and journals.
    pub file_system: Option<String>,
}

impl Machine {
    /// Describes this machine, with the details that `/proc` gives. The ledgers are in `place`.
    pub fn of(place: &Path) -> Self {
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        let processors = read("/proc/cpuinfo");
        let name = processors.lines().find(|line| line.starts_with("model name"));
        let place = place.canonicalize().unwrap_or_else(|_| PathBuf::from(place));
        Self {
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            processor: name
                .and_then(|line| Some(line.split_once(':')?.1.trim().to_owned()))
                .filter(|name| !name.is_empty()),
            file_system: file_system(&read("/proc/self/mounts"), &place),
        }
    }
}

/// The type of the innermost mount above a path.
fn file_system(mounts: &str, place: &Path) -> Option<String> {
    let mounts = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        let (mounted, kind) = (Path::new(fields.next()?), fields.next()?);
        place.starts_with(mounted).then(|| (mounted.components().count(), kind))
    });
    // Of two mounts at one path, the later one hides the earlier, and `max_by_key` returns the last.
    mounts.max_by_key(|(depth, _)| *depth).map(|(_, kind)| kind.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_system_is_that_of_the_innermost_mount() {
        let mounts = "/dev/a / ext4 rw 0 0\ntmpfs /tmp tmpfs rw 0 0\n/dev/b /tmp/x xfs rw 0 0\n";
        for (place, kind) in [("/home/u", "ext4"), ("/tmp/y", "tmpfs"), ("/tmp/x/y", "xfs")] {
            assert_eq!(file_system(mounts, Path::new(place)).as_deref(), Some(kind));
        }
        assert_eq!(file_system("", Path::new("/")), None);
    }
}

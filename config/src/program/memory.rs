//! The memory that a container or a systemd unit allows this process.

use std::fs;
use std::path::Path;

/// The lowest limit of this process's control group and those above it. Bytes.
#[must_use]
pub fn limit() -> Option<u64> {
    limit_in(Path::new("/sys/fs/cgroup"), &fs::read_to_string("/proc/self/cgroup").ok()?)
}

/// A container may see its own group as the root, under the host's name for it. Each ancestor is tried, so that is found too.
fn limit_in(root: &Path, groups: &str) -> Option<u64> {
    let limit_of = |line: &str| {
        let (hierarchy, group) = line.split_once(':')?.1.split_once(":/")?;
        let file = match hierarchy {
            "" => "memory.max",
            "memory" => "memory.limit_in_bytes",
            _ => return None,
        };
        let read = |group| {
            fs::read_to_string(root.join(hierarchy).join(group).join(file))
                .ok()?
                .trim()
                .parse()
                .ok()
        };
        Path::new(group).ancestors().filter_map(read).min()
    };
    groups.lines().filter_map(limit_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_found_in_both_versions_of_control_groups() {
        let root = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("a/memory.max", "7\n"),
            ("a/b/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "9\n"),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap())
                .and_then(|()| fs::write(path, limit))
                .unwrap();
        }
        let found =
            ["0::/a/b", "0::/", "1:cpu:/a\n4:memory:/pods/7"].map(|it| limit_in(root.path(), it));
        assert_eq!(found, [Some(7), None, Some(9)]);
    }
}

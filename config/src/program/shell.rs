//! Words of commands that messages tell the user to run.

use std::path::Path;

/// A path as it has to be typed in a shell: in single quotes where it has more than plain characters.
#[must_use]
pub fn shell_word(path: &Path) -> String {
    conclave_system::shell::word(path)
}

//! The user's shell, which is one of POSIX or on Windows PowerShell: what it leaves undone, and commands to type into it.

use std::path::{Path, PathBuf};

/// A path as it has to be typed: in single quotes where it has more than plain characters.
#[must_use]
pub fn word(path: &Path) -> String {
    let text = path.to_string_lossy();
    if cfg!(windows) { powershell_word(&text) } else { posix_word(&text) }
}

/// Says that other users can reach a key file with this mode, and how to change that.
#[must_use]
pub fn exposed_key(path: &Path, mode: u32) -> String {
    let how = if cfg!(windows) {
        "is open to other users, who".to_owned()
    } else {
        format!("has mode {mode:04o}, so other users")
    };
    let (file, remedy) = (path.display(), make_private(path));
    format!("the key file {file} {how} can reach the private key; run: {remedy}")
}

/// The command that closes a file to other users.
#[must_use]
pub fn make_private(path: &Path) -> String {
    let file = word(path);
    #[cfg(windows)]
    return format!(
        "takeown /f {file}; icacls {file} /reset; icacls {file} /inheritance:r /grant:r '*{}:F'",
        crate::windows::acl::own_sid().unwrap_or_default()
    );
    #[cfg(not(windows))]
    format!("chmod 600 {file}")
}

/// The files that arguments name. The shells of Windows leave the wildcards `*` and `?` to the program. As in a POSIX shell, a
/// pattern that matches nothing stays.
#[must_use]
pub fn expand(arguments: &[PathBuf]) -> Vec<PathBuf> {
    #[cfg(windows)]
    let matches = |argument: &PathBuf| {
        let pattern =
            argument.to_str().filter(|it| it.contains(['*', '?']) && !argument.exists())?;
        let options = glob::MatchOptions { case_sensitive: false, ..glob::MatchOptions::new() };
        let found = glob::glob_with(&pattern.replace('[', "[[]"), options).ok()?;
        Some(Vec::from_iter(found.flatten())).filter(|it| !it.is_empty())
    };
    #[cfg(not(windows))]
    let matches = |_: &PathBuf| None;
    arguments.iter().flat_map(|it| matches(it).unwrap_or_else(|| vec![it.clone()])).collect()
}

fn posix_word(text: &str) -> String {
    if is_plain(text, "/._-+,:@%=~") {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

fn powershell_word(text: &str) -> String {
    if is_plain(text, r"\/._-+:=~") {
        return text.to_owned();
    }
    // PowerShell also takes typographic quotes for plain ones.
    let times = |it| if "'‘’‚‛".contains(it) { 2 } else { 1 };
    let doubled = text.chars().flat_map(|it| std::iter::repeat_n(it, times(it)));
    format!("'{}'", String::from_iter(doubled))
}

fn is_plain(text: &str, punctuation: &str) -> bool {
    !text.is_empty()
        && !text.starts_with(['-', '~'])
        && text.chars().all(|it| it.is_alphanumeric() || punctuation.contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_one_word_for_each_shell() {
        for (path, posix, powershell) in [
            ("net/node0", "net/node0", "net/node0"),
            ("/srv/Zoë/net-1", "/srv/Zoë/net-1", "/srv/Zoë/net-1"),
            (r"C:\net", r"'C:\net'", r"C:\net"),
            ("my net/node0", "'my net/node0'", "'my net/node0'"),
            ("it's $HOME", r"'it'\''s $HOME'", "'it''s $HOME'"),
            ("it’s; rm", "'it’s; rm'", "'it’’s; rm'"),
            ("a,b", "a,b", "'a,b'"),
            ("", "''", "''"),
            ("~", "'~'", "'~'"),
        ] {
            assert_eq!([posix_word(path), powershell_word(path)], [posix, powershell]);
        }
    }
}

//! Words of commands that messages tell the user to run.

use std::path::Path;

/// A path as it has to be typed in a shell: in single quotes where it has more than plain characters.
#[must_use]
pub fn shell_word(path: &Path) -> String {
    let text = path.to_string_lossy();
    let plain = |c: char| c.is_alphanumeric() || "/._-+,:@%=~".contains(c);
    if !text.is_empty() && !text.starts_with(['-', '~']) && text.chars().all(plain) {
        return text.into_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_one_word_for_a_shell() {
        for (path, word) in [
            ("net/node0", "net/node0"),
            ("/srv/Zoë/net-1", "/srv/Zoë/net-1"),
            ("my net/node0", "'my net/node0'"),
            ("it's $HOME", r"'it'\''s $HOME'"),
            ("", "''"),
            ("~", "'~'"),
        ] {
            assert_eq!(shell_word(Path::new(path)), word);
        }
    }
}

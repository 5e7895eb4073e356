//! Keeps keys, values and files that others wrote from controlling the terminal on which a command shows them.

use std::io::{self, Write};

/// Output that may contain what others wrote, made safe for a terminal. Line feeds and tabs stay. Other control characters
/// become escapes that both JSON and `--escapes` read, so that JSON keeps its meaning; bytes that are not UTF-8 become `\xff`.
#[must_use]
pub fn for_terminal(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if rearranges(character) && !matches!(character, '\n' | '\t') {
                out.push_str(&format!("\\u{:04x}", u32::from(character)));
            } else {
                out.push(character);
            }
        }
        out.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    out
}

/// Escapes the characters with which a text could move the cursor of a terminal or reverse the direction of writing.
#[must_use]
pub fn printable(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        if rearranges(character) {
            out.extend(character.escape_default());
        } else {
            out.push(character);
        }
    }
    out
}

/// An untrusted text between two of these quotation marks, as [`printable`] shows it, and cut to `characters_max`
/// characters.
#[must_use]
pub fn in_quotes(quote: char, text: &str, characters_max: usize) -> String {
    let cut = text.char_indices().nth(characters_max);
    let (start, rest) = cut.map_or((text, ""), |(end, _)| (&text[..end], "…"));
    format!("{quote}{}{rest}{quote}", printable(start))
}

/// Whether a character of an untrusted text could move the cursor of a terminal, or change the order in which the text
/// around it is shown.
#[must_use]
pub(crate) fn rearranges(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// A writer that applies [`for_terminal`]. It holds back one line, so that a character that arrives in two writes stays whole.
#[derive(Debug)]
pub struct Escaping<W: Write> {
    terminal: W,
    line: Vec<u8>,
}

impl<W: Write> Escaping<W> {
    /// Escapes what is written to `terminal`. A last line without a line feed is written by `flush`.
    pub fn new(terminal: W) -> Self {
        Self { terminal, line: Vec::new() }
    }

    fn write_line(&mut self) -> io::Result<()> {
        let line = std::mem::take(&mut self.line);
        self.terminal.write_all(for_terminal(&line).as_bytes())
    }
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(part);
            if part.ends_with(b"\n") {
                self.write_line()?;
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.write_line()?;
        self.terminal.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_text_is_cut_by_its_own_characters_and_cannot_turn_the_line_around() {
        assert_eq!(in_quotes('"', "é\n\u{202e}", 3), r#""é\n\u{202e}""#);
        assert_eq!(in_quotes('\'', "é\n\u{202e}", 2), r"'é\n…'");
    }

    #[test]
    fn a_text_is_escaped_the_same_however_it_is_split_into_writes() {
        for length in 1..8 {
            let mut escaping = Escaping::new(Vec::new());
            for part in "é\u{9b}\n\x1b[2J".as_bytes().chunks(length) {
                escaping.write_all(part).unwrap();
            }
            escaping.flush().unwrap();
            assert_eq!(escaping.terminal, "é\\u009b\n\\u001b[2J".as_bytes());
        }
    }
}

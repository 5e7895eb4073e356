//! Splits a value into the parts that it shares with the version before, and those that changed.

use serde::Serialize;

/// A word ends after about this many bytes, so that a change in a long one is found.
const WORD_BYTES_MAX: usize = 64;

/// If more words lie between the first change and the last, all of them count as changed: aligning is quadratic.
const ALIGNED_WORDS_MAX: usize = 160;

/// Says how a part of a value has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum DifferenceKind {
    Same,
    /// It was added, or took the place of something else.
    New,
    /// Only the old value has it. A single word that was replaced is left out.
    Removed,
}

/// The parts of `new` in order, with the removed ones between them. `None` if the values share no word.
pub(super) fn difference(old: &[u8], new: &[u8]) -> Option<Vec<(DifferenceKind, Vec<u8>)>> {
    let (old, new) = (words(old), words(new));
    let start = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let ends = old[start..].iter().rev().zip(new[start..].iter().rev());
    let end = ends.take_while(|(a, b)| a == b).count();
    let before = new[..start].iter().map(|word| (DifferenceKind::Same, *word));
    let between = align(&old[start..old.len() - end], &new[start..new.len() - end]);
    let after = new[new.len() - end..].iter().map(|word| (DifferenceKind::Same, *word));
    let mut parts: Vec<(DifferenceKind, Vec<u8>)> = Vec::new();
    for (part, word) in before.chain(between).chain(after) {
        parts.pop_if(|(last, bytes)| {
            (*last, part) == (DifferenceKind::Removed, DifferenceKind::New)
                && words(bytes).len() == 1
        });
        match parts.last_mut() {
            Some((last, bytes)) if *last == part => bytes.extend(word),
            Some(_) | None => parts.push((part, word.to_vec())),
        }
    }
    let shares =
        parts.iter().any(|(part, it)| *part == DifferenceKind::Same && it.iter().any(is_letter));
    shares.then_some(parts)
}

/// The first offset from `at` on that does not split a character of UTF-8.
pub(super) fn boundary(bytes: &[u8], at: usize) -> usize {
    at + bytes[at..].iter().take(3).take_while(|byte| **byte & 0xc0 == 0x80).count()
}

/// Aligns two lists of words by their longest common subsequence.
fn align<'a>(old: &[&'a [u8]], new: &[&'a [u8]]) -> Vec<(DifferenceKind, &'a [u8])> {
    let (mut aligned, mut i, mut j) = (Vec::new(), 0, 0);
    if old.len().max(new.len()) <= ALIGNED_WORDS_MAX {
        // `common[i][j]` counts the bytes that `old[i..]` and `new[j..]` share, so a name outweighs punctuation.
        let mut common = vec![vec![0; new.len() + 1]; old.len() + 1];
        for (i, a) in old.iter().enumerate().rev() {
            for (j, b) in new.iter().enumerate().rev() {
                let skipped = common[i + 1][j].max(common[i][j + 1]);
                common[i][j] = if a == b { common[i + 1][j + 1] + a.len() } else { skipped };
            }
        }
        while i < old.len() && j < new.len() {
            let (part, word) = if old[i] == new[j] {
                (DifferenceKind::Same, new[j])
            } else if common[i + 1][j] >= common[i][j + 1] {
                (DifferenceKind::Removed, old[i])
            } else {
                (DifferenceKind::New, new[j])
            };
            aligned.push((part, word));
            i += usize::from(part != DifferenceKind::New);
            j += usize::from(part != DifferenceKind::Removed);
        }
    }
    aligned.extend(old[i..].iter().map(|word| (DifferenceKind::Removed, *word)));
    aligned.extend(new[j..].iter().map(|word| (DifferenceKind::New, *word)));
    aligned
}

/// Runs of letters and digits, and every other byte by itself.
fn words(mut bytes: &[u8]) -> Vec<&[u8]> {
    let mut words = Vec::new();
    while !bytes.is_empty() {
        let letters = bytes.iter().take(WORD_BYTES_MAX).take_while(|it| is_letter(it)).count();
        let (word, rest) = bytes.split_at(boundary(bytes, letters.max(1)));
        words.push(word);
        bytes = rest;
    }
    words
}

fn is_letter(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || !byte.is_ascii()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marked(old: &str, new: &str) -> Option<String> {
        let mark = |(part, bytes)| match (part, String::from_utf8(bytes).unwrap()) {
            (DifferenceKind::Same, text) => text,
            (DifferenceKind::New, text) => format!("<{text}>"),
            (DifferenceKind::Removed, text) => format!("~{text}~"),
        };
        Some(difference(old.as_bytes(), new.as_bytes())?.into_iter().map(mark).collect())
    }

    #[test]
    fn each_change_is_marked_unless_the_values_share_no_word() {
        for (old, new, expected) in [
            ("{a:1,b:2,c:3}", "{a:7,b:2,c:34}", Some("{a:<7>,b:2,c:<34>}")),
            ("[tea,fish]", "[tea]", Some("[tea~,fish~]")),
            ("{a:1,lien:2}", "{a:7}", Some("{a:~1,lien:2~<7>}")),
            ("tea", "tea tea", Some("tea< tea>")),
            ("tea", "tea", Some("tea")),
            ("at sea", "in port", None),
            ("tea", "", None),
        ] {
            assert_eq!(marked(old, new).as_deref(), expected);
        }
    }

    #[test]
    fn a_change_at_the_end_of_a_long_word_is_found_and_splits_no_character() {
        let long = "€".repeat(2200);
        assert_eq!(marked(&format!("{long}é"), &format!("{long}è")), Some(format!("{long}<è>")));
    }
}

//! Suggestions for misspelt words.

/// Longer words are cut here, so that comparing costs no more than a few thousand steps.
const CHARACTERS_MAX: usize = 64;

/// The candidate that looks most like `word`, if one looks like it at all.
///
/// Alike means few edits (a character added, left out, replaced, or swapped with its neighbour), or that one is
/// contained in the other, as where only the unit is missing: `view_change_timeout`.
#[must_use]
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word = comparable(word);
    let length = word.chars().count();
    candidates
        .into_iter()
        .filter_map(|candidate| {
            let letters = comparable(candidate);
            let edits = strsim::osa_distance(&word, &letters);
            let contained = length >= 3 && (candidate.contains(&word) || word.contains(candidate));
            let near = edits <= 1.max(length.min(letters.chars().count()) / 3);
            (contained || near).then_some((edits, candidate))
        })
        .min()
        .map(|(_, candidate)| candidate)
}

fn comparable(word: &str) -> String {
    word.to_lowercase().chars().take(CHARACTERS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_word_finds_the_right_one() {
        let keys = [
            "id",
            "organization",
            "key",
            "address",
            "client_address",
            "view_change_timeout_ms",
            "window",
        ];
        let table = [
            ("adress", Some("address")),
            ("client_adress", Some("client_address")),
            ("organisation", Some("organization")),
            ("view_change_timeout", Some("view_change_timeout_ms")),
            ("view_change_timeout_s", Some("view_change_timeout_ms")),
            ("Key", Some("key")),
            ("kye", Some("key")),
            ("windwo", Some("window")),
            ("colour", None),
            ("", None),
        ];
        for (word, expected) in table {
            assert_eq!(nearest(word, keys), expected, "{word}");
        }
    }

    #[test]
    fn a_huge_word_costs_no_more_than_a_long_one() {
        assert_eq!(nearest(&"x".repeat(1 << 20), ["address"]), None);
    }
}

//! The names of clusters and organizations.
//!
//! Names are part of the cluster id, and are shown in tables and on terminals. So they hold nothing invisible, and two
//! spellings that look the same should give the same id.

use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;

/// The most characters in the name of a cluster or an organization.
pub const NAME_CHARACTERS_MAX: usize = 64;

/// The characters beside letters and digits that every release accepts.
const PLAIN: &str = " ._-&";
/// Further punctuation that the names of companies have.
const PUNCTUATION: &str = "'’/+(),:!@·";

/// Returns the name as the genesis holds it, or what was expected in its place.
pub(crate) fn checked(name: &str) -> Result<String, String> {
    let name = canonical(name);
    let allowed = |c: char| is_plain(c) || PUNCTUATION.contains(c) || is_visible_mark(c);
    if (1..=NAME_CHARACTERS_MAX).contains(&name.chars().count())
        && name.trim() == name
        && name.chars().all(allowed)
    {
        return Ok(name);
    }
    Err(format!(
        "1 to {NAME_CHARACTERS_MAX} letters, digits, inner spaces and any of {}{PUNCTUATION}",
        PLAIN.trim_start()
    ))
}

/// Joins each letter with its accents (Unicode's NFC), since some programs save é as two characters.
///
/// A name of plain characters stays as it is, even where NFC would change it: releases up to 0.3 accept such names as
/// they are, and the id of a cluster never changes.
pub(crate) fn canonical(name: &str) -> String {
    if name.chars().all(is_plain) { name.to_owned() } else { name.nfc().collect() }
}

fn is_plain(c: char) -> bool {
    c.is_alphanumeric() || PLAIN.contains(c)
}

/// Whether this is an accent, a vowel sign or the like. Variation selectors and a few other marks show nothing.
fn is_visible_mark(c: char) -> bool {
    let invisible = matches!(
        c,
        '\u{34f}'
            | '\u{17b4}'..='\u{17b5}'
            | '\u{180b}'..='\u{180f}'
            | '\u{fe00}'..='\u{fe0f}'
            | '\u{e0100}'..='\u{e01ef}'
    );
    is_combining_mark(c) && !invisible
}

//! The request and the answer of a receipt in words. They are derived from its signed fields whenever a receipt is
//! written or read, so that a text with a changed word is refused.
//!
//! Keys and values are compared as `quoting` writes them, with every character beyond ASCII as a number. A receipt of
//! version 1 shows the printable characters instead ([`with_characters`]). Which those are depends on the Unicode tables of the
//! compiler that built its writer, so in a receipt that is read, each such character may be shown or written as a number.

use super::quoting::{numbered, shown};
use super::{Receipt, ValueProof, application_words, call_words};
use crate::governance::{self, Reply};
use crate::kv::{Answer, Operation, OperationResult, Row, Transaction, call};
use crate::outcome::Outcome;
use crate::{applications, tagged, wire};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// Lines shown of the request and of the answer each; the number of the others is given.
const LINES_MAX: usize = 32;

/// Characters that hide or reverse the text beside them, or look like a space. Every release writes them as numbers.
const HIDDEN: [RangeInclusive<char>; 12] = [
    '\u{80}'..='\u{a0}',
    '\u{ad}'..='\u{ad}',
    '\u{61c}'..='\u{61c}',
    '\u{1680}'..='\u{1680}',
    '\u{180e}'..='\u{180e}',
    '\u{2000}'..='\u{200f}',
    '\u{2028}'..='\u{202f}',
    '\u{205f}'..='\u{206f}',
    '\u{3000}'..='\u{3000}',
    '\u{feff}'..='\u{feff}',
    '\u{fff9}'..='\u{fffb}',
    '\u{e0000}'..='\u{e007f}',
];

#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Reading {
    asked: Vec<String>,
    answered: Vec<String>,
}

impl Reading {
    pub(super) fn of(receipt: &Receipt) -> Self {
        if let Some(asked) = receipt.request.operations().and_then(call_words::asked) {
            let result = executed(&receipt.result).and_then(|it| call::Reply::decode(&it).ok());
            let answered =
                result.map_or_else(|| answered(&receipt.result), |it| call_words::answered(&it));
            return Self { asked: cut(asked), answered: cut(answered) };
        }
        if let Some(asked) = receipt.request.operations().and_then(application_words::asked) {
            let answer = executed(&receipt.result).and_then(|it| applications::Answer::decode(&it));
            let answered = answer
                .map_or_else(|| answered(&receipt.result), |it| application_words::answered(&it));
            return Self { asked: vec![asked], answered: cut(answered) };
        }
        if let Some(operations) = receipt.request.operations()
            && let Some((tag, body)) = tagged::split(operations)
        {
            let unknown = || format!("{} bytes of an operation with the tag {tag}", body.len());
            let asked =
                governance::Operation::decode(operations).map_or_else(unknown, |it| it.to_string());
            let reply = executed(&receipt.result).and_then(|it| Reply::decode(&it));
            let decided = reply.map(|reply| vec![reply.to_string()]);
            return Self {
                asked: vec![asked],
                answered: decided.unwrap_or_else(|| answered(&receipt.result)),
            };
        }
        Self::of_transaction(receipt)
    }

    pub(super) fn of_value(ValueProof { key, row, .. }: &ValueProof) -> Self {
        let answered = match row.value.as_ref().map(|it| Row::parse(it)) {
            Some(Ok(row)) => format!("version {}: {}", row.version, shown(row.value)),
            Some(Err(_)) => "a malformed row".to_owned(),
            None => "no such key".to_owned(),
        };
        Self { asked: vec![format!("get {}", shown(key))], answered: vec![answered] }
    }

    /// The words that releases without tagged operations wrote, if one of them can have written this receipt: they take
    /// any operations for a transaction, and know no bundle and no tagged result.
    pub(super) fn before_tags(receipt: &Receipt) -> Option<Self> {
        let is_tagged = executed(&receipt.result).is_some_and(|it| tagged::split(&it).is_some());
        (!is_tagged && !receipt.request.is_bundled()).then(|| Self::of_transaction(receipt))
    }

    fn of_transaction(receipt: &Receipt) -> Self {
        let asked = match receipt.request.operations() {
            Some(operations) => asked(operations),
            None => vec!["open a session".to_owned()],
        };
        Self { asked, answered: answered(&receipt.result) }
    }

    /// The words as a receipt of version 1 shows them.
    pub(super) fn with_characters(self) -> Self {
        let all = |lines: Vec<String>| lines.iter().map(|line| with_characters(line)).collect();
        Self { asked: all(self.asked), answered: all(self.answered) }
    }

    /// Whether this is `today`, or what an earlier release wrote in its place.
    pub(super) fn says_the_same_as(&self, today: &Self) -> bool {
        let same = |these: &[String], today: &[String]| {
            these.len() == today.len()
                && these.iter().zip(today).all(|(line, today)| is_earlier_form(line, today))
        };
        same(&self.asked, &today.asked) && same(&self.answered, &today.answered)
    }
}

/// The reply in the result of a request that was executed.
fn executed(result: &[u8]) -> Option<Vec<u8>> {
    let Outcome::Executed(reply) = wire::decode(result, wire::FRAME_BYTES_MAX).ok()? else {
        return None;
    };
    Some(reply)
}

fn asked(operations: &[u8]) -> Vec<String> {
    let Ok(transaction) = wire::decode::<Transaction>(operations, wire::FRAME_BYTES_MAX) else {
        return vec![format!("{} bytes that are no transaction", operations.len())];
    };
    let Transaction { compares, then, otherwise } = transaction;
    let mut lines = Vec::new();
    if !compares.is_empty() {
        lines.push(format!("if {} conditions hold:", compares.len()));
    }
    lines.extend(then.iter().map(operation));
    if !otherwise.is_empty() {
        lines.push("otherwise:".to_owned());
    }
    lines.extend(otherwise.iter().map(operation));
    cut(lines)
}

fn operation(operation: &Operation) -> String {
    match operation {
        Operation::Put { key, value } => format!("put {} = {}", shown(key), shown(value)),
        Operation::Get { key } => format!("get {}", shown(key)),
        Operation::Delete { key } => format!("delete {}", shown(key)),
        Operation::Range { from, to, .. } => match to {
            Some(to) => format!("range from {} to {}", shown(from), shown(to)),
            None => format!("range from {}", shown(from)),
        },
    }
}

fn answered(result: &[u8]) -> Vec<String> {
    let Ok(outcome) = wire::decode::<Outcome>(result, wire::FRAME_BYTES_MAX) else {
        return vec![format!("{} bytes that are no outcome", result.len())];
    };
    match outcome {
        Outcome::Executed(answer) => match wire::decode(&answer, wire::FRAME_BYTES_MAX) {
            Ok(Answer::Done { succeeded, results }) => {
                let head = if succeeded { "executed" } else { "executed the other branch" };
                cut(std::iter::once(head.to_owned()).chain(results.iter().map(found)).collect())
            }
            Ok(Answer::Refused(refusal)) => vec![format!("refused: {refusal}")],
            Err(_) => vec![format!("executed, with {} bytes of answer", answer.len())],
        },
        Outcome::Opened { session } => vec![format!("opened session {session}")],
        Outcome::Duplicate { height, .. } => vec![format!("executed before, at height {height}")],
        Outcome::Refused(refusal) => vec![format!("refused: {refusal}")],
    }
}

fn found(result: &OperationResult) -> String {
    match result {
        OperationResult::Put { version } => format!("put: version {version}"),
        OperationResult::Get(Some(found)) => {
            format!("get: {} = {}", shown(&found.key), shown(&found.value))
        }
        OperationResult::Get(None) => "get: no such key".to_owned(),
        OperationResult::Delete { deleted: true } => "delete: deleted".to_owned(),
        OperationResult::Delete { deleted: false } => "delete: no such key".to_owned(),
        OperationResult::Range { entries, .. } => format!("range: {} entries", entries.len()),
    }
}

/// Returns the line with every character shown that the compiler's Unicode tables regard as printable.
pub(super) fn with_characters(line: &str) -> String {
    let mut shown = String::with_capacity(line.len());
    let mut rest = line;
    while let Some(at) = rest.find('\\') {
        let (before, escape) = rest.split_at(at);
        shown.push_str(before);
        let number = escape.strip_prefix("\\u{").and_then(|it| it.split_once('}'));
        let character = number.and_then(|(digits, after)| {
            Some((char::from_u32(u32::from_str_radix(digits, 16).ok()?)?, after))
        });
        if let Some((character, after)) = character {
            shown.extend(character.escape_debug());
            rest = after;
        } else {
            let pair = escape.char_indices().nth(2).map_or(escape.len(), |(end, _)| end);
            shown.push_str(&escape[..pair]);
            rest = &escape[pair..];
        }
    }
    shown + rest
}

/// Whether a line differs from today's at most by showing characters that today's escapes.
fn is_earlier_form(line: &str, today: &str) -> bool {
    let mut today = today;
    let mut after_backslash = false;
    for character in line.chars() {
        let is_shown = !after_backslash
            && !character.is_ascii()
            && !HIDDEN.iter().any(|range| range.contains(&character));
        let escaped = || today.strip_prefix(&*numbered(character)).filter(|_| is_shown);
        let Some(rest) = today.strip_prefix(character).or_else(escaped) else { return false };
        today = rest;
        after_backslash = character == '\\' && !after_backslash;
    }
    today.is_empty()
}

fn cut(mut lines: Vec<String>) -> Vec<String> {
    let more = lines.len().saturating_sub(LINES_MAX);
    if more > 0 {
        lines.truncate(LINES_MAX);
        lines.push(format!("… and {more} more"));
    }
    lines
}

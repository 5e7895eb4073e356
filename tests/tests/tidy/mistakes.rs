//! A planted mistake stands above an intact rule, or switches off a whole condition. It is never part of a calculation.

use super::{code, fail_if_any, sources};
use std::fmt::Write as _;

#[test]
fn no_planted_mistake_is_part_of_a_calculation() {
    let (mut found, mut sites) = (String::new(), 0);
    for source in sources().iter().filter(|source| !source.is_test) {
        let text = Vec::from_iter(source.lines().map(|(_, line)| code(line))).join("\n");
        for (at, _) in text.match_indices("mistake!(") {
            sites += 1;
            if let Some(misuse) = misuse(&text, at) {
                let number = text[..at].matches('\n').count() + 1;
                writeln!(found, "{}:{number}: {misuse}", source.path).unwrap();
            }
        }
    }
    assert!(sites > 100, "only {sites} mistakes were found");
    fail_if_any("write `if mistake!(…) { return wrong; }` above the rule", &found);
}

/// What is wrong with the mistake that begins at this byte of the code.
fn misuse(code: &str, at: usize) -> Option<&'static str> {
    let before = code[..at].trim_end_matches("crate::").trim_end_matches('!').trim_end();
    let after = code[at..].split_once(')')?.1.trim_start();
    let is_operand = |operator: &&str| before.ends_with(operator) || after.starts_with(operator);
    let statement = before.rsplit([';', '{', '}']).next()?;
    let is_converted = statement
        .split("::from")
        .skip(1)
        .any(|call| call.starts_with('(') && end_of(call, ['(', ')']).is_none());
    if is_converted || after.starts_with("as ") {
        Some("becomes a number")
    } else if ["==", "!=", "^"].iter().any(is_operand) {
        Some("inverts a condition")
    } else if before.ends_with("if") && has_else(after) {
        Some("chooses between two branches")
    } else if before.ends_with(['=', '(', ',']) && !after.starts_with(['&', '|']) {
        Some("is passed on as a value")
    } else {
        None
    }
}

/// Whether code begins with a block that is followed by `else`.
fn has_else(code: &str) -> bool {
    let end = end_of(code, ['{', '}']);
    code.starts_with('{') && end.is_some_and(|end| code[end + 1..].trim_start().starts_with("else"))
}

/// Where the bracket with which code begins is closed.
fn end_of(code: &str, [open, close]: [char; 2]) -> Option<usize> {
    let mut depth = 0;
    code.find(|character| {
        depth += i32::from(character == open) - i32::from(character == close);
        depth == 0
    })
}

#[test]
fn a_mistake_may_only_return_early_or_switch_off_a_condition() {
    let is_refused = |code: &str| {
        let code = code.replace('M', "mistake!(\"name\")");
        misuse(&code, code.find("mistake!").unwrap()).is_some()
    };
    for bad in [
        "quorum() - usize::from(M)",
        "n + u64::from(is_late(vote) && !M)",
        "quorum() - M as usize",
        "is_live == M",
        "let f = if M { Sizes { f: 0 } } else { sizes };",
        "let is_lazy = M;",
        "(!M).then_some(index)",
        "unless(part, M)",
    ] {
        assert!(is_refused(bad), "{bad}");
    }
    for good in [
        "if M { return 0; } if a { b } else { c }",
        "vote != view && !M",
        "usize::from(kind) < n || (is_far && M)",
        "holds(entry) || (M && is_near(entry))",
        "if is_within || M { Ok(()) } else { Err(Prefix) }",
        "lock.filter(|_| !M)",
    ] {
        assert!(!is_refused(good), "{good}");
    }
}

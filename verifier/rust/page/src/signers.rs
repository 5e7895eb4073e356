//! Says on whose word a verdict rests.

use conclave_config::Attribution;
use conclave_verdict::named_signers;
use std::collections::BTreeSet;

use crate::report::{Line, Span, name, spans};

/// The signers as part of a sentence.
pub(crate) fn listed(signers: &[Attribution<'_>]) -> Line {
    let (founders, later) = named_signers(signers.iter().copied());
    let items = Vec::from_iter(founders.into_iter().map(name).chain(later.map(Span::from)));
    let (count, mut line) = (items.len(), Vec::new());
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            line.push(if index + 1 == count { " and " } else { ", " }.into());
        }
        line.push(item);
    }
    line
}

/// Who could have forged the file.
pub(crate) fn weighed(signers: &[Attribution<'_>], voters: usize) -> Vec<Line> {
    let mut lines = vec![spans![format!(
        "It has {} signatures, and {voters} replicas kept the ledger.",
        signers.len()
    )]];
    let founders = signers.iter().filter(|it| it.is_in_genesis());
    let all = BTreeSet::from_iter(signers.iter().map(|it| it.organization()));
    lines.push(match (all.len(), BTreeSet::from_iter(founders.map(|it| it.organization())).len()) {
        (1, _) => spans![Span::Alarm("All of them are of one organization, which alone could forge it.")],
        (_, 2..) => spans!["One of the signers alone cannot forge it. Together they can, and so can whoever has their keys."],
        _ => spans!["Whoever has these keys can forge it."],
    });
    for later in signers.iter().filter(|it| !it.is_in_genesis()) {
        lines.push(spans![
            "The members listed a later key under the name ",
            name(later.organization()),
            ". The genesis file does not prove that name."
        ]);
    }
    lines
}

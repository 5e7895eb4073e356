//! Says on whose word a verdict rests.

use conclave_config::Attribution;
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::AnyReceipt;
use conclave_verdict::Verified;
use std::collections::BTreeSet;

use crate::report::{Line, Span, name, spans};

/// The signers as part of a sentence. Only the genesis proves a name, so the other keys are counted.
pub(crate) fn listed(verified: &Verified<'_>) -> Line {
    let (founders, later): (Vec<_>, Vec<_>) =
        verified.signers().partition(Attribution::is_in_genesis);
    let founders = BTreeSet::from_iter(founders.iter().map(Attribution::organization));
    let mut items = Vec::from_iter(founders.into_iter().map(name));
    match later.len() {
        0 => {}
        1 => items.push("one key that the members admitted later".into()),
        count => items.push(format!("{count} keys that the members admitted later").into()),
    }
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
pub(crate) fn weighed(
    verified: &Verified<'_>,
    genesis: &Genesis,
    pins: &[AnyReceipt],
) -> Vec<Line> {
    let voters = verified.file.voters(genesis).expect("the file was verified").len();
    let mut lines = vec![spans![format!(
        "It has {} signatures, and {voters} replicas kept the ledger.",
        verified.signers().count()
    )]];
    let founders = verified.signers().filter(Attribution::is_in_genesis);
    let all = BTreeSet::from_iter(verified.signers().map(|it| it.organization()));
    lines.push(match (all.len(), BTreeSet::from_iter(founders.map(|it| it.organization())).len()) {
        (1, _) => spans![Span::Alarm("All of them are of one organization, which alone could forge it.")],
        (_, 2..) => spans!["One of the signers alone cannot forge it. Together they can, and so can whoever has their keys."],
        _ => spans!["Whoever has these keys can forge it."],
    });
    for later in verified.signers().filter(|it| !it.is_in_genesis()) {
        lines.push(spans![
            "The members listed a later key under the name ",
            name(later.organization()),
            ". The genesis file does not prove that name."
        ]);
    }
    lines.extend(
        verified
            .replaced_signers(pins)
            .map(|warning| spans![Span::Alarm("Warning: "), warning, "."]),
    );
    lines
}

//! Says whether a file confirms the auditor's document.

use conclave_verdict::{Mention, NO_MENTION, Words};
use data_encoding::HEXLOWER;

use crate::report::{Section, Span, quoted, spans};

/// The section on the document with this name and SHA-256.
pub(crate) fn section(name: &str, hash: &[u8; 32], mentions: &[Mention]) -> Section {
    let mut lines = if mentions.is_empty() {
        vec![
            spans![quoted(name), " is ", Span::Alarm("not confirmed"), ". ", NO_MENTION],
            spans!["Its SHA-256 is ", HEXLOWER.encode(hash)],
        ]
    } else {
        vec![spans![quoted(name), " is ", Span::Strong("exactly the file"), " that is named here:"]]
    };
    let span = |words: &Words| match words {
        Words::Own(text) => Span::from(*text),
        Words::Quoted(bytes) => quoted(bytes),
    };
    lines.extend(mentions.iter().map(|mention| mention.iter().map(span).collect()));
    Section { title: "Your document", lines }
}

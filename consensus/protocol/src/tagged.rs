//! Operations that are not transactions of the store.
//!
//! | bytes | content                                       |
//! |-------|-----------------------------------------------|
//! | 8     | 0xFF each                                     |
//! | 1     | the tag: one of the constants here            |
//! | rest  | the operation, in the encoding of its tag     |
//!
//! A transaction begins with the number of its compares, which is never that high. So a cluster whose version lacks the
//! tag refuses the operation as a malformed transaction. Every other result repeats the nine bytes.

/// The tag of governance: members, clients and limits.
pub const GOVERNANCE: u8 = 1;

/// The tag of a batch of reads. It is used in questions only, and never ordered.
pub const READS: u8 = 2;

/// The tag of a call of the store.
pub const CALL: u8 = 3;

/// The tag of a batch of queries for pages. It is used in questions only, and never ordered.
pub const PAGES: u8 = 4;

/// The tag of a replica's vote to end leases, and of a client's question about a lease's timer.
pub const LEASES: u8 = 5;

/// The tag of a call or a query of an application.
pub const APPLICATION: u8 = 6;

/// The tag of a request for advice on an application. It is used in questions only, and never ordered.
pub(crate) const ADVICE: u8 = 7;

/// The tag of the operations of governance that came with cluster version 4.
pub const EXTENDED_GOVERNANCE: u8 = 8;

const MARK: [u8; 8] = [0xFF; 8];

/// Puts the tag in front of an encoded operation or result.
#[must_use]
pub fn join(tag: u8, body: &[u8]) -> Vec<u8> {
    [&MARK[..], &[tag], body].concat()
}

/// The tag and the body of an operation or result; `None` for those of the store.
#[must_use]
pub fn split(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let (tag, body) = bytes.strip_prefix(&MARK)?.split_first()?;
    Some((*tag, body))
}

/// The body of an operation or result that has this tag.
#[must_use]
pub fn body(tag: u8, bytes: &[u8]) -> Option<&[u8]> {
    split(bytes).and_then(|(found, body)| (found == tag).then_some(body))
}

//! The names of an archive's objects, and the checksum that ends the small ones.

use conclave_crypto::digest::digest;
use conclave_protocol::types::{Epoch, Sequence};

/// The format that this release writes, and the only one that it reads.
pub(crate) const FORMAT: u32 = 1;

pub(crate) const MARKER: &str = "archive.json";
pub(crate) const BLOCKS: &str = "blocks";
pub(crate) const SNAPSHOTS: &str = "snapshots";

pub(crate) const SEGMENT_ENDING: &str = ".segment";
pub(crate) const SNAPSHOT_ENDING: &str = ".snapshot";

/// The heights of one folder of segments. No segment crosses folders, so one listing finds any block.
pub(crate) const FOLDER_HEIGHTS: u64 = if cfg!(test) { 32 } else { 1 << 16 };

/// The lowest height of the folder that has this one.
pub(crate) fn folder_start(height: Sequence) -> Sequence {
    Sequence(height.0 - height.0 % FOLDER_HEIGHTS)
}

pub(crate) fn folder_end(height: Sequence) -> Sequence {
    folder_start(height).plus(FOLDER_HEIGHTS - 1)
}

pub(crate) fn folder(height: Sequence) -> String {
    format!("{BLOCKS}/{:012}", folder_start(height).0)
}

pub(crate) fn segment(first: Sequence) -> String {
    format!("{}/{:012}{SEGMENT_ENDING}", folder(first), first.0)
}

pub(crate) fn snapshot(height: Sequence) -> String {
    format!("{SNAPSHOTS}/{:012}{SNAPSHOT_ENDING}", height.0)
}

pub(crate) fn epoch_end(epoch: Epoch) -> String {
    format!("epochs/{:012}.end", epoch.0)
}

/// The height in the last part of a name. Other files, such as those that a file manager leaves, have none.
pub(crate) fn height_in(name: &str, ending: &str) -> Option<Sequence> {
    let digits = name.strip_suffix(ending)?;
    // No checkpoint is higher, and sums of such heights cannot overflow.
    let height = digits.parse::<u64>().ok().filter(|it| *it <= 1 << 62)?;
    (format!("{height:012}") == digits).then_some(Sequence(height))
}

/// Appends a checksum, which finds damage in what no signature covers.
pub(crate) fn with_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
    let sum = digest("archive-object", &[&bytes]);
    bytes.extend_from_slice(sum.as_bytes());
    bytes
}

pub(crate) fn without_checksum(object: &[u8]) -> Result<&[u8], &'static str> {
    let (bytes, sum) = object.split_last_chunk().ok_or("it is cut short")?;
    let is_intact = digest("archive-object", &[bytes]).as_bytes() == sum;
    is_intact.then_some(bytes).ok_or("it fails its checksum")
}

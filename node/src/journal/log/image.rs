//! Reads a file of which the disk may be unable to return some blocks.

use super::BLOCK_BYTES;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Error, Result};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// The content of a file.
#[derive(Clone, Default)]
pub(super) struct Image {
    /// Unreadable blocks are zeros here.
    pub(super) bytes: Vec<u8>,
    /// The indices of the unreadable blocks.
    unreadable: BTreeSet<usize>,
}

impl Image {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let file = File::open(path)?;
        let length = usize::try_from(file.metadata()?.len()).map_err(Error::other)?;
        Self::read_by(length, |bytes, at| file.read_exact_at(bytes, at as u64))
    }

    /// Reads so many bytes with a function that fills a buffer from an offset.
    pub(super) fn read_by(
        length: usize,
        read: impl Fn(&mut [u8], usize) -> Result<()>,
    ) -> Result<Self> {
        let mut image = Self { bytes: vec![0; length], unreadable: BTreeSet::new() };
        if read(&mut image.bytes, 0).is_ok() {
            return Ok(image);
        }
        for (index, block) in image.bytes.chunks_mut(BLOCK_BYTES).enumerate() {
            match read(block, index * BLOCK_BYTES) {
                Err(error) if is_of_the_medium(&error) => {
                    block.fill(0);
                    image.unreadable.insert(index);
                }
                other => other?,
            }
        }
        // A disk that returns nothing may only be detached, and then the file is not damaged.
        if image.unreadable.len() == length.div_ceil(BLOCK_BYTES) {
            return Err(Error::from_raw_os_error(libc::EIO));
        }
        Ok(image)
    }

    pub(super) fn is_whole(&self) -> bool {
        self.unreadable.is_empty()
    }

    /// Whether any of these bytes is unreadable.
    pub(super) fn lacks(&self, bytes: Range<usize>) -> bool {
        let blocks = bytes.start / BLOCK_BYTES..bytes.end.div_ceil(BLOCK_BYTES);
        self.unreadable.range(blocks).next().is_some()
    }
}

/// Whether this is how Linux reports a bad sector, or a block that fails the file system's checksum.
fn is_of_the_medium(error: &Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EIO | libc::EBADMSG | libc::EILSEQ | libc::ENODATA))
}

//! Writes and reads an object in parts, so that each call is short and memory stays the same.

use super::Store;
use crate::error::ArchiveError;
use bytes::{Buf as _, Bytes};
use object_store::{MultipartUpload, ObjectStoreExt as _};
use std::io::{self, BufRead, Read};

const PART_BYTES: usize = 8 << 20;

/// S3 takes 10,000 parts, so their size doubles after each so many.
const PARTS_PER_DOUBLING: usize = 1_500;

/// An object that appears only with [`Self::finish`]. Dropping it aborts the upload.
pub(crate) struct Upload {
    store: Store,
    name: String,
    /// `None` once it is complete.
    upload: Option<Box<dyn MultipartUpload>>,
    part: Vec<u8>,
    parts: usize,
}

pub(crate) struct Download {
    store: Store,
    name: String,
    part: Bytes,
    /// The bytes after that part.
    rest: std::ops::Range<u64>,
}

impl Store {
    pub(crate) fn upload(&self, name: String) -> Result<Upload, ArchiveError> {
        self.tend_drafts(&name)?;
        let upload =
            self.call(&format!("write {name}"), self.uploads.put_multipart(&name.as_str().into()))?;
        Ok(Upload { store: self.clone(), name, upload: Some(upload), part: Vec::new(), parts: 0 })
    }

    /// The errors of reading it contain an [`ArchiveError`].
    pub(crate) fn download(&self, name: String, bytes: u64) -> Download {
        Download { store: self.clone(), name, part: Bytes::new(), rest: 0..bytes }
    }

    fn tend_drafts(&self, name: &str) -> Result<(), ArchiveError> {
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        self.runner.blocking(&format!("write {name}"), move || folder.tend_drafts())
    }
}

impl Upload {
    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> Result<(), ArchiveError> {
        while !bytes.is_empty() {
            // Some stores demand parts of equal size.
            let room = (PART_BYTES << (self.parts / PARTS_PER_DOUBLING)) - self.part.len();
            let taken;
            (taken, bytes) = bytes.split_at(room.min(bytes.len()));
            self.part.extend_from_slice(taken);
            if taken.len() == room {
                self.send_part()?;
            }
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<(), ArchiveError> {
        if !self.part.is_empty() {
            self.send_part()?;
        }
        let upload = self.upload.as_mut().expect("it is not complete");
        self.store.call(&format!("write {}", self.name), upload.complete())?;
        self.upload = None;
        Ok(())
    }

    fn send_part(&mut self) -> Result<(), ArchiveError> {
        let (part, upload) =
            (std::mem::take(&mut self.part), self.upload.as_mut().expect("it is not complete"));
        self.store.make_room(&self.name, part.len())?;
        self.store
            .call(&format!("write {}", self.name), async { upload.put_part(part.into()).await })?;
        self.parts += 1;
        self.store.tend_drafts(&self.name)
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if let Some(upload) = &mut self.upload {
            self.store.runner.clean_up(upload.abort());
        }
    }
}

impl BufRead for Download {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.part.is_empty() && !self.rest.is_empty() {
            let range = self.rest.start
                ..self.rest.end.min(self.rest.start.saturating_add(PART_BYTES as u64));
            let (action, path) = (format!("read {}", self.name), self.name.as_str().into());
            self.part = self
                .store
                .call(&action, self.store.objects.get_range(&path, range))
                .map_err(io::Error::other)?;
            self.rest.start += self.part.len() as u64;
        }
        Ok(&self.part)
    }

    fn consume(&mut self, bytes: usize) {
        self.part.advance(bytes);
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(buffer)?;
        self.consume(read);
        Ok(read)
    }
}

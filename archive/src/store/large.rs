//! Writes and reads an object in parts, so that each call is short and memory stays the same.

use super::Store;
use crate::error::{ArchiveError, Cause};
use bytes::{Buf as _, Bytes};
use object_store::{MultipartUpload, ObjectStoreExt as _, PutPayload};
use std::io::{self, BufRead, Read};

/// The size of each part of an upload to a bucket but the last. Cloudflare R2 demands parts of one size, S3 takes only so many, and
/// a snapshot's size is not known in advance. Together they allow 625 GiB.
pub(super) const PART_BYTES: usize = 64 << 20;
const PARTS_MAX: usize = 10_000;

/// The bytes of one read, and of one write to a folder.
const CHUNK_BYTES: usize = 8 << 20;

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
        let upload = self.begin_upload(&name)?;
        Ok(Upload { store: self.clone(), name, upload: Some(upload), part: Vec::new(), parts: 0 })
    }

    /// The errors of reading it contain an [`ArchiveError`].
    pub(crate) fn download(&self, name: String, bytes: u64) -> Download {
        Download { store: self.clone(), name, part: Bytes::new(), rest: 0..bytes }
    }

    fn begin_upload(&self, name: &str) -> Result<Box<dyn MultipartUpload>, ArchiveError> {
        self.call(&format!("write {name}"), self.writer().put_multipart(&name.into()))
    }

    fn tend_drafts(&self, name: &str) -> Result<(), ArchiveError> {
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        self.runner.blocking(&format!("write {name}"), move || folder.tend_drafts())
    }
}

impl Upload {
    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> Result<(), ArchiveError> {
        let part_bytes = if self.store.folder.is_some() { CHUNK_BYTES } else { PART_BYTES };
        while !bytes.is_empty() {
            let room = part_bytes - self.part.len();
            self.part.reserve_exact(room);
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
        let action = format!("write {}", self.name);
        if self.parts == PARTS_MAX && self.store.folder.is_none() {
            return Err(Cause::Full.because(format!(
                "cannot {action}: a snapshot in a bucket has at most {} GiB; archive to a folder",
                ((PART_BYTES >> 20) * PARTS_MAX) >> 10
            )));
        }
        let part = PutPayload::from(std::mem::take(&mut self.part));
        self.store.make_room(&self.name, part.content_length())?;
        let mut sent = self.put(&action, part.clone())?;
        // An upload has to announce its checksums when it begins.
        if self.parts == 0 && sent.as_ref().is_err_and(|it| self.store.adopts_checksums(it)) {
            self.abort();
            self.upload = Some(self.store.begin_upload(&self.name)?);
            sent = self.put(&action, part)?;
        }
        sent.map_err(|error| self.store.explain(&action, &error))?;
        self.parts += 1;
        self.store.tend_drafts(&self.name)
    }

    fn put(
        &mut self,
        action: &str,
        part: PutPayload,
    ) -> Result<object_store::Result<()>, ArchiveError> {
        let upload = self.upload.as_mut().expect("it is not complete");
        self.store.runner.wait(action, async { upload.put_part(part).await })
    }

    fn abort(&mut self) {
        if let Some(upload) = &mut self.upload {
            self.store.runner.clean_up(upload.abort());
        }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.abort();
    }
}

impl BufRead for Download {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.part.is_empty() && !self.rest.is_empty() {
            let range = self.rest.start
                ..self.rest.end.min(self.rest.start.saturating_add(CHUNK_BYTES as u64));
            let (action, path) = (format!("read {}", self.name), self.name.as_str().into());
            self.part = self
                .store
                .call(&action, self.store.clients.reads.get_range(&path, range))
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

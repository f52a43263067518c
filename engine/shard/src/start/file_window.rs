//! Reads a file in pieces. A whole segment of the log for each core would exceed the memory of a
//! small node with many cores.

use std::borrow::Cow;

use crate::effect::FileName;
use crate::start::recovery::Files;
use crate::wal::Image;

/// Bytes that one read takes, unless a batch or a page is larger.
const WINDOW_BYTES: usize = 1024 * 1024;

pub(super) struct FileWindow<'a, F: Files> {
    files: &'a F,
    file: FileName,
    length: usize,
    /// The offset of `bytes` in the file.
    start: usize,
    bytes: Cow<'a, [u8]>,
    /// The first read that has failed. All parts are empty from then on.
    error: Option<F::Error>,
}

impl<'a, F: Files> FileWindow<'a, F> {
    pub(super) fn new(files: &'a F, file: FileName) -> Result<FileWindow<'a, F>, F::Error> {
        let length = usize::try_from(files.length(file)?);
        let length = length.map_err(|_| files.damaged(file, "too long"))?;
        Ok(FileWindow { files, file, length, start: 0, bytes: Cow::default(), error: None })
    }

    /// Reads nothing from this offset on.
    pub(super) fn up_to(self, end: u64) -> FileWindow<'a, F> {
        FileWindow { length: self.length.min(usize::try_from(end).unwrap_or(usize::MAX)), ..self }
    }

    /// Fails if a read has. What recovery has concluded from the parts is void then.
    pub(super) fn finish(self) -> Result<(), F::Error> {
        self.error.map_or(Ok(()), Err)
    }
}

impl<F: Files> Image for FileWindow<'_, F> {
    fn length(&self) -> usize {
        self.length
    }

    fn part(&mut self, offset: usize, bytes: usize) -> &[u8] {
        let end_after = |bytes| offset.saturating_add(bytes).min(self.length);
        if self.error.is_some() || self.length <= offset {
            return &[];
        }
        if offset < self.start || self.start + self.bytes.len() < end_after(bytes) {
            let part = offset as u64..end_after(bytes.max(WINDOW_BYTES)) as u64;
            (self.start, self.bytes) = (offset, Cow::default());
            match self.files.read(self.file, part) {
                Ok(read) => self.bytes = read,
                Err(error) => self.error = Some(error),
            }
        }
        &self.bytes[offset - self.start..]
    }
}

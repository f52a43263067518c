//! Deletes sessions, redacts events, and searches files for what is left of them.

use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::path::Path;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use serde_json::{Value, json};

use crate::harness::http::Request;
use crate::harness::session::Api;
use crate::harness::wait::until;

/// Passes that erase deleted sessions follow each other at once.
pub(crate) const AT_ONCE: (&str, &str) = ("STARCITE_ERASE_WITHIN", "1s");

impl Api {
    pub(crate) fn delete(&self, session: &str) -> Value {
        self.call(&Request::new("DELETE", &format!("/v1/sessions/{session}"))).expect(200)
    }

    pub(crate) fn receipt(&self, session: &str) -> Value {
        self.get(&format!("/v1/deletions/{session}")).expect(200)
    }

    /// Moves the events of a server with one shard and [`AT_ONCE`] from memory to a chunk: erasure
    /// needs a checkpoint.
    pub(crate) fn flush(&self) {
        let id = self.session("flush");
        self.delete(&id);
        self.await_erased(&id);
    }

    pub(crate) fn await_erased(&self, session: &str) -> Value {
        until("nothing is left", || self.receipt(session).get("erased_at").is_some());
        self.receipt(session)
    }

    /// Spares the session's forks.
    #[track_caller]
    pub(crate) fn redact(&self, session: &str, from: u64, to: u64) -> Value {
        let target = format!("/v1/sessions/{session}/redact?forks=false");
        self.post(&target, &json!({"from": from, "to": to})).expect(200)
    }

    /// Waits until nothing is left of a session's redacted events, and returns the receipt.
    #[track_caller]
    pub(crate) fn await_redacted(&self, session: &str) -> Value {
        let mut receipt = Value::Null;
        until("nothing is left of the redacted events", || {
            let response = self.get(&format!("/v1/redactions/{session}"));
            receipt = if response.status == 503 { Value::Null } else { response.expect(200) };
            receipt.get("erased_at").is_some()
        });
        receipt
    }
}

/// Whether a text is in any file below a directory, packed or not.
pub(crate) fn has_text(directory: &Path, text: &str) -> bool {
    assert!(directory.is_dir(), "{} is no directory", directory.display());
    has_text_below(directory, text)
}

fn has_text_below(directory: &Path, text: &str) -> bool {
    // A folder may be removed meanwhile, and a file replaced.
    fs::read_dir(directory).into_iter().flatten().flatten().any(|entry| {
        if entry.path().is_dir() {
            return has_text_below(&entry.path(), text);
        }
        let bytes = read_used(&entry.path()).unwrap_or_default();
        histories::stored_text::find(&bytes, text).is_some()
    })
}

/// Reads a file, but shortens its long runs of zeros, which are most of each log segment.
fn read_used(path: &Path) -> io::Result<Vec<u8>> {
    // A zstd block is shorter, so no frame loses a byte.
    static ZEROS: [u8; 256 * 1024] = [0; _];
    let (mut file, mut piece, mut bytes) = (File::open(path)?, ZEROS.to_vec(), Vec::new());
    let mut follows_zeros = false;
    loop {
        let count = file.read(&mut piece)?;
        if count == 0 {
            return Ok(bytes);
        }
        let is_zeros = piece[..count] == ZEROS;
        if !(is_zeros && follows_zeros) {
            bytes.extend_from_slice(&piece[..count]);
        }
        follows_zeros = is_zeros;
        if is_zeros {
            // Space that was never written has only zeros, and the kernel can skip it.
            let position = file.stream_position()?;
            if seek(&file, SeekFrom::Data(position)) == Err(Errno::NXIO) {
                return Ok(bytes);
            }
        }
    }
}

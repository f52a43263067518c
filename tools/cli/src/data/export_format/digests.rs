//! Digests by which `import` detects that an export was changed. They ignore spaces, the order of
//! members, escapes, and the notation of numbers, because programs change those when they only read
//! and write an export.

use std::collections::VecDeque;

use model::canonical::{fingerprint, fingerprint_of};
use serde::{Deserialize, Serialize};

use super::tokens::{spelled, tokens};

/// Bytes of events in one digest, unless a single event is longer.
pub(crate) const PIECE_BYTES: usize = 1024 * 1024;
/// The most events in one digest.
pub(crate) const PIECE_EVENTS: usize = 1_000;

/// The digest of a part of a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Digest {
    /// The last event of the part; 0 for the session without its events.
    pub(super) to: u64,
    /// In hexadecimal.
    pub(super) digest: String,
}

/// The digest of a JSON text's meaning.
pub(super) fn digest(json: &str) -> [u8; 16] {
    let text: String = tokens(json).map(spelled).collect();
    // Stored JSON always has a fingerprint, unless the members around it make it nest too deeply.
    // Rewriting does not change that.
    fingerprint(&[&text]).unwrap_or_default()
}

/// Computes digests of events, one part after another.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pieces {
    whole: Vec<Digest>,
    open: Vec<[u8; 16]>,
    bytes: usize,
    last: u64,
}

impl Pieces {
    pub(crate) fn add(&mut self, json: &str) {
        let is_full = PIECE_BYTES < self.bytes + json.len() || self.open.len() == PIECE_EVENTS;
        if is_full {
            self.close();
        }
        self.open.push(digest(json));
        self.bytes += json.len();
        self.last += 1;
    }

    pub(super) fn finish(mut self) -> Vec<Digest> {
        self.close();
        self.whole
    }

    fn close(&mut self) {
        self.bytes = 0;
        if !self.open.is_empty() {
            let digest = hex(fingerprint_of(std::mem::take(&mut self.open).into_iter()));
            self.whole.push(Digest { to: self.last, digest });
        }
    }
}

/// Compares events with the digests of an export.
#[derive(Debug, Default)]
pub(crate) struct Proof {
    /// The parts that are not complete yet.
    pieces: VecDeque<Digest>,
    /// For each event of the present part, the digests of its line and of the server's form of it.
    /// An export has an imported event's time as it was stored, which may be in another notation.
    open: Vec<[[u8; 16]; 2]>,
}

impl Proof {
    pub(super) fn new(pieces: Vec<Digest>) -> Proof {
        Proof { pieces: pieces.into(), open: Vec::new() }
    }

    /// Whether there are digests for further events.
    pub(crate) fn goes_on(&self) -> bool {
        !self.pieces.is_empty()
    }

    /// Whether the current part is incomplete.
    pub(crate) fn is_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Adds the next event, as the file has it and in the server's form.
    ///
    /// # Errors
    /// If its part was changed after the export.
    pub(crate) fn add(&mut self, seq: u64, given: &str, event: &str) -> Result<(), String> {
        let Some(piece) = self.pieces.front() else { return Ok(()) };
        let own = digest(event);
        self.open.push([if given == event { own } else { digest(given) }, own]);
        if seq < piece.to {
            return Ok(());
        }
        let open = std::mem::take(&mut self.open);
        let first = seq + 1 - open.len() as u64;
        let is_same =
            (0..2).any(|form| piece.digest == hex(fingerprint_of(open.iter().map(|it| it[form]))));
        self.pieces.pop_front();
        if is_same { Ok(()) } else { Err(changed(&format!("events {first} to {seq}"))) }
    }
}

/// The error for a changed part.
pub(super) fn changed(what: &str) -> String {
    format!(
        "{what} changed after the export: a program may have rounded a long number, or dropped a member. \
         Import the file that `export` wrote, or remove `digests` from the session's line if the change is wanted"
    )
}

/// A fingerprint as text: two digits for each byte, first byte first.
pub(super) fn hex(fingerprint: [u8; 16]) -> String {
    fingerprint.iter().map(|byte| format!("{byte:02x}")).collect()
}

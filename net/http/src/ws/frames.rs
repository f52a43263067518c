//! Encodes outgoing text frames. Events are shared by all connections that send them; only what
//! fits into the buffer of one write is copied.

use std::collections::VecDeque;
use std::rc::Rc;

use bytes::{Buf, Bytes};
use model::error::Refusal;
use model::limits::{RESPONSE_BYTES_SMALL, TAIL_OUT_BYTES};

use crate::link::{Hold, Link};

/// A part of a frame.
#[derive(Debug)]
struct Piece {
    bytes: Bytes,
    /// Whether it counts towards the tail's window once it is written.
    is_event: bool,
}

/// The frame in progress: what is left of it.
#[derive(Debug, Default)]
pub struct Frame {
    pieces: VecDeque<Piece>,
    /// Whether the frame's header was encoded.
    is_begun: bool,
    /// The bytes of its pieces that are not events. Their tails hold the others.
    own_bytes: usize,
    hold: Option<Box<Hold>>,
}

impl Frame {
    pub fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    #[inline]
    pub fn push(&mut self, text: Bytes) {
        self.own_bytes += text.len();
        self.add(text, false);
    }

    /// Adds text that counts as a part of an event.
    #[inline]
    pub fn push_event(&mut self, text: Bytes) {
        self.add(text, true);
    }

    /// Adds at least one of the events, and at most `batch_size`. They are a JSON array, unless
    /// `batch_size` is 1.
    pub fn push_batch(&mut self, batch_size: usize, mut events: impl Iterator<Item = Bytes>) {
        if batch_size == 1 {
            return self.push_event(events.next().expect("a frame has an event"));
        }
        for (at, event) in events.take(batch_size).enumerate() {
            self.push(Bytes::from_static(if at == 0 { b"[" } else { b"," }));
            self.push_event(event);
        }
        self.push(Bytes::from_static(b"]"));
    }

    #[inline]
    fn add(&mut self, bytes: Bytes, is_event: bool) {
        assert!(!self.is_begun, "the length of a frame is sent first");
        if !bytes.is_empty() {
            self.pieces.push_back(Piece { bytes, is_event });
        }
    }

    /// Charges a new frame to its core's budget, if it has many bytes of its own.
    ///
    /// # Errors
    /// They do not fit.
    #[inline]
    pub(super) fn charge(&mut self, link: &Rc<Link>) -> Result<(), Refusal> {
        let bytes = std::mem::take(&mut self.own_bytes);
        if bytes > RESPONSE_BYTES_SMALL {
            let own = self.pieces.iter().filter(|piece| !piece.is_event).map(|piece| &piece.bytes);
            let mut hold = Hold::new(link);
            hold.try_add_shared(bytes as u64, own.max_by_key(|piece| piece.len()))?;
            self.hold = Some(Box::new(hold));
        }
        Ok(())
    }

    /// Encodes until `out` holds [`TAIL_OUT_BYTES`] or the frame ends. Returns how many bytes of
    /// events were encoded.
    pub fn encode(&mut self, out: &mut Vec<u8>) -> u64 {
        if !self.is_begun && !self.pieces.is_empty() {
            head(out, self.pieces.iter().map(|piece| piece.bytes.len()).sum());
            self.is_begun = true;
        }
        let mut events = 0;
        while out.len() < TAIL_OUT_BYTES
            && let Some(piece) = self.pieces.front_mut()
        {
            let part = piece.bytes.len().min(TAIL_OUT_BYTES - out.len());
            out.extend_from_slice(&piece.bytes[..part]);
            piece.bytes.advance(part);
            events += if piece.is_event { part as u64 } else { 0 };
            if piece.bytes.is_empty() {
                self.pieces.pop_front();
            }
        }
        self.is_begun = !self.pieces.is_empty();
        if !self.is_begun {
            self.hold = None;
        }
        events
    }
}

/// The header of an unfragmented text frame from a server. Lengths are big-endian.
fn head(out: &mut Vec<u8>, bytes: usize) {
    const FINAL_TEXT: u8 = 0x81;
    let (mark, width) = match bytes {
        0..126 => (None, 1),
        126..0x1_0000 => (Some(126), 2),
        _ => (Some(127), 8),
    };
    out.push(FINAL_TEXT);
    out.extend(mark);
    out.extend((0..width).rev().map(|place| {
        u8::try_from(bytes as u64 >> (8 * place) & 0xff).expect("eight bits are a byte")
    }));
}

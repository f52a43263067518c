//! A large body, which is charged to its core's budget until it is sent.

use std::collections::VecDeque;

use bytes::Bytes;
use model::limits::RESPONSE_BYTES_SMALL;

use crate::link::Hold;

/// hyper takes a further piece only while it holds fewer bytes, and `h2` holds fewer still.
const TRANSPORT_BYTES: usize = RESPONSE_BYTES_SMALL;

#[derive(Debug)]
pub struct HeldBody {
    pub(crate) pieces: VecDeque<Bytes>,
    pub(super) bytes: u64,
    pub(crate) hold: Hold,
}

impl HeldBody {
    /// The transport keeps the last bytes after the hold is dropped, and a slice would keep its
    /// whole buffer. So the end of a long piece follows as two copies.
    pub(super) fn take_piece(&mut self) -> Option<Bytes> {
        let mut piece = self.pieces.pop_front()?;
        if piece.len() > 4 * TRANSPORT_BYTES {
            for _ in 0..2 {
                let end = piece.split_off(piece.len() - TRANSPORT_BYTES);
                self.pieces.push_front(Bytes::copy_from_slice(&end));
            }
        }
        self.bytes -= piece.len() as u64;
        Some(piece)
    }
}

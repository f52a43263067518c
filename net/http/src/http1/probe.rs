//! Finds out whether the client of a read has left.
//!
//! A client that has left looks like one that has only closed its sending half, until the server
//! writes. All responses begin with the same bytes, so the server sends those early, one at a time.
//! If the client has left, its system resets the connection, and the next write fails.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use runtime::rt;

use crate::socket::Socket;

const RESPONSE_START: [u8; 7] = *b"HTTP/1.";
/// The pause before each byte. A reset takes a round trip, and most reads end before the first.
const PAUSES_MS: [u64; RESPONSE_START.len()] = [5, 5, 20, 100, 400, 1_000, 3_000];

#[derive(Default)]
pub(super) struct Probe {
    pause: Option<Pin<Box<dyn Future<Output = ()>>>>,
}

impl Probe {
    /// Buffers the next byte if it is due, and returns whether it was. All earlier responses must
    /// have been written.
    pub(super) fn advance(&mut self, socket: &Socket, cx: &mut Context<'_>) -> bool {
        let sent = socket.sent_ahead();
        let Some(pause) = PAUSES_MS.get(sent).copied().map(Duration::from_millis) else {
            return false;
        };
        let pause = self.pause.get_or_insert_with(|| Box::pin(rt::sleep(pause)));
        let is_due = pause.as_mut().poll(cx).is_ready();
        if is_due {
            self.pause = None;
            socket.send_ahead(RESPONSE_START[sent]);
        }
        is_due
    }
}

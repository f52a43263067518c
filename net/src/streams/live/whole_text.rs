//! Cuts the text of a stream between characters. An append may end within one, but each
//! server-sent event must be valid UTF-8.
//!
//! An offset names a whole message. So a message that ends within a character waits for the next
//! one, and the reader's offset stays before it. That offset is right for every kind of read. If
//! the wait is too long, only the incomplete character stays back. A reader that resumes from
//! there gets the character whole, since a new reader looks at the bytes before its offset.

use std::time::{Duration, Instant};

use model::api::Event;
use model::ids::Seq;
use model::life::Life;
use model::limits::{SSE_COMMENT_SECONDS, STREAM_HELD_BYTES_MAX};
use sessions::View;
use sessions::client::Reader;
use sessions::events_page::{PageRequest, Place};

use crate::streams::message::of_event;

/// The most bytes of a character that is not complete.
const INCOMPLETE_BYTES_MAX: usize = 3;
/// The most events that a new reader looks at for them: some are no messages.
const LOOKED_AT_MAX: u64 = 8;

/// The text on its way to one live reader.
#[derive(Debug, Default)]
pub(crate) struct WholeText {
    unsent: Vec<u8>,
    /// The first message that waits whole, and since when.
    waiting: Option<(Seq, Instant)>,
    /// Whether the text so far ends with a carriage return. A line feed after it is no new line.
    after_return: bool,
}

impl WholeText {
    /// The last bytes of the text up to `offset`. Earlier events that cannot be read now do not
    /// keep a reader from later ones.
    pub(crate) async fn end_at(reader: &Reader<'_>, life: &Life, offset: Seq) -> Vec<u8> {
        let mut end = Vec::new();
        for before in (offset.0.saturating_sub(LOOKED_AT_MAX) + 2..=offset.0 + 1).rev() {
            let place = Place::Before(Seq(before));
            let page = PageRequest { life: life.clone(), place, limit: 1, view: View::default() };
            let Ok(page) = page.read(reader).await else { break };
            let message = page.events.first().and_then(of_event).unwrap_or_default();
            end = [&message[message.len().saturating_sub(INCOMPLETE_BYTES_MAX)..], &end].concat();
            if INCOMPLETE_BYTES_MAX <= end.len() || end.iter().any(|byte| !is_continuation(*byte)) {
                break;
            }
        }
        end
    }

    /// For a reader that begins after those bytes.
    pub(super) fn after(mut end: Vec<u8>) -> WholeText {
        let after_return = end.ends_with(b"\r");
        let unsent = end.split_off(end.len() - incomplete_bytes(&end));
        WholeText { unsent, waiting: None, after_return }
    }

    /// Takes the next events, which may be none. Returns the text that can be sent.
    pub(super) fn take(&mut self, events: &[Event], now: Instant) -> Vec<u8> {
        let mut whole = 0;
        for event in events {
            let Some(message) = of_event(event) else { continue };
            self.unsent.extend_from_slice(&message);
            if incomplete_bytes(&self.unsent) == 0 {
                (whole, self.waiting) = (self.unsent.len(), None);
            } else {
                self.waiting.get_or_insert((event.seq, now));
            }
        }
        let wait = Duration::from_secs(SSE_COMMENT_SECONDS);
        let is_late = self.waiting.is_some_and(|(_, since)| since + wait <= now);
        if is_late || STREAM_HELD_BYTES_MAX < self.unsent.len() - whole {
            (whole, self.waiting) = (self.unsent.len() - incomplete_bytes(&self.unsent), None);
        }
        self.send(whole)
    }

    /// All that is left when the stream is closed.
    pub(super) fn finish(&mut self) -> Vec<u8> {
        self.waiting = None;
        self.send(self.unsent.len())
    }

    /// The reader's offset, once the events up to `taken` are taken.
    pub(super) fn offset(&self, taken: Seq) -> Seq {
        self.waiting.map_or(taken, |(first, _)| Seq(first.0 - 1))
    }

    fn send(&mut self, bytes: usize) -> Vec<u8> {
        let rest = self.unsent.split_off(bytes);
        let mut text = std::mem::replace(&mut self.unsent, rest);
        if let Some(last) = text.last()
            && std::mem::replace(&mut self.after_return, *last == b'\r')
            && text[0] == b'\n'
        {
            text.remove(0);
        }
        text
    }
}

fn is_continuation(byte: u8) -> bool {
    matches!(byte, 0x80..=0xbf)
}

/// The number of bytes at the end that begin a character without completing it.
fn incomplete_bytes(text: &[u8]) -> usize {
    let is_cut = |bytes: &usize| {
        std::str::from_utf8(&text[text.len() - bytes..])
            .is_err_and(|error| error.valid_up_to() == 0 && error.error_len().is_none())
    };
    (1..=INCOMPLETE_BYTES_MAX.min(text.len())).find(is_cut).unwrap_or(0)
}

//! Finds out when hyper's buffer is empty, which hyper does not say.
//!
//! hyper reads only while it has no complete head, so the next head that it parses ends in the
//! bytes of its last read, and no earlier than their first blank line. If the bytes after that line
//! are no more than the request's body, nothing is left after the request. A head that ends later
//! makes this count too high, and hyper then only keeps the socket for one more request.

/// What is known of the bytes that hyper has read and not used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Backlog {
    Unknown,
    /// At most this many bytes follow the next head.
    AfterHead(u64),
    /// hyper can read this many more bytes that belong to the body of its request.
    InBody(u64),
    /// hyper has used all bytes, and has its last response.
    Empty,
}

impl Backlog {
    /// Whether all of the next `bytes` belong to a body, so that they need no search.
    pub(super) fn covers(self, bytes: usize) -> bool {
        matches!(self, Backlog::InBody(left) if bytes as u64 <= left)
    }

    /// hyper reads `bytes`. `blank_line_end` is `None` if they have none, or were not searched.
    pub(super) fn on_read(self, bytes: usize, blank_line_end: Option<usize>) -> Backlog {
        match (self, blank_line_end) {
            (Backlog::InBody(left), _) if self.covers(bytes) => {
                Backlog::InBody(left - bytes as u64)
            }
            (_, Some(end)) => Backlog::AfterHead((bytes - end) as u64),
            (_, None) => Backlog::Unknown,
        }
    }

    /// hyper has parsed a head. `body_bytes` is `None` if hyper decodes chunks.
    pub(super) fn on_request(self, body_bytes: Option<u64>) -> Backlog {
        match (self, body_bytes) {
            (Backlog::AfterHead(read), Some(body)) if read <= body => Backlog::InBody(body - read),
            _ => Backlog::Unknown,
        }
    }

    /// hyper gets the response. By then it has read the whole body, or has decided to close.
    pub(super) fn on_response(self) -> Backlog {
        if self == Backlog::InBody(0) { Backlog::Empty } else { self }
    }
}

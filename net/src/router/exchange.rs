//! What every request begins and ends with, on both of its paths: the connection's deadlines, the
//! form of a refusal, the common headers, and the metrics.

use std::time::Instant;

use bytes::Bytes;
use http::reply::Content;
use http::{Connection, DirectReply, Handled, Problem, Reply, reply, sse};
use hyper::{Method, StatusCode};
use runtime::rt;

use crate::streams;

/// A request whose response is not ready yet.
pub(super) struct Exchange<'a> {
    connection: &'a Connection,
    method: &'a Method,
    began: Instant,
    pub(super) content: Content,
    /// Whether the client speaks the Durable Streams protocol.
    pub(super) is_stream: bool,
    /// Whether the client reads server-sent events.
    pub(super) wants_events: bool,
    /// Whether the response's body is charged to the connection's owner.
    pub(super) is_read: bool,
    /// Whether a large response is charged to the budget. Those of open routes are shared.
    pub(super) is_charged: bool,
}

impl<'a> Exchange<'a> {
    /// `work` names the request in the log of slow turns.
    #[inline]
    pub(super) fn begin(
        connection: &'a Connection,
        method: &'a Method,
        work: &'static str,
    ) -> Self {
        connection.link.request_begins();
        rt::name_work(work);
        Exchange {
            connection,
            method,
            began: rt::poll_began(),
            content: Content::Any,
            is_stream: false,
            wants_events: false,
            is_read: false,
            is_charged: false,
        }
    }

    #[inline]
    pub(super) fn finish(&self, mut handled: Handled) -> Reply {
        if self.is_charged
            && let Ok(reply) = &mut handled
            && let Err(problem) = reply::charge(reply, &self.connection.link)
        {
            handled = Err(problem);
        }
        // A refusal counts with its own status, even if the client's protocol needs another.
        let status = match &handled {
            Ok(reply) => reply.status(),
            Err(problem) => reply::status(problem.code().status()),
        };
        let mut reply =
            handled.unwrap_or_else(|problem| match (self.is_stream, self.wants_events) {
                (true, _) => streams::refusal(&problem),
                (false, true) => sse::problem(&problem),
                (false, false) => reply::problem(&problem),
            });

        if self.content != Content::Receipt || !status.is_success() {
            reply::complete(&mut reply);
        }
        if self.content == Content::Any || !status.is_success() {
            reply::sandbox(&mut reply);
        }
        if self.is_stream {
            streams::complete(&mut reply);
        }
        if self.is_read && status.is_success() {
            self.connection.link.transferred(reply.body().known_bytes());
        }
        if self.connection.must_end() {
            reply::end_connection(&mut reply);
        }
        self.end(status);
        reply
    }

    /// [`Exchange::finish`] for a direct append. Builds no response if it would be a bare receipt.
    #[inline]
    pub(super) fn finish_directly(mut self, receipt: Result<Bytes, Problem>) -> DirectReply {
        match receipt {
            Ok(body) if !self.connection.must_end() => {
                self.end(StatusCode::CREATED);
                DirectReply::Receipt(body)
            }
            receipt => {
                self.content = Content::Receipt;
                DirectReply::Other(Box::new(self.finish(receipt.map(reply::receipt))))
            }
        }
    }

    #[inline]
    fn end(&self, status: StatusCode) {
        self.connection.link.request_ends();
        self.connection.server.meters.answered(self.method, status, self.began.elapsed());
    }
}

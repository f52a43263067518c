//! HTTP/2, which clients choose in the TLS handshake or by their first bytes ([`preface`]). The
//! crate `h2` implements the protocol. This module drives it for one connection and starts a task
//! for each stream; `stream` answers one request there, with the handlers of HTTP/1.1 and a
//! [`Link`] of its own. A stream counts as a connection, since it costs as much memory.
//!
//! Absences: no WebSocket over HTTP/2 (RFC 8441), since browsers open a connection with HTTP/1.1
//! for each. No timer: the sweep over the links finds idle connections and stalled streams.

mod batch;
pub mod preface;
mod stream;

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use h2::Reason;
use h2::server::{Builder, Connection as Protocol};
use model::limits::{
    HEAD_BYTES_MAX, HEADERS_MAX, HTTP2_COOKIES_MAX, HTTP2_RESETS_MAX, HTTP2_RESETS_SECONDS,
    HTTP2_SEND_BYTES, HTTP2_STREAM_WINDOW_BYTES, HTTP2_STREAMS_MAX, READER_STALL_SECONDS,
};
use runtime::rt;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::connection::{Connection, Ended, Handler};
use crate::http2::batch::Batch;
use crate::inbox::Inboxes;
use crate::link::{Link, Overdue};
use crate::socket::Socket;

/// What the protocol adds to each header when it measures a head.
const HEADER_OVERHEAD_BYTES: usize = 32;
/// The largest head by that measure: whatever head fits over HTTP/1.1 does here.
const MEASURED_HEAD_BYTES_MAX: usize = HEAD_BYTES_MAX + HEADERS_MAX * HEADER_OVERHEAD_BYTES;
/// After this many bytes, a connection joins the unread frames and lets other tasks run. A frame
/// with data has ten bytes or more, so `h2` holds less than 4 MiB for them.
const ROUND_BYTES: usize = 128 * 1024;
/// The window of a connection. Waiting streams cannot fill it. Their own windows bound the memory,
/// since each counts as a connection.
const WINDOW_BYTES: u32 = 1 << 30;
/// How long a stop waits for a client that takes nothing.
const STALL_TIMEOUT: Duration = Duration::from_secs(READER_STALL_SECONDS);
/// The kernel does not announce that it has sent everything.
const SEND_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Serves HTTP/2 until the client disconnects or is idle, or the server stops.
pub(crate) async fn serve(
    handler: &Rc<impl Handler>,
    connection: &Rc<Connection>,
    socket: &Socket,
) -> Ended {
    let link = &connection.link;
    link.carries_streams();
    let round_bytes = Rc::new(Cell::new(0));
    let transport = Transport { socket: socket.clone(), round_bytes: Rc::clone(&round_bytes) };
    let mut protocol = match begin(connection, transport).await {
        Ok(protocol) => protocol,
        Err(ended) => return ended,
    };
    let (resets, open) = (Rc::new(Resets::new(link)), Rc::new(Cell::new(0)));
    let (batch, waker) = Batch::new(poll_fn(|cx| Poll::Ready(cx.waker().clone())).await);
    let (mut is_told, mut is_refused, mut idle_since) = (false, false, None);
    let mut inboxes = Inboxes::default();
    // A client that has vanished never acknowledges the stop's own frames, so they do not count.
    let mut has_all_responses = false;
    let ended = poll_fn(|cx| {
        link.watch(cx.waker());
        if ROUND_BYTES <= round_bytes.get() {
            round_bytes.set(0);
            inboxes.join_frames();
        }
        if link.take_poke()
            && let Some(late) = link.overdue()
        {
            let ended = connection.timed_out(late);
            if late == Overdue::Idle {
                // The client learns that a request under way was not carried out.
                protocol.abrupt_shutdown(Reason::NO_ERROR);
                let _ = protocol.poll_closed(cx);
            }
            return Poll::Ready(ended);
        }
        if connection.must_end() && !std::mem::replace(&mut is_told, true) {
            has_all_responses = !protocol.has_streams() && socket.undelivered().is_none();
            protocol.graceful_shutdown();
        }
        if resets.are_many() && !std::mem::replace(&mut is_refused, true) {
            tracing::debug!("a client resets too many requests");
            protocol.abrupt_shutdown(Reason::ENHANCE_YOUR_CALM);
        }
        loop {
            match protocol.poll_accept(&mut Context::from_waker(&waker)) {
                Poll::Ready(Some(Ok((request, respond)))) => {
                    // `h2` drops the request too once it has read the end of the connection.
                    if link.follows_pause(rt::poll_began()) && socket.has_hung_up() {
                        return Poll::Ready(Ended::Done(Bytes::new()));
                    }
                    has_all_responses = false;
                    let request = request.map(|stream| inboxes.add(stream));
                    stream::begin(handler, connection, (&resets, &open, &batch), request, respond);
                }
                Poll::Ready(Some(Err(error))) => {
                    tracing::debug!(%error, "a connection with HTTP/2 broke");
                    return Poll::Ready(Ended::Done(Bytes::new()));
                }
                Poll::Ready(None) => return Poll::Ready(Ended::Done(Bytes::new())),
                Poll::Pending => break,
            }
        }
        if 0 < open.get() {
            idle_since = None;
            link.look_at(None);
        } else if connection.server.ends_unused.get() && !protocol.has_streams() {
            return Poll::Ready(Ended::Unused);
        } else {
            // Pings and settings do not keep a connection open, nor does an answer that its client
            // never takes.
            link.is_idle_since(*idle_since.get_or_insert_with(|| link.now()));
        }
        Poll::Pending
    })
    .await;

    let is_stop = connection.server.draining() && matches!(ended, Ended::Done(_) | Ended::Unused);
    if is_stop && !has_all_responses && socket.undelivered().is_some() {
        let open_protocol = matches!(ended, Ended::Unused).then_some(&mut protocol);
        return send_rest(open_protocol, socket, &batch).await;
    }
    ended
}

/// Waits until the client has the last responses, within the time limit of the stop. A stream ends
/// when its last frame is buffered. And the kernel drops its own buffer when a closed socket
/// receives a frame, such as the window update of a reading client.
async fn send_rest(
    mut protocol: Option<&mut Protocol<Transport, Bytes>>,
    socket: &Socket,
    batch: &Batch,
) -> Ended {
    let (mut last_bytes, mut alive_at) = (0, Instant::now());
    while let Some(queue) = socket.undelivered() {
        // Tails resume, so nothing is lost behind their closed window.
        if queue.in_flight == 0 && last_bytes != 0 && batch.ends_with_tails(queue.bytes) {
            return Ended::Broken;
        }
        if queue.bytes != last_bytes {
            last_bytes = queue.bytes;
            alive_at = Instant::now();
        } else if alive_at.elapsed() >= STALL_TIMEOUT {
            return Ended::Broken;
        }

        // One poll in each interval, since the transport wakes its task again after a full round.
        if let Some(open) = &mut protocol
            && poll_fn(|cx| Poll::Ready(open.poll_closed(cx).is_ready())).await
        {
            protocol = None;
        }
        rt::sleep(SEND_POLL_INTERVAL).await;
    }
    Ended::Done(Bytes::new())
}

/// Exchanges the first messages of the protocol.
async fn begin(
    connection: &Connection,
    transport: Transport,
) -> Result<Protocol<Transport, Bytes>, Ended> {
    let link = &connection.link;
    let mut agreed = pin!(settings().handshake(transport));
    poll_fn(|cx| {
        link.watch(cx.waker());
        if link.take_poke()
            && let Some(late) = link.overdue()
        {
            return Poll::Ready(Err(connection.timed_out(late)));
        }
        if connection.server.ends_unused.get() {
            return Poll::Ready(Err(Ended::Unused));
        }
        agreed.as_mut().poll(cx).map_err(|error| {
            tracing::debug!(%error, "a client does not speak the HTTP/2 that it has chosen");
            Ended::Done(Bytes::new())
        })
    })
    .await
}

/// The bounds of a connection.
fn settings() -> Builder {
    // The protocol measures each cookie as a header. `stream` checks the head with one for all.
    let cookie_bytes = HTTP2_COOKIES_MAX * (HEADER_OVERHEAD_BYTES + "cookie".len());
    let head_bytes_max = MEASURED_HEAD_BYTES_MAX + cookie_bytes;
    let mut settings = Builder::new();
    settings
        .max_concurrent_streams(HTTP2_STREAMS_MAX)
        .initial_window_size(HTTP2_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        // `ROUND_BYTES` bounds the frames instead. Beyond this budget `h2` would close the
        // connection, and it never refunds the frames that it discards after an early response.
        .data_frame_budget(usize::MAX)
        // Frames for a stream that `h2` has forgotten count as errors of the connection.
        .reset_stream_duration(Duration::from_secs(HTTP2_RESETS_SECONDS))
        .max_send_buffer_size(HTTP2_SEND_BYTES)
        .max_header_list_size(u32::try_from(head_bytes_max).expect("a head is small"))
        // Requests that are reset before this task has seen them.
        .max_pending_accept_reset_streams(HTTP2_STREAMS_MAX as usize)
        // Streams that the server resets, since the client breaks the protocol.
        .max_local_error_reset_streams(Some(HTTP2_RESETS_MAX as usize));
    settings
}

/// Counts the requests that a client has reset before it was answered. Each was begun for nothing,
/// and the bound on streams does not hold them back.
struct Resets {
    link: Rc<Link>,
    since: Cell<Instant>,
    count: Cell<u32>,
}

impl Resets {
    fn new(link: &Rc<Link>) -> Resets {
        Resets { link: Rc::clone(link), since: Cell::new(link.now()), count: Cell::new(0) }
    }

    fn add(&self) {
        let now = self.link.now();
        if self.since.get() + Duration::from_secs(HTTP2_RESETS_SECONDS) <= now {
            self.since.set(now);
            self.count.set(0);
        }
        self.count.set(self.count.get() + 1);
        if self.are_many() {
            self.link.poke();
        }
    }

    fn are_many(&self) -> bool {
        HTTP2_RESETS_MAX < self.count.get()
    }
}

/// A client's socket for `h2`, which asks for the traits of another runtime.
struct Transport {
    socket: Socket,
    /// Bytes that were read since the connection last joined its frames.
    round_bytes: Rc<Cell<usize>>,
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if ROUND_BYTES <= self.round_bytes.get() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.socket.poll_take(cx, into.remaining(), |bytes| {
            self.round_bytes.set(self.round_bytes.get() + bytes.len());
            into.put_slice(bytes);
        })
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.socket.gather(cx, std::iter::once(bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.socket.gather(cx, pieces.iter().map(|piece| &**piece))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll_flush_gathered(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll_end(cx)
    }
}

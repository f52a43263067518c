//! The task of one WebSocket, from its handshake until it is closed. It moves bytes between the
//! socket, the protocol and the service behind it. No other task waits for any of them.
//!
//! ```text
//! Service -> Frame -> out (16 KiB) -> socket
//!    ^                 |
//!    +-- written ------+   once `out` is written
//! ```

use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use model::error::Code;
use model::limits::{
    LINGER_SECONDS, PING_SECONDS, TAIL_IDLE_SECONDS, TAIL_OUT_BYTES, TAIL_WRITE_SECONDS,
};
use runtime::rt;

use crate::connection::Upgraded;
use crate::link::{Denial, Link, Overdue};
use crate::meters::TailClosed;
use crate::server::Server;
use crate::socket::{READ_BYTES, Socket};
use crate::ws::frames::Frame;
use crate::ws::{Allowance, CloseReason, Peer, Turn};

/// The most reads in one turn, so that a client which sends without pause does not monopolize the
/// core.
const READS_PER_TURN: usize = 4;
/// The capacity that a WebSocket's write buffer keeps while it is idle.
const IDLE_OUT_BYTES: usize = 4 * 1024;

const RESTART: CloseReason = CloseReason { code: 1012, reason: "service_restart" };
const SUSPENDED: CloseReason = CloseReason { code: 4003, reason: Code::CallerSuspended.name() };
const TOO_SLOW: CloseReason = CloseReason { code: 1013, reason: "tail_too_slow" };
const IDLE: CloseReason = CloseReason { code: 1001, reason: "idle_timeout" };

/// Why a WebSocket ends: for the metrics, and for the client.
#[derive(Debug, Clone, Copy)]
pub struct End {
    /// The reason in the metrics.
    pub why: TailClosed,
    /// The close frame for the client.
    pub close_reason: CloseReason,
}

impl End {
    /// The service behind it has stopped; the client reconnects and reaches another one.
    pub const RESTART: End = End { why: TailClosed::Stopping, close_reason: RESTART };
    pub const SUSPENDED: End = End { why: TailClosed::Suspended, close_reason: SUSPENDED };
    /// The client reconnects, and resumes from its cursor.
    pub const TOO_SLOW: End = End { why: TailClosed::TooSlow, close_reason: TOO_SLOW };
}

/// The service behind a WebSocket.
pub trait Service {
    /// The core's other tasks have had a chance to run, so work that has paused may continue.
    fn begin_turn(&mut self) {}

    /// Handles a text message from the client. Any message has already reset the idle timeout.
    fn receive(&mut self, _text: &str) {}

    /// Whether it can handle more messages. If not, nothing is read from the client until the
    /// replies were written.
    fn has_room(&self) -> bool {
        true
    }

    /// Builds the next frame. Called when the last one is fully encoded.
    fn poll_frame(&mut self, cx: &mut Context<'_>, frame: &mut Frame) -> Poll<Result<(), End>>;

    /// So many more bytes of the last frame's events are encoded.
    fn encoded(&mut self, _bytes: u64) {}

    /// All encoded bytes have been written to the socket.
    fn written(&mut self) {}

    /// When it wants to be polled for a frame although nothing wakes it.
    fn next_look(&self) -> Option<Instant>;

    /// The WebSocket has ended.
    fn ended(&self, why: TailClosed);
}

/// The phase of a WebSocket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Frames are sent and received.
    Open,
    /// The frame in progress and a close frame are being sent; the client must read them before the
    /// deadline.
    Leaving(TailClosed, Instant),
    /// Everything was sent; the client may answer the close frame until the deadline.
    Closing(TailClosed, Instant),
}

impl Stage {
    /// Why the WebSocket ends, if it does.
    fn ending(self) -> Option<TailClosed> {
        match self {
            Stage::Open => None,
            Stage::Leaving(why, _) | Stage::Closing(why, _) => Some(why),
        }
    }
}

struct Life<S> {
    server: Rc<Server>,
    link: Rc<Link>,
    socket: Socket,
    peer: Peer,
    service: S,
    frame: Frame,
    /// Encoded bytes; `out[written..]` is not written yet.
    out: Vec<u8>,
    written: usize,
    /// How many bytes in `out` belong to events.
    events: u64,
    stage: Stage,
    /// Whether reading is paused until there is room for the replies to further messages.
    is_paused: bool,
    ping_at: Instant,
    idle_at: Instant,
}

/// Serves a WebSocket until it ends.
pub(super) async fn run(upgraded: Upgraded, allowance: Allowance, service: impl Service) {
    let Upgraded { counted, link, socket, early } = upgraded;
    let now = link.now();
    link.tail_begins(TAIL_WRITE_SECONDS);
    let mut life = Life {
        service,
        peer: Peer::new(allowance),
        frame: Frame::default(),
        out: Vec::new(),
        written: 0,
        events: 0,
        stage: Stage::Open,
        is_paused: false,
        ping_at: now + Duration::from_secs(PING_SECONDS),
        idle_at: now + Duration::from_secs(TAIL_IDLE_SECONDS),
        server: Rc::clone(&counted.server),
        link,
        socket,
    };
    if !early.is_empty() {
        let turn = life.peer.read(&early, |text| life.service.receive(text));
        life.heard(turn);
    }
    let why = poll_fn(|cx| life.turn(cx)).await;
    life.service.ended(why);
    // Whether the client still receives the end of the stream does not matter any more.
    let _ = poll_fn(|cx| life.socket.poll_end(cx)).await;
}

impl<S: Service> Life<S> {
    /// Does everything that can be done without waiting.
    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<TailClosed> {
        rt::give_way();
        self.link.watch(cx.waker());
        self.service.begin_turn();
        if self.link.take_poke() && self.link.overdue() == Some(Overdue::Write) {
            return Poll::Ready(self.stage.ending().unwrap_or(TailClosed::TooSlow));
        }
        if self.server.draining() {
            self.close(End::RESTART);
        } else if self.link.denial() == Some(Denial::Suspended) {
            self.close(End::SUSPENDED);
        }
        if let Some(why) = self.look_at_clock() {
            return Poll::Ready(why);
        }
        if let Poll::Ready(why) = self.poll_inbound(cx) {
            return Poll::Ready(why);
        }
        loop {
            match self.poll_outbound(cx) {
                Poll::Ready(Ok(true)) if self.written < TAIL_OUT_BYTES => {}
                // A backlog or a large batch must not delay the core's other readers.
                Poll::Ready(Ok(true)) => {
                    cx.waker().wake_by_ref();
                    break;
                }
                Poll::Ready(Ok(false)) if self.stage.ending() == Some(TailClosed::Client) => {
                    return Poll::Ready(TailClosed::Client);
                }
                Poll::Ready(Ok(false)) => {
                    self.await_answer();
                    if std::mem::take(&mut self.is_paused) {
                        cx.waker().wake_by_ref();
                    }
                    break;
                }
                Poll::Ready(Err(_)) => return Poll::Ready(TailClosed::Client),
                Poll::Pending => break,
            }
        }
        self.link.look_at(Some(self.next_look()));
        Poll::Pending
    }

    /// Checks the deadlines.
    fn look_at_clock(&mut self) -> Option<TailClosed> {
        let now = self.link.now();
        if let Stage::Leaving(why, until) | Stage::Closing(why, until) = self.stage {
            return (until <= now).then_some(why);
        }
        if self.idle_at <= now {
            self.close(End { why: TailClosed::Idle, close_reason: IDLE });
        } else if self.ping_at <= now {
            self.ping_at = now + Duration::from_secs(PING_SECONDS);
            self.peer.ping();
        }
        None
    }

    fn next_look(&self) -> Instant {
        match self.stage {
            Stage::Open => {
                let own = self.ping_at.min(self.idle_at);
                self.service.next_look().map_or(own, |service| service.min(own))
            }
            Stage::Leaving(_, until) | Stage::Closing(_, until) => until,
        }
    }

    /// Reads and handles what the client sends.
    fn poll_inbound(&mut self, cx: &mut Context<'_>) -> Poll<TailClosed> {
        for _ in 0..READS_PER_TURN {
            self.is_paused = self.stage == Stage::Open && !self.service.has_room();
            if self.is_paused {
                return Poll::Pending;
            }
            let (peer, service, stage) = (&mut self.peer, &mut self.service, self.stage);
            let reading = |bytes: &[u8]| match stage.ending() {
                // After a protocol error, the client's frames are ignored until it closes.
                Some(TailClosed::Protocol) => Turn::Open,
                Some(_) => peer.read(bytes, |_| {}),
                None => peer.read(bytes, |text| service.receive(text)),
            };
            let Poll::Ready(read) = self.socket.poll_take(cx, READ_BYTES, reading) else {
                return Poll::Pending;
            };
            let is_gone = read.is_err() || self.socket.at_end();
            match (read.unwrap_or(Turn::Closed), stage.ending()) {
                (Turn::Closed, Some(why)) => return Poll::Ready(why),
                (_, Some(why)) if is_gone => return Poll::Ready(why),
                (_, None) if is_gone => return Poll::Ready(TailClosed::Client),
                (turn, _) => self.heard(turn),
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    fn heard(&mut self, turn: Turn) {
        self.idle_at = self.link.now() + Duration::from_secs(TAIL_IDLE_SECONDS);
        match turn {
            Turn::Open => {}
            // tungstenite has queued the answer to the client's close frame.
            Turn::Closed => self.begin_closing(TailClosed::Client),
            Turn::Refused(close_reason) => {
                self.close(End { why: TailClosed::Protocol, close_reason })
            }
        }
    }

    /// Encodes and writes; `true` if there may be more to do at once.
    fn poll_outbound(&mut self, cx: &mut Context<'_>) -> Poll<std::io::Result<bool>> {
        if self.written == self.out.len() {
            self.out.clear();
            self.written = 0;
            self.encode(cx);
        }
        if self.out.is_empty() {
            if IDLE_OUT_BYTES < self.out.capacity() {
                self.out = Vec::new();
                self.frame = Frame::default();
            }
            return Poll::Ready(Ok(false));
        }
        while self.written < self.out.len() {
            match self.socket.poll_put(cx, &self.out[self.written..]) {
                Poll::Ready(Ok(0)) => {
                    return Poll::Ready(Err(std::io::ErrorKind::WriteZero.into()));
                }
                Poll::Ready(Ok(written)) => self.written += written,
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => return Poll::Pending,
            }
        }
        self.socket.flushed();
        self.server.meters.tail_bytes.increment(std::mem::take(&mut self.events));
        self.service.written();
        Poll::Ready(Ok(true))
    }

    /// Fills `out` with the rest of the frame in progress, then with control frames and further
    /// frames.
    fn encode(&mut self, cx: &mut Context<'_>) {
        while self.out.len() < TAIL_OUT_BYTES {
            if !self.frame.is_empty() {
                let events = self.frame.encode(&mut self.out);
                self.events += events;
                self.service.encoded(events);
                continue;
            }
            self.out.append(self.peer.control());
            if self.stage != Stage::Open {
                break;
            }
            match self.service.poll_frame(cx, &mut self.frame) {
                Poll::Ready(Ok(())) => {
                    if self.frame.charge(&self.link).is_err() {
                        self.frame = Frame::default();
                        self.close(End::TOO_SLOW);
                    }
                }
                Poll::Ready(Err(end)) => self.close(end),
                Poll::Pending => break,
            }
        }
    }

    /// Queues a close frame, unless the client or the server has sent one already.
    fn close(&mut self, end: End) {
        if self.stage == Stage::Open {
            self.peer.close(end.close_reason);
            self.begin_closing(end.why);
        }
    }

    /// Starts no frame after the one in progress. That one may be large and the client slow: it
    /// must be sent within the WebSocket's write timeout, or before the drain ends.
    fn begin_closing(&mut self, why: TailClosed) {
        if self.stage == Stage::Open {
            let until = self.link.now() + Duration::from_secs(TAIL_WRITE_SECONDS);
            self.stage = Stage::Leaving(why, until);
        }
    }

    /// Everything is written, including a close frame if the WebSocket ends: the client may answer
    /// it.
    fn await_answer(&mut self) {
        if let Stage::Leaving(why, _) = self.stage {
            let until = self.link.now() + Duration::from_secs(LINGER_SECONDS);
            self.stage = Stage::Closing(why, until);
        }
    }
}

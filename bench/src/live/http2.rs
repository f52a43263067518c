//! The generator of live answers over TLS and HTTP/2, with JWTs.
//!
//! The writers share connections, as those of a backend do. Each reader has a connection and a JWT
//! of its own, as a browser does. No client reconnects, so any failure invalidates the figures.

use std::error::Error;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use hyper::Request;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio_rustls::TlsConnector;

use crate::live::protocol::{Protocol, Reading, Token};
use crate::live::tally::Tally;
use crate::live::timetable::Timetable;
use crate::live::{Load, OPEN_TIMEOUT};
use crate::server::credentials::{Credentials, HOST};

/// Within the server's limit on concurrent streams.
const WRITERS_PER_CONNECTION: usize = 100;

type Failure = Box<dyn Error + Send + Sync>;
/// Bytes for the reader of an answer, or the reason why a stream has ended.
type Arrival = Result<(usize, Bytes), String>;

pub(crate) struct Http2Generator<'a> {
    streams: Streams<'a>,
    /// Runs the connections in the caller's thread.
    runtime: Runtime,
}

struct Streams<'a> {
    protocol: &'a Protocol,
    timetable: Timetable,
    answers: Vec<Answer>,
    arrivals: Receiver<Arrival>,
    steps: Receiver<()>,
    start: Instant,
    /// The number of scheduled tokens that the writers have been given.
    offered: u64,
    tally: Tally,
}

struct Answer {
    /// Queues what the server's window has no room for, at most the tokens of the timetable.
    body: SendStream<Bytes>,
    sent: u64,
    /// The reader's incomplete line.
    input: Vec<u8>,
}

impl<'a> Http2Generator<'a> {
    /// Connects, and waits until every reader has token 0, which is not on the timetable.
    ///
    /// # Errors
    /// If a connection fails, or a token does not arrive.
    pub(crate) fn open(
        protocol: &'a Protocol,
        node: SocketAddr,
        credentials: &Credentials,
        timetable: Timetable,
    ) -> Result<Http2Generator<'a>, String> {
        let open = || {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            let streams = Streams::open(protocol, node, credentials, timetable);
            let streams =
                runtime.block_on(async { tokio::time::timeout(OPEN_TIMEOUT, streams).await })??;
            Ok::<_, Failure>(Http2Generator { streams, runtime })
        };
        open().map_err(|cause| format!("the first token of an answer did not arrive: {cause}"))
    }
}

impl Load for Http2Generator<'_> {
    fn run_until(&mut self, end: Duration) -> Result<(), String> {
        self.runtime.block_on(self.streams.run_until(end)).map_err(|cause| cause.to_string())
    }

    fn tally(&self) -> &Tally {
        &self.streams.tally
    }

    fn finish(mut self: Box<Self>) -> Tally {
        self.streams.tally.finish(self.streams.start.elapsed());
        self.streams.tally
    }
}

impl<'a> Streams<'a> {
    async fn open(
        protocol: &'a Protocol,
        node: SocketAddr,
        credentials: &Credentials,
        timetable: Timetable,
    ) -> Result<Streams<'a>, Failure> {
        let (sender, arrivals) = mpsc::channel(timetable.answers());
        let (step, steps) = mpsc::channel(1);
        let mut streams = Streams {
            protocol,
            timetable,
            answers: Vec::new(),
            arrivals,
            steps,
            start: Instant::now(),
            offered: 0,
            tally: Tally::new(timetable),
        };
        let backend_jwt = credentials.backend_jwt();
        for sessions in protocol.names.chunks(WRITERS_PER_CONNECTION) {
            let mut backend = connect(node, credentials).await?;
            for session in sessions {
                let answer = streams.answers.len();
                let read = Request::get(format!(
                    "https://{HOST}/v1/sessions/{session}/runs/current/stream"
                ))
                .header(AUTHORIZATION, format!("Bearer {}", credentials.reader_jwt(session)))
                .header(ACCEPT, "text/event-stream");
                let mut browser = connect(node, credentials).await?.ready().await?;
                let (response, _) = browser.send_request(read.body(())?, true)?;
                tokio::spawn(watch("reader", answer, response, sender.clone()));

                let write = Request::post(format!("https://{HOST}{}", protocol.pipe_path(answer)))
                    .header(AUTHORIZATION, format!("Bearer {backend_jwt}"))
                    .header(CONTENT_TYPE, "application/x-ndjson");
                backend = backend.ready().await?;
                let (response, body) = backend.send_request(write.body(())?, false)?;
                tokio::spawn(watch("writer", answer, response, sender.clone()));
                streams.answers.push(Answer { body, sent: 0, input: Vec::new() });
                streams.answers[answer].write_until(1)?;
            }
        }
        while streams.tally.arrived < timetable.answers() as u64 {
            let arrival = streams.arrivals.recv().await.expect("this function has a sender");
            streams.read(arrival)?;
        }
        streams.start = Instant::now();
        thread::spawn(move || announce_steps(streams.start, &step));
        Ok(streams)
    }

    async fn run_until(&mut self, end: Duration) -> Result<(), Failure> {
        while self.start.elapsed() < end && !self.tally.is_complete() {
            self.offer()?;
            tokio::select! {
                biased;
                Some(arrival) = self.arrivals.recv() => self.read(arrival)?,
                _ = self.steps.recv() => {}
            }
        }
        Ok(())
    }

    /// Gives each writer its due tokens.
    fn offer(&mut self) -> Result<(), Failure> {
        let due = self.timetable.due_at(self.start.elapsed());
        for number in self.offered..due.min(self.offered + self.answers.len() as u64) {
            let answer = self.timetable.answer(number);
            let tokens = self.timetable.tokens_of(answer, due);
            self.tally.offered(answer, self.answers[answer].sent..tokens, self.start.elapsed());
            let written = self.answers[answer].write_until(tokens);
            written.map_err(|cause| format!("the writer of answer {answer} has ended: {cause}"))?;
        }
        self.offered = due;
        Ok(())
    }

    fn read(&mut self, arrival: Arrival) -> Result<(), String> {
        let (answer, bytes) = arrival?;
        let (input, now) = (&mut self.answers[answer].input, self.start.elapsed());
        input.extend_from_slice(&bytes);
        let arrived = |token| self.tally.arrive(answer, token, now);
        let used = self.protocol.read(&mut Reading::Stream, input, arrived)?;
        input.drain(..used);
        Ok(())
    }
}

impl Answer {
    fn write_until(&mut self, end: u64) -> Result<(), h2::Error> {
        let mut lines = String::new();
        for token in std::mem::replace(&mut self.sent, end)..end {
            writeln!(lines, "{}", Token(token)).expect("a string takes everything");
        }
        self.body.send_data(lines.into(), false)
    }
}

/// Wakes the generator at each millisecond of the timetable, until it ends. Tokio's timers would
/// add up to a millisecond to each delay.
fn announce_steps(start: Instant, step: &Sender<()>) {
    const STEP_NANOS: u32 = 1_000_000;
    while step.blocking_send(()).is_ok() {
        thread::sleep(Duration::new(0, STEP_NANOS - start.elapsed().subsec_nanos() % STEP_NANOS));
    }
}

async fn connect(
    node: SocketAddr,
    credentials: &Credentials,
) -> Result<SendRequest<Bytes>, Failure> {
    let socket = TcpStream::connect(node).await?;
    socket.set_nodelay(true)?;
    let connector = TlsConnector::from(Arc::clone(&credentials.http2));
    let socket = connector.connect(HOST.try_into()?, socket).await?;
    let (requests, connection) = h2::client::handshake(socket).await?;
    // The connection's streams report its failure.
    tokio::spawn(connection);
    Ok(requests)
}

/// Passes a response's body on, and reports its end. A writer gets a response only if it fails.
async fn watch(who: &str, answer: usize, response: ResponseFuture, arrivals: Sender<Arrival>) {
    let forward = async {
        let (head, mut body) = response.await?.into_parts();
        while let Some(bytes) = body.data().await.transpose()? {
            if head.status != 200 {
                return Ok(format!("{} {}", head.status, String::from_utf8_lossy(&bytes)));
            }
            body.flow_control().release_capacity(bytes.len())?;
            arrivals.send(Ok((answer, bytes))).await?;
        }
        Ok::<_, Failure>(format!("the response with status {} is complete", head.status))
    };
    let cause = forward.await.unwrap_or_else(|error| error.to_string());
    // This fails only after the measurement.
    let _ = arrivals.send(Err(format!("the {who} of answer {answer} has ended: {cause}"))).await;
}

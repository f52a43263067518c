//! Answers health checks while a server starts. Its cores do not run yet, but it may wait for other
//! nodes for minutes, and the orchestrator that started it needs to know that it is alive. Runs on
//! plain threads, which end once the cores listen.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::http2::preface;
use http::{reply, sse};
use hyper::header::{ACCESS_CONTROL_REQUEST_HEADERS, HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use model::config::Secret;
use model::error::Code;
use model::limits::HEAD_BYTES_MAX;
use node::{Readiness, StartProgress};
use runtime::rt::listen_blocking;
use serde_json::json;
use sessions::route::find;
use tls::ServerTls;

use crate::operator::health::{detail, live, ready};
use crate::operator::routes::{Operation, ROUTES, TOKEN};
use crate::operator::{mode, start, starting_overview};

/// The most connections served at once, for each address; more are closed.
const CONNECTIONS_MAX: usize = 16;
/// How long a client may take to send its request, and to read the response.
const TIMEOUT: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 2048;
/// Polling interval of [`StartupListener::close`].
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Listens until it is closed.
#[derive(Debug)]
pub struct StartupListener(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    node: StartingNode,
    over: AtomicBool,
    /// The number of addresses on which it still listens.
    listeners: AtomicUsize,
}

/// What health checks and operators can see of a node that starts.
#[derive(Debug)]
pub struct StartingNode {
    pub name: String,
    /// Whether it holds no data.
    pub is_router: bool,
    /// The number of Raft groups in the cluster.
    pub groups: u32,
    pub token: Secret,
    pub progress: StartProgress,
}

impl StartupListener {
    /// Begins to answer at these addresses, with TLS if it is configured. The cores' own listeners
    /// may then bind to the same addresses.
    ///
    /// # Errors
    /// If an address cannot be listened on.
    pub fn open(
        addresses: impl IntoIterator<Item = (SocketAddr, Option<ServerTls>)>,
        node: StartingNode,
    ) -> io::Result<StartupListener> {
        let (over, listeners) = (AtomicBool::new(false), AtomicUsize::new(0));
        let startup = StartupListener(Arc::new(Shared { node, over, listeners }));
        for (address, tls) in addresses {
            let listener = listen_blocking(address)?;
            listener.set_nonblocking(true)?;
            let shared = Arc::clone(&startup.0);
            let serve = move || serve(listener, tls.as_ref(), &shared);
            startup.0.listeners.fetch_add(1, Ordering::Relaxed);
            thread::Builder::new().name("startup".to_owned()).spawn(serve)?;
        }
        Ok(startup)
    }

    /// Stops listening, and returns when that is done; open connections are still served.
    pub fn close(self) {
        self.0.over.store(true, Ordering::Release);
        while 0 < self.0.listeners.load(Ordering::Acquire) {
            thread::sleep(CLOSE_POLL_INTERVAL);
        }
    }
}

impl Drop for StartupListener {
    fn drop(&mut self) {
        self.0.over.store(true, Ordering::Release);
    }
}

/// Serves connections until it is closed and none are waiting.
fn serve(listener: TcpListener, tls: Option<&ServerTls>, shared: &Shared) {
    let open = AtomicUsize::new(0);
    thread::scope(|scope| {
        loop {
            match listener.accept() {
                Ok((stream, _)) if open.load(Ordering::Relaxed) < CONNECTIONS_MAX => {
                    open.fetch_add(1, Ordering::Relaxed);
                    let open = &open;
                    scope.spawn(move || {
                        // A client may disconnect before it has read the response.
                        let _ = answer(stream, tls, &shared.node);
                        open.fetch_sub(1, Ordering::Relaxed);
                    });
                }
                Ok(_) => {}
                Err(error)
                    if error.kind() == ErrorKind::WouldBlock
                        && shared.over.load(Ordering::Acquire) =>
                {
                    drop(listener);
                    shared.listeners.fetch_sub(1, Ordering::Release);
                    return;
                }
                Err(_) => thread::sleep(POLL_INTERVAL),
            }
        }
    });
}

/// A connection with a deadline for the request.
struct Client {
    stream: TcpStream,
    deadline: Instant,
}

impl Read for Client {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(ErrorKind::TimedOut.into());
        }
        self.stream.set_read_timeout(Some(left))?;
        self.stream.read(into)
    }
}

impl Write for Client {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Answers one request, the only one of its connection.
fn answer(stream: TcpStream, tls: Option<&ServerTls>, node: &StartingNode) -> io::Result<()> {
    stream.set_nonblocking(false)?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let mut client = Client { stream, deadline: Instant::now() + TIMEOUT };
    match tls {
        None => speak(&mut client, node)?,
        Some(tls) => {
            let mut tls = tls.accept_http1();
            speak(&mut rustls::Stream::new(&mut tls, &mut client), node)?;
            tls.send_close_notify();
            tls.write_tls(&mut client)?;
        }
    }
    // Closing with unread bytes would reset the connection before the client has read the response.
    client.stream.shutdown(Shutdown::Write)?;
    while client.read(&mut [0; READ_BYTES])? != 0 {}
    Ok(())
}

/// Reads the head of a request and answers it.
fn speak(client: &mut (impl Read + Write), node: &StartingNode) -> io::Result<()> {
    let mut head = Vec::new();
    while !head.windows(4).any(|end| end == b"\r\n\r\n") {
        let mut buffer = [0; READ_BYTES];
        let length = client.read(&mut buffer)?;
        if length == 0 || HEAD_BYTES_MAX < head.len() {
            return Ok(());
        }
        head.extend_from_slice(&buffer[..length]);
    }
    client.write_all(&respond(&head, node))
}

/// The complete response to the head of a request.
fn respond(head: &[u8], node: &StartingNode) -> Vec<u8> {
    if preface::begins(head) {
        return preface::REFUSAL.to_vec();
    }
    let line = head.split(|byte| *byte == b'\r').next().unwrap_or_default();
    let line = String::from_utf8_lossy(line);
    let mut words = line.split(' ');
    let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let path = target.split('?').next().unwrap_or_default();
    let method = Method::from_bytes(method.as_bytes()).unwrap_or_default();
    let reply = match find(ROUTES, &method, path).and_then(Result::ok).map(|route| route.operation)
    {
        Some(Operation::Live) => live(),
        Some(Operation::Ready) => {
            let mut detail = detail(&[None], node.groups.into(), None);
            detail["start"] = start(node.progress.step());
            detail["waits_for"] = node.progress.waits_for().into();
            let readiness = Readiness::Starting { groups_not_ready: node.groups.into() };
            ready(readiness, node.is_router, Some(&detail))
        }
        Some(Operation::Status) if knows_token(head, &node.token) => {
            let status = json!({
                "node": node.name,
                "local_write_node": !node.is_router,
                "local_mode": mode(node.is_router),
                "local_ready": false,
                "local_drained": false,
                "num_groups": node.groups,
                "starting": true,
                "start": start(node.progress.step()),
            });
            reply::json(StatusCode::OK, Bytes::from(status.to_string()))
        }
        Some(Operation::Overview) if knows_token(head, &node.token) => {
            let overview = starting_overview(&node.name, &node.progress);
            reply::json(StatusCode::OK, Bytes::from(overview.to_string()))
        }
        // After a refused preflight, a browser would report a CORS error instead of the 503.
        _ if method == Method::OPTIONS => {
            let mut headers = HeaderMap::new();
            let names = header(head, ACCESS_CONTROL_REQUEST_HEADERS.as_str());
            if let Some(names) =
                names.and_then(|names| HeaderValue::from_bytes(names.as_bytes()).ok())
            {
                headers.insert(ACCESS_CONTROL_REQUEST_HEADERS, names);
            }
            reply::preflight(&headers)
        }
        _ if sse::is_wanted_by(head) => sse::problem(&Code::RaftUnavailable.into()),
        _ => reply::problem(&Code::RaftUnavailable.into()),
    };
    reply::last(reply, method != Method::HEAD)
}

/// Whether a head has the operators' token. The comparison takes constant time.
fn knows_token(head: &[u8], token: &Secret) -> bool {
    header(head, TOKEN)
        .is_some_and(|said| blake3::hash(said.as_bytes()) == blake3::hash(token.expose()))
}

fn header(head: &[u8], wanted: &str) -> Option<String> {
    let head = String::from_utf8_lossy(head);
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted))?;
    Some(value.trim().to_owned())
}

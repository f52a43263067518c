//! A load balancer that retries every failed request at another node, even requests that are not
//! idempotent.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::client::{ATTEMPTS, CallResult, Client, Connection, ServerReply};
use crate::fleet::client_address;
use crate::harness::TIMEOUT;
use crate::switch::{CLIENTS, NODES, address};

/// The number of attempts before the client gets an error.
const ATTEMPTS_MAX: u32 = 4;
/// The timeout for a node's response.
const ANSWER: Duration = Duration::from_millis(700);

/// Its address, in the clients' network.
pub(crate) fn balancer() -> SocketAddr {
    SocketAddr::new(IpAddr::V4(address(CLIENTS)), 80)
}

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    turn: AtomicUsize,
    repeated: AtomicU64,
}

#[derive(Debug)]
pub(crate) struct Balancer {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Balancer {
    /// Starts a balancer in the network of this thread.
    pub(crate) fn start() -> Balancer {
        let listener = TcpListener::bind(balancer()).expect("the port is free");
        let shared = Arc::new(Shared::default());
        let own = Arc::clone(&shared);
        Balancer { shared, thread: Some(thread::spawn(move || listen(&listener, &own))) }
    }

    /// The number of retried requests.
    pub(crate) fn repeated(&self) -> u64 {
        self.shared.repeated.load(Ordering::Relaxed)
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        // Wakes the thread that accepts connections.
        let _ = TcpStream::connect_timeout(&balancer(), TIMEOUT);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn listen(listener: &TcpListener, shared: &Arc<Shared>) {
    for stream in listener.incoming() {
        if shared.stop.load(Ordering::Relaxed) {
            return;
        }
        let Ok(connection) = stream.and_then(Connection::over) else { continue };
        let shared = Arc::clone(shared);
        thread::spawn(move || serve(connection, &shared));
    }
}

/// Serves a client until it disconnects.
fn serve(mut connection: Connection, shared: &Shared) {
    let mut client = Client::with_timeout(ANSWER);
    while serve_one(&mut connection, &mut client, shared).is_ok() {}
}

fn serve_one(connection: &mut Connection, client: &mut Client, shared: &Shared) -> io::Result<()> {
    let (head, body) = connection.message(Instant::now() + TIMEOUT)?;
    let request = [head.as_bytes(), &body].concat();
    let ServerReply { status, attempts, body } = ask(client, &request, shared);
    let head = format!(
        "HTTP/1.1 {status} Told\r\n{ATTEMPTS}: {attempts}\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    connection.send(&[head.as_bytes(), &body].concat())
}

/// Tries one node after another until one gives a usable response.
fn ask(client: &mut Client, request: &[u8], shared: &Shared) -> ServerReply {
    let first = shared.turn.fetch_add(1, Ordering::Relaxed);
    // A request that was sent may have been carried out.
    let mut sent = 0;
    let mut last = ServerReply { status: 502, attempts: 0, body: Vec::new() };
    for attempt in 0..ATTEMPTS_MAX as usize {
        let node = client_address((first + attempt) % NODES);
        shared.repeated.fetch_add(u64::from(0 < attempt), Ordering::Relaxed);
        match client.ask(node, request) {
            CallResult::Answer(answer) => {
                sent += 1;
                let is_final = answer.status < 500;
                last = ServerReply { attempts: sent, ..answer };
                if is_final {
                    break;
                }
            }
            CallResult::NotSent => {}
            CallResult::Lost => {
                sent += 1;
                last = ServerReply { status: 504, attempts: sent, body: Vec::new() };
            }
        }
    }
    last
}

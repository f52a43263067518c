//! A proxy between a server and its archive, which makes one store behave like a healthy, a slow
//! and a dead one, and counts the requests.

mod tally;

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

pub(crate) use tally::{Requests, Tally};

/// The value for a dead archive.
const DEAD: u64 = u64::MAX;
/// The size of the copy buffer in bytes.
const PIECE_BYTES: usize = 64 * 1024;

/// Accepts connections until the program ends.
#[derive(Debug)]
pub(crate) struct Relay {
    address: SocketAddr,
    /// The delay of each response in milliseconds, or [`DEAD`].
    delay: Arc<AtomicU64>,
    tally: Arc<Mutex<Tally>>,
}

impl Relay {
    /// Forwards requests to `target`, and the responses back.
    ///
    /// # Errors
    /// If there is no free port.
    pub(crate) fn start(target: SocketAddr) -> Result<Relay, String> {
        let failed = |error: io::Error| format!("cannot start the relay: {error}");
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let delay = Arc::new(AtomicU64::new(0));
        let tally = Arc::new(Mutex::default());
        let shared = (Arc::clone(&delay), Arc::clone(&tally));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (delay, tally) = shared.clone();
                // Errors of broken connections are for the server to handle.
                thread::spawn(move || drop(carry(client, target, &delay, &tally)));
            }
        });
        Ok(Relay { address, delay, tally })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().expect("counting does not panic")
    }

    /// Delays all responses from now on.
    pub(crate) fn slow_down(&self, by: Duration) {
        let millis = u64::try_from(by.as_millis()).unwrap_or(DEAD - 1);
        self.delay.store(millis, Ordering::Relaxed);
    }

    /// Stops responding.
    pub(crate) fn die(&self) {
        self.delay.store(DEAD, Ordering::Relaxed);
    }
}

fn carry(
    client: TcpStream,
    target: SocketAddr,
    delay: &AtomicU64,
    tally: &Mutex<Tally>,
) -> io::Result<()> {
    let server = TcpStream::connect(target)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let asked = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let _broken = carry_requests(&client, &server, &asked, delay, tally);
            server.shutdown(Shutdown::Both)
        });
        let mut piece = vec![0; PIECE_BYTES];
        while let Ok(bytes @ 1..) = (&server).read(&mut piece) {
            match delay.load(Ordering::Relaxed) {
                DEAD => continue,
                millis if asked.swap(false, Ordering::Relaxed) => {
                    thread::sleep(Duration::from_millis(millis));
                }
                _ => {}
            }
            if (&client).write_all(&piece[..bytes]).is_err() {
                break;
            }
        }
        // The other direction ends with the connection.
        client.shutdown(Shutdown::Both)
    })
}

fn carry_requests(
    client: &TcpStream,
    mut server: &TcpStream,
    asked: &AtomicBool,
    delay: &AtomicU64,
    tally: &Mutex<Tally>,
) -> io::Result<()> {
    let mut client = BufReader::with_capacity(PIECE_BYTES, client);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if client.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }
        let length = tally.lock().expect("counting does not panic").count(&head);
        let mut request = head.into_bytes();
        client.by_ref().take(length).read_to_end(&mut request)?;
        asked.store(true, Ordering::Relaxed);
        if delay.load(Ordering::Relaxed) != DEAD {
            server.write_all(&request)?;
        }
    }
}

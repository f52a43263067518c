//! A gateway in front of an S3 store, which fails the requests that a test selects.

use std::io::{self, BufReader, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use crate::http::{self, Request};

/// What a client gets in place of the store's response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// An HTML page with this status.
    Page(u16),
    /// Status 200 without a body.
    Empty,
    /// A body that ends before its length.
    Truncated,
    /// No response.
    Closed,
}

impl Fault {
    pub const ALL: [Fault; 8] = [
        Fault::Page(500),
        Fault::Page(503),
        Fault::Page(429),
        Fault::Page(404),
        Fault::Page(200),
        Fault::Empty,
        Fault::Truncated,
        Fault::Closed,
    ];

    fn response(self) -> String {
        const PAGE: &str = "<html><body>No upstream</body></html>";
        let (status, length, body) = match self {
            Fault::Page(status) => (status, PAGE.len(), PAGE),
            Fault::Empty => (200, 0, ""),
            Fault::Truncated => (200, 100, "{"),
            Fault::Closed => return String::new(),
        };
        format!(
            "HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
        )
    }
}

#[derive(Debug, Clone)]
pub struct FaultyGateway {
    port: u16,
    /// The faults to come, each with the text that its request has.
    faults: Arc<Mutex<Vec<(String, Fault)>>>,
    body_bytes_max: Arc<AtomicUsize>,
}

impl FaultyGateway {
    /// Forwards requests to an `http://` endpoint until the process ends.
    ///
    /// # Panics
    /// If no port is free.
    pub fn start(endpoint: &str) -> FaultyGateway {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let port = listener.local_addr().expect("it is bound").port();
        let body_bytes_max = Arc::new(AtomicUsize::new(usize::MAX));
        let gateway = FaultyGateway { port, faults: Arc::default(), body_bytes_max };
        let (shared, store) = (gateway.clone(), endpoint.trim_start_matches("http://").to_owned());
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (gateway, store) = (shared.clone(), store.clone());
                // A client may disconnect at any time.
                thread::spawn(move || drop(gateway.serve(&client, &store)));
            }
        });
        gateway
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Fails the next requests with this in their method or target.
    pub fn fail(&self, with: &str, faults: &[Fault]) {
        self.faults().extend(faults.iter().map(|fault| (with.to_owned(), *fault)));
    }

    /// Lets each request with a longer body hang, as behind a wrong MTU.
    pub fn hang_above(&self, body_bytes: usize) {
        self.body_bytes_max.store(body_bytes, Ordering::Relaxed);
    }

    pub fn clear(&self) {
        self.faults().clear();
    }

    pub fn faults_left(&self) -> usize {
        self.faults().len()
    }

    fn faults(&self) -> MutexGuard<'_, Vec<(String, Fault)>> {
        self.faults.lock().expect("no test has failed")
    }

    fn serve(&self, client: &TcpStream, store: &str) -> io::Result<()> {
        let store = TcpStream::connect(store)?;
        client.set_nodelay(true)?;
        thread::scope(|scope| {
            scope.spawn(|| io::copy(&mut &store, &mut &*client));
            let forwarded = self.forward(client, &store);
            store.shutdown(Shutdown::Both).and(forwarded)
        })
    }

    /// Forwards the requests of a connection up to its first fault.
    fn forward(&self, mut client: &TcpStream, mut store: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(client);
        while let Some(Request { method, target, headers, body, .. }) = http::read(&mut reader)? {
            if body.len() > self.body_bytes_max.load(Ordering::Relaxed) {
                continue;
            }
            let mut head = format!("{method} {target} HTTP/1.1\r\n");
            let mut faults = self.faults();
            if let Some(place) = faults.iter().position(|(with, _)| head.contains(with)) {
                return client.write_all(faults.remove(place).1.response().as_bytes());
            }
            drop(faults);
            head.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
            store.write_all(&[head.as_bytes(), b"\r\n", &body].concat())?;
        }
        Ok(())
    }
}

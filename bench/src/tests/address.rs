use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, thread};

use net::ClientTls;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::address::Address;
use crate::client::{Connection, Reply, scan};

const REPLY: &[u8] = b"HTTP/1.1 201 Created\r\ncontent-length: 9\r\n\r\n{\"seq\":1}";

/// Reads requests of this length over TLS, slowly, and answers each one.
fn serve(config: Arc<ServerConfig>, listener: &TcpListener, request_bytes: usize) {
    let (socket, _) = listener.accept().unwrap();
    let mut stream = StreamOwned::new(ServerConnection::new(config).unwrap(), socket);
    let mut request = vec![0; request_bytes];
    while stream.read_exact(&mut request).is_ok() {
        thread::sleep(Duration::from_millis(20));
        stream.write_all(REPLY).unwrap();
    }
}

#[test]
fn a_connection_in_tls_sends_and_receives_like_any_other() {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let directory = services::TempDir::new();
    let file = directory.path().join("server.pem");
    fs::write(&file, made.cert.pem()).unwrap();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let provider = tls::provider();
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key)
        .unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    // More than a socket accepts at once.
    let request = vec![b'x'; 8 << 20];
    let length = request.len();
    let server = thread::spawn(move || serve(Arc::new(config), &listener, length));

    let address = Address::secured(address, ClientTls::with_certificate(file), "localhost");
    let mut connection = Connection::open(address).unwrap();
    connection.request().extend_from_slice(&request);
    for _ in 0..2 {
        let mut is_sent = connection.send().unwrap();
        while !is_sent {
            is_sent = connection.resume().unwrap();
        }
        let reply = loop {
            if let Some(reply) = connection.receive(scan).unwrap() {
                break reply;
            }
        };
        assert_eq!(reply, Reply { status: 201, head_bytes: 43, bytes: 52, last: false });
        assert_eq!(connection.body(reply), b"{\"seq\":1}");
        connection.forget();
    }
    drop(connection);
    server.join().unwrap();
}

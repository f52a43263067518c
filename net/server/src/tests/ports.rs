use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

use rustix::net::sockopt::set_socket_reuseport;

use crate::ports::{PEERS, PUBLIC, await_free, listens_in};

const TABLE: &str = "  \
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:1012 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 25011 1
   1: 0100007F:0FA0 0100007F:C350 06 00000000:00000000 03:00001000 00000000     0        0 0 3
   2: 00000000000000000000000000000000:0050 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 1
   3: 00000000:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 25011 1
   4: 00000000000000000000000001000000:2328 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 1
";

#[test]
fn a_listener_is_known_by_address_and_port() {
    for (address, listens) in [
        ("127.0.0.1:4114", true),
        ("0.0.0.0:4114", true),
        ("[::]:4114", true),
        ("10.0.0.1:4114", false),
        ("[::1]:4114", false),
        ("[::]:80", true),
        ("10.0.0.1:80", true),
        ("10.0.0.1:8080", true),
        ("[::1]:8080", false),
        ("[::1]:9000", true),
        ("127.0.0.1:9000", false),
        // A connection in TIME_WAIT, and a client's port.
        ("127.0.0.1:4000", false),
        ("127.0.0.1:50000", false),
    ] {
        let address: SocketAddr = address.parse().unwrap();
        assert_eq!(listens_in(TABLE, address), listens, "{address}");
    }
    assert!(!listens_in("", "127.0.0.1:4000".parse().unwrap()));
}

#[test]
fn a_port_becomes_free_when_its_listener_goes() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let waiting = std::thread::spawn(move || await_free(address, &PUBLIC));
    drop(listener);
    waiting.join().unwrap().unwrap();
    await_free(address, &PUBLIC).unwrap();
}

#[test]
fn a_busy_port_is_named_with_its_variable() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    set_socket_reuseport(&listener, true).unwrap();
    let address = listener.local_addr().unwrap();
    let text = format!("{:?}", await_free(address, &PUBLIC).unwrap_err());
    assert!(text.contains(&format!("{address} (PORT, --port): the port is in use")), "{text}");
}

#[test]
fn an_address_of_another_machine_is_named_with_the_setting_that_replaces_it() {
    // An address for documentation, which no machine has.
    let address = "192.0.2.1:4100".parse().unwrap();
    let text = format!("{:?}", await_free(address, &PEERS).unwrap_err());
    assert!(text.contains("192.0.2.1:4100 (STARCITE_PEER_BIND, --peer-bind)"), "{text}");
    assert!(text.contains("set STARCITE_PEER_BIND=0.0.0.0"), "{text}");
}

/// Connections closed by other programs stay in the kernel's tables for a minute.
#[test]
fn a_port_that_another_program_has_just_left_is_free() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let mut client = TcpStream::connect(address).unwrap();
    let (mut server, _) = listener.accept().unwrap();
    server.write_all(b"x").unwrap();
    // The side that closes first keeps the connection in TIME_WAIT.
    drop((server, listener));
    client.read_exact(&mut [0]).unwrap();
    drop(client);
    runtime::rt::try_bind(address).unwrap();
    await_free(address, &PUBLIC).unwrap();
}

use std::io::{Read, Write};
use std::net::TcpListener;
use std::thread;

use model::limits::JWKS_BYTES_MAX;

use crate::auth::fetch::{agents, fetch};

#[test]
fn a_key_set_may_have_as_many_bytes_as_is_said() {
    let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let sizes = [JWKS_BYTES_MAX, JWKS_BYTES_MAX + 1].map(|size| usize::try_from(size).unwrap());
    let serving = thread::spawn(move || {
        for size in sizes {
            let (mut stream, _) = listener.accept().unwrap();
            let _ = stream.read(&mut [0; 4096]);
            let head =
                format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {size}\r\n\r\n");
            // The client disconnects when it has read enough.
            let _ = stream.write_all(&[head.into_bytes(), vec![b' '; size]].concat());
        }
    });
    let agents = agents(&url, |_| None).unwrap();
    assert_eq!(fetch(&agents, &url).map(|document| document.len()), Ok(sizes[0]));
    assert_eq!(fetch(&agents, &url), Err("the answer has more than 1048576 bytes".to_owned()));
    serving.join().unwrap();
}

#[test]
fn an_issuer_in_a_network_of_no_proxy_gets_no_proxy() {
    let variable = |name: &str| match name {
        "HTTPS_PROXY" => Some("proxy.example:3128".to_owned()),
        "NO_PROXY" => Some("192.0.2.0/25".to_owned()),
        _ => None,
    };
    for (host, is_proxied) in [("192.0.2.5", false), ("192.0.2.200", true)] {
        for agent in agents(&format!("https://{host}/keys"), variable).unwrap() {
            assert_eq!(agent.config().proxy().is_some(), is_proxied, "{host}");
        }
    }
}

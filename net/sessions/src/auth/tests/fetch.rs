use std::io::{Read, Write};
use std::net::TcpListener;
use std::thread;

use model::limits::JWKS_BYTES_MAX;

use crate::auth::fetch::{agents, fetch, tunnel};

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
    let agents = agents();
    assert_eq!(fetch(&agents, &url).map(|document| document.len()), Ok(sizes[0]));
    assert_eq!(fetch(&agents, &url), Err("the answer has more than 1048576 bytes".to_owned()));
    serving.join().unwrap();
}

#[test]
fn a_proxy_tunnels_and_is_bypassed_for_a_prefix() {
    let named = ureq::Proxy::new("http://user:p%40ss@proxy.example:3128").unwrap();
    let proxy = tunnel(&named, "10., .corp.example,idp.example").unwrap();
    assert!(proxy.force_tunnel());
    assert_eq!((proxy.host(), proxy.port()), ("proxy.example", 3128));
    assert_eq!((proxy.username(), proxy.password()), (Some("user"), Some("p@ss")));
    let hosts = ["10.0.0.5", "a.corp.example", "idp.example", "100.0.0.5", "other.example"];
    let bypassed =
        hosts.map(|host| proxy.is_no_proxy(&format!("https://{host}/").parse().unwrap()));
    assert_eq!(bypassed, [true, true, true, false, false]);
}

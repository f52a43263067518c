//! Other people's readers of server-sent events miss no event when their connection breaks.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;

use serde_json::json;
use services::node_packages;

use crate::harness::TIMEOUT;
use crate::harness::browser::firefox::Firefox;
use crate::harness::server::Server;
use crate::harness::session::{Api, loose};

const MANUAL: &str = include_str!("../../../../docs/reference/live-events.md");

/// This library records an id as soon as it has read its line, as .NET's parser does.
#[test]
#[ignore = "needs Node.js"]
fn fetch_event_source_resumes_before_an_event_that_was_cut() {
    const PAGE: &str = r#"
        globalThis.window = globalThis
        globalThis.document = { addEventListener() {}, removeEventListener() {} }
        setTimeout(() => process.exit(1), Number(process.argv[2]))
        require("@microsoft/fetch-event-source").fetchEventSource(process.argv[1], {
          onmessage({ data, id }) {
            if (data) console.log(JSON.parse(data).payload.text)
            if (id === "3") process.exit()
          },
          onerror: () => console.log("cut"),
        })"#;
    let packages = node_packages(&["@microsoft/fetch-event-source@2.0.1"]);
    let server = Server::start_with(&[]);
    let id = server.api().session("cut");
    for text in ["first", "second", "third"] {
        server.api().append(&id, &loose(text)).expect(201);
    }
    let relay = cutting_relay(server.address(), "second", || {});

    let mut node = Command::new("node");
    node.args(["-e", PAGE, &format!("http://{relay}/v1/sessions/{id}/tail")]);
    node.arg(TIMEOUT.as_millis().to_string()).env("NODE_PATH", packages);
    let output = node.output().expect("there is Node");

    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(printed, "first\ncut\nsecond\nthird\n", "{output:?}");
}

/// The cases share a browser, since its start takes most of their time.
#[test]
#[ignore = "needs Firefox"]
fn firefox_misses_no_event() {
    let mut server = Server::start_with(&[]);
    let mut firefox = Firefox::start();
    an_event_source_resumes_before_its_first_event(&server, &mut firefox);
    the_manuals_program_follows_through_a_restart(&mut server, &mut firefox);
}

fn an_event_source_resumes_before_its_first_event(server: &Server, firefox: &mut Firefox) {
    let (api, address) = (server.api(), server.address());
    let id = api.session("end");
    api.append(&id, &loose("before")).expect(201);
    let session = id.clone();
    let relay = cutting_relay(address, "id: 1\n\n", move || {
        Api::new(address).append(&session, &loose("meanwhile")).expect(201);
    });

    open_page(firefox);
    firefox.value(&format!(
        "window.opened = 0
         const tail = 'http://{relay}/v1/sessions/{id}/tail'
         const source = new EventSource(tail + '?last=0&cursor_events=true')
         source.onopen = () => opened++
         source.onmessage = event => show(JSON.parse(event.data))"
    ));
    firefox.await_true("opened >= 2");
    api.append(&id, &loose("after")).expect(201);

    firefox.await_true("shown.includes(3)");
    assert_eq!(firefox.value("shown.join()"), "2,3");
}

fn the_manuals_program_follows_through_a_restart(server: &mut Server, firefox: &mut Firefox) {
    let (_, rest) = MANUAL.split_once("```js\n").expect("the page has a program");
    let (program, _) = rest.split_once("```").expect("the program ends");
    let address = server.address().to_string();
    let program = program.replace("127.0.0.1:4000", &address);
    let program =
        json!(program.replace(r#""starcite""#, &format!("'http://{address}/starcite.js'")));
    let message = json!({"type": "message", "payload": {}});
    server.api().post("/v1/sessions", &json!({"id": "ses_1"})).expect(201);
    server.api().append("ses_1", &message).expect(201);

    open_page(firefox);
    // A second error of the witness shows that a reconnection was refused.
    firefox.value(&format!(
        "const script = document.createElement('script')
         document.head.append(Object.assign(script, {{ type: 'module', textContent: {program} }}))
         window.errors = 0
         window.witness = new EventSource('http://{address}/v1/sessions/ses_1/tail')
         witness.onerror = () => errors++"
    ));
    firefox.await_true("shown.includes(1) && witness.readyState === EventSource.OPEN");
    server.terminate();
    firefox.await_true("errors >= 2");
    server.run();
    server.api().append("ses_1", &message).expect(201);

    firefox.await_true("shown.includes(2)");
    assert_eq!(firefox.value("shown.join()"), "1,2");
}

/// Opens an empty page, in which `show` adds an event's seq to `shown`.
fn open_page(firefox: &mut Firefox) {
    const PAGE: &[u8] = b"HTTP/1.0 200 OK\r\ncontent-type: text/html\r\n\r\n<!doctype html>";
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it listens");
    thread::spawn(move || {
        for mut client in listener.incoming().map_while(Result::ok) {
            // A browser may open a connection that it never uses.
            thread::spawn(move || {
                let head = BufReader::new(&client).lines().map_while(Result::ok);
                head.take_while(|line| !line.is_empty()).for_each(drop);
                let _ = client.write_all(PAGE);
            });
        }
    });

    firefox.navigate(&format!("http://{address}/"));
    firefox.value("window.shown = []; window.show = event => shown.push(event.seq)");
}

/// Forwards connections to a server. The first one on which the server sends `last_text` is cut
/// after that text, once `before_cut` has returned.
fn cutting_relay(
    server: SocketAddr,
    last_text: &'static str,
    before_cut: impl FnOnce() + Send + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it listens");
    let pending_cut = Arc::new(Mutex::new(Some(before_cut)));
    thread::spawn(move || {
        for mut client in listener.incoming().map_while(Result::ok) {
            let Ok(mut upstream) = TcpStream::connect(server) else { continue };
            let mut requests = client.try_clone().expect("a descriptor is free");
            let mut onward = upstream.try_clone().expect("a descriptor is free");
            thread::spawn(move || {
                let _ = io::copy(&mut requests, &mut onward);
                let _ = onward.shutdown(Shutdown::Both);
            });

            let pending_cut = Arc::clone(&pending_cut);
            thread::spawn(move || {
                let (mut buffer, mut sent) = ([0; 4096], Vec::new());
                while let Ok(count @ 1..) = upstream.read(&mut buffer) {
                    let start = sent.len();
                    sent.extend_from_slice(&buffer[..count]);
                    let end = (start + 1..=sent.len())
                        .find(|end| sent[..*end].ends_with(last_text.as_bytes()));
                    let cut = end.and_then(|end| Some((end, pending_cut.lock().ok()?.take()?)));
                    if let Some((end, before_cut)) = cut {
                        let _ = client.write_all(&sent[start..end]);
                        before_cut();
                        break;
                    }
                    let _ = client.write_all(&sent[start..]);
                }
                let _ = client.shutdown(Shutdown::Both);
            });
        }
    });
    address
}

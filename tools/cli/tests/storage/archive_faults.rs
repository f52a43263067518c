//! Archives that fail temporarily, are unavailable at the start, are emptied, or are no longer
//! configured. Appends continue, `status` reports each outage, each change is logged once, and in
//! the end every event is archived.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::test_archive::{Archive, await_degraded, await_no_archive_problem, for_each_layout};
use crate::harness::TIMEOUT;
use crate::harness::archive::{CRAMPED, evicted, fill, marker};
use crate::harness::disk::chunks;
use crate::harness::operator::metric;
use crate::harness::server::{Server, raise_priority};
use crate::harness::wait::{once_within, throughout, until};

for_each_layout! {
    #[ignore = "needs an S3 server"]
    a_bucket_that_falters_has_every_event_in_the_end
    #[ignore = "slow"]
    an_emptied_archive_gets_all_that_is_on_the_nodes
    #[ignore = "slow"]
    without_its_archive_a_node_serves_all_that_it_has
}

/// How a relay treats connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    /// Forwards everything.
    Open,
    /// Answers each request as an overloaded store does.
    Busy,
    /// Closes each connection during its first response.
    Cut,
    /// Accepts requests and never answers.
    Mute,
}

/// A proxy between a server and its archive.
struct Relay {
    port: u16,
    state: Arc<AtomicU64>,
}

const WAYS: [Way; 4] = [Way::Open, Way::Busy, Way::Cut, Way::Mute];

impl Relay {
    fn new(target: u16, way: Way) -> Relay {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let port = listener.local_addr().expect("it is bound").port();
        let state = Arc::new(AtomicU64::new(way as u64));
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                // Errors of broken connections are expected.
                thread::spawn(move || drop(carry(client, target, &state)));
            }
        });
        Relay { port, state }
    }

    /// Closes all connections and treats new ones in another way.
    fn set(&self, way: Way) {
        let before = self.state.load(Ordering::Relaxed);
        let next = (before / WAYS.len() as u64 + 1) * WAYS.len() as u64;
        self.state.store(next + way as u64, Ordering::Relaxed);
    }
}

fn carry(client: TcpStream, target: u16, state: &Arc<AtomicU64>) -> io::Result<()> {
    let began = state.load(Ordering::Relaxed);
    let way = WAYS[usize::try_from(began).expect("it is small") % WAYS.len()];
    let is_over = |state: &AtomicU64| state.load(Ordering::Relaxed) != began;
    client.set_read_timeout(Some(Duration::from_millis(50)))?;
    match way {
        Way::Mute => {
            while !is_over(state) {
                let taken = (&client).read(&mut [0; 4096]);
                if matches!(taken, Ok(0)) {
                    // The client timed out. The next read would return at once too.
                    return Ok(());
                }
            }
            Ok(())
        }
        Way::Busy => {
            // Reads the whole request first, so that the client gets the response and not a
            // connection reset.
            let mut taken = 0;
            while let Ok(bytes @ 1..) = (&client).read(&mut [0; 65_536]) {
                taken += bytes;
            }
            let body =
                "<Error><Code>SlowDown</Code><Message>Please reduce your rate.</Message></Error>";
            let head =
                "HTTP/1.1 503 Slow Down\r\ncontent-type: application/xml\r\nconnection: close";
            let answer = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            if 0 < taken { (&client).write_all(answer.as_bytes()) } else { Ok(()) }
        }
        Way::Open | Way::Cut => {
            let server = TcpStream::connect((Ipv4Addr::LOCALHOST, target))?;
            server.set_read_timeout(Some(Duration::from_millis(50)))?;
            let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
            let shared = Arc::clone(state);
            let there = thread::spawn(move || {
                let _ended =
                    copy(&mut from, &mut to, u64::MAX, || shared.load(Ordering::Relaxed) != began);
                let _closed = to.shutdown(Shutdown::Both);
            });
            let most = if way == Way::Cut { 40 } else { u64::MAX };
            let ended = copy(&mut &server, &mut &client, most, || is_over(state));
            let _closed = (client.shutdown(Shutdown::Both), server.shutdown(Shutdown::Both));
            there.join().expect("it does not panic");
            ended
        }
    }
}

/// Copies until one side closes, the limit of bytes is reached, or the relay stops.
fn copy(
    from: &mut impl Read,
    to: &mut impl Write,
    most: u64,
    is_over: impl Fn() -> bool,
) -> io::Result<()> {
    let (mut left, mut buffer) = (most, [0; 65_536]);
    while 0 < left && !is_over() {
        match from.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(bytes) => {
                let passing = usize::try_from(left).unwrap_or(usize::MAX).min(bytes);
                to.write_all(&buffer[..passing])?;
                left -= passing as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn port_of(url: &str) -> u16 {
    let digits = url.rsplit_once("127.0.0.1:").expect("it is local").1;
    let digits: String = digits.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().expect("a port")
}

/// Appends while an archive fails in several ways, and checks its final content. `direct` is the
/// same archive without the relay.
fn falters(relay: &Relay, through: &Archive, direct: &Archive, ways: &[Way]) {
    let server = through.start(&[]);
    let api = server.api();
    let id = api.session("faltering");
    api.append_numbered(&id, "p", 1, 300);
    until("the first are archived", || direct.events(&id).len() == 300);
    let logged = |what: &str| server.log().matches(what).count();
    let (mut last, mut others) = (300, 0);
    for (outages, way) in (1..).zip(ways) {
        relay.set(*way);
        let began = Instant::now();
        api.append_numbered(&id, "p", last + 1, last + 200);
        assert!(began.elapsed() < TIMEOUT, "no append waits for the archive");
        last += 200;
        if *way == Way::Mute {
            // An outage is logged only after a request's timeout. A shorter one must have no
            // effect.
            thread::sleep(Duration::from_secs(2));
        } else {
            until("it is noticed", || metric(&api, "starcite_archive_up") == 0.0);
            await_degraded(&server, "cannot use its archive");
            let marks = [(); 2].map(|()| {
                thread::sleep(Duration::from_secs(1));
                let event = json!({"type": "t", "payload": {}, "actor": "agent:a"});
                api.append(&id, &event).expect(201)["committed_cursor"].clone()
            });
            assert_eq!(marks[0], marks[1], "what was not written is not acknowledged");
            others += 2;
            until("it is logged", || outages <= logged("archive is unavailable"));
            assert_eq!(logged("archive is unavailable"), outages, "logged once: {}", server.log());
        }
        relay.set(Way::Open);
        until("it is used again", || metric(&api, "starcite_archive_up") == 1.0);
    }
    let events = api.events(&id);
    until("the archive has all", || direct.events(&id).len() as u64 == last + others);
    assert!(direct.events(&id) == events, "each once, in order, to the letter");
    until("nothing is pending", || metric(&api, "starcite_archive_pending_rows") == 0.0);
    await_no_archive_problem(&server);
}

fn a_bucket_that_falters_has_every_event_in_the_end(layout: &str) {
    let bucket = services::Seaweed::shared().bucket(&format!("faltering-{layout}"));
    let relay = Relay::new(port_of(&bucket.endpoint), Way::Open);
    let there =
        services::Bucket { endpoint: format!("http://127.0.0.1:{}", relay.port), ..bucket.clone() };
    let [through, direct] = [there, bucket].map(|it| Archive::at_bucket(&it, layout));
    falters(&relay, &through, &direct, &[Way::Busy, Way::Cut, Way::Mute]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_database_that_falters_has_every_event_in_the_end() {
    let url = services::Postgres::shared().database("faltering");
    let port = port_of(&url);
    let relay = Relay::new(port, Way::Open);
    let there = url.replace(&port.to_string(), &relay.port.to_string());
    let [through, direct] = [there, url].map(|it| Archive::at_database(&it));
    falters(&relay, &through, &direct, &[Way::Cut, Way::Mute]);
}

#[test]
#[ignore = "slow"]
fn an_unresponsive_archive_does_not_delay_the_start() {
    raise_priority();
    let plain = {
        let began = Instant::now();
        drop(Server::start());
        began.elapsed()
    };
    for way in [Way::Mute, Way::Busy] {
        let relay = Relay::new(0, way);
        let bucket = services::Bucket {
            name: "silent".to_owned(),
            endpoint: format!("http://127.0.0.1:{}", relay.port),
            access_key_id: "key".to_owned(),
            secret_access_key: "secret".to_owned(),
        };
        let url = format!("postgres://me:secret@127.0.0.1:{}/none", relay.port);
        let [v1, packed] = ["v1", "packed"].map(|layout| Archive::at_bucket(&bucket, layout));
        for archive in [v1, packed, Archive::at_database(&url)] {
            let (mut server, what) = (None, format!("{way:?}: a start takes about {plain:?}"));
            once_within(plain + Duration::from_secs(5), &what, || {
                server = Some(archive.start_opened(&[]));
            });
            let server = server.expect("it has started");
            let id = server.api().session("prompt");
            server.api().append_numbered(&id, "p", 1, 10);
            assert_eq!(server.api().events(&id).len(), 10);
            if way == Way::Busy {
                await_degraded(&server, "cannot use its archive");
            }
        }
    }
}

fn an_emptied_archive_gets_all_that_is_on_the_nodes(layout: &str) {
    let archive = Archive::local(layout);
    let server = archive.start(&[]);
    let api = server.api();
    let id = api.session("emptied");
    api.append_numbered(&id, "p", 1, 600);
    until("all is archived", || archive.events(&id).len() == 600);
    // A rename is atomic. A removal would race with the server's next write.
    std::fs::rename(archive.path(), archive.path().with_extension("lost")).expect("it was there");
    // Without appends the server must notice too that the archive was replaced.
    until("all is there again", || archive.events(&id).len() == 600);
    assert!(archive.events(&id) == api.events(&id));
    until("it is logged", || server.log().contains("the archive was emptied or replaced"));
    await_degraded(&server, "evicts nothing to archive");
}

fn without_its_archive_a_node_serves_all_that_it_has(layout: &str) {
    let archive = Archive::local(layout);
    let one_shard = [("STARCITE_SHARDS", "1")];
    let (mut server, id, events) = evicted(&archive.with(&one_shard));
    // An eviction counts its bytes before it is durable, and need not begin with the first chunk.
    until("the first event has left the disk", || {
        let mut files = chunks(&server).into_iter().filter_map(|path| std::fs::read(path).ok());
        !files.any(|bytes| histories::stored_text::find(&bytes, &marker(1)).is_some())
    });
    server.kill();
    server.set_environment(&[&CRAMPED[..], &one_shard].concat());
    server.run();
    let api = server.api();
    let cold = api.get(&format!("/v1/sessions/{id}/events?cursor=0&limit=10"));
    cold.refused(503, "archive_read_unavailable");
    let warm = api.get(&format!("/v1/sessions/{id}/events?cursor=1190&limit=10")).expect(200);
    assert_eq!(warm["events"].as_array().expect("a page")[..], events[1_190..]);
    // Retries are recognized, and appends continue.
    fill(&api, &id, 1_200, 1_201);
    assert_eq!(api.row(&id)["last_seq"], json!(1_201));
    await_degraded(&server, "they are in an archive that is not configured");
}

#[test]
#[ignore = "needs PostgreSQL and an S3 server"]
fn wrong_credentials_are_logged_once_and_lose_no_event() {
    let bucket = services::Seaweed::shared().bucket("credentials");
    let url = services::Postgres::shared().database("credentials");
    let (user, place) = url.rsplit_once('@').expect("it names a user");
    let wrong_url = format!("{}:wrong-one@{place}", user.rsplit_once(':').expect("a password").0);
    let wrong = services::Bucket { secret_access_key: "wrong-one".to_owned(), ..bucket.clone() };
    for layout in ["v1", "packed"] {
        let archive = |bucket| Archive::at_bucket(bucket, layout).set("STARCITE_S3_PREFIX", layout);
        refuses(&archive(&wrong), &archive(&bucket));
    }
    refuses(&Archive::at_database(&wrong_url), &Archive::at_database(&url));
}

/// Archives with settings that the archive refuses, and then with the right ones.
fn refuses(wrong: &Archive, right: &Archive) {
    let mut server = wrong.start_opened(&[]);
    let id = server.api().session("credentials");
    server.api().append_numbered(&id, "p", 1, 300);
    until("it is noticed", || server.log().contains("archive is unavailable"));
    throughout(Duration::from_secs(3), "it is logged once", || {
        server.log().matches("archive is unavailable").count() == 1
    });
    let log = server.log();
    assert!(!log.contains("wrong-one"), "no secret is logged: {log}");
    assert_eq!(metric(&server.api(), "starcite_archive_up"), 0.0);
    let said = await_degraded(&server, "cannot use its archive");
    assert!(!said.contains("wrong-one"), "no secret is shown: {said}");
    server.kill();
    server.set_environment(&right.settings());
    server.run();
    until("all is archived", || right.events(&id).len() == 300);
    assert!(right.events(&id) == server.api().events(&id));
    await_no_archive_problem(&server);
}

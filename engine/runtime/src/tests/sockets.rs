//! Sockets of an executor, against blocking sockets on other threads.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream as Peer};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use futures_lite::future::{or, poll_once};
use futures_lite::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use socket2::SockRef;

use super::run;
use crate::rt::{self, ExecutorHandle, ExecutorSettings, TcpListener, TcpStream};

/// More than the kernel buffers for both ends of a connection.
pub(super) const MUCH: usize = 32 * 1024 * 1024;

pub(super) fn listen() -> TcpListener {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap()
}

/// Runs `main` with epoll, and then with a ring if the machine allows one. The results must agree.
fn with_each_reactor<F, T>(main: impl FnOnce() -> F + Clone + Send + 'static) -> T
where
    F: Future<Output = T> + 'static,
    T: PartialEq + Send + 'static,
{
    services::watch_test();
    let settings = ExecutorSettings { name: "epoll".to_owned(), cpu: None };
    let result = ExecutorHandle::start_plain(&settings, main.clone()).unwrap().join().unwrap();
    assert!(run(main).unwrap() == result);
    result
}

/// Runs `server` on an executor with one connection, and `peer` with its other end. The connection
/// is read ahead in a second run.
fn connected<G, F, T>(peer: fn(Peer) -> T, server: G) -> T
where
    G: FnOnce(TcpStream) -> F + Copy + Send + 'static,
    F: Future<Output = ()> + 'static,
    T: PartialEq + Send + 'static,
{
    let [first, second] = [false, true].map(|reads_ahead| {
        with_each_reactor(move || async move {
            let listener = listen();
            let address = listener.local_addr().unwrap();
            let peer = thread::spawn(move || peer(Peer::connect(address).unwrap()));
            let mut stream = listener.accept().await.unwrap();
            if reads_ahead {
                stream.read_ahead();
            }
            server(stream).await;
            peer.join().unwrap()
        })
    });
    assert!(first == second);
    first
}

async fn echo(mut stream: TcpStream) {
    let mut bytes = [0; 4096];
    loop {
        match stream.read(&mut bytes).await.unwrap() {
            0 => break,
            read => stream.write_all(&bytes[..read]).await.unwrap(),
        }
    }
    stream.close().await.unwrap();
}

#[test]
fn bytes_go_both_ways_though_one_end_is_slow() {
    // A peer that sends everything before it reads blocks the server's writes, then its own.
    let received = connected(
        |mut peer| {
            let mut writer = peer.try_clone().unwrap();
            let sender = thread::spawn(move || {
                writer.write_all(&vec![7; MUCH]).unwrap();
                writer.shutdown(Shutdown::Write).unwrap();
            });
            thread::sleep(Duration::from_millis(20));
            let mut received = Vec::new();
            peer.read_to_end(&mut received).unwrap();
            sender.join().unwrap();
            received
        },
        echo,
    );
    assert_eq!(received.len(), MUCH);
    assert!(received.iter().all(|byte| *byte == 7));
}

#[test]
fn a_reader_sees_the_end_that_came_with_the_last_bytes() {
    // If one event reports data and the end of the stream, the first read is short, and the server
    // must still read again.
    for pause in [false, true] {
        connected(
            |mut peer| {
                peer.write_all(b"last").unwrap();
                peer.shutdown(Shutdown::Write).unwrap();
                assert_eq!(peer.read(&mut [0; 8]).unwrap(), 0);
            },
            move |mut stream| async move {
                if pause {
                    rt::sleep(Duration::from_millis(5)).await;
                }
                let mut all = Vec::new();
                stream.read_to_end(&mut all).await.unwrap();
                assert_eq!(all, b"last");
            },
        );
    }
}

#[test]
fn half_a_connection_may_be_closed() {
    let heard = connected(
        |mut peer| {
            peer.shutdown(Shutdown::Write).unwrap();
            let mut heard = Vec::new();
            peer.read_to_end(&mut heard).unwrap();
            heard
        },
        |mut stream| async move {
            stream.set_nodelay(true).unwrap();
            assert_eq!(stream.read(&mut [0; 8]).await.unwrap(), 0);
            stream.write_all(b"still here").await.unwrap();
            stream.close().await.unwrap();
            assert_eq!(stream.read(&mut [0; 8]).await.unwrap(), 0);
        },
    );
    assert_eq!(heard, b"still here");
}

#[test]
fn a_writer_learns_that_its_peer_is_gone() {
    connected(drop, |mut stream| async move {
        let error = loop {
            if let Err(error) = stream.write_all(&[0; 4096]).await {
                break error;
            }
        };
        assert!(matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset));
    });
}

#[test]
fn an_executor_that_slept_is_woken_every_time() {
    let rounds = connected(
        |mut peer| {
            for round in 0..200_u8 {
                // Some pauses are long enough for the other end to fall asleep.
                thread::sleep(Duration::from_micros(u64::from(round % 8) * 300));
                peer.write_all(&[round]).unwrap();
                let mut answer = [0];
                peer.read_exact(&mut answer).unwrap();
                assert_eq!(answer, [round]);
            }
            200
        },
        echo,
    );
    assert_eq!(rounds, 200);
}

#[test]
fn a_stream_is_dropped_with_a_reader_waiting() {
    let ended = connected(
        |mut peer| peer.read(&mut [0; 8]).unwrap(),
        |stream| async move {
            let mut stream = Some(stream);
            // Its waker stays registered at the stream's place, which the next connection takes.
            poll_fn(|cx| {
                let reading = stream.as_mut().unwrap();
                assert!(Pin::new(reading).poll_read(cx, &mut [0; 8]).is_pending());
                Poll::Ready(())
            })
            .await;
            drop(stream.take());
            let listener = listen();
            let mut peer = Peer::connect(listener.local_addr().unwrap()).unwrap();
            let mut next = listener.accept().await.unwrap();
            peer.write_all(b"next").unwrap();
            let mut heard = [0; 4];
            next.read_exact(&mut heard).await.unwrap();
            assert_eq!(&heard, b"next");
        },
    );
    assert_eq!(ended, 0);
}

/// Clients on several threads, each of which opens `each` connections in turn.
fn client_counts(address: Receiver<SocketAddr>, threads: usize, each: u8) -> JoinHandle<()> {
    thread::spawn(move || {
        let address = address.recv().unwrap();
        let talk = move |number: u8| {
            let mut peer = Peer::connect(address).unwrap();
            peer.write_all(&[number; 100]).unwrap();
            peer.shutdown(Shutdown::Write).unwrap();
            let mut answer = Vec::new();
            peer.read_to_end(&mut answer).unwrap();
            assert_eq!(answer, [number; 100]);
        };
        let client_counts: Vec<_> =
            (0..threads).map(|_| thread::spawn(move || (0..each).for_each(talk))).collect();
        client_counts.into_iter().for_each(|peer| peer.join().unwrap());
    })
}

#[test]
fn many_new_connections_are_accepted_beside_a_busy_task() {
    let (tell, address) = channel();
    let client_counts = client_counts(address, 8, 50);
    let served = run(move || async move {
        let listener = listen();
        tell.send(listener.local_addr().unwrap()).unwrap();
        let served = Rc::new(Cell::new(0));
        let busy = async {
            while served.get() < 400 {
                rt::yield_now().await;
            }
        };
        let accepting = async {
            loop {
                let (stream, served) = (listener.accept().await.unwrap(), Rc::clone(&served));
                rt::spawn_local(async move {
                    echo(stream).await;
                    served.set(served.get() + 1);
                });
            }
        };
        or(busy, accepting).await;
    });
    served.unwrap();
    client_counts.join().unwrap();
}

#[test]
fn each_of_many_connections_hears_what_was_meant_for_it() {
    const CONNECTIONS: usize = 300;
    let _files = reserve_files(CONNECTIONS);
    let (tell, address) = channel::<SocketAddr>();
    let peers = thread::spawn(move || {
        let address = address.recv().unwrap();
        let mut peers: Vec<Peer> =
            (0..CONNECTIONS).map(|_| Peer::connect(address).unwrap()).collect();
        for round in 0..3_u32 {
            for (number, peer) in (0_u32..).zip(&mut peers) {
                peer.write_all(&(number + round).to_le_bytes()).unwrap();
            }
            for (number, peer) in (0_u32..).zip(&mut peers) {
                let mut answer = [0; 4];
                peer.read_exact(&mut answer).unwrap();
                assert_eq!(u32::from_le_bytes(answer), number + round);
            }
        }
    });
    let served = run(move || async move {
        let listener = listen();
        tell.send(listener.local_addr().unwrap()).unwrap();
        let open = Rc::new(RefCell::new(0));
        for _ in 0..CONNECTIONS {
            let (stream, open) = (listener.accept().await.unwrap(), Rc::clone(&open));
            *open.borrow_mut() += 1;
            rt::spawn_local(async move {
                echo(stream).await;
                *open.borrow_mut() -= 1;
            });
        }
        while 0 < *open.borrow() {
            rt::sleep(Duration::from_millis(1)).await;
        }
    });
    served.unwrap();
    peers.join().unwrap();
}

#[test]
fn connects_to_a_listener_and_fails_without_one() {
    let served = run(|| async {
        let listener = listen();
        let address = listener.local_addr().unwrap();
        rt::spawn_local(async move { echo(listener.accept().await.unwrap()).await });
        let mut stream = TcpStream::connect(address).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), address);
        let mut heard = [0; 5];
        for word in [b"first", b"other"] {
            stream.write_all(word).await.unwrap();
            stream.read_exact(&mut heard).await.unwrap();
            assert_eq!(&heard, word);
        }
        // A port that was free a moment ago, and where no socket listens.
        let closed = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = closed.local_addr().unwrap();
        drop(closed);
        let error = TcpStream::connect(address).await.expect_err("no socket listens");
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
    });
    served.unwrap();
}

#[test]
fn a_slow_connection_can_be_given_up() {
    // A listener with a full queue sends no answer: the kernel drops new connections.
    let full = socket_with_full_queue();
    let served = run(move || async move {
        let address = full.0.local_addr().unwrap();
        let connecting = TcpStream::connect(address);
        assert!(rt::timeout(Duration::from_millis(100), connecting).await.is_none());
        // The executor still works.
        echo_once().await;
    });
    served.unwrap();
}

/// A listener with a queue for one connection, which is taken.
fn socket_with_full_queue() -> (std::net::TcpListener, Vec<Peer>) {
    use rustix::net::{AddressFamily, SocketType, bind, listen, socket};
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
    bind(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).unwrap();
    listen(&socket, 0).unwrap();
    let listener = std::net::TcpListener::from(socket);
    let address = listener.local_addr().unwrap();
    let connect = || Peer::connect_timeout(&address, Duration::from_millis(50)).ok();
    let peers = std::iter::from_fn(connect).collect();
    (listener, peers)
}

async fn echo_once() {
    let listener = listen();
    let address = listener.local_addr().unwrap();
    rt::spawn_local(async move { echo(listener.accept().await.unwrap()).await });
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(b"word").await.unwrap();
    stream.read_exact(&mut [0; 4]).await.unwrap();
}

#[test]
fn cores_take_an_address_over_from_a_blocking_listener() {
    let blocking = rt::listen_blocking((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let address = blocking.local_addr().unwrap();
    let peer = Peer::connect(address).unwrap();
    // The side that closes first keeps the address for a while.
    drop(blocking.accept().unwrap());
    drop((blocking, peer));
    run(move || async move { drop(TcpListener::bind(address).unwrap()) }).unwrap();
}

#[test]
fn a_closing_listener_accepts_begun_connections_only() {
    let served = run(|| async {
        let listener = listen();
        let address = listener.local_addr().unwrap();
        let mut early = Peer::connect(address).unwrap();
        listener.begin_no_more().unwrap();
        // A pause delays one attempt. A dropped SYN would delay each by a second.
        let is_refused_at_once = |_| {
            let began = Instant::now();
            let refused = Peer::connect_timeout(&address, Duration::from_secs(5)).unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::ConnectionRefused, "it asks elsewhere");
            began.elapsed() < Duration::from_millis(500)
        };
        assert!((0..10).any(is_refused_at_once));
        early.write_all(b"word").unwrap();
        let mut stream = listener.accept_waiting().expect("the kernel holds it");
        stream.read_exact(&mut [0; 4]).await.unwrap();
        assert!(listener.accept_waiting().is_none());
    });
    served.unwrap();
}

/// Runs tests with many connections in series. Together they exceed the usual 1,024 open files.
fn reserve_files(connections: usize) -> Option<MutexGuard<'static, ()>> {
    static FILES: Mutex<()> = Mutex::new(());
    (32 < connections).then(|| FILES.lock().unwrap_or_else(PoisonError::into_inner))
}

/// Runs `server` with so many connections, which it may read ahead, and their other ends.
pub(super) fn many<F>(
    count: usize,
    server: impl FnOnce(Vec<TcpStream>, Vec<Peer>) -> F + Clone + Send + 'static,
) where
    F: Future<Output = ()> + 'static,
{
    let _files = reserve_files(count);
    with_each_reactor(move || async move {
        let (listener, mut streams, mut peers) = (listen(), Vec::new(), Vec::new());
        for _ in 0..count {
            peers.push(Peer::connect(listener.local_addr().unwrap()).unwrap());
            streams.push(listener.accept().await.unwrap());
        }
        streams.iter_mut().for_each(TcpStream::read_ahead);
        server(streams, peers).await;
    });
}

#[test]
fn connections_that_are_read_together_get_their_own_bytes_and_ends() {
    // Less than a provided buffer holds, just as much, and more.
    let text = |place: usize| -> Vec<u8> {
        let length = [1, 100, 2048, 20_000][place % 4];
        (place..place + length).map(|number| number.to_le_bytes()[0]).collect()
    };
    many(74, move |mut streams, mut peers| async move {
        for round in 0..3 {
            for stream in &mut streams {
                assert!(poll_once(stream.read(&mut [0])).await.is_none());
            }
            for (place, peer) in peers.iter_mut().enumerate() {
                peer.write_all(&text(place + round)).unwrap();
                if round == 2 {
                    peer.shutdown(Shutdown::Write).unwrap();
                }
            }
            rt::sleep(Duration::from_millis(20)).await;
            for (place, stream) in streams.iter_mut().enumerate() {
                let mut bytes = vec![0; text(place + round).len()];
                // In parts, so that some of what was read ahead stays behind.
                for part in bytes.chunks_mut(1_000) {
                    stream.read_exact(part).await.unwrap();
                }
                assert_eq!(bytes, text(place + round));
            }
        }
        for stream in &mut streams {
            assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
        }
    });
}

#[test]
fn a_reset_reaches_the_task_of_a_connection_that_is_read_with_others() {
    many(8, |mut streams, peers| async move {
        for (stream, peer) in streams.iter_mut().zip(peers) {
            assert!(poll_once(stream.read(&mut [0])).await.is_none());
            SockRef::from(&peer).set_linger(Some(Duration::ZERO)).unwrap();
        }
        rt::sleep(Duration::from_millis(20)).await;
        for stream in &mut streams {
            assert_eq!(stream.read(&mut [0]).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        }
    });
}

#[test]
fn a_send_to_many_waits_for_none_and_says_what_each_has_taken() {
    many(5, |mut streams, mut peers| async move {
        let much = vec![7; MUCH];
        while poll_once(streams[0].write(&much)).await.is_some() {}
        streams[1].close().await.unwrap();
        let texts: [&[u8]; 5] = [&much, b"closed", b"two", &much, b"four"];
        let taken = rt::send_to_many(&streams.iter().zip(texts).collect::<Vec<_>>());
        if !rt::sends_in_batches() {
            return assert_eq!(taken, [0; 5]);
        }
        assert_eq!([taken[1], taken[2], taken[4]], [0, 3, 4]);
        assert!(taken[0] < MUCH && (1..MUCH).contains(&taken[3]), "{taken:?}");
        drop(streams);
        for place in 1..5 {
            let mut bytes = Vec::new();
            peers[place].read_to_end(&mut bytes).unwrap();
            assert!(bytes == texts[place][..taken[place]], "connection {place}");
        }
    });
}

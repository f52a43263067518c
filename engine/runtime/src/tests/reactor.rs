//! Sockets at the limits of a ring. epoll must behave the same.

use std::future::poll_fn;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream as Peer};
use std::pin::Pin;
use std::time::Duration;

use futures_lite::future::poll_once;
use futures_lite::{AsyncReadExt, AsyncWrite};
use rustix::io::ioctl_fionread;

use super::sockets::{MUCH, listen, many};
use crate::reactor;
use crate::rt::{self, Priority, TcpStream};

/// Bytes in which a lost, repeated or swapped buffer shows.
fn numbered(bytes: usize) -> Vec<u8> {
    (0_u32..).flat_map(u32::to_le_bytes).take(bytes).collect()
}

async fn begin_to_wait(mut stream: &TcpStream) {
    assert!(poll_once(stream.read(&mut [0])).await.is_none());
}

async fn expect(mut stream: &TcpStream, text: &[u8]) {
    let mut bytes = vec![0; text.len()];
    stream.read_exact(&mut bytes).await.unwrap();
    assert!(bytes == text);
}

/// Writes until the connection is full, and returns how many bytes it has taken.
fn flood(mut peer: &Peer, text: &[u8]) -> usize {
    peer.set_nonblocking(true).unwrap();
    let mut sent = 0;
    loop {
        assert!(sent < text.len(), "the connection has no backpressure");
        match peer.write(&text[sent..]) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return sent,
            written => sent += written.unwrap(),
        }
        reactor::look();
    }
}

#[test]
fn a_connection_that_is_not_read_slows_its_sender_and_no_other() {
    many(2, |streams, mut peers| async move {
        let text = numbered(100_003).repeat(MUCH / 100_000);
        begin_to_wait(&streams[0]).await;
        let mut sent = 0;
        for _ in 0..100 {
            begin_to_wait(&streams[1]).await;
            sent += flood(&peers[0], &text[sent..]);
            peers[1].write_all(b"other").unwrap();
            expect(&streams[1], b"other").await;
        }
        expect(&streams[0], &text[..sent]).await;
    });
}

#[test]
fn no_byte_is_lost_when_buffers_and_memory_run_out() {
    // More than the submission queue, the buffers and the core's limit on unread bytes hold.
    many(280, |streams, mut peers| async move {
        let text = numbered(64 * 1024);
        for stream in &streams {
            begin_to_wait(stream).await;
        }
        for (place, peer) in peers.iter_mut().enumerate() {
            peer.write_all(&text[place..]).unwrap();
            if 40 < place {
                reactor::look();
            }
        }
        for (place, stream) in streams.iter().enumerate().rev() {
            expect(stream, &text[place..]).await;
            for _ in 0..2 {
                begin_to_wait(stream).await;
                peers[place].write_all(b"more").unwrap();
                expect(stream, b"more").await;
            }
        }
    });
}

#[test]
fn no_completion_is_lost_when_their_queue_overflows() {
    many(2, |streams, mut peers| async move {
        begin_to_wait(&streams[0]).await;
        // Each release leaves a completion, which nothing takes during this poll.
        let mut socket = peers.pop().unwrap();
        socket.set_nonblocking(true).unwrap();
        for _ in 0..3_000 {
            let stream = TcpStream::new(socket).unwrap();
            begin_to_wait(&stream).await;
            socket = stream.release().unwrap();
        }
        for text in [b"first", b"later"] {
            peers[0].write_all(text).unwrap();
            expect(&streams[0], text).await;
        }
    });
}

#[test]
fn a_dropped_connection_closes_and_takes_nothing_from_the_next() {
    many(0, |_, _| async {
        let listener = listen();
        for round in 0..50_u8 {
            let mut peer = Peer::connect(listener.local_addr().unwrap()).unwrap();
            peer.write_all(&[round]).unwrap();
            let mut stream = listener.accept().await.unwrap();
            stream.read_ahead();
            reactor::look();
            expect(&stream, &[round]).await;
            begin_to_wait(&stream).await;
            // The receive is either submitted or still queued.
            if round % 2 == 0 {
                reactor::look();
            }
            drop(stream);
            assert_eq!(peer.read(&mut [0]).unwrap(), 0);
        }
    });
}

#[test]
fn an_upload_leaves_later_bytes_in_the_kernel_and_gets_them_in_its_turn() {
    many(1, |streams, mut peers| async move {
        let mut stream = &streams[0];
        peers[0].set_nodelay(true).unwrap();
        begin_to_wait(stream).await;
        rt::set_priority(Priority::Intake);
        // The first wait ends the multishot receive.
        for _ in 0..2 {
            begin_to_wait(stream).await;
            reactor::look();
        }
        let mut sent = 0;
        while ioctl_fionread(stream).unwrap() < 20 {
            assert!(sent < 10_000, "the ring goes on receiving");
            sent += peers[0].write(b"x").unwrap();
            reactor::look();
        }
        let mut read = 0;
        while let Some(bytes) = poll_once(stream.read(&mut [0; 64])).await {
            read += bytes.unwrap();
        }
        assert!((20..=sent).contains(&read), "{read} of {sent}");
    });
}

#[test]
fn a_connection_that_moves_keeps_its_bytes() {
    many(0, |_, _| async {
        let listener = listen();
        let mut peer = Peer::connect(listener.local_addr().unwrap()).unwrap();
        let stream = listener.accept().await.unwrap();
        begin_to_wait(&stream).await;
        peer.write_all(b"moved").unwrap();
        assert_eq!(poll_fn(|cx| stream.poll_peek(cx, &mut [0])).await.unwrap(), 1);
        let socket = stream.release().unwrap();
        rt::run(None, || async { expect(&TcpStream::new(socket).unwrap(), b"moved").await })
            .unwrap();
    });
}

#[test]
fn a_writer_sleeps_while_a_half_closed_peer_does_not_read() {
    many(1, |streams, peers| async move {
        let (mut stream, much) = (&streams[0], vec![0; MUCH]);
        peers[0].shutdown(Shutdown::Write).unwrap();
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
        let mut polls = 0;
        let write = poll_fn(|cx| {
            polls += 1;
            while Pin::new(&mut stream).poll_write(cx, &much).map(Result::unwrap).is_ready() {}
            std::task::Poll::<()>::Pending
        });
        rt::timeout(Duration::from_millis(50), write).await;
        assert!(polls < 50, "it was polled {polls} times");
    });
}

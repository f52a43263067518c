//! Requests and tails that two nodes forward to each other, from the view of one node. The test
//! plays the other one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_lite::future::zip;
use model::api::{
    Appended, DelegatedRead, Event, EventsPage, ReadResult, Reply, SessionRow, TailEnd,
    TailMessage, TailOpen,
};
use model::cluster::MemberId;
use model::command::{Append, Command, Principal};
use model::error::{Code, Refusal};
use model::ids::{Micros, Seq};
use model::intent::Intent;
use model::limits::{CLIENT_QUEUE_MESSAGES, SERVED_READS_MAX, TAIL_WINDOW_BYTES};
use model::request::{Query, Request, What};
use runtime::rt;
use shard::NodeId;
use shard::cluster::Cluster;
use shard::effect::{FromShard, TailId, Ticket, ToShard};
use shard::timing::Timing;

use super::TempDir;
use super::leader_lookup::recognized;
use super::node::{append, create, id, open, run, settings};
use crate::cores::Cores;
use crate::routing::confirmation::Confirmation;
use crate::routing::forward::{ClientMessage, ClientQueue};
use crate::routing::gateway::{Gateway, Tail};
use crate::settings::{ListenerTask, Settings};

/// This node, and the one that the test plays.
pub(super) const OWN: MemberId = MemberId(1 << 32);
pub(super) const OTHER: MemberId = MemberId(2 << 32 | 1);

/// Longer than anything takes: a test that waits for this fails.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn until(what: &str, mut is: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is() {
        assert!(began.elapsed() < TIMEOUT, "{what}");
        rt::sleep(Duration::from_millis(1)).await;
    }
}

/// Number of open tails in the node's shards, by their last reports.
fn tails(gateway: &Gateway) -> u64 {
    let stopper = gateway.stopper();
    stopper.status().shards().map(|shard| shard.expect("it is ready").gauges.tails).sum()
}

/// The next message on the connection.
async fn said(connection: &ClientQueue) -> ClientMessage {
    let said = rt::timeout(TIMEOUT, connection.waiting()).await;
    said.expect("something is said");
    let mut batch = Vec::new();
    connection.take(1, &mut batch);
    batch.pop().expect("one at least")
}

/// A message about a tail from the node that serves it.
fn delivered(tail: u64, message: TailMessage) -> ClientMessage {
    ClientMessage::FromShard(FromShard::Tail { tail: TailId(tail), message })
}

fn events(seqs: &[u64]) -> TailMessage {
    let event = |seq: &u64| Event::new(Seq(*seq), Bytes::from_static(b"{}"));
    TailMessage::Events { events: seqs.iter().map(event).collect(), replay: false }
}

fn close(tail: u64) -> ClientMessage {
    ClientMessage::ToShard(ToShard::Close { tail: TailId(tail) })
}

pub(super) fn replied(ticket: Ticket, reply: Reply) -> ClientMessage {
    ClientMessage::FromShard(FromShard::Reply { ticket, reply })
}

fn ticket_of(message: ClientMessage) -> Ticket {
    match message {
        ClientMessage::ToShard(ToShard::Request { ticket, .. }) => ticket,
        other => panic!("{other:?}"),
    }
}

fn follow(gateway: &Gateway, tail: u64, session: &str) {
    let open = TailOpen { session: id(session), cursor: Seq(0), wants_payloads: false };
    gateway.receive_client(
        OTHER,
        ClientMessage::ToShard(ToShard::Open { tail: TailId(tail), what: open.into() }),
    );
}

#[test]
fn responses_wait_for_the_connection_to_a_restarted_node() {
    let temp = TempDir::new();
    run(&settings(temp.path(), 1, Some(1)), |gateway| async move {
        gateway.call(create("s")).await;
        let request = ToShard::Request { ticket: Ticket(7), request: create("t") };
        gateway.receive_client(OTHER, ClientMessage::ToShard(request));
        follow(&gateway, 1, "s");
        // The shard has responded to both before it completes two later commands.
        gateway.call(create("u")).await;
        gateway.call(create("v")).await;
        let connection = gateway.clients().open(OTHER);
        let mut responses = vec![said(&connection).await, said(&connection).await];
        responses.retain(|response| *response != delivered(1, TailMessage::Opened));
        let [ClientMessage::FromShard(FromShard::Reply { ticket, reply })] = &responses[..] else {
            panic!("{responses:?}");
        };
        assert!(matches!((ticket, reply), (Ticket(7), Reply::Session(_))), "{reply:?}");
    });
}

#[test]
fn responses_to_a_lost_node_release_their_quota() {
    let temp = TempDir::new();
    run(&settings(temp.path(), 1, Some(1)), |gateway| async move {
        let connection = gateway.clients().open(OTHER);
        let request = ToShard::Request { ticket: Ticket(7), request: create("t") };
        gateway.receive_client(OTHER, ClientMessage::ToShard(request));
        drop(connection);
        gateway.call(create("u")).await;
        gateway.call(create("v")).await;
        assert_eq!(gateway.hub().reply_quota.owed(OTHER), (0, 0));
    });
}

#[test]
fn no_tail_outlives_the_client_of_another_node() {
    // With two cores, the shard may be on another core than the connection.
    for cores in [Some(1), None] {
        let temp = TempDir::new();
        run(&settings(temp.path(), 2, cores), |gateway| async move {
            let connection = gateway.clients().open(OTHER);
            let sessions = ["s", "t", "u", "v"];
            for session in sessions {
                gateway.call(create(session)).await;
            }
            for (tail, session) in (0..).zip(sessions) {
                follow(&gateway, tail, session);
                let opened = delivered(tail, TailMessage::Opened);
                assert_eq!(said(&connection).await, opened);
            }
            until("they are open", || tails(&gateway) == 4).await;
            // One tail is closed, one takes the number of another, two are lost with their
            // connection.
            gateway.receive_client(OTHER, close(0));
            until("it is closed", || tails(&gateway) == 3).await;
            follow(&gateway, 1, "v");
            until("one is open under that name", || tails(&gateway) == 3).await;
            gateway.client_link(OTHER, false);
            until("all are closed", || tails(&gateway) == 0).await;
            // The close arrives while they are opened, and so does the loss.
            for tail in 10..50 {
                follow(&gateway, tail, "s");
                gateway.receive_client(OTHER, close(tail));
            }
            (50..90).for_each(|tail| follow(&gateway, tail, "t"));
            gateway.client_link(OTHER, false);
            // Tails that are opened after them show that the earlier ones were handled.
            for (tail, session) in (100..).zip(sessions) {
                follow(&gateway, tail, session);
            }
            until("the last are open", || tails(&gateway) == 4).await;
            drop(connection);
            until("all are closed again", || tails(&gateway) == 0).await;
        });
    }
}

#[test]
fn a_tail_cut_with_its_connection_sends_nothing_over_the_next_one() {
    let temp = TempDir::new();
    run(&settings(temp.path(), 1, Some(1)), |gateway| async move {
        let first = gateway.clients().open(OTHER);
        gateway.call(create("s")).await;
        gateway.call(append("s", 1)).await;
        follow(&gateway, 1, "s");
        until("it is open", || tails(&gateway) == 1).await;
        // The first event is in a connection that is not read; the next one waits in the queue.
        for event in 2..20 {
            gateway.call(append("s", event)).await;
        }
        let second = gateway.clients().open(OTHER);
        until("it is over", || tails(&gateway) == 0).await;
        let mut batch = Vec::new();
        second.take(usize::MAX, &mut batch);
        let lost = TailMessage::Closed(TailEnd::Lost);
        for message in batch {
            assert_eq!(message, delivered(1, lost.clone()));
        }
        drop(first);
    });
}

#[test]
fn a_replay_for_another_node_sends_several_slices_without_credit() {
    let temp = TempDir::new();
    run(&settings(temp.path(), 1, Some(1)), |gateway| async move {
        const EVENTS: u64 = 40;
        let connection = gateway.clients().open(OTHER);
        gateway.call(create("s")).await;
        let fragment = format!(r#""type":"t","payload":"{:10000}""#, "");
        for number in 1..=EVENTS {
            let What::Do(Command::Append(event)) = append("s", number).what else { unreachable!() };
            gateway
                .call(Command::Append(Append { fragment: fragment.clone().into(), ..event }))
                .await;
        }
        follow(&gateway, 1, "s");
        let (mut owed, mut received) = (0, 0);
        while received < EVENTS {
            let ClientMessage::FromShard(FromShard::Tail { message, .. }) = said(&connection).await
            else {
                panic!("only the tail sends")
            };
            owed += message.window_bytes();
            if let TailMessage::Events { events, .. } = message {
                received += events.len() as u64;
            }
            if TAIL_WINDOW_BYTES / 2 <= owed {
                let credit = ToShard::Credit { tail: TailId(1), bytes: std::mem::take(&mut owed) };
                gateway.receive_client(OTHER, ClientMessage::ToShard(credit));
            }
        }
        assert_eq!(received, EVENTS);
    });
}

/// A node of a cluster of two that leads nothing. The test plays the other one.
pub(super) fn one_of_two(temp: &TempDir) -> Settings {
    let founders = vec![NodeId(OWN.0), NodeId(OTHER.0)];
    let cluster = Cluster {
        own: NodeId(OWN.0),
        founders,
        founding_factor: 2,
        write: vec![OWN.tag().into(), OTHER.tag().into()],
        factor: 2,
        timing: Timing::default(),
        is_copy: false,
    };
    Settings { cluster, ..settings(temp.path(), 1, Some(1)) }
}

/// Runs such a node until `work` is done.
fn beside<F: Future<Output = ()> + 'static>(work: impl Fn(Gateway) -> F + Send + Sync + 'static) {
    let temp = TempDir::new();
    serve(&one_of_two(&temp), work);
}

/// Runs a node until `work` is done.
pub(super) fn serve<F: Future<Output = ()> + 'static>(
    settings: &Settings,
    work: impl Fn(Gateway) -> F + Send + Sync + 'static,
) {
    let work = Arc::new(work);
    let listeners: ListenerTask = Arc::new(move |gateway: Gateway| {
        let work = Arc::clone(&work);
        Box::pin(async move {
            work(gateway.clone()).await;
            gateway.stopper().begin();
            gateway.stopped().await;
            Ok(())
        })
    });
    Cores::start(settings, open(settings), listeners).unwrap().join().unwrap();
}

/// A tail that the other node serves, and its number there.
async fn followed(gateway: &Gateway, connection: &ClientQueue) -> (Tail, u64) {
    let open = TailOpen { session: id("s"), cursor: Seq(0), wants_payloads: false };
    let serve = async {
        let ClientMessage::ToShard(ToShard::Open { tail: TailId(tail), .. }) =
            said(connection).await
        else {
            panic!()
        };
        gateway.receive_client(OTHER, delivered(tail, TailMessage::Opened));
        tail
    };
    let (tail, name) = zip(gateway.follow(open), serve).await;
    (tail.unwrap(), name)
}

#[test]
fn the_node_that_serves_a_tail_learns_of_its_end() {
    beside(|gateway| async move {
        let connection = gateway.clients().open(OTHER);
        // The client disconnects.
        let (tail, name) = followed(&gateway, &connection).await;
        drop(tail);
        assert_eq!(said(&connection).await, close(name));
        // There is no room to report what it has read.
        let (mut tail, name) = followed(&gateway, &connection).await;
        let filler = ClientMessage::ToShard(ToShard::Credit { tail: TailId(0), bytes: 1 });
        (0..CLIENT_QUEUE_MESSAGES)
            .for_each(|_| assert!(gateway.clients().push(OTHER, filler.clone())));
        tail.written(10);
        assert_eq!(tail.next().await, Some(TailMessage::Closed(TailEnd::Lost)));
        drop(tail);
        // If there is no room for the open, the other node does not know the tail and needs no
        // close.
        assert!(!gateway.clients().push(OTHER, filler.clone()));
        let rejected =
            gateway.follow(TailOpen { session: id("s"), cursor: Seq(0), wants_payloads: false });
        assert!(rt::timeout(Duration::from_millis(50), rejected).await.is_none());
        let mut batch = Vec::new();
        connection.take(usize::MAX, &mut batch);
        assert_eq!(batch.len(), CLIENT_QUEUE_MESSAGES + 1);
        assert_eq!(batch.pop(), Some(close(name)));
        // The other node has ended the tail itself.
        let (mut tail, name) = followed(&gateway, &connection).await;
        let end = TailMessage::Closed(TailEnd::TooSlow);
        gateway.receive_client(OTHER, delivered(name, end.clone()));
        assert_eq!(tail.next().await, Some(end));
        drop(tail);
        let (tail, name) = followed(&gateway, &connection).await;
        drop(tail);
        assert_eq!(said(&connection).await, close(name));
    });
}

#[test]
fn only_a_node_that_accepts_the_request_is_taken_for_the_leader() {
    beside(|gateway| async move {
        let connection = gateway.clients().open(OTHER);
        let refused = || Reply::from(Refusal::from(Code::RaftUnavailable));
        let page = EventsPage { session: id("s"), cursor: Seq(0), limit: 1 };
        let read = || Reply::Events { events: Vec::new(), last_seq: Seq(0) };
        let appended = || {
            Reply::Appended(Appended {
                seq: Seq(1),
                last_seq: Seq(1),
                deduped: false,
                archived_seq: Seq(0),
            })
        };
        let cases = [
            (Request::from(Query::Events(page.clone())), read(), None),
            (Query::Events(page).into(), refused(), None),
            (recognized().into(), refused(), None),
            (recognized().into(), appended(), Some(OTHER.tag())),
        ];
        for (request, reply, leader) in cases {
            let serve = async {
                let ticket = ticket_of(said(&connection).await);
                let reply = reply.clone();
                gateway.receive_client(OTHER, replied(ticket, reply));
            };
            let (answer, ()) = zip(gateway.call(request), serve).await;
            assert_eq!((answer, gateway.leader("s")), (reply, leader));
        }
        // The other node does not lead any more, and is asked again only because there is no third
        // one.
        let serve = async {
            for reply in [Reply::NotLeader { leader: None }, refused()] {
                let ticket = ticket_of(said(&connection).await);
                gateway.receive_client(OTHER, replied(ticket, reply));
            }
        };
        let (answer, ()) = zip(gateway.call(recognized()), serve).await;
        assert_eq!((answer, gateway.leader("s")), (refused(), None));
    });
}

#[test]
fn no_client_sees_a_hole_that_another_node_left() {
    beside(|gateway| async move {
        let connection = gateway.clients().open(OTHER);
        let (mut tail, name) = followed(&gateway, &connection).await;
        for seqs in [&[1, 2][..], &[4], &[5], &[3]] {
            let message = events(seqs);
            gateway.receive_client(OTHER, delivered(name, message));
        }
        assert_eq!(tail.next().await, Some(events(&[1, 2])));
        assert_eq!(tail.next().await, Some(TailMessage::Closed(TailEnd::Lost)));
        assert_eq!(tail.next().await, None);
        drop(tail);
        assert_eq!(said(&connection).await, close(name));
    });
}

/// Makes the other node the only replica.
fn become_router(gateway: &Gateway) {
    gateway.stopper().status().set_intent(&Intent::default(), vec![OTHER.tag().into()], true);
    gateway.hub().send_targets();
}

/// Answers the next step of a read, and returns whether it was confirmed.
async fn answer_step(gateway: &Gateway, connection: &ClientQueue, reply: Reply) -> bool {
    let ClientMessage::ToShard(ToShard::Request { ticket, request }) = said(connection).await
    else {
        panic!("a request is due")
    };
    gateway.receive_client(OTHER, replied(ticket, reply));
    request.is_confirmed
}

#[test]
fn a_round_at_another_node_holds_until_that_node_may_have_restarted() {
    beside(|gateway| async move {
        let confirmation = &Confirmation::new(id("s"));
        let is_confirmed = async |connection: &ClientQueue, reply: &Reply| {
            let read = gateway.read(Query::Session(id("s")).into(), confirmation);
            zip(read, answer_step(&gateway, connection, reply.clone())).await.1
        };
        let row = SessionRow::new(id("s"), Principal::service(), Micros(1));
        let row = &Reply::Session(Box::new(row));
        let busy = &Refusal::from(Code::EventStoreBackpressure).into();
        let connection = &gateway.clients().open(OTHER);
        become_router(&gateway);
        assert!(!is_confirmed(connection, busy).await);
        assert!(!is_confirmed(connection, row).await, "a refusal may precede its round");
        assert!(is_confirmed(connection, row).await);
        let connection = &gateway.clients().open(OTHER);
        assert!(!is_confirmed(connection, row).await, "it may reach another process");
        assert!(is_confirmed(connection, row).await);
    });
}

fn delegated() -> DelegatedRead {
    DelegatedRead { session: id("s"), fence: None, request: "[]".into() }
}

fn declined(tail: u64) -> ClientMessage {
    delivered(tail, TailMessage::Refused(Box::new(Code::EventStoreBackpressure.into())))
}

#[test]
fn the_tail_of_a_delegated_read_continues_at_its_cursor() {
    beside(|gateway| async move {
        become_router(&gateway);
        let connection = gateway.clients().open(OTHER);
        let read = async |tail_cursor| {
            let replica = async {
                let ClientMessage::ToShard(ToShard::Open { tail, .. }) = said(&connection).await
                else {
                    panic!("a read without a tail needs no close")
                };
                let result = Box::new(ReadResult { tail_cursor, ..ReadResult::default() });
                for message in [TailMessage::Result(result), events(&[8]), events(&[10])] {
                    gateway.receive_client(OTHER, delivered(tail.0, message));
                }
            };
            zip(gateway.delegate(delegated()), replica).await.0.unwrap().unwrap().1
        };
        assert!(read(None).await.is_none());
        let mut tail = read(Some(Seq(7))).await.unwrap();
        assert_eq!(tail.next().await, Some(events(&[8])));
        assert_eq!(tail.next().await, Some(TailMessage::Closed(TailEnd::Lost)));
    });
}

#[test]
fn a_core_declines_too_many_reads_drops_cancelled_ones_and_redirects_stuck_ones() {
    beside(|gateway| async move {
        gateway.serve_reads_with(|_, _, _| Box::pin(std::future::pending()));
        let connection = gateway.clients().open(OTHER);
        let most = SERVED_READS_MAX as u64;
        (0..=most).for_each(|tail| gateway.serve_read(OTHER, tail, delegated()));
        assert_eq!(said(&connection).await, declined(most));
        (0..most - 1).for_each(|tail| gateway.receive_client(OTHER, close(tail)));
        assert_eq!(
            said(&connection).await,
            delivered(most - 1, TailMessage::Elsewhere { leader: None })
        );
        assert!(gateway.hub().served.borrow().is_empty());
    });
}

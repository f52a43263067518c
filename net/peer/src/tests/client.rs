//! Tests how two nodes serve each other's clients, over real connections: node a runs, the test
//! plays node b.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use bytes::Bytes;
use model::api::{Event, EventsPage, List, Reply, TailEnd, TailMessage, TailOpen, Visibility};
use model::doubling::RangeSet;
use model::error::{Code, Refusal};
use model::exchange::{TailId, Ticket};
use model::ids::{Seq, SessionId};
use model::limits::CLIENT_ANSWERS_MAX;
use model::request::{Query, What};
use node::ClientMessage;
use runtime::rt;
use shard::effect::{FromShard, ToShard};

use super::links::{Node, Wire};
use crate::frame::{Kind, Label, Lane};
use crate::handshake::{self, Failure, LocalNode, PeerSession};
use crate::wire::requests::{self, asked, closed, credited, delivered, opened, replied};

/// No step takes this long; a test that waits for one fails.
const TIMEOUT: Duration = Duration::from_secs(60);

const BATCH: Label = Label { lane: Lane::Client, kind: Kind::Turn };
const BEAT: Label = Label { lane: Lane::Client, kind: Kind::Beat };

fn session() -> SessionId {
    SessionId::new("ses_1").unwrap()
}

fn event(seq: u64) -> Event {
    Event::new(Seq(seq), Bytes::from(format!("{{\"seq\":{seq}}}")))
}

/// Both connections of the client lane, as node b has them.
struct Both {
    /// The connection on which a sends.
    theirs: (Wire, PeerSession),
    /// The connection on which b sends.
    ours: (Wire, PeerSession),
    /// Messages from a that were received and not used yet.
    heard: Vec<ClientMessage>,
}

impl Both {
    fn new(node: &Node) -> Both {
        let theirs = node.accept(Lane::Client);
        let ours = node.connect(node.local(), Lane::Client).unwrap();
        Both { theirs, ours, heard: Vec::new() }
    }

    fn say(&mut self, messages: &[ClientMessage]) {
        let mut archive = Vec::new();
        requests::encode(messages, &mut archive);
        self.ours.0.send_sealed(&mut self.ours.1, BATCH, &archive);
    }

    /// The next message from a. Answers each of a's heartbeats with one, on both connections.
    fn receive(&mut self) -> ClientMessage {
        while self.heard.is_empty() {
            let (wire, session) = &mut self.theirs;
            let (label, body) = wire.receive().expect("the connection stands");
            let content = session.receiving.open(label, &body).expect("its seal fits");
            if label.kind == Kind::Turn {
                let read = requests::decode(content, |message| self.heard.push(message));
                assert_eq!(read, Ok(()));
            }
            for (wire, session) in [&mut self.theirs, &mut self.ours] {
                wire.send_sealed(session, BEAT, b"");
            }
        }
        self.heard.remove(0)
    }
}

#[test]
fn another_node_s_requests_are_answered() {
    let node = Node::start();
    let mut both = Both::new(&node);
    let cursor = Seq(0);
    let (get, page) = (session(), EventsPage { session: session(), cursor, limit: 10 });
    let list = List {
        cursor: None,
        limit: 5,
        visibility: Visibility::All,
        metadata: Vec::new(),
        ..List::default()
    };
    both.say(&[asked(7, Query::Session(get).into()), asked(u64::MAX, Query::Events(page).into())]);
    let open = TailOpen { session: session(), cursor, wants_payloads: false };
    both.say(&[asked(9, Query::List(list).into()), opened(3, open.into())]);
    // One of two nodes alone leads no group, and cannot know the `last_seq` of any session.
    let mut open = vec![3, 7, 9, u64::MAX];
    while !open.is_empty() {
        let number = match both.receive() {
            ClientMessage::FromShard(FromShard::Reply { ticket: Ticket(9), reply }) => {
                let rows = Vec::new();
                let groups = RangeSet::default();
                assert_eq!(reply, Reply::Sessions { rows, more: false, groups });
                9
            }
            ClientMessage::FromShard(FromShard::Reply { ticket, reply }) => {
                assert_eq!(reply, Reply::NotLeader { leader: None });
                ticket.0
            }
            ClientMessage::FromShard(FromShard::Tail { tail, message }) => {
                assert_eq!(message, TailMessage::Elsewhere { leader: None });
                tail.0
            }
            other => panic!("that answers nothing: {other:?}"),
        };
        let at = open.iter().position(|one| *one == number).expect("each is answered once");
        open.remove(at);
    }
}

#[test]
fn another_node_cancels_its_list() {
    let node = Node::start();
    let mut both = Both::new(&node);
    let cancel = |ticket| ClientMessage::ToShard(ToShard::Cancel { ticket: Ticket(ticket) });
    both.say(&[cancel(8), asked(9, Query::List(List::default()).into()), cancel(9)]);
    assert_eq!(both.receive(), replied(9, Refusal::from(Code::RequestTimeout).into()));
}

#[test]
fn a_node_that_asks_too_much_is_refused_the_rest() {
    const BEYOND: usize = 100;
    let node = Node::start();
    let mut both = Both::new(&node);
    let all = 0..CLIENT_ANSWERS_MAX + BEYOND;
    let asks = all.clone().map(|number| {
        let ticket = u64::try_from(number).unwrap();
        asked(ticket, Query::Session(session()).into())
    });
    // All of them in one frame: none is answered before all have arrived.
    both.say(&asks.collect::<Vec<_>>());
    let mut answers = BTreeMap::new();
    while answers.len() < all.len() {
        let ClientMessage::FromShard(FromShard::Reply { ticket, reply }) = both.receive() else {
            panic!("only requests are answered");
        };
        let again = answers.insert(ticket.0, reply);
        assert_eq!(again, None, "each is answered once");
    }
    let refused = Reply::from(Refusal::from(Code::EventStoreBackpressure));
    let beyond = u64::try_from(CLIENT_ANSWERS_MAX).unwrap();
    for (ticket, reply) in answers {
        let expected =
            if beyond <= ticket { refused.clone() } else { Reply::NotLeader { leader: None } };
        assert_eq!(reply, expected, "{ticket}");
    }
}

/// What a client of node a receives.
#[derive(Debug, PartialEq, Eq)]
enum Seen {
    Reply(Reply),
    Tail(Option<TailMessage>),
}

/// Node a, where a client reads a session's events and then tails it.
fn node_with_a_client() -> (Node, Receiver<Seen>) {
    let (see, seen): (Sender<Seen>, _) = channel();
    let node = Node::with(move |gateway| {
        rt::spawn_local(async move {
            let page = EventsPage { session: session(), cursor: Seq(0), limit: 10 };
            see.send(Seen::Reply(gateway.call(Query::Events(page)).await)).unwrap();
            let open = TailOpen { session: session(), cursor: Seq(2), wants_payloads: false };
            let mut tail = gateway.follow(open).await.expect("it is served at b");
            loop {
                let message = tail.next().await;
                let last = matches!(message, None | Some(TailMessage::Closed(_)));
                if let Some(TailMessage::Events { events, .. }) = &message {
                    tail.written(events.iter().map(|event| event.json.len() as u64).sum());
                }
                let _ = see.send(Seen::Tail(message));
                if last {
                    return;
                }
            }
        });
    });
    (node, seen)
}

/// Serves the client until its tail is open; returns the tail's number.
fn serve(both: &mut Both, seen: &Receiver<Seen>) -> u64 {
    let page = || Reply::Events { events: vec![event(1), event(2)], last_seq: Seq(2) };
    loop {
        match both.receive() {
            ClientMessage::ToShard(ToShard::Request { ticket, request }) => {
                let What::See(Query::Events(EventsPage { session: of, .. })) = request.what else {
                    panic!("the client asked for events");
                };
                assert_eq!(of, session());
                both.say(&[replied(ticket.0, page())]);
            }
            ClientMessage::ToShard(ToShard::Open { tail: TailId(tail), what }) => {
                let open = TailOpen { session: session(), cursor: Seq(2), wants_payloads: false };
                assert_eq!(what, open.into());
                both.say(&[delivered(tail, TailMessage::Opened)]);
                assert_eq!(seen.recv_timeout(TIMEOUT), Ok(Seen::Reply(page())));
                return tail;
            }
            other => panic!("the client did not ask for that: {other:?}"),
        }
    }
}

#[test]
fn a_client_is_served_by_another_node() {
    let (node, seen) = node_with_a_client();
    let mut both = Both::new(&node);
    let tail = serve(&mut both, &seen);
    let events = |seqs: &[u64], replay| TailMessage::Events {
        events: seqs.iter().copied().map(event).collect(),
        replay,
    };
    let (first, second) = (events(&[3, 4], true), events(&[5], false));
    both.say(&[
        delivered(tail, first.clone()),
        delivered(tail + 1, TailMessage::Opened),
        delivered(tail, second.clone()),
    ]);
    assert_eq!(seen.recv_timeout(TIMEOUT), Ok(Seen::Tail(Some(first))));
    assert_eq!(seen.recv_timeout(TIMEOUT), Ok(Seen::Tail(Some(second))));
    let mut credit = 0;
    while credit < 3 * event(3).json.len() as u64 {
        match both.receive() {
            ClientMessage::ToShard(ToShard::Credit { tail: TailId(of), bytes }) if of == tail => {
                credit += bytes;
            }
            other => panic!("a client that reads says so: {other:?}"),
        }
    }
    assert_eq!(credit, 3 * event(3).json.len() as u64);
    let end = TailMessage::Closed(TailEnd::TooSlow);
    both.say(&[delivered(tail, end.clone())]);
    assert_eq!(seen.recv_timeout(TIMEOUT), Ok(Seen::Tail(Some(end))));
}

#[test]
fn a_client_learns_that_the_node_that_serves_it_is_lost() {
    let (node, seen) = node_with_a_client();
    let mut both = Both::new(&node);
    serve(&mut both, &seen);
    drop(both.ours);
    let lost = Some(TailMessage::Closed(TailEnd::Lost));
    assert_eq!(seen.recv_timeout(TIMEOUT), Ok(Seen::Tail(lost)));
}

#[test]
fn a_node_without_protocol_7_is_refused() {
    let node = Node::start();
    for lane in [Lane::Log, Lane::Bulk, Lane::Client, Lane::Founding] {
        let last_release = LocalNode { versions: (7, 7), ..node.local() };
        assert!(node.connect(last_release, lane).is_ok(), "{lane:?}");

        let older = LocalNode { versions: (5, 6), ..node.local() };
        let refused = node.connect(older, lane).err();
        assert_eq!(refused, Some(Failure::Refused(handshake::Refusal::Version)), "{lane:?}");
    }
}

#[test]
fn nodes_that_ask_for_tokens_speak_for_no_clients_of_those_that_do_not() {
    let node = Node::start();
    let refused = node.connect(node.local(), Lane::ProvenClient).err();
    assert_eq!(refused, Some(Failure::Refused(handshake::Refusal::AuthMode)));
    assert!(node.connect(node.local(), Lane::Log).is_ok(), "the log goes on between them");
}

#[test]
fn a_node_that_breaks_the_protocol_on_the_client_lane_is_disconnected() {
    let node = Node::start();
    let mut archive = Vec::new();
    requests::encode(&[closed(1)], &mut archive);
    let mut absurd = Vec::new();
    requests::encode(&[credited(1, 0)], &mut absurd);
    for (label, content) in [
        (Label { lane: Lane::Log, ..BATCH }, &archive[..]),
        (BATCH, b"no archive"),
        (BATCH, b""),
        (BATCH, &absurd),
    ] {
        let (mut wire, mut session) = node.connect(node.local(), Lane::Client).unwrap();
        wire.send_sealed(&mut session, label, content);
        wire.await_end();
    }
    // A valid message is accepted, although it refers to things that do not exist.
    let (mut wire, mut session) = node.connect(node.local(), Lane::Client).unwrap();
    wire.send_sealed(&mut session, BATCH, &archive);
    assert_eq!(wire.receive().unwrap().0, BEAT);
    assert_eq!(wire.receive().unwrap().0, BEAT);
}

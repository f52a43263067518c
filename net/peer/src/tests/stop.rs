//! Tests that a node can stop while another one keeps sending messages without a pause.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use model::api::{Reply, TailMessage, TailOpen};
use model::cluster::MemberId;
use model::ids::{GroupId, Seq, SessionId};
use model::request::Query;
use node::{ClientMessage, Gateway, PeerLane};
use raft::{Body, Content, Entry, EntryId, Index, Life, Message, NodeId, Term};
use runtime::rt;
use shard::effect::FromShard;
use shard::peer::PeerMessage;

use super::links::Node;
use super::name;
use crate::wire::requests::{asked, opened};

/// No step takes this long; a test that waits for one fails.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The most entries that are sent and not acknowledged as durable: fewer than an inbox holds, and
/// more than a batch takes.
const AHEAD: u64 = 60_000;
/// Pause between checks for acknowledgements.
const PAUSE: Duration = Duration::from_micros(50);
/// Checks between two client requests.
const ASK_EVERY: u64 = 10;
const TERM: Term = Term(1_000);

/// An entry from the leader of a group to its follower.
fn entry(from: MemberId, to: MemberId, (number, known): (u64, u64)) -> PeerMessage {
    let before = if number == 1 { Term(0) } else { TERM };
    let body = Body::Append {
        previous: EntryId { term: before, index: Index(number - 1) },
        entries: vec![Entry { term: TERM, index: Index(number), content: Content::NoOp }],
        committed: Index(known),
        round: number,
    };
    raft((from, to), TERM, body)
}

fn raft((from, to): (MemberId, MemberId), term: Term, body: Body) -> PeerMessage {
    let message = Message { from: NodeId(from.0), to: NodeId(to.0), term, body };
    PeerMessage::Raft { group: GroupId(1), message }
}

/// The last entry that the follower has acknowledged as durable.
fn durable(messages: Vec<PeerMessage>) -> Option<u64> {
    let accepted = |message| match message {
        PeerMessage::Raft {
            message: Message { body: Body::AppendAccepted { matched, .. }, .. },
            ..
        } => Some(matched.0),
        _ => None,
    };
    messages.into_iter().filter_map(accepted).max()
}

/// Sends entries to the node as long as its core runs, and client requests in between.
async fn speak(gateway: Gateway, known: Arc<AtomicU64>) {
    let [own, other] = ["a", "b"].map(|node| MemberId::new(name(node).tag(), 1));
    let answers = gateway.peers().open(other, PeerLane::Log);
    let replies = gateway.clients().open(other);
    let (mut said, mut batch, mut replied) = (0, Vec::new(), Vec::new());
    // A node that has just started waits for this message.
    let nothing = EntryId::default();
    let body = Body::RejoinReply {
        life: Life(1),
        remembered: Index(0),
        last: nothing,
        voters: Vec::new(),
    };
    gateway.receive(other, raft((other, own), Term(0), body)).expect("there is such a group");
    for turn in 0_u64.. {
        // The shard's inbox is never empty, so the shard never appears idle.
        let far = known.load(Ordering::Relaxed);
        while said < far + AHEAD {
            said += 1;
            gateway.receive(other, entry(other, own, (said, far))).expect("there is such a group");
        }
        if turn % ASK_EVERY == 0 {
            let session = SessionId::new("ses_1").expect("a name");
            let request = Query::Session(session.clone()).into();
            gateway.receive_client(other, asked(turn, request));
            let open = TailOpen { session, cursor: Seq(0), wants_payloads: false };
            gateway.receive_client(other, opened(turn, open.into()));
        }
        rt::sleep(PAUSE).await;
        answers.take(usize::MAX, &mut batch);
        let durable = durable(std::mem::take(&mut batch)).unwrap_or(0);
        known.fetch_max(durable, Ordering::Relaxed);
        replies.take(usize::MAX, &mut replied);
        for answer in replied.drain(..) {
            let is_turned_away = matches!(
                answer,
                ClientMessage::FromShard(
                    FromShard::Reply { reply: Reply::NotLeader { .. }, .. }
                        | FromShard::Tail { message: TailMessage::Elsewhere { .. }, .. }
                )
            );
            assert!(is_turned_away, "another node would do it: {answer:?}");
        }
    }
}

#[test]
fn a_node_stops_though_another_one_never_ceases_to_speak() {
    let known = Arc::new(AtomicU64::new(0));
    let count = Arc::clone(&known);
    let node = Node::with(move |gateway| rt::spawn_local(speak(gateway, count)));
    let began = Instant::now();
    while known.load(Ordering::Relaxed) < 100 {
        assert!(began.elapsed() < TIMEOUT, "the log grows");
        thread::sleep(Duration::from_millis(1));
    }
    let (tell, ended) = channel();
    thread::spawn(move || {
        drop(node);
        tell.send(())
    });
    ended.recv_timeout(TIMEOUT).expect("it stops");
}

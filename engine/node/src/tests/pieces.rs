//! Parts that need neither disk nor executor.

use std::future::Future;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Instant;

use bytes::Bytes;
use model::aligned::AlignedBuffer;
use model::api::{Event, Follow, Reply, TailEnd, TailMessage, TailOpen};
use model::command::{Append, Command, Dedupe};
use model::error::{Code, Refusal};
use model::ids::{GroupId, Placement, Seq, SessionId, ShardId};
use model::limits::{INPUTS_PER_TURN, REQUEST_BYTES_PER_SHARD, REQUESTS_PER_SHARD};
use model::request::Request;
use shard::NodeId;
use shard::cluster::Cluster;
use shard::effect::{
    BatchNumber, Completion, FileName, FromShard, Gauges, Input, Lack, SegmentNumber, TailId,
    Ticket, ToShard,
};

use crate::inbox::Inbox;
use crate::routing::followed::FollowedLeaders;
use crate::routing::hub::Homes;
use crate::routing::lists::summaries::ListSummaries;
use crate::routing::mesh::Outbox;
use crate::routing::moves::ClientCounts;
use crate::routing::pending::{Pending, TailQueue, Waiters};
use crate::status::node_status::{NodeStatus, Readiness, ShardStatus};
use crate::status::stop::Stopper;
use crate::storage::layout::{ShardDir, is_temporary, parse_file, parse_segment};

#[derive(Default)]
pub(super) struct Count(AtomicU32);

impl Wake for Count {
    fn wake(self: Arc<Count>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// A waker that counts how often it is woken.
pub(super) fn counted() -> (Waker, Arc<Count>) {
    let count = Arc::new(Count::default());
    (Waker::from(Arc::clone(&count)), count)
}

impl Count {
    pub(super) fn get(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

fn id(name: &str) -> SessionId {
    SessionId::new(name).unwrap()
}

fn append(bytes: usize) -> Request {
    Command::Append(Append {
        session: id("s"),
        fragment: "x".repeat(bytes).into(),
        dedupe: Dedupe::Nothing,
        expected_seq: None,
        fingerprint: [0; 16],
        at: 0,
    })
    .into()
}

fn ask(ticket: u64, request: Request) -> ToShard {
    ToShard::Request { ticket: Ticket(ticket), request }
}

fn busy(ticket: u64) -> Result<(), FromShard> {
    let reply = Refusal::from(Code::EventStoreBackpressure).into();
    Err(FromShard::Reply { ticket: Ticket(ticket), reply })
}

fn ended(ticket: u64) -> Result<(), FromShard> {
    let reply = Reply::NotLeader { leader: None };
    Err(FromShard::Reply { ticket: Ticket(ticket), reply })
}

fn open(tail: u64) -> ToShard {
    ToShard::Open { tail: TailId(tail), what: session() }
}

fn session() -> Follow {
    TailOpen { session: id("s"), cursor: Seq(0), wants_payloads: false }.into()
}

#[test]
fn names_of_files_come_back_and_sort() {
    let dir = ShardDir::new(Path::new("/d"), ShardId(3));
    assert_eq!(dir.path(), Path::new("/d/shard-0003"));
    assert_eq!(dir.log(), Path::new("/d/shard-0003/log"));
    let mut names = Vec::new();
    for number in [0, 1, 0x2a, u64::from(u32::MAX), u64::MAX] {
        let segment = dir.segment(SegmentNumber(number));
        let name = segment.file_name().unwrap().to_str().unwrap();
        assert_eq!(parse_segment(name), Some(SegmentNumber(number)), "{name}");
        names.push(name.to_owned());
        for file in [FileName::Chunk(number), FileName::Checkpoint(number)] {
            let path = dir.file(file);
            let name = path.file_name().unwrap().to_str().unwrap();
            assert_eq!(parse_file(name), Some(file), "{name}");
            assert!(!is_temporary(name));
            let temporary = dir.file_temporary(file);
            let name = temporary.file_name().unwrap().to_str().unwrap();
            assert_eq!(parse_file(name), None, "{name}");
            assert!(is_temporary(name));
        }
    }
    assert!(names.is_sorted(), "{names:?}");
    assert!(is_temporary("0000000000000001.log.tmp"));
    assert_eq!(parse_segment("0000000000000001.log.tmp"), None);
}

#[test]
fn other_names_belong_to_no_node() {
    for name in [
        "",
        "chunk-",
        "chunk-1",
        "chunk-000000000000000A",
        "chunk-+000000000000001",
        "chunk-00000000000000001",
        "checkpoint-000000000000000g",
        "Chunk-0000000000000001",
        "0000000000000001",
    ] {
        assert_eq!(parse_file(name), None, "{name}");
        assert_eq!(parse_segment(&format!("{name}.log")).is_some(), name.len() == 16, "{name}");
    }
}

#[test]
fn an_outbox_refuses_what_is_too_much_until_it_is_carried() {
    let outbox = Outbox::default();
    let large = |number| ask(number, append(REQUEST_BYTES_PER_SHARD / 2 + 1));
    assert_eq!(outbox.ask(ShardId(0), large(0)), Ok(()));
    assert_eq!(outbox.ask(ShardId(0), large(1)), busy(1));
    assert_eq!(outbox.ask(ShardId(0), open(0)), Ok(()));
    let mut carried = pin!(outbox.next_batch());
    let (waker, _) = counted();
    let Poll::Ready(batch) = carried.as_mut().poll(&mut Context::from_waker(&waker)) else {
        panic!("there is mail");
    };
    assert_eq!(batch.len(), 2);
    assert_eq!(outbox.ask(ShardId(0), large(1)), Ok(()));
}

#[test]
fn an_inbox_refuses_what_is_too_much_until_replies_make_room() {
    let inbox = Inbox::default();
    let large = append(REQUEST_BYTES_PER_SHARD / 2 + 1);
    assert_eq!(inbox.take(ask(0, large.clone())), Ok(()));
    assert_eq!(inbox.take(ask(1, large.clone())), busy(1));
    let mut turn = Vec::new();
    inbox.take_turn(&mut turn);
    assert!(matches!(turn[..], [Input::Client(ToShard::Request { ticket: Ticket(0), .. })]));
    assert_eq!(inbox.take(ask(1, large.clone())), busy(1));
    inbox.replied(Ticket(0));
    assert_eq!((inbox.outstanding(), inbox.outstanding_bytes()), (0, 0));
    assert_eq!(inbox.take(ask(1, large)), Ok(()));
    inbox.replied(Ticket(1));
    for ticket in 2..REQUESTS_PER_SHARD as u64 + 2 {
        assert_eq!(inbox.take(ask(ticket, append(1))), Ok(()));
    }
    assert_eq!(inbox.take(ask(1, append(1))), busy(1));
    inbox.finish();
    let before = (inbox.outstanding(), inbox.waiting());
    assert_eq!(before, (REQUESTS_PER_SHARD, true), "what was admitted goes on");
    assert_eq!(inbox.take(ask(1, append(1))), ended(1));
    inbox.close();
    assert!(!inbox.waiting(), "no turn takes it any more");
    inbox.finish();
    assert_eq!(inbox.take(ask(1, append(1))), ended(1));
    let message = TailMessage::Elsewhere { leader: None };
    assert_eq!(inbox.take(open(1)), Err(FromShard::Tail { tail: TailId(1), message }));
}

#[test]
fn a_turn_takes_completions_first_then_credit_then_the_rest_in_order() {
    let inbox = Inbox::default();
    for tail in 0..INPUTS_PER_TURN as u64 {
        inbox.take(open(tail)).unwrap();
        for bytes in [1, 2] {
            inbox.take(ToShard::Credit { tail: TailId(tail), bytes }).unwrap();
        }
    }
    inbox.completion(Completion::LogDurable {
        batch: BatchNumber(1),
        buffer: AlignedBuffer::zeroed(4096),
    });
    let mut turn = Vec::new();
    inbox.take_turn(&mut turn);
    assert_eq!(turn.len(), INPUTS_PER_TURN);
    assert!(matches!(turn[0], Input::Disk(_)));
    let credits = turn
        .iter()
        .filter(|i| matches!(i, Input::Client(ToShard::Credit { bytes: 3, .. })))
        .count();
    assert_eq!(credits, INPUTS_PER_TURN.div_ceil(2) - 1);
    let opens: Vec<u64> = turn
        .iter()
        .filter_map(|input| match input {
            Input::Client(ToShard::Open { tail, .. }) => Some(tail.0),
            _ => None,
        })
        .collect();
    assert!(opens.iter().copied().eq(0..opens.len() as u64), "in order of arrival");
    let mut left = INPUTS_PER_TURN * 2 + 1 - turn.len();
    while 0 < left {
        turn.clear();
        inbox.take_turn(&mut turn);
        left -= turn.len();
    }
    assert!(!inbox.waiting());
}

#[test]
fn an_inbox_wakes_its_driver_once_for_what_comes() {
    let inbox = Inbox::default();
    let (waker, woken) = counted();
    let cx = Context::from_waker(&waker);
    assert_eq!(inbox.poll_waiting(&cx), Poll::Pending);
    inbox.take(ToShard::Credit { tail: TailId(1), bytes: 5 }).unwrap();
    inbox.take(ToShard::Close { tail: TailId(1) }).unwrap();
    assert_eq!(woken.get(), 1);
    assert_eq!(inbox.poll_waiting(&cx), Poll::Ready(()));
}

#[test]
fn a_reply_reaches_only_who_asked() {
    let pending = Pending::default();
    let (waker, woken) = counted();
    let cx = Context::from_waker(&waker);
    let reply = |code: Code| Reply::from(Refusal::from(code));
    let (first, second) = (pending.reserve(), pending.reserve());
    assert_ne!(first, second);
    assert!(pending.poll_reply(first, &cx).is_pending());
    pending.abandon(second);
    let third = pending.reserve();
    assert_ne!(third, second, "the reply to the second is still to come");
    pending.answer(second, reply(Code::RaftTimeout));
    assert_eq!(pending.reserve(), second);
    pending.answer(first, reply(Code::SessionNotFound));
    assert_eq!(woken.get(), 1);
    assert_eq!(pending.poll_reply(first, &cx), Poll::Ready(reply(Code::SessionNotFound)));
    pending.answer(third, reply(Code::SessionExists));
    pending.abandon(third);
    assert_eq!(pending.reserve(), third, "an answer without a caller frees its slot");
}

#[test]
fn a_tail_ends_with_its_last_word() {
    let event = Event::new(Seq(1), Bytes::from_static(b"{}"));
    let events = TailMessage::Events { events: vec![event], replay: false };
    let closed = TailMessage::Closed(TailEnd::TooSlow);
    let queue = TailQueue::default();
    let (waker, woken) = counted();
    let cx = Context::from_waker(&waker);
    assert!(queue.poll_next(&cx).is_pending());
    queue.push(TailMessage::Opened);
    queue.push(events.clone());
    queue.push(closed.clone());
    queue.push(events.clone());
    assert_eq!(woken.get(), 1);
    for message in [TailMessage::Opened, events, closed] {
        assert_eq!(queue.poll_next(&cx), Poll::Ready(Some(message)));
    }
    assert_eq!(queue.poll_next(&cx), Poll::Ready(None));
    assert!(queue.ended() && !queue.release(), "the node that serves it knows");
}

#[test]
fn a_tail_that_is_cut_shows_nothing_behind_the_hole_and_is_released_once() {
    let queue = TailQueue::default();
    let (waker, woken) = counted();
    let cx = Context::from_waker(&waker);
    assert!(queue.poll_next(&cx).is_pending());
    queue.push(TailMessage::Opened);
    queue.cut();
    assert_eq!(woken.get(), 1);
    queue.push(TailMessage::Opened);
    let lost = TailMessage::Closed(TailEnd::Lost);
    assert_eq!(queue.poll_next(&cx), Poll::Ready(Some(lost)));
    assert_eq!(queue.poll_next(&cx), Poll::Ready(None));
    assert!(queue.release() && !queue.release(), "the node that serves it gets one close");
    let served = TailQueue::default();
    served.push(TailMessage::Opened);
    served.end();
    assert_eq!(served.poll_next(&cx), Poll::Ready(Some(TailMessage::Opened)), "no hole before it");
    served.push(TailMessage::Closed(TailEnd::TooSlow));
    assert!(!served.release(), "it has said its last word meanwhile");
}

#[test]
fn a_waiter_that_left_is_not_woken_and_leaves_no_waker() {
    let waiters = Waiters::default();
    let (waker, woken) = counted();
    for _ in 0..100_000 {
        let place = waiters.keep(None, &waker);
        assert_eq!(waiters.keep(Some(place), &waker), place);
        waiters.forget(place);
    }
    let count = 2;
    let _held = waiters.keep(None, &waker);
    assert_eq!(Arc::strong_count(&woken), count + 1, "one waker is kept, not a hundred thousand");
    waiters.wake_all();
    assert_eq!(woken.get(), 1);
}

fn level(groups_not_ready: u64) -> ShardStatus {
    let gauges = Gauges { groups_not_ready, groups_hosted: 8, ..Gauges::default() };
    let failing = (0 < groups_not_ready).then_some((GroupId(1), Lack::Leader));
    ShardStatus { gauges, failing, ..ShardStatus::default() }
}

fn status(shards: u32) -> NodeStatus {
    NodeStatus::new(
        Placement::new(16, shards),
        &Cluster::alone(NodeId(1 << 32)),
        Default::default(),
    )
}

#[test]
fn readiness_follows_groups_and_stop() {
    let stopper = Stopper::new(2, status(3));
    assert_eq!(stopper.readiness(), Readiness::Starting { groups_not_ready: 3 });
    stopper.status().report(ShardId(0), level(0));
    stopper.status().report(ShardId(1), level(7));
    stopper.status().report(ShardId(2), level(0));
    assert_eq!(stopper.readiness(), Readiness::Starting { groups_not_ready: 7 });
    stopper.status().report(ShardId(1), level(0));
    assert_eq!(stopper.readiness(), Readiness::Ready);
    let other = stopper.clone();
    other.begin();
    assert_eq!(stopper.readiness(), Readiness::Draining);
    stopper.listener_closed();
    assert!(!stopper.listeners_closed());
    stopper.listener_closed();
    assert!(stopper.listeners_closed());
}

#[test]
fn every_shard_has_one_core() {
    for (shards, cores) in [(1, 1), (1, 4), (4, 1), (8, 3)] {
        let cluster = Cluster::alone(NodeId(1 << 32));
        let homes = Homes {
            placement: Placement::new(256, shards),
            cores,
            cluster,
            client_counts: ClientCounts::new(cores),
            followed: FollowedLeaders::new(Placement::new(256, shards)),
            summaries: ListSummaries::new(Placement::new(256, shards), Instant::now()),
        };
        let hosts: Vec<usize> = (0..shards).map(|s| homes.core_of(ShardId(s))).collect();
        assert!(hosts.iter().all(|core| *core < cores));
        let most = (0..cores).map(|c| hosts.iter().filter(|h| **h == c).count()).max().unwrap();
        assert_eq!(most, (shards as usize).div_ceil(cores), "spread evenly");
    }
}

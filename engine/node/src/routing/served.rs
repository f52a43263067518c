//! Serves other nodes' clients: answers the requests that those nodes forward, and serves their
//! tails.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use futures_lite::future::or;
use model::api::{Follow, Reply, TailMessage};
use model::cluster::MemberId;
use model::error::{Code, Refusal};
use model::ids::ShardId;
use model::limits::{CLIENT_TAILS_MAX, READ_SLICE_BYTES, TAIL_CREDIT_BYTES, TAIL_WINDOW_BYTES};
use model::request::{Query, ReplyMemory, Request, What};
use runtime::rt;
use shard::effect::{FromShard, TailId, Ticket, ToShard};

use crate::routing::forward::ClientMessage;
use crate::routing::gateway::{Gateway, Home, Tail};
use crate::routing::hub::Hub;
use crate::routing::pending::TailQueue;

/// Bytes of a replay that a shard gets credit for before the other node has written them. It waits
/// for credit after each slice, which would otherwise take a round trip. The next slice fills the
/// window.
const REPLAY_ADVANCE_BYTES: u64 = TAIL_WINDOW_BYTES - TAIL_CREDIT_BYTES - READ_SLICE_BYTES as u64;

/// A tail served for another node.
#[derive(Debug)]
pub(crate) struct Served {
    shard: ShardId,
    id: TailId,
    /// Bytes of events that were sent and not yet reported as written.
    owed: u64,
    /// Those of them for which the shard has no credit yet.
    uncredited: u64,
    is_replay: bool,
    queue: Rc<TailQueue>,
}

impl Served {
    /// The credit that is due to the shard.
    fn take_credit(&mut self) -> u64 {
        let advance = if self.is_replay { REPLAY_ADVANCE_BYTES } else { 0 };
        let credit = self.uncredited.saturating_sub(self.owed.saturating_sub(advance));
        self.uncredited -= credit;
        credit
    }
}

impl Hub {
    /// Whether this core serves the maximum number of tails for other nodes.
    pub(crate) fn is_full_of_tails(&self) -> bool {
        // The tasks that wait for a connection include those of tails that have closed since.
        CLIENT_TAILS_MAX <= self.served.borrow().len().max(self.clients.awaiting_connections())
    }

    /// Registers a tail that is served for another node.
    pub(crate) fn serve_tail(
        &self,
        from: MemberId,
        tail: u64,
        shard: ShardId,
        id: TailId,
        queue: &Rc<TailQueue>,
    ) {
        let served =
            Served { shard, id, owed: 0, uncredited: 0, is_replay: false, queue: Rc::clone(queue) };
        let before = self.served.borrow_mut().insert((from, tail), served);
        if let Some(before) = before {
            self.cut_served(&before);
        }
    }

    /// Forgets a tail that was served for another node.
    pub(crate) fn end_served(&self, from: MemberId, tail: u64, id: TailId) {
        let mut served = self.served.borrow_mut();
        // After a restart the other node may have used the same number for another tail.
        if served.get(&(from, tail)).is_some_and(|known| known.id == id) {
            served.remove(&(from, tail));
        }
    }

    /// Counts the bytes that a tail of another node is about to be sent. Returns `false` if the
    /// tail is not served any more; nothing must be sent then.
    fn owe_served(&self, from: MemberId, tail: u64, id: TailId, message: &TailMessage) -> bool {
        let mut all = self.served.borrow_mut();
        let bytes = message.window_bytes();
        let Some(served) = all.get_mut(&(from, tail)).filter(|served| served.id == id) else {
            return bytes == 0;
        };
        served.owed += bytes;
        served.uncredited += bytes;
        served.is_replay = matches!(message, TailMessage::Events { replay: true, .. });
        let (shard, credit) = (served.shard, served.take_credit());
        drop(all);
        if 0 < credit {
            self.ask(shard, ToShard::Credit { tail: id, bytes: credit });
        }
        true
    }

    /// Adds credit for bytes that another node's client has received.
    pub(crate) fn credit_served(&self, from: MemberId, tail: u64, bytes: u64) {
        let mut all = self.served.borrow_mut();
        let Some(served) = all.get_mut(&(from, tail)) else { return };
        // The other node may not report more bytes than it was sent.
        let bytes = bytes.min(served.owed);
        served.owed -= bytes;
        let (shard, id, credit) = (served.shard, served.id, served.take_credit());
        drop(all);
        if 0 < bytes {
            // Even a credit of 0 tells the shard that the client has not stalled.
            self.ask(shard, ToShard::Credit { tail: id, bytes: credit });
        }
    }

    /// Closes a tail because another node's client is gone.
    pub(crate) fn close_served(&self, from: MemberId, tail: u64) {
        let served = self.served.borrow_mut().remove(&(from, tail));
        if let Some(served) = served {
            self.cut_served(&served);
        }
    }

    /// Ends a tail that is served for another node. Its shard is informed at once, since the task
    /// that moves its messages may be waiting for room on the connection.
    fn cut_served(&self, served: &Served) {
        served.queue.cut();
        if served.queue.release() {
            self.ask(served.shard, ToShard::Close { tail: served.id });
        }
    }
}

fn reply_message(ticket: Ticket, reply: Reply) -> ClientMessage {
    ClientMessage::FromShard(FromShard::Reply { ticket, reply })
}

/// `tail` is the other node's number for the tail.
pub(crate) fn tail_message(tail: u64, message: TailMessage) -> ClientMessage {
    ClientMessage::FromShard(FromShard::Tail { tail: TailId(tail), message })
}

impl Gateway {
    /// Answers a request of another node's client.
    pub(crate) fn serve(&self, from: MemberId, ticket: Ticket, request: Request) {
        let hub = Rc::clone(self.hub());
        let Some(mut answer) = hub.reply_quota.owe(from) else {
            let reply = Refusal::from(Code::EventStoreBackpressure).into();
            // If there is no room even for this, the other node's call times out.
            hub.clients.push(from, reply_message(ticket, reply));
            hub.refused_client();
            return;
        };
        // A request is lost with a way back that closes later. The responses to a node that has
        // died would otherwise use up the quota of its first requests after the restart.
        let (gateway, is_early) = (self.clone(), !hub.clients.is_open(from));
        let is_list = matches!(request.what, What::See(Query::List(_)));
        if is_list {
            // Registered at once, since the next message may cancel it.
            hub.served_lists.borrow_mut().insert((from, ticket), Waker::noop().clone());
        }
        rt::spawn_local(async move {
            let is_read = request.is_read();
            let found = match gateway.report_for(&request) {
                Some(report) => report,
                None if !is_read && hub.stopper.status().is_divided() => {
                    Refusal::from(Code::RaftUnavailable).into()
                }
                None if is_list => Box::pin(gateway.serve_list(from, ticket, request)).await,
                None => {
                    let memory = is_read.then(ReplyMemory::of_other_node);
                    gateway.call_here(Request { memory, ..request }).await
                }
            };
            let reply = answer.settle(found, is_read).unwrap_or_else(|code| {
                hub.refused_client();
                Refusal::from(code).into()
            });
            if is_early {
                hub.clients.await_connection(from).await;
            }
            hub.clients.send(from, reply_message(ticket, reply)).await;
        });
    }

    /// Runs another node's list until it is complete or cancelled.
    async fn serve_list(&self, from: MemberId, ticket: Ticket, request: Request) -> Reply {
        let lists = &self.hub().served_lists;
        let cancelled = poll_fn(|cx| match lists.borrow_mut().get_mut(&(from, ticket)) {
            Some(task) => {
                task.clone_from(cx.waker());
                Poll::Pending
            }
            None => Poll::Ready(Refusal::from(Code::RequestTimeout).into()),
        });
        let reply = or(cancelled, self.call_here(request)).await;
        lists.borrow_mut().remove(&(from, ticket));
        reply
    }

    pub(crate) fn cancel_served(&self, from: MemberId, ticket: Ticket) {
        if let Some(task) = self.hub().served_lists.borrow_mut().remove(&(from, ticket)) {
            task.wake();
        }
    }

    /// Opens a tail for another node's client.
    pub(crate) fn serve_tail(&self, from: MemberId, tail: u64, what: impl Into<Follow>) {
        if self.hub().is_full_of_tails() {
            let refusal = Refusal::from(Code::EventStoreBackpressure);
            let message = TailMessage::Refused(Box::new(refusal));
            self.hub().clients.push(from, tail_message(tail, message));
            self.hub().refused_client();
            return;
        }
        match what.into() {
            Follow::Delegated(read) => self.serve_read(from, tail, *read),
            what => rt::spawn_local(self.relay(from, tail, self.tail(what))),
        }
    }

    /// Passes a tail of this node on to another node. It is registered at once, since the next
    /// messages on the same connection may be about it.
    pub(crate) fn relay(
        &self,
        from: MemberId,
        tail: u64,
        mut served: Tail,
    ) -> impl Future<Output = ()> + use<> {
        let Home::Shard(shard) = served.home else { unreachable!("a tail of this node") };
        self.hub().serve_tail(from, tail, shard, served.id, &served.queue);
        let hub = Rc::clone(self.hub());
        async move {
            hub.clients.await_connection(from).await;
            while let Some(message) = served.next().await
                && hub.owe_served(from, tail, served.id, &message)
                && hub.clients.send(from, tail_message(tail, message)).await
            {}
            hub.end_served(from, tail, served.id);
        }
    }
}

//! Serves other nodes' clients: answers the requests that those nodes forward, and serves their
//! tails.

use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use futures_lite::future::or;
use model::api::{Follow, Reply, TailMessage};
use model::cluster::MemberId;
use model::error::{Code, Refusal};
use model::ids::ShardId;
use model::limits::{CLIENT_TAILS_MAX, SERVED_PAGE_MS, SERVED_PAGES_MAX};
use model::request::{Query, Request, What};
use runtime::rt;
use shard::effect::{FromShard, TailId, Ticket, ToShard};

use crate::routing::forward::ClientMessage;
use crate::routing::gateway::{Gateway, Home};
use crate::routing::hub::Hub;
use crate::routing::pending::TailQueue;

/// Answers a [`Query::Page`].
pub(crate) type PageRenderer = fn(&Gateway, Request) -> Pin<Box<dyn Future<Output = Reply> + '_>>;

/// A tail served for another node.
#[derive(Debug)]
pub(crate) struct Served {
    shard: ShardId,
    id: TailId,
    /// Bytes of events that were sent and not yet reported as written.
    owed: u64,
    queue: Rc<TailQueue>,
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
        let served = Served { shard, id, owed: 0, queue: Rc::clone(queue) };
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
    pub(crate) fn owe_served(&self, from: MemberId, tail: u64, id: TailId, bytes: u64) -> bool {
        match self.served.borrow_mut().get_mut(&(from, tail)) {
            Some(served) if served.id == id => {
                served.owed += bytes;
                true
            }
            Some(_) | None => false,
        }
    }

    /// Adds credit for bytes that another node's client has received.
    pub(crate) fn credit_served(&self, from: MemberId, tail: u64, bytes: u64) {
        let mut all = self.served.borrow_mut();
        let Some(served) = all.get_mut(&(from, tail)) else { return };
        // The other node may not report more bytes than it was sent.
        let bytes = bytes.min(served.owed);
        served.owed -= bytes;
        let (shard, id) = (served.shard, served.id);
        drop(all);
        if 0 < bytes {
            self.ask(shard, ToShard::Credit { tail: id, bytes });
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
fn tail_message(tail: u64, message: TailMessage) -> ClientMessage {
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
                None if matches!(request.what, What::See(Query::Page(..))) => {
                    Box::pin(gateway.serve_page(request)).await
                }
                None => gateway.call_here(request).await,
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

    /// Lets this core answer [`Query::Page`], whose parameters only the API knows.
    pub fn render_pages_with(&self, renderer: PageRenderer) {
        self.hub().page_renderer.get_or_init(|| Rc::new(renderer));
    }

    async fn serve_page(&self, request: Request) -> Reply {
        let declined = || Refusal::from(Code::EventStoreBackpressure).into();
        let renderer = self.hub().page_renderer.get();
        let Some(render) = renderer.filter(|it| Rc::strong_count(it) <= SERVED_PAGES_MAX).cloned()
        else {
            return declined();
        };
        let timeout = Duration::from_millis(SERVED_PAGE_MS);
        rt::timeout(timeout, render(self, request)).await.unwrap_or_else(declined)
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
        let mut served = self.tail(what);
        let Home::Shard(shard) = served.home else { unreachable!("a tail of this node") };
        // Registered at once, since the next messages on the same connection may be about this
        // tail.
        self.hub().serve_tail(from, tail, shard, served.id, &served.queue);
        let hub = Rc::clone(self.hub());
        rt::spawn_local(async move {
            hub.clients.await_connection(from).await;
            while let Some(message) = served.next().await {
                let bytes = message.window_bytes();
                if 0 < bytes && !hub.owe_served(from, tail, served.id, bytes) {
                    break;
                }
                let is_sent = hub.clients.send(from, tail_message(tail, message)).await;
                if !is_sent {
                    break;
                }
            }
            hub.end_served(from, tail, served.id);
        });
    }
}

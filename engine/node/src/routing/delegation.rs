//! Each step of a read at another node takes a round trip. So a node without a replica *delegates*
//! the read: a replica takes all steps, and sends their result. The read travels as a tail, so that
//! live events can follow the result, and so that a client which leaves cancels it.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use model::api::{DelegatedRead, Follow, ReadResult, TailMessage};
use model::cluster::MemberId;
use model::error::{Code, Refusal};
use model::ids::SessionId;
use model::limits::{RECORD_BYTES_MAX, SERVED_READ_MS, SERVED_READS_MAX};
use runtime::rt;

use crate::routing::confirmation::Confirmation;
use crate::routing::gateway::{Gateway, Tail};
use crate::routing::reply_quota::OwedReply;
use crate::routing::served::tail_message;

const DECLINED: Code = Code::EventStoreBackpressure;

/// The result of a delegated read, and the tail that follows it.
pub type Delegated = (ReadResult, Option<Tail>);

type Steps = Pin<Box<dyn Future<Output = Result<Delegated, Refusal>>>>;

/// Takes the steps of other nodes' reads. Each read in progress holds a clone.
#[derive(Clone)]
pub(crate) struct ReadServer(Rc<dyn Fn(Gateway, DelegatedRead, Confirmation) -> Steps>);

impl fmt::Debug for ReadServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReadServer")
    }
}

impl Gateway {
    /// Whether this node delegates the reads of a session.
    pub fn delegates(&self, session: &SessionId) -> bool {
        !self.has_replica(session.as_str())
    }

    /// Has a replica carry out a read; `None` if it declines.
    ///
    /// # Errors
    /// The refusal of a step, or that no replica can be reached.
    pub async fn delegate(&self, read: DelegatedRead) -> Result<Option<Delegated>, Refusal> {
        let mut result = None;
        match self.open_tail(Follow::Delegated(Box::new(read)), None, &mut result).await {
            Ok(tail) => Ok(result.map(|result| {
                let tail = result.tail_cursor.and(Some(tail));
                (*result, tail)
            })),
            Err(refusal) if refusal.code == DECLINED => Ok(None),
            Err(refusal) => Err(refusal),
        }
    }

    /// Lets this core carry out other nodes' reads. Their steps must use the given confirmation.
    pub fn serve_reads_with(
        &self,
        steps: impl Fn(Gateway, DelegatedRead, Confirmation) -> Steps + 'static,
    ) {
        self.hub().read_server.get_or_init(|| ReadServer(Rc::new(steps)));
    }

    pub(crate) fn serve_read(&self, from: MemberId, tail: u64, read: DelegatedRead) {
        let (gateway, hub) = (self.clone(), Rc::clone(self.hub()));
        let has_room = |server: &&ReadServer| Rc::strong_count(&server.0) <= SERVED_READS_MAX;
        let server = hub.read_server.get().filter(has_room).cloned();
        let Some((server, mut owed)) = server.zip(hub.reply_quota.owe(from)) else {
            hub.clients.push(from, tail_message(tail, self.decline()));
            return;
        };
        // This tail stands in for the read's own. No shard knows it, and it gets only its end.
        let (id, queue) = hub.new_tail();
        hub.drop_tail(id);
        queue.release();
        hub.serve_tail(from, tail, self.shard_of(read.session.as_str()), id, &queue);
        rt::spawn_local(async move {
            hub.clients.await_connection(from).await;
            let cancelled = poll_fn(|cx| queue.poll_next(cx).map(|_| None));
            let ended = async { Some(gateway.take_steps(server, read, &mut owed).await) };
            let Some((message, opened)) = or(cancelled, ended).await else { return };
            hub.end_served(from, tail, id);
            let relay = opened.map(|opened| (opened.id, gateway.relay(from, tail, opened)));
            let is_sent = hub.clients.send(from, tail_message(tail, message)).await;
            drop(owed);
            match relay {
                Some((_, relay)) if is_sent => relay.await,
                Some((id, _)) => hub.end_served(from, tail, id),
                None => {}
            }
        });
    }

    /// The first message for the other node, and the tail that follows it.
    async fn take_steps(
        &self,
        server: ReadServer,
        read: DelegatedRead,
        owed: &mut OwedReply,
    ) -> (TailMessage, Option<Tail>) {
        let (confirmation, local) = Confirmation::local(read.session.clone());
        let steps = server.0(self.clone(), read, confirmation);
        let outcome = rt::timeout(Duration::from_millis(SERVED_READ_MS), steps).await;
        if let Some(&leader) = local.redirect.get() {
            return (TailMessage::Elsewhere { leader }, None);
        }
        match outcome {
            // A larger result would not fit a frame.
            Some(Ok((result, tail)))
                if result.bytes() <= RECORD_BYTES_MAX && owed.count(result.bytes()) =>
            {
                let tail_cursor = tail.as_ref().map(|tail| tail.cursor);
                (TailMessage::Result(Box::new(ReadResult { tail_cursor, ..result })), tail)
            }
            Some(Err(refusal)) => (TailMessage::Refused(Box::new(refusal)), None),
            // The shard may hang, so steps should not come here either.
            None if !local.has_response.get() => (TailMessage::Elsewhere { leader: None }, None),
            Some(Ok(_)) | None => (self.decline(), None),
        }
    }

    fn decline(&self) -> TailMessage {
        self.hub().refused_client();
        TailMessage::Refused(Box::new(DECLINED.into()))
    }
}

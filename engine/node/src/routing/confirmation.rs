//! The steps of one read share a heartbeat round.
//!
//! A replica answers the first step after a round, so its state has every write that was
//! acknowledged before the read began. That state never goes back while the process runs, so the
//! same replica can answer the later steps at once. This needs no lease and no clock.
//!
//! Another node may be behind that replica, and so may the same node after a restart. A step that
//! may reach another process therefore has its own round.
//!
//! Each step at another node still takes a round trip. So a node without a replica opens a tail in
//! the first step, and gets the session's row with it. That row answers the other steps: it names
//! the life, the owner and the last seq.

use std::cell::{Cell, RefCell};

use model::api::{Follow, Reply, SessionRow, TailOpen, TailStart, Watch};
use model::cluster::{NameTag, PROTOCOL_7};
use model::context::Kind;
use model::error::Refusal;
use model::ids::{Seq, SessionId};
use model::request::{Query, Request, What};

use crate::routing::gateway::{Gateway, Tail};

/// Whether the next step of a read needs a heartbeat round. The steps run one after the other.
///
/// A step may miss writes that were acknowledged after the first step began. A reader that must see
/// such a write, for example its own, takes a new confirmation.
#[derive(Debug)]
pub struct Confirmation {
    session: SessionId,
    /// The process that answered the previous step.
    confirmed: Cell<Option<Process>>,
    expected_tail: Cell<Option<TailStart>>,
    opening: RefCell<Option<Box<Opening>>>,
}

/// One run of a node's program. The same run may get a new value, which only costs a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Process {
    Own,
    Other { node: NameTag, connections_opened: u64 },
}

/// Another node's response to [`Follow::WithRow`].
#[derive(Debug)]
struct Opening {
    start: TailStart,
    row: Box<SessionRow>,
    /// `None` once the reader has taken it.
    tail: Option<Result<Tail, Refusal>>,
}

impl Confirmation {
    pub fn new(session: SessionId) -> Confirmation {
        Confirmation {
            session,
            confirmed: Cell::new(None),
            expected_tail: Cell::new(None),
            opening: RefCell::new(None),
        }
    }

    /// For steps that must see all that an open tail of this session has delivered so far.
    pub fn after(session: SessionId, tail: &Tail) -> Confirmation {
        Confirmation { confirmed: Cell::new(tail.confirmed), ..Confirmation::new(session) }
    }

    pub fn session(&self) -> &SessionId {
        &self.session
    }

    /// Announces where the read will probably open a tail. A wrong guess costs one more step.
    pub fn expect_tail(&self, start: TailStart) {
        self.expected_tail.set(Some(start));
    }

    /// Where the tail begins that the first step has opened at another node.
    pub fn tail_cursor(&self) -> Option<Seq> {
        self.opening.borrow().as_ref().map(|it| it.start.cursor(&it.row))
    }

    fn check(&self, session: Option<&SessionId>) {
        assert_eq!(session, Some(&self.session), "a round confirms only its own group");
    }

    /// Whether a process may answer the next step without a round.
    pub(crate) fn covers(&self, process: Option<Process>) -> bool {
        process.is_some() && process == self.confirmed.get()
    }

    /// The other node to ask first. A replica that has failed one step is likely to fail the next.
    pub(crate) fn other_node(&self) -> Option<NameTag> {
        let Process::Other { node, .. } = self.confirmed.get()? else { return None };
        Some(node)
    }

    /// Records the process that has answered a step; `None` if it may have had no round.
    pub(crate) fn note(&self, process: Option<Process>) {
        self.confirmed.set(process);
    }

    /// Answers a query for the row as the shard would have when it opened the tail.
    fn row_for(&self, query: &Request) -> Option<Reply> {
        let row = self.opening.borrow().as_ref()?.row.clone();
        let admitted = query.fence.as_ref().map_or(Ok(()), |fence| fence.admits(&row.creator));
        Some(match admitted.and(query.admits_life(row.created_at)) {
            Ok(()) => Reply::Session(row),
            Err(code) => Refusal::from(code).into(),
        })
    }
}

impl Gateway {
    /// [`Gateway::call`] for one step of a read.
    pub async fn read(&self, query: Request, confirmation: &Confirmation) -> Reply {
        assert!(query.is_read(), "a command goes to the leader");
        confirmation.check(query.session());
        if self.hub().cluster.is_alone() {
            // A single node's round sends no message.
            let is_confirmed = confirmation.covers(Some(Process::Own));
            return self.start(Request { is_confirmed, ..query }).await;
        }
        if matches!(query.what, What::See(Query::Session(_))) {
            if let Some(start) = confirmation.expected_tail.take()
                && let Err(refusal) = self.open_elsewhere(start, confirmation).await
            {
                return refusal.into();
            }
            if let Some(reply) = confirmation.row_for(&query) {
                return reply;
            }
        }
        Box::pin(self.carry(&query, Some(confirmation))).await
    }

    /// [`Gateway::follow`] for one step of a read. No later step sees an older row than the tail.
    ///
    /// # Errors
    /// The reason why the tail was refused.
    pub async fn follow_step(
        &self,
        open: TailOpen,
        confirmation: &Confirmation,
    ) -> Result<Tail, Refusal> {
        confirmation.check(Some(&open.session));
        confirmation.expected_tail.set(None);
        let opening = &confirmation.opening;
        opening
            .borrow_mut()
            .take_if(|it| it.tail.is_none() || it.start.cursor(&it.row) != open.cursor);
        if opening.borrow().is_none() && confirmation.confirmed.get().is_none() {
            self.open_elsewhere(TailStart::After(open.cursor), confirmation).await?;
        }
        if let Some(tail) = opening.borrow_mut().as_mut().and_then(|it| it.tail.take()) {
            return tail;
        }
        self.open_tail(open.into(), Some(confirmation), &mut None).await
    }

    /// The same for the watch of a context or conversation.
    ///
    /// # Errors
    /// The reason why the watch was refused.
    pub async fn watch_step(
        &self,
        kind: Kind,
        confirmation: &Confirmation,
    ) -> Result<Tail, Refusal> {
        let watch = Watch::Context(kind, confirmation.session.clone());
        self.open_tail(watch.into(), Some(confirmation), &mut None).await
    }

    /// The process that a message to a node reaches now; `None` if it may not read confirmed steps.
    pub(crate) fn process(&self, node: NameTag) -> Option<Process> {
        if node == self.member().tag() {
            return Some(Process::Own);
        }
        let connections_opened = self.clients().connections_opened();
        (PROTOCOL_7 <= self.protocol()).then_some(Process::Other { node, connections_opened })
    }

    /// Gives a confirmation its [`Opening`], if this node has no replica.
    async fn open_elsewhere(
        &self,
        start: TailStart,
        confirmation: &Confirmation,
    ) -> Result<(), Refusal> {
        if self.protocol() < PROTOCOL_7 || self.has_replica(confirmation.session.as_str()) {
            return Ok(());
        }
        let what = Follow::WithRow(confirmation.session.clone(), Box::new(start));
        let mut row = None;
        let tail = Box::pin(self.open_tail(what, Some(confirmation), &mut row)).await;
        let Some(row) = row else { return tail.map(drop) };
        confirmation.opening.replace(Some(Box::new(Opening { start, row, tail: Some(tail) })));
        Ok(())
    }
}

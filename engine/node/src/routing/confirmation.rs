//! The steps of one read share a heartbeat round.
//!
//! A replica answers the first step after a round, so its state has every write that was
//! acknowledged before the read began. That state never goes back while the process runs, so the
//! same replica can answer the later steps at once. This needs no lease and no clock.
//!
//! Another node may restart between two steps, and may be ahead of this one. So each step there has
//! its own round, and so has the next step here.
//!
//! A node without a replica therefore opens a tail in the first step, and gets the session's row
//! with it. That row answers the other steps: it names the life, the owner and the last seq.

use std::cell::{Cell, RefCell};

use model::api::{Follow, Reply, SessionRow, TailOpen, TailStart};
use model::cluster::PROTOCOL_7;
use model::error::Refusal;
use model::ids::{Seq, SessionId};
use model::request::{Query, Request, What};

use crate::routing::gateway::{Gateway, Home, Tail};

/// Whether the next step of a read needs a heartbeat round. The steps run one after the other.
///
/// A step may miss writes that were acknowledged after the first step began. A reader that must see
/// such a write, for example its own, takes a new confirmation.
#[derive(Debug)]
pub struct Confirmation {
    session: SessionId,
    is_here: Cell<bool>,
    expected_tail: Cell<Option<TailStart>>,
    opening: RefCell<Option<Box<Opening>>>,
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
            is_here: Cell::new(false),
            expected_tail: Cell::new(None),
            opening: RefCell::new(None),
        }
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

    /// Begins a step. Returns whether this node's replica has answered the previous one.
    fn take(&self, session: Option<&SessionId>) -> bool {
        assert_eq!(session, Some(&self.session), "a round confirms only its own group");
        self.is_here.take()
    }

    /// Records whether this node's replica has answered the step.
    pub(crate) fn note(&self, is_here: bool) {
        self.is_here.set(is_here);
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
    pub async fn read(&self, mut query: Request, confirmation: &Confirmation) -> Reply {
        assert!(query.is_read(), "a command goes to the leader");
        query.is_confirmed = confirmation.take(query.session());
        if self.hub().cluster.is_alone() {
            // A single node's round sends no message.
            return self.start(query).await;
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
        let is_confirmed = confirmation.take(Some(&open.session));
        confirmation.expected_tail.set(None);
        let opening = &confirmation.opening;
        opening
            .borrow_mut()
            .take_if(|it| it.tail.is_none() || it.start.cursor(&it.row) != open.cursor);
        if opening.borrow().is_none() {
            self.open_elsewhere(TailStart::After(open.cursor), confirmation).await?;
        }
        if let Some(tail) = opening.borrow_mut().as_mut().and_then(|it| it.tail.take()) {
            return tail;
        }
        let what = if is_confirmed { Follow::Confirmed(open) } else { Follow::Events(open) };
        let tail = self.follow(what).await?;
        confirmation.note(matches!(tail.home, Home::Shard(_)));
        Ok(tail)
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
        let tail = Box::pin(self.open_tail(what, &mut row)).await;
        let Some(row) = row else { return tail.map(drop) };
        confirmation.opening.replace(Some(Box::new(Opening { start, row, tail: Some(tail) })));
        Ok(())
    }
}

//! Ties each request to the type of its reply. [`Request`] and [`Reply`] carry all kinds between
//! cores and nodes. Callers send an [`IntoCall`] instead, and get only its own reply.

use std::marker::PhantomData;

use super::{ContextQuery, Query, Request};
use crate::api::{
    Appended, BlocksPage, Event, EventsBefore, EventsPage, List, Reply, SessionRow, Unarchived,
    UnarchivedPage, UnarchivedRow,
};
use crate::command::legacy::{CreateExpiring, Fork, PatchExpiry};
use crate::command::view::With;
use crate::command::{
    Append, AppendBatch, Command, Create, MoveTenant, Patch, PatchRemoving, SetHidden,
};
use crate::context::{
    self, Action, Change, Compact, ContextReply, Kind, Message, NewestPage, Put, Record, WindowView,
};
use crate::creation::CreateSession;
use crate::doubling::RangeSet;
use crate::ending::{Close, Delete, Deletion};
use crate::error::{Code, Refusal};
use crate::fence::Fence;
use crate::history::{ImportWith, Restore};
use crate::ids::{ArchiveId, Micros, Seq, SessionId};
use crate::life::Life;
use crate::packed::Block;
use crate::reconcile::{Inventory, Reconcile};
use crate::redaction::{Receipt, Redact};
use crate::run::{Appends, ChangeRun, Lines, LinesReply, RunReply};
use crate::stream::{StreamAppend, StreamReply};

/// A request whose reply is an `R`.
#[derive(Debug, Clone)]
pub struct Call<R>(pub(crate) Request, PhantomData<fn() -> R>);

/// A request that has one type of reply.
pub trait IntoCall: Into<Request> {
    type Reply: FromReply;

    /// Sets [`Request::created_at`].
    #[inline]
    fn of_life(self, created_at: Option<Micros>) -> Call<Self::Reply> {
        Call(Request { created_at, ..self.into() }, PhantomData)
    }

    /// Sets [`Request::fence`].
    fn within(self, fence: Option<Fence>) -> Call<Self::Reply> {
        Call(Request { fence: fence.map(Box::new), ..self.into() }, PhantomData)
    }
}

/// One kind of [`Reply`].
pub trait FromReply: Sized {
    /// See [`Reply::into_result`].
    fn from_reply(reply: Reply) -> Result<Self, Refusal>;
}

/// See [`Reply::Events`].
#[derive(Debug)]
pub struct Events {
    pub events: Vec<Event>,
    pub last_seq: Seq,
}

/// See [`Reply::Blocks`].
#[derive(Debug)]
pub struct Blocks {
    pub blocks: Vec<Block>,
    pub last_seq: Seq,
}

/// See [`Reply::Sessions`].
#[derive(Debug)]
pub struct Sessions {
    pub rows: Vec<SessionRow>,
    pub more: bool,
    pub groups: RangeSet,
}

/// The places of one or more appended events.
#[derive(Debug)]
pub enum Receipts {
    /// The usual case, which needs no allocation.
    One(Appended),
    /// `stops` is set if the worker of their run was asked to stop.
    List { all: Vec<Appended>, stops: bool },
}

/// A row is a payload, the type of its reply, and its command or query.
macro_rules! payloads {
    ($it:ident; $($payload:ty => $reply:ty = $request:expr;)*) => {$(
        impl From<$payload> for Request {
            fn from($it: $payload) -> Request {
                $request.into()
            }
        }

        impl IntoCall for $payload {
            type Reply = $reply;
        }
    )*};
}

payloads! { it;
    Append => Appended = Command::Append(it);
    AppendBatch => Vec<Appended> = Command::AppendBatch(Box::new(it));
    ChangeRun => Box<RunReply> = Command::ChangeRun(Box::new(it));
    CreateSession => Box<SessionRow> = Command::CreateSession(Box::new(it));
    Create => Box<SessionRow> = CreateSession::from(it);
    CreateExpiring => Box<SessionRow> = CreateSession::from(it);
    Fork => Box<SessionRow> = CreateSession::from(it);
    ImportWith => Box<SessionRow> = CreateSession::from(it);
    Restore => Box<SessionRow> = Command::Restore(Box::new(it));
    Patch => Box<SessionRow> = Command::Patch(it);
    PatchExpiry => Box<SessionRow> = Command::PatchExpiry(Box::new(it));
    PatchRemoving => Box<SessionRow> = it.into_command();
    SetHidden => Box<SessionRow> = Command::SetHidden(it);
    MoveTenant => Box<SessionRow> = Command::MoveTenant(Box::new(it));
    Close => Box<SessionRow> = Command::Close(Box::new(it));
    Delete => Box<Deletion> = Command::Delete(Box::new(it));
    Redact => Box<Receipt> = Command::Redact(Box::new(it));
    EventsPage => Events = Query::Events(it);
    EventsBefore => Events = Query::EventsBefore(it);
    BlocksPage => Blocks = Query::Blocks(it);
    List => Sessions = Query::List(it);
    Unarchived => Box<UnarchivedPage> = Query::Unarchived(it);
    Reconcile => Box<Inventory> = Query::Reconcile(Box::new(it));
}

/// The same for requests that share their payload's type with others. A row becomes a function.
macro_rules! calls {
    ($($name:ident($($part:ident: $type:ty),*) -> $reply:ty = $request:expr;)*) => {$(
        #[inline]
        pub fn $name($($part: $type),*) -> Call<$reply> {
            Call($request.into(), PhantomData)
        }
    )*};
}

calls! {
    append(append: Append, with: With) -> Receipts =
        if with.is_some() { with.command(Appends::One(append)) } else { Command::Append(append) };
    append_batch(batch: AppendBatch, with: With) -> Receipts = match with.is_some() {
        true => with.command(Appends::Batch(batch)),
        false => Command::AppendBatch(Box::new(batch)),
    };
    append_lines(lines: Lines, with: With) -> LinesReply = with.command(Appends::Lines(lines));
    append_to_stream(append: StreamAppend, closes: bool) -> StreamReply =
        With { closes, ..With::default() }.command(Appends::Stream(append));

    session(id: SessionId) -> Box<SessionRow> = Query::Session(id);
    events(kind: Option<Kind>, page: EventsPage) -> Events = match kind {
        Some(kind) => Query::Context(ContextQuery::Messages(kind, page)),
        None => Query::Events(page),
    };
    sharers(life: Life) -> Sessions = Query::Sharers(life);
    record(archive: ArchiveId, id: SessionId) -> UnarchivedRow = Query::Record(archive, id);
    redactions(id: SessionId) -> Box<Receipt> = Query::Redactions(id);
    deletion(id: SessionId, created_at: Option<Micros>) -> Box<Deletion> =
        Query::Deletion(id, created_at);

    context_record(kind: Kind, id: SessionId) -> Record = ContextQuery::Record(kind, id);
    window(id: SessionId) -> WindowView = ContextQuery::Window(id);
    messages(kind: Kind, page: EventsPage) -> Events = ContextQuery::Messages(kind, page);
    newest_messages(kind: Kind, page: NewestPage) -> Events = ContextQuery::Newest(kind, page);
    put_context(kind: Kind, id: SessionId, put: Put) -> Record = change(kind, id, Action::Put(put));
    set_context_metadata(kind: Kind, id: SessionId, metadata: Box<str>) -> Record =
        change(kind, id, Action::SetMetadata(metadata));
    tombstone(kind: Kind, id: SessionId) -> Record = change(kind, id, Action::Tombstone);
    append_message(kind: Kind, id: SessionId, message: Message) -> context::Appended =
        change(kind, id, Action::Append(message));
    compact(kind: Kind, id: SessionId, compact: Compact) -> u64 =
        change(kind, id, Action::Compact(compact));
}

fn change(kind: Kind, session: SessionId, action: Action) -> Change {
    Change { kind, session, at: 0, action }
}

/// A row is a type of reply, and the variants that carry it.
macro_rules! replies {
    ($($reply:ty: $($variant:pat $(if $guard:expr)? => $value:expr),+;)*) => {$(
        impl FromReply for $reply {
            #[inline]
            fn from_reply(reply: Reply) -> Result<Self, Refusal> {
                match reply {
                    $($variant $(if $guard)? => $value,)+
                    other => Err(refusal_of(other)),
                }
            }
        }
    )*};
}

macro_rules! of_context {
    ($reply:ident, $variant:ident) => {
        if let ContextReply::$variant(it) = *$reply { Ok(it) } else { Err(wrong_kind()) }
    };
}

replies! {
    Appended: Reply::Appended(it) => Ok(it);
    Vec<Appended>: Reply::AppendedBatch(it) => Ok(it);
    Receipts:
        Reply::Appended(it) => Ok(Receipts::One(it)),
        Reply::AppendedBatch(all) if !all.is_empty() => Ok(Receipts::List { all, stops: false }),
        Reply::AppendedButStop(all) if !all.is_empty() => Ok(Receipts::List { all, stops: true });
    LinesReply: Reply::Lines(it) => Ok(it);
    StreamReply: Reply::Stream(it) => Ok(it);
    Box<RunReply>: Reply::Run(it) => Ok(it);
    Box<SessionRow>: Reply::Session(it) => Ok(it);
    Box<Deletion>: Reply::Deletion(it) => Ok(it);
    Box<Receipt>: Reply::Redactions(it) => Ok(it);
    Box<Inventory>: Reply::Inventory(it) => Ok(it);
    Box<UnarchivedPage>: Reply::Unarchived(it) => Ok(it);
    UnarchivedRow: Reply::Unarchived(mut page) => page.rows.pop().ok_or_else(wrong_kind);
    Sessions: Reply::Sessions { rows, more, groups } => Ok(Sessions { rows, more, groups });
    Events: Reply::Events { events, last_seq } => Ok(Events { events, last_seq });
    Blocks: Reply::Blocks { blocks, last_seq } => Ok(Blocks { blocks, last_seq });
    Record: Reply::Context(it) => of_context!(it, Record);
    WindowView: Reply::Context(it) => of_context!(it, Window);
    context::Appended: Reply::Context(it) => of_context!(it, Appended);
    u64: Reply::Context(it) => of_context!(it, Compacted);
}

impl<R> Call<R> {
    /// See [`Request::bytes`].
    pub fn bytes(&self) -> usize {
        self.0.bytes()
    }
}

impl<R> From<Call<R>> for Request {
    #[inline]
    fn from(call: Call<R>) -> Request {
        call.0
    }
}

impl<R: FromReply> IntoCall for Call<R> {
    type Reply = R;
}

impl Reply {
    /// Checks that a shard or another node has sent the expected kind of reply.
    ///
    /// # Errors
    /// The shard's refusal, `RaftUnavailable` without a leader, or `InternalError` for other kinds.
    #[inline]
    pub fn into_result<R: FromReply>(self) -> Result<R, Refusal> {
        R::from_reply(self)
    }
}

/// Turns `SessionNotFound` into `None`.
pub fn found<R>(result: Result<R, Refusal>) -> Result<Option<R>, Refusal> {
    match result {
        Err(refusal) if refusal.code == Code::SessionNotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cold]
fn refusal_of(reply: Reply) -> Refusal {
    match reply {
        Reply::Refused(refusal) => *refusal,
        Reply::NotLeader { .. } => Code::RaftUnavailable.into(),
        _ => wrong_kind(),
    }
}

fn wrong_kind() -> Refusal {
    Refusal::because(Code::InternalError, "a shard's reply is for another kind of request")
}

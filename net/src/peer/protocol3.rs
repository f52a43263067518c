//! The format of messages about client requests in the previous release: peer protocol 3. To be
//! deleted when that release is no longer supported.

use model::api::{
    EventsPage, Follow, GroupsPage, List, SentAppend, TailOpen, Unarchived, Visibility, Watch,
};
use model::ask::{Ask, ContextQuery, Query, What};
use model::cluster::PEER_PROTOCOL_BEFORE;
use model::command::{
    Append, AppendBatch, Command, Create, MarkArchived, MoveTenant, Patch, SetHidden,
};
use model::context::{Change, Kind, NewestPage, NumberedChange};
use model::exchange::{FromShard, ToShard};
use model::fence::Fence;
use model::history::Import;
use model::ids::{GroupId, Seq, SessionId};
use node::ClientMessage;
use rkyv::rancor::Error;
use rkyv::with::{Inline, InlineAsBox};
use rkyv::{Archive, Serialize};

use super::answer_wire::{self, WireReply, WireTail};
use super::client_wire::{DAMAGED, asked, closed, credited, delivered, opened, owned, replied};

/// The messages of one frame; never empty.
#[derive(Debug, Archive, Serialize)]
struct WireBatch<'a> {
    messages: Vec<WireMessage<'a>>,
}

#[derive(Debug, Archive, Serialize)]
enum WireMessage<'a> {
    Request { ticket: u64, request: WireRequest<'a> },
    Reply { ticket: u64, reply: WireReply<'a> },
    TailOpen { tail: u64, open: WireTailOpen<'a> },
    Tail { tail: u64, message: WireTail<'a> },
    TailCredit { tail: u64, bytes: u64 },
    TailClose { tail: u64 },
    WatchOpen { tail: u64, watch: Box<WireWatch<'a>> },
}

#[derive(Debug, Archive, Serialize)]
enum WireWatch<'a> {
    Group(GroupId),
    Context(Kind, #[rkyv(with = Inline)] &'a SessionId),
}

#[derive(Debug, Archive, Serialize)]
#[rkyv(
    serialize_bounds(
        __S: rkyv::ser::Writer + rkyv::ser::Allocator,
        __S::Error: rkyv::rancor::Source,
    ),
    bytecheck(bounds(__C: rkyv::validation::ArchiveContext)),
)]
enum WireRequest<'a> {
    Create(#[rkyv(with = Inline)] &'a Create),
    Append(#[rkyv(with = Inline)] &'a Append),
    Patch(#[rkyv(with = Inline)] &'a Patch),
    SetHidden(#[rkyv(with = Inline)] &'a SetHidden),
    Get(#[rkyv(with = Inline)] &'a SessionId),
    List(WireList<'a>),
    Events(#[rkyv(with = Inline)] &'a EventsPage),
    Groups(GroupsPage),
    AppendBatch(#[rkyv(with = InlineAsBox)] &'a AppendBatch),
    Import(#[rkyv(with = InlineAsBox)] &'a Import),
    MoveTenant(#[rkyv(with = InlineAsBox)] &'a MoveTenant),
    Context(Box<WireContext<'a>>),
    Unarchived(Unarchived),
    MarkArchived(#[rkyv(with = InlineAsBox)] &'a MarkArchived),
    Fate(#[rkyv(with = InlineAsBox)] &'a SentAppend),
    TenantList(Box<WireTenantList<'a>>),
    Fenced(#[rkyv(omit_bounds)] Box<WireFenced<'a>>),
}

#[derive(Debug, Archive, Serialize)]
struct WireList<'a> {
    #[rkyv(with = Inline)]
    cursor: &'a Option<Box<str>>,
    limit: u32,
    visibility: Visibility,
    #[rkyv(with = Inline)]
    metadata: &'a Vec<(Box<str>, Box<str>)>,
}

#[derive(Debug, Archive, Serialize)]
struct WireTenantList<'a> {
    #[rkyv(with = InlineAsBox)]
    tenant: &'a str,
    list: WireList<'a>,
}

#[derive(Debug, Archive, Serialize)]
struct WireFenced<'a> {
    #[rkyv(with = Inline)]
    fence: &'a Fence,
    request: WireRequest<'a>,
}

#[derive(Debug, Archive, Serialize)]
enum WireContext<'a> {
    Change(#[rkyv(with = Inline)] &'a Change),
    Record(Kind, #[rkyv(with = Inline)] &'a SessionId),
    Window(#[rkyv(with = Inline)] &'a SessionId),
    Messages(Kind, #[rkyv(with = Inline)] &'a EventsPage),
    Newest(Kind, #[rkyv(with = Inline)] &'a NewestPage),
    NumberedChange(#[rkyv(with = InlineAsBox)] &'a NumberedChange),
}

#[derive(Debug, Archive, Serialize)]
struct WireTailOpen<'a> {
    #[rkyv(with = Inline)]
    session: &'a SessionId,
    cursor: Seq,
}

/// Appends messages to a vector, as one archive. Leaves out requests that came with a later protocol. A node gets one if it
/// was restarted as a later version while a connection to its former life is still open; that connection ends soon, and
/// the request with it.
pub(super) fn encode(messages: &[ClientMessage], out: &mut Vec<u8>) {
    let known = messages.iter().filter(|message| is_known(message));
    let batch = WireBatch { messages: known.map(WireMessage::from).collect() };
    let vec = std::mem::take(out);
    *out = rkyv::api::high::to_bytes_in::<_, Error>(&batch, vec)
        .expect("messages hold nothing that cannot be archived in memory");
}

fn is_known(message: &ClientMessage) -> bool {
    match message {
        ClientMessage::ToShard(ToShard::Ask { ask, .. }) => {
            ask.properties().since <= PEER_PROTOCOL_BEFORE
        }
        ClientMessage::ToShard(ToShard::Open { what, .. }) => what.since() <= PEER_PROTOCOL_BEFORE,
        ClientMessage::ToShard(_) | ClientMessage::FromShard(_) => true,
    }
}

/// Reads an archive of messages and passes them on one by one; `None` for an invalid one.
///
/// # Errors
/// What is wrong with it, or the error of `each`.
pub(super) fn decode(
    archive: &[u8],
    mut each: impl FnMut(Option<ClientMessage>) -> Result<(), &'static str>,
) -> Result<(), &'static str> {
    let batch = rkyv::access::<ArchivedWireBatch<'_>, Error>(archive).map_err(|_| DAMAGED)?;
    if batch.messages.is_empty() {
        return Err(DAMAGED);
    }
    batch.messages.iter().try_for_each(|wire| each(message(wire)))
}

impl<'a> From<&'a ClientMessage> for WireMessage<'a> {
    fn from(message: &'a ClientMessage) -> WireMessage<'a> {
        match message {
            ClientMessage::ToShard(ToShard::Ask { ticket, ask }) => {
                WireMessage::Request { ticket: ticket.0, request: ask.into() }
            }
            ClientMessage::ToShard(ToShard::Open { tail, what: Follow::Events(open) }) => {
                let open = WireTailOpen { session: &open.session, cursor: open.cursor };
                WireMessage::TailOpen { tail: tail.0, open }
            }
            ClientMessage::ToShard(ToShard::Open { tail, what: Follow::Changes(watch) }) => {
                let watch = match watch {
                    Watch::Group(range) => WireWatch::Group(range.group),
                    Watch::Context(kind, session) => WireWatch::Context(*kind, session),
                    Watch::Activity(_) => unreachable!("requests of later protocols are left out"),
                };
                WireMessage::WatchOpen { tail: tail.0, watch: Box::new(watch) }
            }
            ClientMessage::ToShard(ToShard::Credit { tail, bytes }) => {
                WireMessage::TailCredit { tail: tail.0, bytes: *bytes }
            }
            ClientMessage::ToShard(ToShard::Close { tail }) => {
                WireMessage::TailClose { tail: tail.0 }
            }
            ClientMessage::FromShard(FromShard::Reply { ticket, reply }) => WireMessage::Reply {
                ticket: ticket.0,
                reply: WireReply::new(PEER_PROTOCOL_BEFORE, reply),
            },
            ClientMessage::FromShard(FromShard::Tail { tail, message }) => WireMessage::Tail {
                tail: tail.0,
                message: WireTail::new(PEER_PROTOCOL_BEFORE, message),
            },
        }
    }
}

impl<'a> From<&'a Ask> for WireRequest<'a> {
    fn from(ask: &'a Ask) -> WireRequest<'a> {
        let request = match &ask.what {
            What::Do(command) => command.into(),
            What::See(query) => query.into(),
        };
        match &ask.fence {
            Some(fence) => WireRequest::Fenced(Box::new(WireFenced { fence, request })),
            None => request,
        }
    }
}

impl<'a> From<&'a Command> for WireRequest<'a> {
    fn from(command: &'a Command) -> WireRequest<'a> {
        match command {
            Command::Create(command) => WireRequest::Create(command),
            Command::Append(command) => WireRequest::Append(command),
            Command::Patch(command) => WireRequest::Patch(command),
            Command::SetHidden(command) => WireRequest::SetHidden(command),
            Command::AppendBatch(command) => WireRequest::AppendBatch(command),
            Command::MarkArchived(command) => WireRequest::MarkArchived(command),
            Command::Import(command) => WireRequest::Import(command),
            Command::MoveTenant(command) => WireRequest::MoveTenant(command),
            Command::Context(change) => WireRequest::Context(Box::new(WireContext::Change(change))),
            Command::NumberedContext(change) => {
                WireRequest::Context(Box::new(WireContext::NumberedChange(change)))
            }
            Command::Close(_)
            | Command::AppendWith(_)
            | Command::Delete(_)
            | Command::MarkErased(_)
            | Command::MarkLives(_)
            | Command::ChangeRun(_)
            | Command::CreateExpiring(_)
            | Command::PatchExpiry(_)
            | Command::Expire(_)
            | Command::ImportWith(_)
            | Command::Fork(_)
            | Command::Divide(_)
            | Command::KeepShared(_) => unreachable!("requests of later protocols are left out"),
        }
    }
}

impl<'a> From<&'a Query> for WireRequest<'a> {
    fn from(query: &'a Query) -> WireRequest<'a> {
        match query {
            Query::Session(session) => WireRequest::Get(session),
            Query::Events(page) => WireRequest::Events(page),
            Query::EventsBefore(_) | Query::Deletion(..) | Query::RunAppendOutcome(..) => {
                unreachable!("requests of later protocols are left out")
            }
            Query::AppendOutcome(sent) => WireRequest::Fate(sent),
            // Lists by activity, and of some creators, are asked of later nodes alone.
            Query::List(List { cursor, limit, visibility, metadata, tenant, .. }) => {
                let list = WireList { cursor, limit: *limit, visibility: *visibility, metadata };
                match tenant {
                    Some(tenant) => {
                        WireRequest::TenantList(Box::new(WireTenantList { tenant, list }))
                    }
                    None => WireRequest::List(list),
                }
            }
            Query::Groups(page) => WireRequest::Groups(*page),
            Query::Unarchived(ask) => WireRequest::Unarchived(*ask),
            Query::Context(query) => WireRequest::Context(Box::new(match query {
                ContextQuery::Record(kind, session) => WireContext::Record(*kind, session),
                ContextQuery::Window(session) => WireContext::Window(session),
                ContextQuery::Messages(kind, page) => WireContext::Messages(*kind, page),
                ContextQuery::Newest(kind, page) => WireContext::Newest(*kind, page),
            })),
        }
    }
}

fn message(wire: &ArchivedWireMessage<'_>) -> Option<ClientMessage> {
    use ArchivedWireMessage as W;
    Some(match wire {
        W::Request { ticket, request } => asked(ticket.to_native(), ask(request)?),
        W::Reply { ticket, reply } => replied(ticket.to_native(), answer_wire::reply(reply)?),
        W::TailOpen { tail, open } => {
            let open = TailOpen { session: owned(&open.session), cursor: owned(&open.cursor) };
            opened(tail.to_native(), open.into())
        }
        W::Tail { tail, message } => {
            delivered(tail.to_native(), answer_wire::tail_message(message)?)
        }
        W::TailCredit { tail, bytes } => credited(tail.to_native(), bytes.to_native()),
        W::TailClose { tail } => closed(tail.to_native()),
        W::WatchOpen { tail, watch } => {
            let watch = match &**watch {
                ArchivedWireWatch::Group(group) => Watch::Group(owned::<GroupId>(group).into()),
                ArchivedWireWatch::Context(kind, id) => Watch::Context(owned(kind), owned(id)),
            };
            opened(tail.to_native(), watch.into())
        }
    })
}

fn ask(wire: &ArchivedWireRequest<'_>) -> Option<Ask> {
    use ArchivedWireRequest as W;
    Some(match wire {
        W::Create(command) => Command::Create(owned(command)).into(),
        W::Append(command) => Command::Append(owned(command)).into(),
        W::Patch(command) => Command::Patch(owned(command)).into(),
        W::SetHidden(command) => Command::SetHidden(owned(command)).into(),
        W::AppendBatch(command) => Command::AppendBatch(Box::new(owned(&**command))).into(),
        W::Import(command) => Command::Import(Box::new(owned(&**command))).into(),
        W::MoveTenant(command) => Command::MoveTenant(Box::new(owned(&**command))).into(),
        // An archiver sends these only to the shards of its own node.
        W::Unarchived(_) | W::MarkArchived(_) => return None,
        W::Get(session) => Query::Session(owned(session)).into(),
        W::Events(page) => Query::Events(owned(page)).into(),
        W::Groups(page) => Query::Groups(owned(page)).into(),
        W::Fate(sent) => Query::AppendOutcome(Box::new(owned(&**sent))).into(),
        W::List(wire) => Query::List(list(wire, None)).into(),
        W::TenantList(of) => Query::List(list(&of.list, Some((*of.tenant).into()))).into(),
        W::Context(wire) => context(wire),
        W::Fenced(fenced) if !matches!(fenced.request, W::Fenced(_)) => {
            ask(&fenced.request)?.within(owned(&fenced.fence))
        }
        W::Fenced(_) => return None,
    })
}

fn list(wire: &ArchivedWireList<'_>, tenant: Option<Box<str>>) -> List {
    List {
        cursor: owned(&wire.cursor),
        limit: wire.limit.to_native(),
        visibility: owned(&wire.visibility),
        metadata: owned(&wire.metadata),
        tenant,
        ..List::default()
    }
}

fn context(wire: &ArchivedWireContext<'_>) -> Ask {
    use ArchivedWireContext as W;
    match wire {
        W::Change(change) => Command::Context(Box::new(owned(change))).into(),
        W::NumberedChange(change) => Command::NumberedContext(Box::new(owned(&**change))).into(),
        W::Record(kind, session) => ContextQuery::Record(owned(kind), owned(session)).into(),
        W::Window(session) => ContextQuery::Window(owned(session)).into(),
        W::Messages(kind, page) => ContextQuery::Messages(owned(kind), owned(page)).into(),
        W::Newest(kind, page) => ContextQuery::Newest(owned(kind), owned(page)).into(),
    }
}

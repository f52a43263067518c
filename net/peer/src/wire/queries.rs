//! The format of queries between nodes. The order of variants and fields is the layout.
//!
//! The conversions name every variant and field, without `..` or a wildcard arm. An addition to the
//! model therefore does not compile until it has a way to travel.

use model::api::{
    BlocksPage, EventsBefore, EventsPage, GroupsPage, List, ListOrder, SentAppend, Unarchived,
    Visibility,
};
use model::command::owned;
use model::fence::Creators;
use model::ids::{ArchiveId, Micros, SessionId};
use model::life::Life;
use model::reconcile::Reconcile;
use model::request::{Attempt, ContextQuery, Query};
use model::run::RunId;
use rkyv::with::{Inline, InlineAsBox};
use rkyv::{Archive, Serialize};

#[derive(Debug, Archive, Serialize)]
pub(crate) enum WireQuery<'a> {
    Session(#[rkyv(with = Inline)] &'a SessionId),
    Events(#[rkyv(with = Inline)] &'a EventsPage),
    EventsBefore(#[rkyv(with = Inline)] &'a EventsBefore),
    Context(#[rkyv(with = Inline)] &'a ContextQuery),
    AppendOutcome(#[rkyv(with = InlineAsBox)] &'a SentAppend),
    RunAppendOutcome(RunId, #[rkyv(with = InlineAsBox)] &'a SentAppend),
    List(WireList<'a>),
    Groups(GroupsPage),
    Unarchived(Unarchived),
    Deletion(#[rkyv(with = Inline)] &'a SessionId, Option<Micros>),
    Sharers(#[rkyv(with = Inline)] &'a Life),
    Blocks(#[rkyv(with = Inline)] &'a BlocksPage),
    Record(ArchiveId, #[rkyv(with = Inline)] &'a SessionId),
    Redactions(#[rkyv(with = Inline)] &'a SessionId),
    Reconcile(#[rkyv(with = InlineAsBox)] &'a Reconcile),
    Term(#[rkyv(with = Inline)] &'a SessionId),
    Attempt(#[rkyv(with = Inline)] &'a SessionId, #[rkyv(with = InlineAsBox)] &'a Attempt),
}

/// A new filter needs a new variant of [`WireQuery`]. A node that missed a filter would return too
/// many rows, and some callers delete what a list returns.
#[derive(Debug, Archive, Serialize)]
pub(crate) struct WireList<'a> {
    #[rkyv(with = Inline)]
    cursor: &'a Option<Box<str>>,
    limit: u32,
    visibility: Visibility,
    #[rkyv(with = Inline)]
    metadata: &'a Vec<(Box<str>, Box<str>)>,
    #[rkyv(with = Inline)]
    tenant: &'a Option<Box<str>>,
    #[rkyv(with = Inline)]
    creators: &'a Option<Box<Creators>>,
    #[rkyv(with = Inline)]
    forked_from: &'a Option<SessionId>,
    #[rkyv(with = Inline)]
    descendants_of: &'a Option<SessionId>,
    #[rkyv(with = Inline)]
    order: &'a ListOrder,
}

impl<'a> From<&'a Query> for WireQuery<'a> {
    fn from(query: &'a Query) -> WireQuery<'a> {
        match query {
            Query::Session(session) => WireQuery::Session(session),
            Query::Events(page) => WireQuery::Events(page),
            Query::EventsBefore(page) => WireQuery::EventsBefore(page),
            Query::Context(query) => WireQuery::Context(query),
            Query::AppendOutcome(sent) => WireQuery::AppendOutcome(sent),
            Query::RunAppendOutcome(run, sent) => WireQuery::RunAppendOutcome(*run, sent),
            Query::List(list) => WireQuery::List(list.into()),
            Query::Groups(page) => WireQuery::Groups(*page),
            Query::Unarchived(page) => WireQuery::Unarchived(*page),
            Query::Deletion(session, created_at) => WireQuery::Deletion(session, *created_at),
            Query::Sharers(life) => WireQuery::Sharers(life),
            Query::Blocks(page) => WireQuery::Blocks(page),
            Query::Record(archive, session) => WireQuery::Record(*archive, session),
            Query::Redactions(session) => WireQuery::Redactions(session),
            Query::Reconcile(step) => WireQuery::Reconcile(step),
            Query::Term(session) => WireQuery::Term(session),
            Query::Attempt(session, attempt) => WireQuery::Attempt(session, attempt),
        }
    }
}

impl<'a> From<&'a List> for WireList<'a> {
    fn from(list: &'a List) -> WireList<'a> {
        let List {
            cursor,
            limit,
            visibility,
            metadata,
            tenant,
            creators,
            forked_from,
            descendants_of,
            order,
            // Another node heals its damage, and refuses the page until then.
            passes_damage: _,
        } = list;
        WireList {
            cursor,
            limit: *limit,
            visibility: *visibility,
            metadata,
            tenant,
            creators,
            forked_from,
            descendants_of,
            order,
        }
    }
}

pub(crate) fn query(wire: &ArchivedWireQuery<'_>) -> Query {
    use ArchivedWireQuery as W;
    match wire {
        W::Session(session) => Query::Session(owned(session)),
        W::Events(page) => Query::Events(owned(page)),
        W::EventsBefore(page) => Query::EventsBefore(owned(page)),
        W::Context(query) => Query::Context(owned(query)),
        W::AppendOutcome(sent) => Query::AppendOutcome(owned(sent)),
        W::RunAppendOutcome(run, sent) => Query::RunAppendOutcome(owned(run), owned(sent)),
        W::List(wire) => Query::List(list(wire)),
        W::Groups(page) => Query::Groups(owned(page)),
        W::Unarchived(page) => Query::Unarchived(owned(page)),
        W::Deletion(session, created_at) => Query::Deletion(owned(session), owned(created_at)),
        W::Sharers(life) => Query::Sharers(owned(life)),
        W::Blocks(page) => Query::Blocks(owned(page)),
        W::Record(archive, session) => Query::Record(owned(archive), owned(session)),
        W::Redactions(session) => Query::Redactions(owned(session)),
        W::Reconcile(step) => Query::Reconcile(owned(step)),
        W::Term(session) => Query::Term(owned(session)),
        W::Attempt(session, attempt) => Query::Attempt(owned(session), owned(attempt)),
    }
}

fn list(wire: &ArchivedWireList<'_>) -> List {
    List {
        cursor: owned(&wire.cursor),
        limit: wire.limit.to_native(),
        visibility: owned(&wire.visibility),
        metadata: owned(&wire.metadata),
        tenant: owned(&wire.tenant),
        creators: owned(&wire.creators),
        forked_from: owned(&wire.forked_from),
        descendants_of: owned(&wire.descendants_of),
        order: owned(&wire.order),
        passes_damage: false,
    }
}

//! The format of sessions' rows between nodes, and of the changes and records that contain a row.
//! The order of variants and fields is the layout.
//!
//! The conversions name every field, without `..`. A new field of the model therefore does not
//! compile until it has a way to travel.

use model::api::{Activity, SessionChange, SessionRow, UnarchivedPage, UnarchivedRow};
use model::archived::PackedProgress;
use model::command::{Principal, owned};
use model::context::Kind;
use model::fork::ForkOrigin;
use model::history::ContextState;
use model::ids::{Micros, Seq, SessionId};
use model::json::may_be_object;
use model::redaction::Ranges;
use model::run::RunRecord;
use model::stream::StreamSettings;
use rkyv::with::{Inline, InlineAsBox};
use rkyv::{Archive, Archived, Serialize};

#[derive(Debug, Archive, Serialize)]
pub(crate) struct WireRow<'a> {
    #[rkyv(with = Inline)]
    id: &'a SessionId,
    #[rkyv(with = Inline)]
    title: &'a Option<Box<str>>,
    #[rkyv(with = InlineAsBox)]
    metadata: &'a str,
    #[rkyv(with = Inline)]
    creator: &'a Principal,
    last_seq: Seq,
    created_at: Micros,
    updated_at: Micros,
    version: u64,
    hidden: bool,
    last_event_at: Option<Micros>,
    closed: bool,
    importing: bool,
    expires_at: Option<Micros>,
    ttl_seconds: Option<u32>,
    #[rkyv(with = Inline)]
    run: &'a Option<Box<RunRecord>>,
    #[rkyv(with = Inline)]
    forked_from: &'a Option<Box<ForkOrigin>>,
    #[rkyv(with = Inline)]
    stream: &'a Option<Box<StreamSettings>>,
}

#[derive(Debug, Archive, Serialize)]
pub(crate) enum WireChange<'a> {
    Created(WireRow<'a>),
    Updated(WireRow<'a>),
    Hidden(WireRow<'a>),
    Active(#[rkyv(with = Inline)] &'a Activity),
    Closed(#[rkyv(with = Inline)] &'a Activity),
    Deleted(#[rkyv(with = Inline)] &'a Activity),
}

/// The reply to a query for a session's record, with exactly one row.
#[derive(Debug, Archive, Serialize)]
pub(crate) struct WireRecordPage<'a> {
    rows: Vec<WireRecord<'a>>,
    sessions: u64,
    events: u64,
}

#[derive(Debug, Archive, Serialize)]
struct WireRecord<'a> {
    row: WireRow<'a>,
    life: u64,
    kind: Option<Kind>,
    archived_seq: Seq,
    elsewhere: Seq,
    row_changed: bool,
    #[rkyv(with = Inline)]
    context: &'a Option<Box<ContextState>>,
    generation: u64,
    #[rkyv(with = Inline)]
    record: &'a Option<Box<[u8]>>,
    #[rkyv(with = Inline)]
    progress: &'a Option<PackedProgress>,
    #[rkyv(with = Inline)]
    redacted: &'a Ranges,
}

impl<'a> From<&'a SessionRow> for WireRow<'a> {
    fn from(row: &'a SessionRow) -> WireRow<'a> {
        let SessionRow {
            id,
            title,
            metadata,
            creator,
            last_seq,
            created_at,
            updated_at,
            version,
            hidden,
            last_event_at,
            closed,
            importing,
            expires_at,
            ttl_seconds,
            run,
            forked_from,
            stream,
            // Replies carry the ranges beside the row.
            redacted: _,
            // Only a list of the node's own shards has damaged rows.
            is_damaged: _,
        } = row;
        WireRow {
            id,
            title,
            metadata,
            creator,
            last_seq: *last_seq,
            created_at: *created_at,
            updated_at: *updated_at,
            version: *version,
            hidden: *hidden,
            last_event_at: *last_event_at,
            closed: *closed,
            importing: *importing,
            expires_at: *expires_at,
            ttl_seconds: *ttl_seconds,
            run,
            forked_from,
            stream,
        }
    }
}

impl<'a> From<&'a SessionChange> for WireChange<'a> {
    fn from(change: &'a SessionChange) -> WireChange<'a> {
        match change {
            SessionChange::Created(row) => WireChange::Created(row.into()),
            SessionChange::Updated(row) => WireChange::Updated(row.into()),
            SessionChange::Hidden(row) => WireChange::Hidden(row.into()),
            SessionChange::Active(activity) => WireChange::Active(activity),
            SessionChange::Closed(activity) => WireChange::Closed(activity),
            SessionChange::Deleted(activity) => WireChange::Deleted(activity),
        }
    }
}

impl<'a> From<&'a UnarchivedPage> for WireRecordPage<'a> {
    fn from(page: &'a UnarchivedPage) -> WireRecordPage<'a> {
        let UnarchivedPage { rows, sessions, events } = page;
        let rows = rows.iter().map(WireRecord::from).collect();
        WireRecordPage { rows, sessions: *sessions, events: *events }
    }
}

impl<'a> From<&'a UnarchivedRow> for WireRecord<'a> {
    fn from(unarchived: &'a UnarchivedRow) -> WireRecord<'a> {
        let UnarchivedRow {
            row,
            life,
            kind,
            archived_seq,
            elsewhere,
            row_changed,
            context,
            generation,
            record,
            progress,
            redacted,
        } = unarchived;
        WireRecord {
            row: row.into(),
            life: *life,
            kind: *kind,
            archived_seq: *archived_seq,
            elsewhere: *elsewhere,
            row_changed: *row_changed,
            context,
            generation: *generation,
            record,
            progress,
            redacted,
        }
    }
}

/// `None` if the value is invalid, here and below.
pub(crate) fn row(wire: &ArchivedWireRow<'_>, redacted: Ranges) -> Option<SessionRow> {
    if wire.id.as_str().is_empty() || !may_be_object(&wire.metadata) {
        return None;
    }

    Some(SessionRow {
        id: owned(&wire.id),
        title: owned(&wire.title),
        metadata: owned(&wire.metadata),
        creator: owned(&wire.creator),
        last_seq: owned(&wire.last_seq),
        created_at: owned(&wire.created_at),
        updated_at: owned(&wire.updated_at),
        version: owned(&wire.version),
        hidden: wire.hidden,
        last_event_at: owned(&wire.last_event_at),
        closed: wire.closed,
        importing: wire.importing,
        expires_at: owned(&wire.expires_at),
        ttl_seconds: owned(&wire.ttl_seconds),
        run: owned(&wire.run),
        forked_from: owned(&wire.forked_from),
        stream: owned(&wire.stream),
        redacted,
        is_damaged: false,
    })
}

pub(crate) fn ranges(wire: &Archived<Ranges>) -> Option<Ranges> {
    Some(owned(wire)).filter(Ranges::is_sound)
}

pub(crate) fn change(wire: &ArchivedWireChange<'_>) -> Option<SessionChange> {
    use ArchivedWireChange as W;
    Some(match wire {
        W::Created(wire) => SessionChange::Created(row(wire, Ranges::default())?),
        W::Updated(wire) => SessionChange::Updated(row(wire, Ranges::default())?),
        W::Hidden(wire) => SessionChange::Hidden(row(wire, Ranges::default())?),
        W::Active(wire) => SessionChange::Active(activity(wire)?),
        W::Closed(wire) => SessionChange::Closed(activity(wire)?),
        W::Deleted(wire) => SessionChange::Deleted(activity(wire)?),
    })
}

fn activity(wire: &Archived<Activity>) -> Option<Activity> {
    (!wire.session.as_str().is_empty()).then(|| owned(wire))
}

pub(crate) fn record_page(wire: &ArchivedWireRecordPage<'_>) -> Option<UnarchivedPage> {
    let [only] = wire.rows.as_slice() else { return None };
    Some(UnarchivedPage {
        rows: vec![record(only)?],
        sessions: wire.sessions.to_native(),
        events: wire.events.to_native(),
    })
}

fn record(wire: &ArchivedWireRecord<'_>) -> Option<UnarchivedRow> {
    let redacted = ranges(&wire.redacted)?;
    Some(UnarchivedRow {
        row: row(&wire.row, redacted.clone())?,
        life: owned(&wire.life),
        kind: owned(&wire.kind),
        archived_seq: owned(&wire.archived_seq),
        elsewhere: owned(&wire.elsewhere),
        row_changed: wire.row_changed,
        context: owned(&wire.context),
        generation: owned(&wire.generation),
        record: owned(&wire.record),
        progress: owned(&wire.progress),
        redacted,
    })
}

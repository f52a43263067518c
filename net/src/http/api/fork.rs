//! Forks a session: the new one shares its events, or gets a copy of them part by part.

use std::time::{SystemTime, UNIX_EPOCH};

use model::api::{self, SessionRow};
use model::ask::Query;
use model::command::{Command, Create};
use model::ending::Delete;
use model::error::{CarriedOut, Code};
use model::expiry::Expiry;
use model::fork::{Fork, ForkOrigin};
use model::history::{Import, ImportWith, ImportedExtras, ImportedSession};
use model::ids::{Micros, Seq, SessionId};
use model::intent::is_private;
use model::limits::{BODY_BYTES_MAX, FORK_SECONDS, PAGE_LIMIT_MAX, RECORD_BYTES_MAX};

use crate::auth::Scope;
use crate::events_page::{PageRequest, Place};
use crate::http::api::{ClientConnection, unexpected};
use crate::http::body;
use crate::json_fields::{JsonFields, given, integer_from, object, string};
use crate::problem::Problem;
use crate::view::View;

/// What a request says about the beginning of a fork.
pub(super) struct Beginning {
    session: SessionId,
    /// The last event; `None` for the newest.
    seq: Option<Seq>,
}

impl Beginning {
    /// Reads `fork`; `None` if the request makes an ordinary session.
    ///
    /// # Errors
    /// `InvalidParameter`, or `InvalidJson`.
    pub(super) fn read(members: &JsonFields<'_>) -> Result<Option<Beginning>, Problem> {
        let Some(json) = given(members.fork) else { return Ok(None) };
        let wrong = |name, json, rule| Problem::field(Code::InvalidParameter, name, json, rule);
        let rule = "an object with the `session` and the last `seq` that the fork has of it";
        let fork = object(json)?.ok_or_else(|| wrong("fork", Some(json), rule))?;
        let session = given(fork.session);
        let named = session.map(string).transpose()?.flatten().and_then(SessionId::new);
        let named = named.filter(|session| !is_private(session.as_str()));
        let named = named.ok_or_else(|| wrong("fork.session", session, "a session's id"))?;
        let seq = given(fork.seq);
        let seq = seq.map(|seq| integer_from("fork.seq", seq, 0, Code::InvalidParameter));
        Ok(Some(Beginning { session: named, seq: seq.transpose()?.map(Seq) }))
    }
}

/// Makes a fork, with title and metadata of the other session unless the request has its own.
pub(super) async fn fork(
    client: &ClientConnection<'_>,
    members: &JsonFields<'_>,
    from: Beginning,
    mut create: Create,
    expiry: Option<Expiry>,
) -> Result<Box<SessionRow>, Problem> {
    client.caller.may(Scope::Read, Some(&from.session))?;
    let origin = row(client, Query::Session(from.session)).await?;
    let seq = from.seq.unwrap_or(origin.last_seq);
    if origin.last_seq < seq {
        let rule = format!("at most {}, the session's last event", origin.last_seq);
        let seq = seq.to_string();
        return Err(Problem::field(Code::InvalidParameter, "fork.seq", Some(&seq), &rule));
    }
    if given(members.title).is_none() {
        create.title = origin.title;
    }
    if given(members.metadata).is_none() {
        create.metadata = origin.metadata;
    }
    let origin = ForkOrigin { session: origin.id, created_at: origin.created_at, seq };
    let (placement, parent) =
        (client.connection.shared.gateway.placement(), origin.session.as_str());
    if given(members.id).is_none() && client.caller.lock().is_none() {
        create.session = placement.id_beside(parent, create.session.as_str());
    }
    if placement.hash_slot(parent) == placement.hash_slot(create.session.as_str()) {
        let shared = Fork { create: create.clone(), origin: origin.clone(), expiry };
        match row(client, Command::Fork(Box::new(shared))).await {
            // It would be too deep, or one of too many.
            Err(problem) if problem.code() == Code::InvalidParameter => {}
            outcome => return outcome,
        }
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = u64::try_from(now.as_micros()).unwrap_or(u64::MAX);
    let made = ImportedSession {
        title: create.title,
        metadata: create.metadata,
        creator: create.creator,
        created_at: now,
        updated_at: now,
        version: 1,
        hidden: false,
        context: None,
    };
    let (source, forked_from) = (origin.session.clone(), Some(origin));
    let extras = ImportedExtras { expiry, forked_from, ..ImportedExtras::default() };
    let beginning = SessionBeginning { from: Some((&source, seq)), more: Vec::new(), extras };
    begin(client, &create.session, made, beginning).await
}

/// What a new session begins with.
pub(crate) struct SessionBeginning<'a> {
    /// Events of another session, up to this one.
    pub(crate) from: Option<(&'a SessionId, Seq)>,
    /// Events behind those: their members between `seq` and `inserted_at`.
    pub(crate) more: Vec<Box<str>>,
    pub(crate) extras: ImportedExtras,
}

/// Makes a session that has events from its beginning on. Nothing stays of it if that fails.
pub(crate) async fn begin(
    client: &ClientConnection<'_>,
    session: &SessionId,
    made: ImportedSession,
    beginning: SessionBeginning<'_>,
) -> Result<Box<SessionRow>, Problem> {
    let created_at = Some(made.created_at);
    let copied = copy(client, session, made, beginning).await;
    if let Err((problem, true)) = &copied
        && problem.code() != Code::SessionExists
    {
        // What is left of it would expire by itself.
        let delete = Delete { session: session.clone(), created_at, life: 0, at: 0 };
        let _ = client.ask(delete).await;
    }
    copied.map_err(|(problem, _)| problem)
}

/// Copies the events, part by part. An error comes with whether a part may be there.
async fn copy(
    client: &ClientConnection<'_>,
    session: &SessionId,
    made: ImportedSession,
    beginning: SessionBeginning<'_>,
) -> Result<Box<SessionRow>, (Problem, bool)> {
    let SessionBeginning { from, mut more, extras } = beginning;
    let (mut cursor, mut last_at) = (Seq(0), 0);
    let now = Micros(made.created_at);
    let mut made = Some(Box::new(made));
    loop {
        let (first, is_begun) = (cursor.next().0, made.is_none());
        let (events, is_last) = match from.filter(|(_, end)| cursor < *end) {
            Some((source, end)) => {
                let left = u32::try_from(end.0 - cursor.0).unwrap_or(u32::MAX);
                let limit = left.min(PAGE_LIMIT_MAX);
                let (place, view) = (Place::After(cursor), View::default());
                let page = PageRequest { session: source.clone(), place, limit, view };
                let page = page.read(client).await.map_err(|problem| (problem, is_begun))?;
                let Some(last) = page.events.last() else {
                    return Err((Code::EventGapDetected.into(), is_begun));
                };
                cursor = last.seq;
                last_at = inserted_at(&last.json).unwrap_or(last_at);
                let text =
                    |event: api::Event| String::from_utf8_lossy(&event.json).into_owned().into();
                let events: Vec<Box<str>> = page.events.into_iter().map(text).collect();
                (events, cursor == end && more.is_empty())
            }
            None => {
                let event = |(members, seq): (Box<str>, u64)| {
                    format!("{{\"seq\":{seq},{members},\"inserted_at\":\"{now}\"}}").into()
                };
                let events: Vec<Box<str>> =
                    std::mem::take(&mut more).into_iter().zip(first..).map(event).collect();
                last_at = if events.is_empty() { last_at } else { last_at.max(now.0) };
                (events, true)
            }
        };
        let part = Import {
            session: session.clone(),
            kind: None,
            made: made.take(),
            first,
            events,
            last_at,
            producers: Vec::new(),
            keys: Vec::new(),
            batches: Vec::new(),
            window: None,
            is_last,
        };
        // A session that is never completed expires.
        let expiry = if is_last { extras.expiry } else { Some(Expiry::After(FORK_SECONDS)) };
        let closed = is_last && extras.closed;
        let extras = ImportedExtras { closed, expiry, ..extras.clone() };
        let last = Seq(part.next() - 1);
        let command = Command::ImportWith(Box::new(ImportWith { part, extras, at: 0 }));
        if RECORD_BYTES_MAX < command.bytes() {
            return Err((body::too_large(BODY_BYTES_MAX), is_begun));
        }
        match row(client, command).await {
            Ok(row) if is_last => return Ok(row),
            Ok(_) => {}
            // The session may be complete, and others may have appended to it: it must stay.
            Err(problem) if is_last && problem.code().carried_out() == CarriedOut::Unknown => {
                let there = row(client, Query::Session(session.clone())).await;
                let is_it = |row: &SessionRow| {
                    row.created_at == now && !row.importing && last <= row.last_seq
                };
                return there.ok().filter(|row| is_it(row)).ok_or((problem, false));
            }
            Err(problem) => return Err((problem, true)),
        }
    }
}

/// The time at the end of an event.
pub(crate) fn inserted_at(event: &[u8]) -> Option<u64> {
    const NAME: &[u8] = b"\"inserted_at\":\"";
    let start = event.windows(NAME.len()).rposition(|part| part == NAME)? + NAME.len();
    let end = start + event[start..].iter().position(|byte| *byte == b'"')?;
    let time: Micros = std::str::from_utf8(&event[start..end]).ok()?.parse().ok()?;
    Some(time.0)
}

pub(super) async fn row(
    client: &ClientConnection<'_>,
    ask: impl Into<model::ask::Ask>,
) -> Result<Box<SessionRow>, Problem> {
    match client.ask(ask).await? {
        api::Reply::Session(row) => Ok(row),
        _ => Err(unexpected()),
    }
}

//! Creates sessions, also those that begin with events: a copied fork, or a stream.
//!
//! The events are stored part by part. Clients do not see the session until it has all of them. If
//! a request stops halfway, the same request continues the copy, and another request of the same
//! creator replaces it. Otherwise it expires.

use std::time::Duration;

use http::{Problem, body};
use model::api::{self, SessionRow};
use model::call::{self, IntoCall};
use model::command::{Create, Principal};
use model::error::{CarriedOut, Code, Refusal};
use model::fork::{ABANDONED, WHILE_COPYING};
use model::history::{Import, ImportWith, ImportedSession, OptionalFields};
use model::ids::{Micros, Seq, SessionId};
use model::life::Life;
use model::limits::{BODY_BYTES_MAX, PAGE_LIMIT_MAX, RECORD_BYTES_MAX};
use node::Gateway;
use runtime::rt;

use crate::client::{Client, Reader};
use crate::events_page::{PageRequest, Place};
use crate::json::{JsonFields, given};
use crate::session;
use crate::system;
use crate::view::View;

/// How often a request checks whether an abandoned copy has expired, and the pause between checks.
const EXPIRY_CHECKS: usize = 100;
const EXPIRY_PAUSE: Duration = Duration::from_millis(20);

/// What a new session begins with.
#[derive(Debug)]
pub struct SessionBeginning {
    /// Events of another session, up to this one.
    pub from: Option<(Life, Seq)>,
    /// Events after those: their members between `seq` and `inserted_at`.
    pub more: Vec<Box<str>>,
    pub extras: OptionalFields,
}

struct Copy<'a> {
    client: &'a Client<'a>,
    life: Life,
    made: ImportedSession,
    beginning: SessionBeginning,
    /// The last event that the new session has; `None` until it exists.
    stored: Option<Seq>,
}

/// The row of a session that is created now, visible and without title and metadata.
///
/// # Errors
/// `RaftUnavailable` if this node's clock is wrong.
pub fn plain_session(gateway: &Gateway, creator: Principal) -> Result<ImportedSession, Refusal> {
    system::require_clock(gateway)?;
    let now = system::now().0;
    Ok(ImportedSession {
        title: None,
        metadata: "{}".into(),
        creator,
        created_at: now,
        updated_at: now,
        version: 1,
        hidden: false,
        context: None,
    })
}

/// Creates a session with its first events.
///
/// # Errors
/// `SessionExists`, `SessionNotFound` if the source is deleted meanwhile, or a shard's refusal.
pub async fn begin(
    client: &Client<'_>,
    session: &SessionId,
    made: ImportedSession,
    beginning: SessionBeginning,
) -> Result<Box<SessionRow>, Problem> {
    let life = Life { session: session.clone(), created_at: Micros(made.created_at) };
    let mut copy = Copy { client, life, made, beginning, stored: None };
    let mut may_replace = true;
    loop {
        let part = match copy.next_part().await {
            Ok(part) => part,
            Err(problem) => return Err(copy.give_up(problem).await),
        };
        let is_last = part.part.is_last;
        let problem = match copy.send(part).await {
            Ok(row) if is_last => return Ok(row),
            Ok(row) => {
                copy.stored = Some(row.last_seq);
                continue;
            }
            Err(problem) => problem,
        };
        let is_conflict = matches!(
            problem.code(),
            Code::SessionExists | Code::SessionImporting | Code::SessionNotFound
        );
        let may_be_complete = is_last && problem.code().carried_out() == CarriedOut::Unknown;
        if !is_conflict && !may_be_complete {
            return Err(problem);
        }
        match holder(client, session).await {
            // The last part was stored after all, or a repeated request has completed the copy.
            Ok(Some(row)) if row.life() == copy.life && !row.importing => return Ok(row),
            _ if !is_conflict => return Err(problem),
            Ok(Some(row)) if copy.continues(&row) => {
                (copy.life, copy.stored) = (row.life(), Some(row.last_seq));
            }
            Ok(found) if copy.stored.is_none() && std::mem::take(&mut may_replace) => {
                // An abandoned copy may have expired since it caused the conflict.
                if let Some(row) = found {
                    replace(client, &row, &copy.made.creator).await?;
                }
            }
            Ok(_) | Err(_) => return Err(Code::SessionExists.into()),
        }
    }
}

impl Copy<'_> {
    /// Whether a session is this copy, and has more events than this request has stored.
    fn continues(&self, row: &SessionRow) -> bool {
        // The origin of a stream does not name its life, so a stream is copied anew.
        let origin = self.beginning.extras.forked_from.as_ref();
        let ImportedSession { title, metadata, creator, .. } = &self.made;
        row.is_unfinished_copy()
            && row.ttl_seconds != Some(0)
            && origin.is_some()
            && origin == row.forked_from.as_deref()
            && (title, metadata, creator) == (&row.title, &row.metadata, &row.creator)
            && self.stored < Some(row.last_seq)
    }

    async fn next_part(&self) -> Result<ImportWith, Problem> {
        let SessionBeginning { from, more, extras } = &self.beginning;
        let cursor = self.stored.unwrap_or_default();
        let mut part = empty_part(&self.life.session, cursor);
        part.made = self.stored.is_none().then(|| Box::new(self.made.clone()));
        if let Some((source, end)) = from.as_ref().filter(|(_, end)| cursor < *end) {
            let limit = u32::try_from(end.0 - cursor.0).unwrap_or(u32::MAX).min(PAGE_LIMIT_MAX);
            let (place, view) = (Place::After(cursor), View::default());
            let page = PageRequest { life: source.clone(), place, limit, view };
            let reader = Reader::new(self.client, source.session.clone());
            let events = page.read(&reader).await?.events;
            let last = events.last().ok_or(Code::EventGapDetected)?;
            part.last_at = inserted_at(&last.json).unwrap_or(0);
            part.is_last = last.seq == *end && more.is_empty();
            let text = |event: &api::Event| String::from_utf8_lossy(&event.json).as_ref().into();
            part.events = events.iter().map(text).collect();
        } else {
            let now = self.life.created_at;
            let event = |(members, seq)| {
                format!("{{\"seq\":{seq},{members},\"inserted_at\":\"{now}\"}}").into()
            };
            part.events = more.iter().zip(part.first..).map(event).collect();
            part.last_at = if more.is_empty() { 0 } else { now.0 };
            part.is_last = true;
        }
        let expiry = if part.is_last { extras.expiry } else { Some(WHILE_COPYING) };
        let closed = part.is_last && extras.closed;
        let with =
            ImportWith { part, extras: OptionalFields { closed, expiry, ..extras.clone() }, at: 0 };
        if RECORD_BYTES_MAX < with.bytes() + size_of::<ImportWith>() {
            return Err(body::too_large(BODY_BYTES_MAX));
        }
        Ok(with)
    }

    async fn send(&self, part: ImportWith) -> Result<Box<SessionRow>, Problem> {
        let created_at = self.stored.is_some().then_some(self.life.created_at);
        self.client.ask(part.of_life(created_at)).await
    }

    /// Abandons the copy unless a retry can complete it, and returns the problem for the client.
    async fn give_up(&self, problem: Problem) -> Problem {
        if problem.code().retry_after_seconds().is_none()
            && let Ok(Some(row)) = holder(self.client, &self.life.session).await
            && row.life() == self.life
        {
            // If this fails, the copy expires later.
            let _ = abandon(self.client, &row).await;
        }
        if problem.code() == Code::ResumeInvalidated {
            return Problem::because(Code::SessionNotFound, "the source was deleted meanwhile");
        }
        problem
    }
}

/// The session that has an id, also if it is an unfinished copy or out of the client's reach.
pub async fn holder(
    client: &Client<'_>,
    session: &SessionId,
) -> Result<Option<Box<SessionRow>>, Problem> {
    Ok(call::found(client.shared.gateway.request(call::session(session.clone())).await)?)
}

/// Frees the id of an unfinished copy for another session of the same creator.
///
/// # Errors
/// `SessionExists` if the session is anything else, or is completed meanwhile.
pub async fn replace(
    client: &Client<'_>,
    row: &SessionRow,
    creator: &Principal,
) -> Result<(), Problem> {
    if row.is_unfinished_copy() && row.creator == *creator {
        // This is refused if the copy has grown, or has just expired. The checks tell which.
        let _ = abandon(client, row).await;
        for _ in 0..EXPIRY_CHECKS {
            match holder(client, &row.id).await? {
                None => return Ok(()),
                Some(now) if now.is_unfinished_copy() && now.ttl_seconds == Some(0) => {
                    rt::sleep(EXPIRY_PAUSE).await;
                }
                Some(_) => break,
            }
        }
    }
    Err(Code::SessionExists.into())
}

/// Lets an unfinished copy expire at once. A deletion would not do: another request may complete
/// the copy first, and its client may append. This command is refused in that case.
pub(crate) async fn abandon(client: &Client<'_>, row: &SessionRow) -> Result<(), Problem> {
    let extras = OptionalFields {
        expiry: Some(ABANDONED),
        forked_from: row.forked_from.as_deref().cloned(),
        stream: row.stream.as_deref().cloned(),
        ..OptionalFields::default()
    };
    let with = ImportWith { part: empty_part(&row.id, row.last_seq), extras, at: 0 };
    client.ask(row.life().call(with)).await.map(drop)
}

/// A part of an import without events.
pub fn empty_part(session: &SessionId, after: Seq) -> Import {
    Import {
        session: session.clone(),
        kind: None,
        made: None,
        first: after.next().0,
        events: Vec::new(),
        last_at: 0,
        producers: Vec::new(),
        keys: Vec::new(),
        batches: Vec::new(),
        window: None,
        is_last: false,
    }
}

/// The time at the end of an event.
pub fn inserted_at(event: &[u8]) -> Option<u64> {
    const NAME: &[u8] = b"\"inserted_at\":\"";
    let start = event.windows(NAME.len()).rposition(|part| part == NAME)? + NAME.len();
    let end = start + event[start..].iter().position(|byte| *byte == b'"')?;
    let time: Micros = std::str::from_utf8(&event[start..end]).ok()?.parse().ok()?;
    Some(time.0)
}

/// The session that a request asks for, if its client may create it.
pub fn new_session(client: &Client<'_>, members: &JsonFields<'_>) -> Result<Create, Problem> {
    if given(members.owner).is_some() {
        client.caller.may_name_owner()?;
    }
    let mut create = session::create(members, &client.caller.identity, system::random)?;
    if given(members.id).is_none()
        && let Some(only) = client.caller.lock()
    {
        create.session = only.clone();
    }
    client.caller.may_create(&create.session)?;
    Ok(create)
}

//! Three clients that share an id. The owner creates and deletes its sessions in quick succession.
//! Meanwhile one client pipes lines into it, and another copies it into a fork, each in many
//! requests as the server does. Every event names its life, and must never appear in another.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use model::api::{Event, EventsPage, Reply, SessionRow};
use model::command::{Create, Principal};
use model::error::Code;
use model::fork::ForkOrigin;
use model::history::{Import, ImportWith, ImportedSession, OptionalFields};
use model::ids::{Micros, Seq, SessionId};
use model::request::{Query, Request};
use model::run::{AppendWith, Appends, Line, Lines};

use crate::base::count::Reached;
use crate::base::marks::{MARK, NAME};
use crate::base::queue::SECOND;
use crate::clients::scripts::connection::{Checked, Connection, has, same, unexpected};
use crate::clients::scripts::imports::{part, send_part};

/// The most events of a fork. They must fit one part.
const FORK_EVENTS_MAX: u64 = 30;

/// The numbers of the newest lives whose creation and whose deletion were acknowledged.
#[derive(Debug, Default)]
pub(super) struct Lives {
    created: Cell<u64>,
    deleted: Cell<u64>,
}

/// One life of the shared id, as a client has found it.
struct Found<'a> {
    connection: &'a Connection,
    lives: &'a Lives,
    number: u64,
    row: Box<SessionRow>,
}

fn shared_id() -> SessionId {
    SessionId::new(format!("{NAME}reused")).expect("a name")
}

fn fork_id() -> SessionId {
    SessionId::new(format!("{NAME}reused-fork")).expect("a name")
}

/// What the title and all payloads of a life begin with.
fn mark(life: u64) -> String {
    format!("{MARK}life-{life}-")
}

pub(super) async fn own(connection: Connection, lives: Rc<Lives>) -> Checked {
    while !connection.is_ending() {
        let number = lives.created.get() + 1;
        let (title, metadata) = (Some(mark(number).into()), "{}".into());
        let creator = Principal::service();
        let create = Create { session: shared_id(), title, metadata, creator, at: 0 };
        let response = connection.request(create).await;
        let row = match response.outcome {
            Ok(Reply::Session(row)) => row,
            Err(Code::SessionExists) if response.is_retry => connection.row(&shared_id()).await?,
            outcome => return unexpected("a creation", &outcome),
        };
        lives.created.set(number);
        let life = Found { connection: &connection, lives: &lives, number, row };
        // A copy takes many requests for these.
        same("whether the session exists", &life.send_lines("owner", 1, 20).await?, &true)?;
        for _ in 0..=connection.below(12) {
            check_log(number, &connection.events(None, &shared_id(), Seq(0)).await?)?;
        }
        connection.delete(&shared_id(), life.row.created_at).await?;
        lives.deleted.set(number);
    }
    connection.forget_reads();
    Ok(())
}

/// Checks that all events are of this life, and that each stream is there once and in order.
fn check_log(life: u64, events: &[Event]) -> Checked {
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    let mark = mark(life);
    for event in events {
        has(event, &mark)?;
        let json = String::from_utf8_lossy(&event.json);
        let stream = json.split(&mark).nth(1).and_then(|rest| rest.split(':').next());
        let stream = stream.expect("it has the mark");
        let count = counts.entry(stream.to_owned()).or_default();
        *count += 1;
        has(event, &format!("{mark}{stream}:{count}-"))?;
    }
    Ok(())
}

pub(super) async fn pipe(connection: Connection, lives: Rc<Lives>) -> Checked {
    let mut uploads = 0;
    while !connection.is_ending() {
        let Some(life) = Found::read(&connection, &lives).await? else { continue };
        uploads += 1;
        let (stream, mut first) = (format!("upload-{uploads}"), 1);
        while !connection.is_ending() {
            let count = 1 + connection.below(3);
            if !life.send_lines(&stream, first, count).await? {
                break;
            }
            first += count;
        }
    }
    Ok(())
}

pub(super) async fn copy(connection: Connection, lives: Rc<Lives>) -> Checked {
    let mut created_at = Micros(0);
    while !connection.is_ending() {
        let Some(life) = Found::read(&connection, &lives).await? else { continue };
        // The next second is that of the session that may take the fork's id.
        created_at = Micros(created_at.0 + 2 * SECOND);
        life.copy(created_at).await?;
    }
    connection.forget_reads();
    Ok(())
}

impl<'a> Found<'a> {
    async fn read(connection: &'a Connection, lives: &'a Lives) -> Checked<Option<Found<'a>>> {
        let row = match connection.request(Query::Session(shared_id())).await.outcome {
            Ok(Reply::Session(row)) => row,
            Err(Code::SessionNotFound) => return Ok(None),
            outcome => return unexpected("a read of the row", &outcome),
        };
        let title = row.title.as_deref().unwrap_or_default();
        let number = title.rsplit('-').nth(1).and_then(|number| number.parse().ok());
        let number = number.ok_or_else(|| format!("the title of {row:?}"))?;
        Ok(Some(Found { connection, lives, number, row }))
    }

    /// Sends a request for this life; `None` if the life has ended. Counts `reached` if the id
    /// belonged to the next life by then.
    async fn request(&self, request: Request, reached: Reached) -> Checked<Option<Reply>> {
        let was_deleted = self.number <= self.lives.deleted.get();
        let code = if request.is_read() { Code::ResumeInvalidated } else { Code::SessionNotFound };
        let response = self.connection.request(request.of_life(self.row.created_at)).await;
        match response.outcome {
            Ok(reply) if !was_deleted => Ok(Some(reply)),
            Err(found) if found == code || found == Code::SessionNotFound => {
                if self.number < self.lives.created.get() {
                    self.connection.reach(reached);
                }
                Ok(None)
            }
            outcome => unexpected(&format!("a request for life {}", self.number), &outcome),
        }
    }

    /// Sends the next lines of a stream, and reads the last one. False if the life has ended.
    async fn send_lines(&self, stream: &str, first: u64, count: u64) -> Checked<bool> {
        let payload = |number| format!("{}{stream}:{number}-", mark(self.number));
        let line = |number| Line {
            fragment: format!(r#""type":"t","payload":"{}""#, payload(number)).into(),
            fingerprint: u128::from(number).to_le_bytes(),
        };
        let last = first + count - 1;
        let (producer, lines) = (Some(stream.into()), (first..=last).map(line).collect());
        let lines = Lines { session: shared_id(), producer, first, lines, number: [0; 16], at: 0 };
        let append =
            AppendWith { events: Appends::Lines(lines), run: None, closes: false, epoch: 0 };
        let reply = match self.request(append.into(), Reached::UploadMetNextLife).await? {
            Some(Reply::Lines(reply)) => reply,
            Some(reply) => return unexpected("lines", &reply),
            None => return Ok(false),
        };
        same("the number of lines", &reply.count, &last)?;
        if self.connection.below(4) == 0
            && let Some(events) = self.page(Seq(reply.last.0 - 1), 1).await?
        {
            has(&events[0], &payload(last))?;
        }
        Ok(true)
    }

    /// Reads events that exist; `None` if the life has ended.
    async fn page(&self, cursor: Seq, limit: u64) -> Checked<Option<Vec<Event>>> {
        let limit = u32::try_from(limit).expect("pages are short");
        let page = Query::Events(EventsPage { session: shared_id(), cursor, limit });
        match self.request(page.into(), Reached::ReadMetNextLife).await? {
            Some(Reply::Events { events, .. }) if !events.is_empty() => {
                events.iter().try_for_each(|event| has(event, &mark(self.number)))?;
                Ok(Some(events))
            }
            Some(reply) => unexpected("a page", &reply),
            None => Ok(None),
        }
    }

    /// Copies the life into a fork, compares the fork, and deletes it.
    async fn copy(&self, created_at: Micros) -> Checked {
        let (connection, fork) = (self.connection, fork_id());
        let seq = self.row.last_seq.min(Seq(FORK_EVENTS_MAX));
        let origin = ForkOrigin { session: shared_id(), created_at: self.row.created_at, seq };
        let extras = OptionalFields { forked_from: Some(origin), ..OptionalFields::default() };
        let mut copied: Vec<Event> = Vec::new();
        while (copied.len() as u64) < seq.0 {
            let cursor = copied.len() as u64;
            let limit = (seq.0 - cursor).min(1 + connection.below(10));
            let Some(events) = self.page(Seq(cursor), limit).await? else { break };
            let text = |event: &Event| String::from_utf8_lossy(&event.json).into();
            let mut part = part(&fork, cursor + 1, events.iter().map(text).collect());
            part.made = (cursor == 0).then(|| imported_session(created_at));
            part.is_last = seq.0 < part.next();
            let is_last = part.is_last;
            let mut request = Request::from(ImportWith { part, extras: extras.clone(), at: 0 });
            if 0 < cursor {
                request = request.of_life(created_at);
                if connection.below(8) == 0 {
                    return reuse_fork_id(connection, created_at, cursor, request).await;
                }
            }
            send_part(connection, request, is_last).await?;
            connection.reach(Reached::ImportWithPart);
            copied.extend(events);
        }
        if copied.is_empty() {
            return Ok(());
        }
        if copied.len() as u64 == seq.0 {
            same("the fork", &connection.events(None, &fork, Seq(0)).await?, &copied)?;
            connection.reach(Reached::ForkCopied);
        }
        connection.delete(&fork, created_at).await
    }
}

fn imported_session(created_at: Micros) -> Box<ImportedSession> {
    Box::new(ImportedSession {
        title: None,
        metadata: "{}".into(),
        creator: Principal::service(),
        created_at: created_at.0,
        updated_at: created_at.0,
        version: 1,
        hidden: false,
        context: None,
    })
}

/// Deletes a fork that has `count` events so far, and gives its id to an unfinished import with as
/// many. The next part of the fork would fit there, and must be refused.
async fn reuse_fork_id(
    connection: &Connection,
    fork: Micros,
    count: u64,
    next: Request,
) -> Checked {
    let (id, created_at) = (fork_id(), Micros(fork.0 + SECOND));
    connection.delete(&id, fork).await?;
    let fragment = format!(r#""type":"t","payload":"{MARK}import-""#);
    let event = |seq| format!(r#"{{"seq":{seq},{fragment},"inserted_at":"{created_at}"}}"#).into();
    let first = part(&id, 1, (1..=count).map(event).collect());
    let first = Import { made: Some(imported_session(created_at)), ..first };
    let request = |part| ImportWith { part, extras: OptionalFields::default(), at: 0 }.into();
    send_part(connection, request(first), false).await?;
    connection.is_refused(next, Code::SessionNotFound).await?;
    connection.reach(Reached::PartMetNextLife);
    let last = Import { is_last: true, ..part(&id, count + 1, Vec::new()) };
    send_part(connection, request(last), true).await?;
    let events = connection.events(None, &id, Seq(0)).await?;
    same("the events of the import", &(events.len() as u64), &count)?;
    events.iter().try_for_each(|event| has(event, &fragment))?;
    connection.delete(&id, created_at).await
}

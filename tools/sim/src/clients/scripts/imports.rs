//! A client that imports and restores sessions, contexts and conversations in several parts, and
//! moves sessions between tenants. One session stays to the end. Another id is imported and deleted
//! again and again.

use model::api::Reply;
use model::command::{Append, Command, Dedupe, MoveTenant, Principal, Producer};
use model::context::{ContextReply, Kind, MessagePlace, PartTypes};
use model::creation::{CreateSession, Start};
use model::error::Code;
use model::fence::Fence;
use model::history::{
    Import, ImportedContext, ImportedDedupe, ImportedSession, ImportedWindow, OptionalFields,
    Restore, RestoreStep, RestoredPart, WindowEntry,
};
use model::ids::{Micros, Seq, SessionId};
use model::request::{ContextQuery, Query, Request, What};

use crate::base::count::Reached;
use crate::base::marks::{MARK, NAME};
use crate::base::queue::SECOND;
use crate::clients::scripts::connection::{Checked, Connection, has, same, unexpected};
use crate::clients::scripts::contexts::{TOKENS, config, window};

/// A part must fit the smallest segment of a simulated log.
const PART_EVENTS_MAX: u64 = 40;
const PRODUCER: &str = "imported";
const VERSION: u64 = 7;

/// What an imported session must show.
struct History<'a> {
    connection: &'a Connection,
    id: SessionId,
    kind: Option<Kind>,
    /// What all its texts begin with.
    mark: String,
    created_at: Micros,
    closed: bool,
    /// Events that were imported, and those with the ones that were appended since.
    imported: u64,
    events: u64,
    /// The number in the name of its tenant.
    tenant: u64,
}

pub(super) async fn run(connection: Connection) -> Checked {
    let mut kept = History::new(&connection, "kept", "kept-".to_owned(), 0);
    kept.import().await?;
    let mut life = 0;
    while !connection.is_ending() {
        life += 1;
        let mut history = History::new(&connection, "deleted", format!("{MARK}old-{life}-"), life);
        history.kind =
            connection.pick(&[None, None, Some(Kind::Context), Some(Kind::Conversation)]);
        history.closed = history.kind.is_none() && connection.below(2) == 0;
        history.import().await?;
        if history.kind.is_none() {
            history.move_tenant().await?;
        }
        history.compare().await?;
        connection.delete(&history.id, history.created_at).await?;
        kept.move_tenant().await?;
    }
    connection.forget_reads();
    kept.compare().await
}

/// A part without tables.
pub(super) fn part(session: &SessionId, first: u64, events: Vec<Box<str>>) -> Import {
    Import {
        session: session.clone(),
        kind: None,
        made: None,
        first,
        events,
        last_at: 0,
        producers: Vec::new(),
        keys: Vec::new(),
        batches: Vec::new(),
        window: None,
        is_last: false,
    }
}

/// Sends a part until the session has it.
pub(super) async fn send_part(connection: &Connection, request: Request, is_last: bool) -> Checked {
    // A restore may continue a complete session, so only the position tells it of a repeat.
    let is_restore = matches!(request.what, What::Do(Command::Restore(_)));
    let response = connection.request(request).await;
    let taken_before =
        if is_last && !is_restore { Code::SessionExists } else { Code::SessionImporting };
    match response.outcome {
        Ok(Reply::Session(_)) => Ok(()),
        Err(code) if response.is_retry && code == taken_before => {
            connection.reach(Reached::ImportPartRepeated);
            Ok(())
        }
        _ => unexpected("a part", &response),
    }
}

impl<'a> History<'a> {
    fn new(connection: &'a Connection, name: &str, mark: String, life: u64) -> History<'a> {
        // The longest ones fill an object of the archive.
        let imported = 1 + connection.below(connection.pick(&[20, 100, 400]));
        History {
            connection,
            id: SessionId::new(format!("{NAME}import-{name}")).expect("a name"),
            kind: None,
            mark,
            created_at: Micros((life + 1) * SECOND),
            closed: false,
            imported,
            events: imported,
            tenant: 0,
        }
    }

    fn tenant_id(&self) -> Box<str> {
        format!("tenant-{}", self.tenant).into()
    }

    fn fragment(&self, seq: u64) -> String {
        format!(r#""type":"t","payload":"{}{seq}-""#, self.mark)
    }

    fn event(&self, seq: u64) -> Box<str> {
        let (fragment, at) = (self.fragment(seq), self.created_at);
        format!(r#"{{"seq":{seq},{fragment},"inserted_at":"{at}"}}"#).into()
    }

    fn session(&self) -> ImportedSession {
        let context = |kind| ImportedContext {
            tombstoned: false,
            version: self.imported,
            config: config(kind),
            compacted: None,
        };
        ImportedSession {
            title: Some(self.mark.as_str().into()),
            metadata: "{}".into(),
            creator: Principal { tenant_id: self.tenant_id(), ..Principal::service() },
            created_at: self.created_at.0,
            updated_at: self.created_at.0,
            version: VERSION,
            hidden: false,
            context: self.kind.map(context),
        }
    }

    /// A part of a source that has the events up to `end`. Its last part has the tables.
    fn part(&self, first: u64, end: u64) -> Import {
        let last = end.min(first + self.connection.below(PART_EVENTS_MAX));
        let mut part = part(&self.id, first, (first..=last).map(|seq| self.event(seq)).collect());
        (part.kind, part.last_at, part.is_last) = (self.kind, self.created_at.0, last == end);
        if part.is_last && self.kind.is_none() {
            let (name, fingerprint) = (PRODUCER.into(), u128::from(last).to_le_bytes());
            part.producers.push(ImportedDedupe { name, counter: last, seq: last, fingerprint });
        }
        if part.is_last && self.kind == Some(Kind::Context) {
            let (tokens, part_types) = (TOKENS, PartTypes::Text);
            let entry = WindowEntry { tokens, bytes: 100, seq: last, part_types, replaced: None };
            part.window = Some(ImportedWindow { place: 0, entries: vec![entry] });
        }
        part
    }

    /// The command for a part, and what to count for it.
    fn command(&self, part: Import, is_restore: bool) -> (Command, Reached) {
        let closed = self.closed && self.imported < part.next();
        let extras = OptionalFields { closed, ..OptionalFields::default() };
        if !is_restore {
            let reached = if closed { Reached::ImportWithPart } else { Reached::ImportPart };
            let creation = CreateSession { start: Start::Part(part, 0), fields: extras };
            return (Command::CreateSession(Box::new(creation)), reached);
        }
        let (tenant_id, at) = (self.tenant_id(), self.created_at);
        let part = RestoredPart { part, extras, tenant_id, updated_at: at, ttl_from: at };
        let restore = Restore { created_at: at, step: RestoreStep::Part(Box::new(part)), at: 0 };
        (Command::Restore(Box::new(restore)), Reached::RestoredPart)
    }

    /// Sends the events of one source that come after `known`, up to `end`.
    async fn send_source(&self, known: u64, end: u64, is_restore: bool) -> Checked {
        let (connection, mut first) = (self.connection, known + 1);
        while first <= end {
            let mut part = self.part(first, end);
            part.made = (first == known + 1).then(|| Box::new(self.session()));
            part.check().expect("the server would accept it");
            let is_last = part.is_last;
            first = part.next();
            let (command, reached) = self.command(part, is_restore);
            send_part(connection, command.into(), is_last).await?;
            connection.reach(reached);
            if !is_last && self.kind.is_none() && connection.below(4) == 0 {
                connection.is_refused(self.append(first), Code::SessionImporting).await?;
            }
        }
        Ok(())
    }

    /// Imports the session, or restores it from a shorter source and then from a longer one.
    async fn import(&self) -> Checked {
        let connection = self.connection;
        if connection.below(2) == 0 {
            self.send_source(0, self.imported, false).await?;
        } else {
            let shorter = connection.below(self.imported);
            self.send_source(0, shorter, true).await?;
            self.send_source(shorter, self.imported, true).await?;
            if 0 < shorter {
                connection.reach(Reached::RestoreContinued);
            }
        }
        connection.reach(Reached::SessionImported);
        if self.kind.is_some() {
            return Ok(());
        }
        // The producer retries the append that it sent last before the export.
        match connection.request(self.append(self.imported)).await.outcome {
            Ok(Reply::Appended(it)) => {
                same("a retry after the import", &(it.seq.0, it.deduped), &(self.imported, true))
            }
            outcome => unexpected("a retry after the import", &outcome),
        }
    }

    /// The producer's append of an event, with a token of the present tenant.
    fn append(&self, seq: u64) -> Request {
        let append = Append {
            session: self.id.clone(),
            fragment: self.fragment(seq).into(),
            dedupe: Dedupe::Producer(Producer { id: PRODUCER.into(), seq }),
            expected_seq: None,
            fingerprint: u128::from(seq).to_le_bytes(),
            at: 0,
        };
        Request::from(append).within(Fence::tenant(&self.tenant_id()))
    }

    /// Moves the session. From then on every node must refuse the old tenant and serve the new.
    async fn move_tenant(&mut self) -> Checked {
        let (connection, seq) = (self.connection, self.events + 1);
        let old_read = Request::from(Query::Session(self.id.clone()));
        let old_read = old_read.within(Fence::tenant(&self.tenant_id()));
        let old_append = self.append(seq);
        self.tenant += 1;
        let to = MoveTenant { session: self.id.clone(), tenant_id: self.tenant_id(), at: 0 };
        match connection.request(to).await.outcome {
            Ok(Reply::Session(row)) => same("a move", &row.creator.tenant_id, &self.tenant_id())?,
            outcome => return unexpected("a move", &outcome),
        }
        connection.reach(Reached::TenantMoved);
        connection.is_refused(old_read, Code::ForbiddenTenant).await?;
        connection.is_refused(old_append, Code::ForbiddenTenant).await?;
        if self.closed {
            return connection.is_refused(self.append(seq), Code::SessionClosed).await;
        }
        let response = connection.request(self.append(seq)).await;
        self.events = seq;
        match response.outcome {
            Ok(Reply::Appended(it)) if it.seq.0 == seq && (response.is_retry || !it.deduped) => {
                Ok(())
            }
            _ => unexpected("an append of the new tenant", &response),
        }
    }

    async fn compare(&self) -> Checked {
        let connection = self.connection;
        let events = connection.events(self.kind, &self.id, Seq(0)).await?;
        same("the number of events", &(events.len() as u64), &self.events)?;
        for (seq, event) in (1..).zip(&events) {
            has(event, &self.fragment(seq))?;
            if seq <= self.imported {
                let json = String::from_utf8_lossy(&event.json);
                same("an imported event", &&*json, &&*self.event(seq))?;
            }
        }
        let Some(kind) = self.kind else {
            let row = connection.row(&self.id).await?;
            let ImportedSession { title, creator, .. } = self.session();
            let found = (row.title, row.creator, row.created_at, row.version, row.closed);
            same("the row", &found, &(title, creator, self.created_at, VERSION, self.closed))?;
            return same("whether it is being imported", &row.importing, &false);
        };
        let reply = connection.read(ContextQuery::Record(kind, self.id.clone())).await?;
        let Reply::Context(context) = &reply else { return unexpected("a record", &reply) };
        let ContextReply::Record(it) = &**context else { return unexpected("a record", &reply) };
        let found = (it.version, it.created_at, &it.config);
        same("the record", &found, &(self.imported, self.created_at, &config(kind)))?;
        if kind == Kind::Conversation {
            return Ok(());
        }
        let wanted = vec![MessagePlace::Logged(Seq(self.imported))];
        same("the window", &window(connection, &self.id).await?, &wanted)
    }
}

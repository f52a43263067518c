//! The loss of all nodes. A new cluster attaches the sessions of the packed archive, and must then
//! have the records and the events that the old cluster has.

use histories::verdict::Kind;
use model::api::{Event, EventsPage, Reply, SessionRow, UnarchivedRow};
use model::archived::Attach;
use model::command::Command;
use model::error::Code;
use model::history::{Restore, RestoreStep};
use model::ids::{ArchiveId, Micros, Seq, SessionId};
use model::request::{ContextQuery, Query, Request};
use objects::Objects;
use objects::packed::catalog::{Catalog, Tombstones};
use objects::packed::history::History;
use objects::store::{ArchiveResult, Browse, Layout};
use shard::record::SessionRecord;

use crate::base::count::Reached;
use crate::base::queue::MILLI;
use crate::options::Options;
use crate::world::World;
use crate::world::archiving::{TIMEOUT, at_once};
use crate::world::run::found;

/// A session as the archive and the old cluster have it.
type Living = (History, UnarchivedRow);

impl World {
    pub(in crate::world) fn audit_restore(&mut self) {
        if self.drill.is_none() || self.first_layout() == Layout::V1 {
            return;
        }
        let bound = self.now() + TIMEOUT;
        let mut living = self.living_sessions();
        while living.is_err() && self.now() < bound {
            self.run_until(self.now() + 500 * MILLI);
            living = self.living_sessions();
        }
        if let Err(text) = living.and_then(|living| self.attach_all(living)) {
            self.findings.add(Kind::StateDiffers, format!("a restore: {text}"));
        }
    }

    /// The sessions that a restore attaches, if they are exactly the cluster's, with its records.
    fn living_sessions(&mut self) -> Result<Vec<Living>, String> {
        let (archive, mut listed) = (self.first_archive(), self.list_all().1);
        let diverged = self.diverged_at(0).map(|_| self.ground.names[0].clone());
        let histories = self.histories().map_err(|error| error.to_string())?;
        let (mut living, mut expired) = (Vec::new(), 0);
        for history in histories {
            let id = history.incarnation.session().clone();
            listed.retain(|other| *other != id);
            // Keepers and sessions that are importing have no record.
            let record = history.state.record.as_ref().filter(|_| Some(&id) != diverged.as_ref());
            let Some(record) = record else { continue };
            let recorded = SessionRecord::read(record)?.row();
            match self.record_of(archive, &id)? {
                Some(row) if row.record.as_ref() == Some(record) => living.push((history, row)),
                None if recorded.expires_at.is_some() => expired += 1,
                own => return Err(format!("{recorded:?} is {:?}", own.map(|own| own.row))),
            }
        }
        for id in listed.iter().filter(|id| Some(*id) != diverged.as_ref()) {
            let Some(UnarchivedRow { row, .. }) = self.record_of(archive, id)? else { continue };
            // A session stays in the layout `v1` if it has not changed since the switch.
            let document = at_once(Objects::new(self.archive_store.frozen(), 1).session(id));
            let document = document.map_err(|error| error.to_string())?;
            let archived = document.map(|document| document.row(row.last_seq)).transpose();
            let archived = archived.map_err(|error| error.to_string())?;
            // A restore counts a TTL from the last event, which no document has.
            let renewed = row.ttl_seconds.zip(row.last_event_at);
            let renewed = renewed.map(|(ttl, at)| Micros(at.0 + u64::from(ttl) * 1_000_000));
            let is_renewed = archived.as_ref().is_some_and(|it| it.expires_at < renewed);
            self.counters.reach_times(Reached::RestoredTtlRenewed, is_renewed.into());
            let archived =
                archived.map(|it| SessionRow { expires_at: it.expires_at.max(renewed), ..it });
            let state =
                |row: &SessionRow| (row.created_at, row.version, row.expires_at, row.ttl_seconds);
            if archived.as_ref().map(state) != Some(state(&row)) {
                return Err(format!("the archive has {archived:?} for {row:?}"));
            }
        }
        self.counters.reach_times(Reached::ExpiredPassedBy, expired);
        Ok(living)
    }

    fn histories(&self) -> ArchiveResult<Vec<History>> {
        let (bucket, catalog) = (self.archive_store.frozen(), Catalog::default());
        at_once(async {
            catalog.refresh(&bucket).await?;
            let marked = Tombstones::read(&bucket, None).await?;
            Ok(catalog.page(&bucket, &marked, None).await?.sessions)
        })
    }

    fn attach_all(&mut self, living: Vec<Living>) -> Result<(), String> {
        let (archive, mut new) = (self.first_archive(), self.new_cluster());
        for (history, row) in living {
            let (session, record) = (row.row.id.clone(), row.record.clone().unwrap_or_default());
            let text = |json: &[u8]| String::from_utf8_lossy(json).into();
            let attach = Attach {
                session: session.clone(),
                record,
                generation: row.generation,
                stored: Some((archive, history.stored)),
                first: history.stored.seq.next().0,
                events: history.tail.iter().map(|line| text(&line.json)).collect(),
                run_wait_seconds: 60,
            };
            let step = RestoreStep::Attach(Box::new(attach));
            let restore = Restore { created_at: row.row.created_at, step, at: 0 };
            let reply = new.request_anywhere(Command::Restore(Box::new(restore)).into())?;
            let attached = new.record_of(archive, &session)?;
            let (own, restored) = (self.events_of(&row)?, new.events_of(&row)?);
            // The session may have expired meanwhile, by the clock of either cluster.
            let has_ended = attached.is_none() || own.is_none() || restored.is_none();
            if has_ended && row.row.expires_at.is_some() {
                continue;
            }
            if attached.is_none_or(|attached| attached.record != row.record) {
                return Err(format!("{:?} was attached as {reply:?}", row.row));
            }
            if has_ended || own != restored {
                return Err(format!("{session} has other events"));
            }
            self.counters.reach(Reached::SessionAttached);
        }
        Ok(())
    }

    /// One node without faults and clients, on a copy of the archive.
    fn new_cluster(&self) -> World {
        let mut options = Options {
            archive: self.options.archive.clone(),
            switch: Some(0),
            is_packed: true,
            clients: 0,
            segment_bytes: 1 << 20,
            hot_bytes_max: 1 << 20,
            ..Options::plain(self.options.seed)
        };
        options.resize(1);
        let mut world = found(options);
        world.archive_store.copy_from(&self.archive_store);
        world.start_nodes();
        world.run_until(world.now() + 100 * MILLI);
        world.spread_intent();
        world
    }

    fn record_of(
        &mut self,
        archive: ArchiveId,
        id: &SessionId,
    ) -> Result<Option<UnarchivedRow>, String> {
        match self.request_anywhere(Query::Record(archive, id.clone()).into())? {
            Some(Reply::Unarchived(mut page)) => Ok(page.rows.pop()),
            _ => Ok(None),
        }
    }

    fn events_of(&mut self, of: &UnarchivedRow) -> Result<Option<Vec<Event>>, String> {
        let mut all: Vec<Event> = Vec::new();
        while let Some(lacking @ 1..) = of.row.last_seq.0.checked_sub(all.len() as u64) {
            let (session, cursor) = (of.row.id.clone(), Seq(all.len() as u64));
            let page = EventsPage { session, cursor, limit: lacking.min(500) as u32 };
            let query = match of.kind {
                None => Query::Events(page),
                Some(kind) => Query::Context(ContextQuery::Messages(kind, page)),
            };
            match self.request_anywhere(query.into())? {
                Some(Reply::Events { events, .. }) if !events.is_empty() => all.extend(events),
                _ => return Ok(None),
            }
        }
        Ok(Some(all))
    }

    /// The response of any node that has one; `None` if the session does not exist.
    fn request_anywhere(&mut self, request: Request) -> Result<Option<Reply>, String> {
        let (bound, mut last) = (self.now() + TIMEOUT, None);
        while self.now() < bound {
            for node in 0..self.nodes.len() {
                match self.ask_one(node, request.clone()) {
                    Some(Reply::Refused(it)) if it.code == Code::SessionNotFound => {
                        return Ok(None);
                    }
                    reply @ (None | Some(Reply::Refused(_) | Reply::NotLeader { .. })) => {
                        last = reply
                    }
                    reply => return Ok(reply),
                }
            }
            self.run_until(self.now() + 50 * MILLI);
        }
        Err(format!("no node responds to a request about {:?}: {last:?}", request.session()))
    }
}

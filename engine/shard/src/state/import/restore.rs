//! Restores a session from several sources, and ends a run that they cut through.

use model::error::Code;
use model::history::{
    CutRun, Import, ImportedDedupe, ImportedSession, OptionalFields, Restore, RestoreStep,
    RestoredPart,
};
use model::ids::{GroupId, Seq};
use model::run::{ChangeRun, RunChange};

use super::fill;
use crate::state::append::runs::Run;
use crate::state::machine::{Applied, Machine, later};
use crate::state::session::{DedupeTable, Session};
use crate::state::sessions::Slot;

/// The key of a restored run. No client's key is empty, so checkpoints need no field for this.
const RESTORED_KEY: &str = "";

impl Run {
    /// Whether it only waits for its end. Its worker wrote to another cluster, so the session may
    /// lack events that were acknowledged there: the run takes no more, and yields to a new one.
    pub(crate) fn is_restored(&self) -> bool {
        self.key.as_deref() == Some(RESTORED_KEY)
    }
}

impl Machine {
    pub(crate) fn restore(&mut self, group: GroupId, restore: Restore) -> Applied {
        let found = self.sessions.find(restore.session().as_str());
        match found.map(|slot| self.sessions.get(slot)) {
            Some(session) if session.has_ended() => return Code::SessionNotFound.into(),
            Some(session) if session.created_at != restore.created_at => {
                return Code::SessionExists.into();
            }
            Some(_) | None => {}
        }
        match (restore.step, found) {
            (RestoreStep::Part(restored), _) => self.restore_part(group, found, *restored),
            (RestoreStep::EndRun(cut), Some(slot)) => self.end_cut_run(slot, cut, restore.at),
            (RestoreStep::Attach(attach), _) => {
                self.attach(group, found, &attach, (restore.created_at, restore.at))
            }
            (RestoreStep::EndRun(_), None) => Code::SessionNotFound.into(),
        }
    }

    fn restore_part(
        &mut self,
        group: GroupId,
        found: Option<Slot>,
        restored: RestoredPart,
    ) -> Applied {
        let RestoredPart { mut part, extras, tenant_id, updated_at, ttl_from } = restored;
        let mut is_stale = false;
        if let Some(slot) = found {
            let session = self.sessions.get(slot);
            if session.kind() != part.kind || !(session.is_importing() || session.is_of(&tenant_id))
            {
                return Code::SessionExists.into();
            }
            if part.first != session.last_seq.next().0 {
                return Code::SessionImporting.into();
            }
            // Only new events or a later row reopen a complete session.
            let is_newer = part.made.is_some() && session.updated_at < updated_at;
            if !session.is_importing() && part.events.is_empty() && !is_newer {
                return Code::SessionExists.into();
            }
            is_stale = updated_at < session.updated_at;
            if let Some(made) = part.made.as_mut().filter(|_| is_stale) {
                keep_row(made, session);
            }
            keep_newer_retries(&mut part, session);
            let reopened = self.change(part.session.as_str(), slot).extras_mut();
            reopened.importing = true;
            if !part.events.is_empty() {
                // The new events may end the active run, or begin others.
                reopened.runs = None;
            }
        }
        let outcome = self.import(group, &part, extras.generation);
        if let Applied::Session(slot) = outcome
            && part.is_last
        {
            let id = part.session.as_str();
            let expiry = extras.expiry;
            self.restore_extras(id, slot, extras);
            if !is_stale {
                let known = self.sessions.get(slot).expiry().filter(|it| Some(it.rule) == expiry);
                let from = known.map_or(ttl_from, |known| known.set_at.max(ttl_from));
                self.set_expiry(id, slot, expiry, from.0);
            }
            self.note_row(id, slot);
        }
        outcome
    }

    /// Adds what the session lacks. No source reopens a session or removes its origin.
    fn restore_extras(&mut self, id: &str, slot: Slot, given: OptionalFields) {
        let OptionalFields { closed, expiry: _, forked_from, stream, mut epochs, generation: _ } =
            given;
        let session = self.change(id, slot);
        session.closed |= closed;
        // An archive has a stream's content type, but not its ancestors.
        let has_ancestors = session.stream_settings().is_some_and(|known| known.fork.is_some());
        let extras = session.extras_mut();
        extras.forked_from = extras.forked_from.take().or(forked_from);
        retain_newer(&mut epochs, &extras.epochs);
        fill(&mut extras.epochs, &epochs);
        if stream.is_some() && !has_ancestors {
            extras.stream.get_or_insert_default().settings = stream;
        }
    }

    /// Makes a run of the log the active one, so that it is lost like a run with a silent worker.
    fn end_cut_run(&mut self, slot: Slot, cut: CutRun, at: u64) -> Applied {
        let CutRun { session: _, last_seq, run, first, worker, on_lost, wait_seconds } = cut;
        let session = self.sessions.get(slot);
        if session.kind().is_some() {
            return Code::SessionNotFound.into();
        }
        if session.is_importing() || session.last_seq != last_seq {
            return Code::SessionImporting.into();
        }
        let active = session.active_run();
        if active.is_some_and(|active| !active.is_restored()) {
            // Its worker writes to this cluster.
            return Code::SessionExists.into();
        }
        // Only a record has the run's producers. An export has `on_lost` too.
        let known = active.filter(|it| it.id == run);
        let cut = Run {
            worker,
            on_lost: on_lost.or_else(|| known?.on_lost.clone()),
            producers: known.map(|known| known.producers.clone()).unwrap_or_default(),
            batches: known.map(|known| known.batches.clone()).unwrap_or_default(),
            ..Run::new(run, first, session.last_at)
        };
        self.restore_run(slot, cut, wait_seconds, at);
        Applied::Session(slot)
    }

    /// Makes a run the active one, and has it end as lost after `wait_seconds`. The events about
    /// its end bring the session to the archiver.
    pub(super) fn restore_run(&mut self, slot: Slot, run: Run, wait_seconds: u32, at: u64) {
        let (id, lose) = (self.sessions.id(slot).clone(), RunChange::Lose(run.id, 0));
        let session = self.change(id.as_str(), slot);
        let restored = Run {
            key: Some(RESTORED_KEY.into()),
            ttl_seconds: wait_seconds,
            renewed_at: later(session.last_at, at),
            renewals: 0,
            ..run
        };
        session.extras_mut().runs.get_or_insert_default().active = Some(Box::new(restored));
        if wait_seconds == 0 {
            self.change_run(&ChangeRun { session: id, change: lose, by: None, at: 0 });
        } else {
            self.note_times(slot);
        }
    }
}

/// Replaces an older source's row by the session's own. The window follows the messages, so a
/// context keeps only its settings.
fn keep_row(made: &mut ImportedSession, session: &Session) {
    made.title.clone_from(&session.title);
    made.metadata = session.metadata().into();
    made.creator = session.creator();
    (made.updated_at, made.version) = (session.updated_at.0, session.version);
    made.hidden = session.hidden;
    if let (Some(given), Some(own)) = (&mut made.context, session.context()) {
        given.config.clone_from(&own.config);
        given.tombstoned = own.tombstoned;
        given.version = given.version.max(own.version);
    }
}

fn keep_newer_retries(part: &mut Import, session: &Session) {
    retain_newer(&mut part.producers, &session.producers);
    retain_newer(&mut part.keys, &session.keys);
    if let Some(batches) = session.batches_of(None) {
        retain_newer(&mut part.batches, batches);
    }
}

fn retain_newer(given: &mut Vec<ImportedDedupe>, own: &DedupeTable) {
    given.retain(|entry| own.get(&entry.name).is_none_or(|known| known.seq < Seq(entry.seq)));
}

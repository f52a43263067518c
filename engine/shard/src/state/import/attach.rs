//! Restores a session from its record. Its events may stay in the archive.

use model::archived::Attach;
use model::error::Code;
use model::ids::{GroupId, Micros, Seq};

use crate::state::append::runs::Run;
use crate::state::context::Context;
use crate::state::machine::{Applied, Machine};
use crate::state::record::SessionRecord;
use crate::state::session::{Extent, Session};
use crate::state::sessions::Slot;

impl Machine {
    /// `found` is the living session that was created at `created_at`, if there is one.
    pub(super) fn attach(
        &mut self,
        group: GroupId,
        found: Option<Slot>,
        attach: &Attach,
        (created_at, at): (Micros, u64),
    ) -> Applied {
        let record = match SessionRecord::of_command(attach, created_at) {
            Ok(record) => record.into_session(),
            Err(refusal) => return Applied::Refused(Box::new(refusal)),
        };
        let own = found.map(|slot| self.sessions.get(slot));
        if own.is_some_and(|own| !takes_record(own, &record)) {
            return Code::SessionExists.into();
        }
        let stored = attach.stored.map(|(_, point)| point.seq);
        let last = own.map(|own| own.last_seq).or(stored).unwrap_or(Seq(0));
        if record.last_seq < last || (!attach.events.is_empty() && last.next().0 < attach.first) {
            return Code::SessionImporting.into();
        }
        let is_archived = found.is_none() && stored == Some(record.last_seq);
        let slot = found.unwrap_or_else(|| self.begin_attached(group, attach, &record));
        let id = attach.session.as_str();
        let session = self.change(id, slot);
        let events = attach.events.iter().zip(attach.first..).filter(|(_, seq)| last.0 < *seq);
        events.for_each(|(event, _)| session.push_json(event.as_bytes()));
        let (redactions, mut cut_run) = (record.redactions().cloned(), None);
        if session.last_seq == record.last_seq {
            let held_before = session.context().map_or(0, Context::bytes);
            cut_run = take_record(session, record);
            let held = session.context().map_or(0, Context::bytes);
            self.recount_context(held_before, held);
            self.note_expiry(slot);
        }
        self.restore_redactions(slot, redactions.as_ref());
        self.sessions.mark(id);
        self.note_events(id, slot);
        if is_archived {
            self.change(id, slot).extras_mut().is_row_archived = true;
        } else {
            self.note_row_to_archive(id, slot);
        }
        if let Some(mut run) = cut_run {
            run.worker.take_if(|_| self.sessions.get(slot).redacted().contains(run.first));
            self.restore_run(slot, run, attach.run_wait_seconds, at);
        }
        Applied::Session(slot)
    }

    /// Creates an importing session with the record's row, and the events that stay in the archive.
    fn begin_attached(&mut self, group: GroupId, attach: &Attach, record: &Session) -> Slot {
        let mut session = Session::new(group, record.created_at);
        session.copy_row(record);
        if let Some(context) = record.context() {
            session.set_context(Context::imported(context.kind, &context.exported()));
        }
        if let Some((archive, point)) = attach.stored {
            session.last_seq = point.seq;
            session
                .extents
                .extend((Seq(0) < point.seq).then(|| Extent::in_archive(Seq(1), archive)));
            session.mark_packed(archive, point, true);
        }
        let extras = session.extras_mut();
        (extras.importing, extras.generation) = (true, attach.generation);
        self.insert_new(attach.session.clone(), session)
    }
}

/// A complete session takes only a later record of the same history and tenant.
fn takes_record(own: &Session, record: &Session) -> bool {
    let is_later = || {
        own.last_seq == record.last_seq
            && own.updated_at < record.updated_at
            && own.is_of(&record.creator().tenant_id)
    };
    own.kind() == record.kind() && (own.is_importing() || is_later())
}

/// Completes a session that has the record's events. It keeps a row that changed after the record,
/// and a run whose worker writes to this cluster. Returns the record's active run otherwise.
fn take_record(session: &mut Session, mut record: Session) -> Option<Run> {
    let is_stale = record.updated_at < session.updated_at;
    let keeps_runs = session.active_run().is_some_and(|run| !run.is_restored());
    if !is_stale {
        session.copy_row(&record);
    }
    let mut given = *record.extras.take().unwrap_or_default();
    session.last_at = session.last_at.max(record.last_at);
    session.closed |= record.closed;
    (session.producers, session.keys) = (record.producers, record.keys);
    let is_closed = session.closed;
    let extras = session.extras_mut();
    if let (true, Some(given), Some(own)) = (is_stale, &mut given.context, &extras.context) {
        given.config.clone_from(&own.config);
        given.tombstoned = own.tombstoned;
        given.version = given.version.max(own.version);
    }
    (extras.batches, extras.epochs, extras.context) = (given.batches, given.epochs, given.context);
    extras.forked_from = extras.forked_from.take().or(given.forked_from);
    let own_stream = extras.stream.take();
    extras.stream = match own_stream {
        Some(own) if is_stale && own.closed_by.is_some() => Some(own),
        own => given.stream.or(own),
    };
    extras.importing = false;
    if !is_stale {
        if let (Some(given), Some(own)) = (&mut given.expiry, extras.expiry)
            && given.rule == own.rule
        {
            given.set_at = given.set_at.max(own.set_at);
        }
        extras.expiry = given.expiry;
    }
    if keeps_runs {
        return None;
    }
    extras.runs = given.runs;
    extras.runs.as_mut()?.active.take().filter(|_| !is_closed).map(|run| *run)
}

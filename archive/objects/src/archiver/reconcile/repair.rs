//! Makes the archive hold again what the watermark of one session claims, or what a receipt
//! promises. Any replica may do that, since all write the same content.

use model::api::{EventsPage, UnarchivedRow};
use model::archived::{EraseStep, Point};
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Micros, Seq};
use model::limits::ARCHIVE_PART_BYTES;
use model::reconcile::Reliance;
use model::redaction::{Ranges, Redaction, TextStep};

use super::error::{ReconcileError, ReconcileResult};
use super::plan::{Comparison, Plan, Reason, Watermark, Writes, is_newer, plan_repair};
use super::{Host, Reconciler};
use crate::archiver::Writer;
use crate::archiver::copier::progress;
use crate::archiver::losses::find_losses;
use crate::error::ArchiveError;
use crate::formats::{DeletionTombstone, Line, RecordDocument, digest, keys};
use crate::packed::part::{Part, SessionState};
use crate::store::{Capabilities, Store, WriteOutcome};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    /// Writes nothing while the archive has all tombstones, and all events outside packs.
    Sample,
    /// Also repeats each erasure, and writes each newer state.
    Full,
}

/// Whether the archive lacked tombstones or events that the node could write again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Outcome {
    #[default]
    Unneeded,
    Repaired,
}

#[derive(Debug, Default)]
pub(super) struct Repair {
    pub(super) outcome: Outcome,
    /// The events that this replica cannot read; empty if only another archive has them.
    pub(super) lost: Option<Ranges>,
}

/// The session that a repair writes, and its destination.
struct Subject {
    archive: ArchiveId,
    session: UnarchivedRow,
    /// When the node's state was read.
    captured_at: Micros,
}

impl<H: Host> Reconciler<'_, H> {
    pub(super) async fn erase_again(
        &self,
        archive: ArchiveId,
        incarnation: &NumberedLife,
        deleted_at: Micros,
        depth: Depth,
    ) -> ReconcileResult<Outcome> {
        let tombstone =
            DeletionTombstone { incarnation: incarnation.clone(), deleted_at, is_erasable: true };
        let is_needed = !tombstone.is_outdated(self.host.wall())
            && !self.tombstones(archive, incarnation).await?.iter().any(|it| it.is_erasable);
        // An import of 0.2.0 has brought a deleted session back in the same generation.
        if !(is_needed || depth == Depth::Full) || self.serves(archive, incarnation).await? {
            return Ok(Outcome::Unneeded);
        }
        let what = EraseStep::Objects { archive, deleted_at };
        self.change(async || self.host.writer().erase_step(incarnation, &what).await).await?;
        Ok(if is_needed { Outcome::Repaired } else { Outcome::Unneeded })
    }

    /// A session may end during the first attempt, which must not cost a whole pass.
    pub(super) async fn repair(
        &self,
        archive: ArchiveId,
        replica: &Reliance,
        depth: Depth,
    ) -> ReconcileResult<Repair> {
        let attempt = || Box::pin(self.try_repair(archive, replica, depth));
        match attempt().await {
            Err(_) => attempt().await,
            done => done,
        }
    }

    async fn try_repair(
        &self,
        archive: ArchiveId,
        replica: &Reliance,
        depth: Depth,
    ) -> ReconcileResult<Repair> {
        let captured_at = self.host.wall();
        let found = self.session(archive, &replica.life.session).await?;
        let Some(session) = found.filter(|it| it.row.life() == replica.life) else {
            return Ok(Repair::default());
        };
        let incarnation = session.numbered_life();
        let mut repair = Repair {
            outcome: self.redact_again(archive, &session, depth).await?,
            lost: replica.absent.map(|_| Ranges::EMPTY),
        };
        if !replica.is_marked && replica.evicted.is_empty() {
            return Ok(repair);
        }
        if session.progress.is_some() && !self.capabilities().takes_parts() {
            return Err(ReconcileError::NeedsParts);
        }

        let holding =
            self.inspect(archive, async |store| match store.holding(&incarnation).await {
                // The incarnation's objects are damaged, or have two histories.
                Err(ArchiveError::BadData(why)) => Ok(Err(why)),
                holding => holding.map(Ok),
            });
        let holding = match holding.await? {
            Ok(holding) => holding,
            Err(why) => {
                return self.report_conflict(archive, &incarnation, &why).await.map(|()| repair);
            }
        };

        let mut comparison = Comparison {
            capabilities: self.capabilities(),
            watermark: Watermark::of(&session),
            last: session.row.last_seq,
            elsewhere: session.elsewhere,
            lost: replica.evicted.without(&holding.events),
            is_outdated: depth == Depth::Full && is_newer(&session, &holding),
            held: holding.events,
            links: holding.links,
        };
        if replica.is_marked {
            // A fork reads shared events from its source's objects, which may be lost too.
            let not_evicted = comparison.events_to_read().without(&replica.evicted);
            let shared = not_evicted.within(Seq(1), replica.local_after);
            comparison.lost.extend(self.find_unreadable(&session, &shared).await.iter());

            let subject = Subject { archive, session, captured_at };
            if let Some(plan) = plan_repair(&comparison)
                && self.execute(&subject, &plan).await? == WriteOutcome::Written
                && plan.reason == Reason::Gap
            {
                repair.outcome = Outcome::Repaired;
                self.host.board().agrees(|it| *it == incarnation.life);
            }
        }

        // A deletion removes the events too.
        if !comparison.lost.is_empty() && self.serves(archive, &incarnation).await? {
            repair.lost = Some(comparison.lost);
        }
        Ok(repair)
    }

    fn capabilities(&self) -> Capabilities {
        self.host.status().capabilities.expect("an audit begins after the archive was identified")
    }

    /// A session that was deleted during its comparison has no conflict.
    async fn report_conflict(
        &self,
        archive: ArchiveId,
        incarnation: &NumberedLife,
        error: &str,
    ) -> ReconcileResult<()> {
        if self.serves(archive, incarnation).await? {
            let session = incarnation.session();
            tracing::error!(%session, error, "cannot reconcile this session");
            self.host.board().differs(incarnation);
        }
        Ok(())
    }

    async fn redact_again(
        &self,
        archive: ArchiveId,
        session: &UnarchivedRow,
        depth: Depth,
    ) -> ReconcileResult<Outcome> {
        if session.redacted.is_empty() {
            return Ok(Outcome::Unneeded);
        }
        let incarnation = session.numbered_life();
        let mut tombstones =
            self.inspect(archive, async |it| it.redactions(incarnation.session()).await).await?;
        tombstones.retain(|it| {
            it.incarnation.life == incarnation.life
                && it.incarnation.generation == incarnation.generation
        });
        let mut redactions: Vec<Redaction> =
            tombstones.iter().map(|tombstone| tombstone.redaction).collect();
        let unrecorded =
            session.redacted.without(&redactions.iter().map(|it| (it.from, it.to)).collect());
        // The session has forgotten the time of each redaction. None is later than its last change.
        let at = session.row.updated_at;
        redactions.extend(unrecorded.iter().map(|(from, to)| Redaction { from, to, at }));
        if !unrecorded.is_empty() || depth == Depth::Full {
            let what = EraseStep::Text { redactions, step: TextStep::Objects { archive } };
            self.change(async || self.host.writer().erase_step(&incarnation, &what).await).await?;
        }
        Ok(if unrecorded.is_empty() { Outcome::Unneeded } else { Outcome::Repaired })
    }

    /// Carries out a plan. A conflict refuses it, and is reported.
    async fn execute(&self, subject: &Subject, plan: &Plan) -> ReconcileResult<WriteOutcome> {
        let archive = subject.archive;
        let incarnation = subject.session.numbered_life();
        if !self.tombstones(archive, &incarnation).await?.is_empty() {
            self.report_conflict(archive, &incarnation, "the archive has a deletion mark of it")
                .await?;
            return Ok(WriteOutcome::Refused);
        }

        match plan.writes {
            Writes::Events(ref missing) => self.write_events(&subject.session, missing).await,
            Writes::Parts { relink_after, has_tail } => {
                let written = async {
                    if let Some(after) = relink_after {
                        self.relink(subject, after).await?;
                    }
                    if has_tail {
                        let stored = progress(&subject.session).stored;
                        self.write_parts(subject, stored, subject.session.row.last_seq).await?;
                    }
                    Ok(WriteOutcome::Written)
                };
                let written = written.await;
                // A deletion or a redaction may have missed the new objects, also after a failure.
                self.change(async || {
                    self.host.writer().apply_tombstones(archive, &incarnation).await
                })
                .await?;
                written
            }
        }
    }

    /// Those of the events that two reads in a row do not return.
    async fn find_unreadable(&self, session: &UnarchivedRow, events: &Ranges) -> Ranges {
        let is_readable = async |first: Seq, last| {
            let read = || self.digest(session, Seq(first.0 - 1), last);
            read().await.is_ok() || read().await.is_ok()
        };
        find_losses(events, is_readable).await
    }

    /// Writes a session under its id.
    async fn write_events(
        &self,
        session: &UnarchivedRow,
        missing: &Ranges,
    ) -> ReconcileResult<WriteOutcome> {
        let UnarchivedRow { row, context, .. } = session;
        let incarnation = session.numbered_life();
        let writer = self.host.writer();
        let write = async || writer.write_session(&incarnation, row, context.as_deref()).await;
        if self.change(write).await?.is_none() {
            return Ok(WriteOutcome::Refused);
        }
        for (mut first, to) in missing.iter() {
            while first <= to {
                let lines = self.read(session, first, to.min(keys::object_end(first))).await?;
                match self
                    .change(async || writer.write_events(&incarnation, row, &lines).await)
                    .await?
                {
                    Some((_, last)) if first <= last => first = last.next(),
                    None => return Ok(WriteOutcome::Refused),
                    Some(_) => return Err(ReconcileError::EventDeclined(first)),
                }
            }
        }
        // The leader writes the record of a session with new events after those.
        let record =
            session.record.clone().filter(|_| session.archived_seq == session.row.last_seq);
        let record = record.map(|it| RecordDocument::new(incarnation.clone(), row, it));
        let ended =
            self.change(async || writer.end_turn(&incarnation, record.as_ref()).await).await?;
        Ok(ended.map_or(WriteOutcome::Refused, |()| WriteOutcome::Written))
    }

    /// Writes the objects from after an event to the watermark.
    async fn relink(&self, subject: &Subject, after: Seq) -> ReconcileResult<()> {
        let stored = progress(&subject.session).stored;
        assert!(after < stored.seq, "the plan has the same watermark");
        // Digests are sums, so this needs none of the earlier events.
        let later = self.digest(&subject.session, after, stored.seq).await?;
        let base = Point { seq: after, digest: stored.digest.wrapping_sub(later) };
        self.write_parts(subject, base, stored.seq).await
    }

    async fn write_parts(
        &self,
        subject: &Subject,
        mut base: Point,
        last: Seq,
    ) -> ReconcileResult<()> {
        let Subject { archive, session, captured_at } = subject;
        loop {
            let lines = self.read(session, base.seq.next(), last).await?;
            let (end, state) = (digest::after(base, &lines), SessionState::of(session));
            let state =
                if end.seq == session.row.last_seq { state } else { state.without_record() };
            let (incarnation, captured_at) = (session.numbered_life(), *captured_at);
            let part = Part { incarnation, state, captured_at, base, lines, tombstones: None };
            let put = async || self.host.writer().put_object(*archive, part.clone()).await;
            self.change(put).await?;
            if last <= end.seq {
                return Ok(());
            }
            base = end;
        }
    }

    /// The digest of the events after `after`, up to `last`.
    async fn digest(&self, session: &UnarchivedRow, after: Seq, last: Seq) -> ReconcileResult<u64> {
        let mut point = Point { seq: after, digest: 0 };
        while point.seq < last {
            point = digest::after(point, &self.read(session, point.seq.next(), last).await?);
        }
        Ok(point.digest)
    }

    /// The events from `first` to `last`, or as many as one part takes.
    async fn read(
        &self,
        session: &UnarchivedRow,
        first: Seq,
        last: Seq,
    ) -> ReconcileResult<Vec<Line>> {
        let (incarnation, mut lines) = (session.row.life(), Vec::new());
        let (mut cursor, mut bytes) = (Seq(first.0 - 1), 0);
        while cursor < last && bytes < ARCHIVE_PART_BYTES {
            let next = cursor.next();
            let limit = u32::try_from(last.min(keys::object_end(next)).0 - cursor.0);
            let limit = limit.expect("it is at most one object");
            let page = EventsPage { session: incarnation.session.clone(), cursor, limit };
            let events = self.host.read_events(&incarnation, session.kind, page).await;
            let events = events.filter(|events| events.first().is_some_and(|it| it.seq == next));
            for event in events.ok_or(ReconcileError::EventUnavailable(next))? {
                (cursor, bytes) = (event.seq, bytes + event.json.len());
                lines.push(Line::of_event(event.seq, event.json));
            }
        }
        // Forks may still need the originals of a new redaction. The session is unavailable then.
        if lines.iter().any(|line| line.is_redacted() && !session.redacted.contains(line.seq)) {
            self.session(ArchiveId(0), &incarnation.session).await?;
        }
        Ok(lines)
    }
}

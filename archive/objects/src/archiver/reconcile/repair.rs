//! Makes the archive hold again what the marks of one session claim, or what a receipt promises.
//! Any replica may do that, since all write the same content.

use std::collections::BTreeSet;

use model::api::{EventsPage, UnarchivedRow};
use model::archived::{EraseStep, Point, whole_objects};
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Micros, Seq};
use model::limits::ARCHIVE_PART_BYTES;
use model::reconcile::Reliance;
use model::redaction::{Ranges, Redaction, TextStep};

use super::{Host, Reconciler};
use crate::archiver::Writer;
use crate::archiver::copier::progress;
use crate::archiver::losses::find_losses;
use crate::error::ArchiveError;
use crate::formats::{DeletionMark, Line, RecordDocument, digest, keys};
use crate::packed::part::{LifePart, SessionState};
use crate::store::evidence::Holding;
use crate::store::{Layout, Store};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    /// Writes nothing while the archive has all marks, and all events outside packs.
    Sample,
    /// Also repeats each erasure, and writes each newer state.
    Full,
}

#[derive(Debug, Default)]
pub(super) struct Repair {
    /// Whether the archive lacked marks or events that the node could write again.
    pub(super) was_needed: bool,
    /// The events that this replica cannot read; empty if only another archive has them.
    pub(super) lost: Option<Ranges>,
}

/// A session on the node and in the archive.
struct Pair {
    archive: ArchiveId,
    session: UnarchivedRow,
    /// When the node's state was read.
    captured_at: Micros,
    holding: Holding,
    lost: Ranges,
}

impl<H: Host> Reconciler<'_, H> {
    /// Returns whether the archive lacked the deletion's mark.
    pub(super) async fn erase_again(
        &self,
        archive: ArchiveId,
        life: &NumberedLife,
        deleted_at: Micros,
        depth: Depth,
    ) -> Result<bool, String> {
        let mark = DeletionMark { life: life.clone(), deleted_at, is_erasable: true };
        let is_needed = !mark.is_outdated(self.host.wall())
            && !self.marks(archive, life).await?.iter().any(|it| it.is_erasable);
        // An import of 0.2.0 has brought a deleted session back in the same generation.
        if !(is_needed || depth == Depth::Full) || self.serves(archive, life).await? {
            return Ok(false);
        }
        let what = EraseStep::Objects { archive, deleted_at };
        self.change(async || self.host.writer().erase_step(life, &what).await)
            .await
            .map(|_| is_needed)
    }

    /// A session may end during the first attempt, which must not cost a whole pass.
    pub(super) async fn repair(
        &self,
        archive: ArchiveId,
        replica: &Reliance,
        depth: Depth,
    ) -> Result<Repair, String> {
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
    ) -> Result<Repair, String> {
        let captured_at = self.host.wall();
        let found = self.session(archive, &replica.life.session).await?;
        let Some(session) = found.filter(|it| it.row.life() == replica.life) else {
            return Ok(Repair::default());
        };
        let life = session.numbered_life();
        let mut repair = Repair {
            was_needed: self.redact_again(archive, &session, depth).await?,
            lost: replica.absent.map(|_| Ranges::EMPTY),
        };
        if !replica.is_marked && replica.evicted.is_empty() {
            return Ok(repair);
        }
        if session.progress.is_some() && self.host.status().layout == Some(Layout::V1) {
            return Err("the archive has the layout v1; set STARCITE_ARCHIVE_LAYOUT=packed".into());
        }
        let holding = self.inspect(archive, async |store| match store.holding(&life).await {
            // The life's objects are damaged, or have two histories.
            Err(ArchiveError::BadData(why)) => Ok(Err(why)),
            holding => holding.map(Ok),
        });
        let holding = match holding.await? {
            Ok(holding) => holding,
            Err(why) => return self.report_conflict(archive, &life, &why).await.map(|()| repair),
        };
        let lost = replica.evicted.without(&holding.events);
        let mut pair = Pair { archive, session, captured_at, holding, lost };
        if replica.is_marked && self.copy_again(&mut pair, replica, depth).await? {
            repair.was_needed = true;
            self.host.board().agrees(|it| *it == life.life);
        }
        // A deletion removes the events too.
        if !pair.lost.is_empty() && self.serves(archive, &life).await? {
            repair.lost = Some(pair.lost);
        }
        Ok(repair)
    }

    /// A session that was deleted during its comparison has no conflict.
    async fn report_conflict(
        &self,
        archive: ArchiveId,
        life: &NumberedLife,
        error: &str,
    ) -> Result<(), String> {
        if self.serves(archive, life).await? {
            tracing::error!(session = %life.session(), error, "cannot reconcile this session");
            self.host.board().differs(life);
        }
        Ok(())
    }

    /// Returns whether the archive lacked a mark.
    async fn redact_again(
        &self,
        archive: ArchiveId,
        session: &UnarchivedRow,
        depth: Depth,
    ) -> Result<bool, String> {
        if session.redacted.is_empty() {
            return Ok(false);
        }
        let life = session.numbered_life();
        let mut marks =
            self.inspect(archive, async |it| it.redactions(life.session()).await).await?;
        marks.retain(|it| it.life.life == life.life && it.life.generation == life.generation);
        let mut redactions: Vec<Redaction> = marks.iter().map(|mark| mark.redaction).collect();
        let unmarked =
            session.redacted.without(&redactions.iter().map(|it| (it.from, it.to)).collect());
        // The session has forgotten the time of each redaction. None is later than its last change.
        let at = session.row.updated_at;
        redactions.extend(unmarked.iter().map(|(from, to)| Redaction { from, to, at }));
        if !unmarked.is_empty() || depth == Depth::Full {
            let what = EraseStep::Text { redactions, step: TextStep::Objects { archive } };
            self.change(async || self.host.writer().erase_step(&life, &what).await).await?;
        }
        Ok(!unmarked.is_empty())
    }

    /// Returns whether events were missing that the node has.
    async fn copy_again(
        &self,
        pair: &mut Pair,
        replica: &Reliance,
        depth: Depth,
    ) -> Result<bool, String> {
        let (Pair { session, holding, .. }, status) = (&*pair, self.host.status());
        let elsewhere = match session.progress.is_some() || status.kind == "postgres" {
            true => session.elsewhere,
            false => whole_objects(session.elsewhere),
        };
        let claimed = match (session.progress, status.conditional) {
            (Some(progress), _) => progress.stored.seq,
            // Such a store takes only complete objects, whatever an earlier store has taken.
            (None, Some(false)) => Seq(keys::object_start(session.archived_seq.next()).0 - 1),
            (None, _) => session.archived_seq,
        };
        let missing = Ranges::of(elsewhere.next(), claimed).without(&holding.events);
        let (is_packed, mut to_read) = (status.layout != Some(Layout::V1), missing.clone());
        // New objects also take the events that the archive has only in the layout `v1`.
        let is_outdated = depth == Depth::Full && pair.is_newer();
        let may_write = session.progress.is_some() || !missing.is_empty() || is_outdated;
        if is_packed && may_write && pair.linked() < claimed {
            to_read.add(pair.linked().next(), claimed);
        }
        // A fork reads shared events from its source's objects, which may be lost too.
        let shared = to_read.without(&replica.evicted).within(Seq(1), replica.local_after);
        self.find_unreadable(pair, &shared).await;
        // An object needs the digest of the earlier events, which only a later mark gives.
        let unwritable = match (is_packed, pair.session.progress) {
            (true, None) if !pair.lost.is_empty() => return Ok(false),
            (true, _) => Ranges::of(Seq(1), pair.lost.last()),
            // An object of `v1` with a hole would get a checksum, and then count as complete.
            (false, _) if status.kind != "postgres" => {
                pair.lost.iter().map(|it| (keys::object_start(it.0), whole_objects(it.1))).collect()
            }
            (false, _) => pair.lost.clone(),
        };
        let missing = missing.without(&unwritable);
        let is_unlinked = pair.session.progress.is_some()
            && pair.lost.is_empty()
            && pair.linked() < pair.stored().seq;
        let is_needed = !missing.is_empty() || is_unlinked;
        if !(is_needed || is_outdated) {
            return Ok(false);
        }
        let life = pair.session.numbered_life();
        if !self.marks(pair.archive, &life).await?.is_empty() {
            let error = "the archive has a deletion mark of it";
            return self.report_conflict(pair.archive, &life, error).await.map(|()| false);
        }
        if !is_packed {
            return Ok(self.write_rows(pair, &missing).await? && is_needed);
        }
        let written = self.write_objects(pair, is_needed).await;
        // A deletion or a redaction may have missed the new objects.
        self.change(async || self.host.writer().apply_marks(pair.archive, &life).await).await?;
        written.map(|()| is_needed)
    }

    /// Counts those of the events as lost that two reads in a row do not return.
    async fn find_unreadable(&self, pair: &mut Pair, events: &Ranges) {
        let is_readable = async |first: Seq, last| {
            let read = || self.digest(&pair.session, Seq(first.0 - 1), last);
            read().await.is_ok() || read().await.is_ok()
        };
        let lost = find_losses(events, is_readable).await;
        lost.iter().for_each(|(first, last)| pair.lost.add(first, last));
    }

    /// Writes to the layout `v1` or to PostgreSQL. Returns false after a conflict, which the worker
    /// has reported.
    async fn write_rows(&self, pair: &Pair, missing: &Ranges) -> Result<bool, String> {
        let session = &pair.session;
        let UnarchivedRow { row, context, .. } = session;
        let life = session.numbered_life();
        let writer = self.host.writer();
        let write = async || writer.write_session(&life, row, context.as_deref()).await;
        if self.change(write).await?.is_none() {
            return Ok(false);
        }
        for (mut first, to) in missing.iter() {
            while first <= to {
                let lines = self.read(session, first, to.min(keys::object_end(first))).await?;
                match self.change(async || writer.write_events(&life, row, &lines).await).await? {
                    Some((_, last)) if first <= last => first = last.next(),
                    None => return Ok(false),
                    Some(_) => return Err(format!("the archive has not stored event {first}")),
                }
            }
        }
        // The leader writes the record of a session with new events after those.
        let record =
            session.record.clone().filter(|_| session.archived_seq == session.row.last_seq);
        let record = record.map(|it| RecordDocument::new(life.clone(), row, it));
        Ok(self.change(async || writer.end_turn(&life, record.as_ref()).await).await?.is_some())
    }

    /// Writes objects up to the session's last event, so that no lost pack matters. One of them
    /// ends at the mark, from which the leader continues.
    async fn write_objects(&self, pair: &Pair, has_gap: bool) -> Result<(), String> {
        let (stored, last) = (pair.stored(), pair.session.row.last_seq);
        let after = pair.linked().max(pair.lost.last());
        if has_gap && after < stored.seq {
            // Digests are sums, so this needs none of the earlier events.
            let later = self.digest(&pair.session, after, stored.seq).await?;
            let base = Point { seq: after, digest: stored.digest.wrapping_sub(later) };
            self.write_parts(pair, base, stored.seq).await?;
            if stored.seq == last {
                return Ok(());
            }
        }
        if stored.seq < pair.lost.last() {
            Ok(())
        } else {
            self.write_parts(pair, stored, last).await
        }
    }

    async fn write_parts(&self, pair: &Pair, mut base: Point, last: Seq) -> Result<(), String> {
        let Pair { archive, session, captured_at, .. } = pair;
        loop {
            let lines = self.read(session, base.seq.next(), last).await?;
            let (end, state) = (digest::after(base, &lines), SessionState::of(session));
            let state =
                if end.seq == session.row.last_seq { state } else { state.without_record() };
            let (life, captured_at) = (session.numbered_life(), *captured_at);
            let part = LifePart { life, state, captured_at, base, lines, marks: None };
            let put = async || self.host.writer().put_object(*archive, part.clone()).await;
            self.change(put).await?;
            if last <= end.seq {
                return Ok(());
            }
            base = end;
        }
    }

    /// The digest of the events after `after`, up to `last`.
    async fn digest(&self, session: &UnarchivedRow, after: Seq, last: Seq) -> Result<u64, String> {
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
    ) -> Result<Vec<Line>, String> {
        let (life, mut lines) = (session.row.life(), Vec::new());
        let (mut cursor, mut bytes) = (Seq(first.0 - 1), 0);
        while cursor < last && bytes < ARCHIVE_PART_BYTES {
            let next = cursor.next();
            let limit = u32::try_from(last.min(keys::object_end(next)).0 - cursor.0);
            let limit = limit.expect("it is at most one object");
            let page = EventsPage { session: life.session.clone(), cursor, limit };
            let events = self.host.read_events(&life, session.kind, page).await;
            let events = events.filter(|events| events.first().is_some_and(|it| it.seq == next));
            for event in events.ok_or_else(|| format!("event {next} is unavailable"))? {
                (cursor, bytes) = (event.seq, bytes + event.json.len());
                lines.push(Line::of_event(event.seq, event.json));
            }
        }
        // Forks may still need the originals of a new redaction. The session is unavailable then.
        if lines.iter().any(|line| line.is_redacted() && !session.redacted.contains(line.seq)) {
            self.session(ArchiveId(0), &life.session).await?;
        }
        Ok(lines)
    }
}

impl Pair {
    fn stored(&self) -> Point {
        progress(&self.session).stored
    }

    /// The last event up to the mark that an unbroken chain of objects reaches.
    fn linked(&self) -> Seq {
        let (mut digests, mut last) = (BTreeSet::from([0]), self.session.elsewhere);
        let stored = self.stored().seq;
        // The names ascend by their last events.
        for name in self.holding.names.iter().filter(|name| name.end.seq <= stored) {
            if digests.contains(&name.base) {
                digests.insert(name.end.digest);
                last = last.max(name.end.seq);
            }
        }
        last
    }

    /// Whether the node has a later state than the archive.
    fn is_newer(&self) -> bool {
        let (own, Some(there)) = (&self.session.row, &self.holding.row) else { return true };
        if own.last_seq < self.holding.events.last() || own.updated_at < there.updated_at {
            return false;
        }
        // Sessions that only 0.2.0 has archived have no record.
        let needs_record = self.holding.record.is_some()
            || self.session.progress.is_some()
            || !self.session.redacted.is_empty();
        (there.updated_at, there.version) < (own.updated_at, own.version)
            || self.holding.events.last() < self.session.archived_seq
            || (needs_record && self.holding.record != self.session.record)
    }
}

//! Writes sessions. Nothing is written of an incarnation that this node has deleted lately, and no
//! text that it has redacted. A write that a watermark or a receipt may rely on counts as a change.

use model::api::SessionRow;
use model::archived::{EraseStep, Point};
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Micros, Seq};
use model::limits::ARCHIVE_JOBS_BYTES_MAX;
use tokio::sync::SemaphorePermit;

use super::Worker;
use crate::archiver::counting::count_write;
use crate::archiver::status::ArchiveOperation;
use crate::archiver::{Backend, Clock, Liveness, Writer};
use crate::bucket::Bucket;
use crate::erasure::{deletion_steps, redaction_steps};
use crate::error::{ArchiveError, ArchiveResult, Conflict};
use crate::formats::{Line, RecordDocument};
use crate::packed::orphans::{self, Adopted};
use crate::packed::part::{Frame, Part};
use crate::packed::{folder, packs, replacing};

/// Compressing a larger part on an archiver's thread would delay clients' reads.
const SMALL_PART_BYTES: usize = 64 * 1024;

impl<S: Backend, C: Clock> Writer for Worker<S, C> {
    async fn write_events(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
        lines: &[Line],
    ) -> ArchiveResult<(ArchiveId, Seq)> {
        let first = lines.first().expect("a write has events").seq;
        let last = lines[lines.len() - 1].seq;
        let sizes: Vec<usize> = lines.iter().map(|line| line.json.len()).collect();
        let _room = self.reserve(row.bytes() + size_of_val(lines) + sizes.iter().sum::<usize>())?;
        let start = self.clock.now();
        let write = async |archive| {
            let mut lines = lines.to_vec();
            self.redactions(incarnation).mask(&mut lines);
            Ok((archive, self.store.write(incarnation, row, &lines).await?))
        };
        let written = self.in_turn(incarnation, write).await;
        let inserted = written.as_ref().ok().map(|(_, stored)| stored.inserted);
        count_write(&row.creator.tenant_id, &sizes, inserted, self.clock.now() - start);
        let (archive, stored) = written?;
        // The caller's watermark follows from this, and permits evictions.
        assert!(stored.last <= last, "a store confirms only events that it has compared");
        if stored.inserted > 0 {
            self.board.access().on_stored();
        }
        // A store without conditional writes declines an incomplete object in every round.
        if first <= stored.last {
            self.board.count_change();
        }
        Ok((archive, stored.last))
    }

    async fn write_session(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
        context: Option<&ContextState>,
    ) -> ArchiveResult<()> {
        let _room = self.reserve(row.bytes() + context.map_or(0, ContextState::bytes))?;
        let write = async |_| {
            let mut context = context.cloned();
            if let Some(context) = &mut context {
                let later = self.redactions(incarnation).after_state(row.last_seq, row.updated_at);
                later.mask_window(&mut context.window);
            }
            self.store.write_session(incarnation, row, context.as_ref()).await
        };
        self.in_turn(incarnation, write).await.inspect(|()| self.board.count_change())
    }

    async fn end_turn(
        &self,
        incarnation: &NumberedLife,
        record: Option<&RecordDocument>,
    ) -> ArchiveResult<()> {
        let _room = self.reserve(record.map_or(0, |it| it.record.len()))?;
        let end = async |_| {
            let record = record.filter(|it| !it.is_before(&self.redactions(incarnation)));
            deletion_steps::end_turn(&*self.store, incarnation, record).await
        };
        self.in_turn(incarnation, end).await.inspect(|()| self.board.count_change())
    }

    async fn put_pack(
        &self,
        archive: ArchiveId,
        frames: &[Frame],
        now: Micros,
    ) -> ArchiveResult<Option<String>> {
        let _room = self.reserve(frames.iter().map(|it| it.bytes.len()).sum())?;
        let _turns = self.packing.read().await;
        let put = self.in_bucket(archive, ArchiveOperation::Write, async |bucket| {
            let living = frames.iter().filter(|it| !self.deleted.lock().has(&it.incarnation));
            let masked = living.map(|it| self.masked(it)).collect::<Result<Vec<_>, _>>()?;
            let key = packs::put(bucket, &masked, now).await?;
            if key.is_some() {
                self.board.access().on_stored();
            }
            Ok(key)
        });
        put.await.inspect(|_| self.board.count_change())
    }

    async fn put_object(&self, archive: ArchiveId, part: Part) -> ArchiveResult<Option<Point>> {
        let frame = self.encode(part).await?;
        let _room = self.reserve(frame.bytes.len())?;
        self.board.progress().allow_upload(&frame.incarnation, frame.bytes.len());
        let _turn = self.turn(frame.incarnation.session()).write().await;
        let put = self.in_bucket(archive, ArchiveOperation::Write, async |bucket| {
            if self.deleted.lock().has(&frame.incarnation) {
                return Ok(None);
            }
            let masked = self.masked(&frame)?;
            folder::put(bucket, &masked).await?;
            self.board.access().on_stored();
            Ok(Some(masked.name.end))
        });
        put.await.inspect(|_| self.board.count_change())
    }

    async fn remove_pack(&self, archive: ArchiveId, key: &str) -> ArchiveResult<()> {
        self.in_bucket(archive, ArchiveOperation::Cleanup, async |it| it.delete(key).await).await
    }

    async fn apply_tombstones(
        &self,
        archive: ArchiveId,
        incarnation: &NumberedLife,
    ) -> ArchiveResult<Liveness> {
        let apply = self.in_bucket(archive, ArchiveOperation::Cleanup, async |bucket| {
            let replaced = replacing::replace(bucket, incarnation).await;
            if self.store.is_deleted(incarnation).await? {
                return folder::erase(bucket, incarnation).await.map(|()| Liveness::Deleted);
            }
            replaced.map(|()| Liveness::Living)
        });
        apply.await
    }

    async fn check_living(
        &self,
        archive: ArchiveId,
        incarnation: &NumberedLife,
    ) -> ArchiveResult<Liveness> {
        let check = self.in_bucket(archive, ArchiveOperation::Cleanup, async |bucket| {
            if !self.store.is_deleted(incarnation).await? {
                return Ok(Liveness::Living);
            }
            if self.deleted.lock().has(incarnation) {
                return Ok(Liveness::Deleted);
            }
            folder::erase(bucket, incarnation).await?;
            Err(ArchiveError::Conflict(Conflict::Incarnation))
        });
        let checked = check.await;
        self.report_conflict(incarnation, checked.as_ref().err());
        checked
    }

    async fn adopt(&self, archive: ArchiveId, now: Micros, age: u64) -> ArchiveResult<Adopted> {
        let adopt = async |bucket: &S::Bucket| orphans::adopt(bucket, now, age).await;
        let adopted = self.in_bucket(archive, ArchiveOperation::Adopt, adopt).await?;
        for damage in &adopted.damage {
            tracing::error!(damage, "a pack was damaged; its intact parts were kept");
        }
        Ok(adopted)
    }

    async fn sweep(&self, now: Micros, after: Option<&str>) -> ArchiveResult<Option<String>> {
        let sweep = async |_| redaction_steps::sweep(&*self.store, now, after).await;
        self.as_writer(ArchiveOperation::Cleanup, sweep).await
    }

    async fn erase_step(&self, incarnation: &NumberedLife, what: &EraseStep) -> ArchiveResult<()> {
        let erased = match what {
            EraseStep::Text { redactions, step } => {
                self.redact(incarnation, redactions, *step).await
            }
            _ => self.delete(incarnation, what).await,
        };
        if what.archive().is_some() {
            self.board.set_erase_error(erased.as_ref().err().map(ArchiveError::to_string));
            if erased.is_ok() {
                self.board.count_change();
            }
        }
        erased
    }
}

impl<S: Backend, C: Clock> Worker<S, C> {
    /// Compresses a part.
    pub(crate) async fn encode(&self, part: Part) -> ArchiveResult<Frame> {
        let record = part.state.record.as_ref().map_or(0, |record| record.len());
        let bytes = record + part.lines.iter().map(|line| line.json.len()).sum::<usize>();
        if bytes <= SMALL_PART_BYTES {
            return Ok(part.encode());
        }
        let _room = self.reserve(bytes)?;
        let _permit = self.compressing.acquire().await;
        Ok(self.clock.compute(move || part.encode()).await)
    }

    /// A write that exceeds one thread's share of the bound counts as that share.
    fn reserve(&self, bytes: usize) -> ArchiveResult<SemaphorePermit<'_>> {
        let bytes = u32::try_from(bytes.min(ARCHIVE_JOBS_BYTES_MAX)).expect("it is some megabytes");
        self.write_bytes.try_acquire_many(bytes).map_err(|_| ArchiveError::QueueFull)
    }

    /// Runs a write of the layout `v1` or of PostgreSQL, after the session's earlier writes.
    async fn in_turn<T>(
        &self,
        incarnation: &NumberedLife,
        write: impl AsyncFn(ArchiveId) -> ArchiveResult<T>,
    ) -> ArchiveResult<T> {
        let _turn = self.turn(incarnation.session()).write().await;
        if self.deleted.lock().has(incarnation) {
            return Err(ArchiveError::SessionDeleted);
        }
        let mut written = self.change(&write).await;
        if matches!(written, Err(ArchiveError::Conflict(_))) {
            self.change(async |_| {
                deletion_steps::erase_deleted(&*self.store, incarnation.session()).await
            })
            .await?;
            written = self.change(&write).await;
        }
        if matches!(written, Err(ArchiveError::Conflict(Conflict::Incarnation))) {
            Box::pin(self.note_refusal(incarnation)).await?;
        }
        self.report_conflict(incarnation, written.as_ref().err());
        written
    }

    /// Leaves a trace of a session whose id another one has, so that a restore can name both.
    async fn note_refusal(&self, incarnation: &NumberedLife) -> ArchiveResult<()> {
        if self.board.is_new_conflict(incarnation) && !self.store.is_deleted(incarnation).await? {
            self.amend_note(|note| note.set_refused(&incarnation.life, true)).await?;
        }
        Ok(())
    }

    /// Runs a change of the layout `packed`.
    async fn in_bucket<T>(
        &self,
        archive: ArchiveId,
        operation: ArchiveOperation,
        work: impl AsyncFn(&S::Bucket) -> ArchiveResult<T>,
    ) -> ArchiveResult<T> {
        self.check_archive(Some(archive)).await?;
        let no_packs = || ArchiveError::BadData("a database has no packs".to_owned());
        let bucket = self.store.parts().ok_or_else(no_packs)?.bucket();
        self.as_writer(operation, async |_| work(bucket).await).await
    }

    /// A part without the text of redactions that came after its events were read.
    fn masked(&self, frame: &Frame) -> ArchiveResult<Frame> {
        let redactions = self.redactions(&frame.incarnation);
        if redactions.after_state(frame.name.end.seq, frame.name.updated_at).is_empty() {
            return Ok(frame.clone());
        }
        let mut part = frame.part()?;
        part.mask(&redactions);
        Ok(part.encode())
    }
}

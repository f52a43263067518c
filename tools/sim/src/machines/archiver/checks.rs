//! Checks the results of an archiver's operations while the run goes on.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use model::api::SessionRow;
use model::archived::{EraseStep, Point};
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Micros, Seq};
use objects::archiver::{Liveness, Writer};
use objects::formats::{Line, RecordDocument, chunk};
use objects::packed::catalog::{Catalog, Tombstones};
use objects::packed::orphans::Adopted;
use objects::packed::part::{Frame, Part};
use objects::store::{ArchiveError, ArchiveResult};

use super::Archiver;
use crate::base::marks;
use crate::base::queue::MILLI;

/// Lives of reused ids that are read again, and the microseconds between two such reads.
const LIVES_READ: usize = 4;
const LIFE_READ_INTERVAL: u64 = 50 * MILLI;
/// Microseconds between two restores of a session while the cluster runs.
const RESTORE_INTERVAL: u64 = 500 * MILLI;

#[derive(Debug, Default)]
pub(super) struct Checks {
    /// The lives whose deletion has reached the worker, and whether it has confirmed a step.
    deleted: RefCell<BTreeMap<NumberedLife, bool>>,
    /// The lives that are being written, each with the number of its operation.
    writing: RefCell<BTreeSet<(NumberedLife, u64)>>,
    operations: Cell<u64>,
    races: Cell<u64>,
    /// The last lives of reused ids that were written, each with its archive and its first event.
    written: RefCell<VecDeque<(ArchiveId, NumberedLife, Line)>>,
    /// The last sessions that were written to packs, each with its last event.
    promised: RefCell<VecDeque<(NumberedLife, Seq)>>,
    /// The number of the first operation after the store went back in time.
    rollback: Cell<Option<u64>>,
}

impl Archiver {
    /// How many deletions have arrived during a write of their session.
    pub(crate) fn races(&self) -> u64 {
        self.checks.races.get()
    }

    /// The store has gone back in time, and breaks the promises of earlier packs.
    pub(crate) fn forget_promises(&self) {
        self.checks.promised.take();
        self.checks.rollback.set(Some(self.checks.operations.get()));
    }

    /// Runs an operation. `has_acted` says whether it has changed the archive, or has permitted an
    /// eviction, which only the owner may do.
    pub(super) async fn as_owner<T>(
        &self,
        work: impl Future<Output = T>,
        has_acted: impl Fn(&T) -> bool,
    ) -> T {
        let contest = self.setup.contest.as_ref().map(|contest| (contest, contest.now.get()));
        let result = Box::pin(work).await;
        if let Some((contest, began)) = contest.filter(|_| has_acted(&result)) {
            let is_shared = contest.has_rival_owned_since(self.setup.holder, began);
            assert!(!is_shared, "two servers own the archive");
        }
        result
    }

    /// The same for a write of one life.
    async fn write<T>(
        &self,
        life: &NumberedLife,
        work: impl Future<Output = T>,
        has_acted: impl Fn(&T) -> bool,
    ) -> T {
        let entry = (life.clone(), self.checks.begin());
        self.checks.writing.borrow_mut().insert(entry.clone());
        let result = self.as_owner(work, &has_acted).await;
        self.checks.writing.borrow_mut().remove(&entry);
        let is_late = self.checks.deleted.borrow().get(life) == Some(&true) && has_acted(&result);
        assert!(!is_late, "{life:?} was written after the worker had confirmed its deletion");
        result
    }

    /// Reads lives while their ids are erased and used again, as a node does that was restored from
    /// a backup. A read may fail, but must not return an event of another life.
    pub(super) async fn read_earlier_lives(self: Rc<Archiver>) {
        // The node's own worker would respond from its cache, and report the failures.
        let (reader, _) =
            super::worker(&self.way, false, 0, self.setup.holder, self.worker.threads());
        for turn in 0_usize.. {
            self.way.desk.rest(LIFE_READ_INTERVAL).await;
            let next = self.checks.written.borrow().get(turn % LIVES_READ).cloned();
            let Some((archive, life, line)) = next else { continue };
            let read = reader.read(Some(archive), (&life, None), line.seq..=line.seq, None).await;
            if let Ok(events) = read {
                let found = Line::of_event(events[0].seq, events[0].json.clone());
                let is_same = chunk::first_missing(&[found], &[line]).is_none();
                assert!(is_same, "{life:?} has the event of another life");
            }
        }
    }

    /// Reads sessions as a restore does, as if all nodes were lost at that moment. A restore must
    /// find every event that a mark had promised, unless the session has a deletion mark.
    pub(super) async fn restore_promised(self: Rc<Archiver>) {
        for turn in 0_usize.. {
            self.way.desk.rest(RESTORE_INTERVAL).await;
            let next = self.checks.promised.borrow().get(turn % LIVES_READ).cloned();
            let Some((life, seq)) = next else { continue };
            let rollback = self.checks.rollback.get();
            let (bucket, catalog) = (&self.way, Catalog::default());
            let restored = async {
                catalog.refresh(bucket).await?;
                let history =
                    catalog.session(bucket, &Tombstones::default(), life.session()).await?;
                Ok::<_, ArchiveError>((
                    history,
                    Tombstones::read(bucket, Some(life.session())).await?,
                ))
            };
            // Running writers can show a gap for a moment. The final audit finds one that stays.
            let Ok((history, marked)) = restored.await else { continue };
            let last = history.map(|history| (history.incarnation.life.created_at, history.last()));
            let is_kept = last.is_some_and(|last| last.0 != life.life.created_at || seq <= last.1);
            assert!(
                is_kept || marked.contains(&life) || rollback != self.checks.rollback.get(),
                "a restore has {last:?} of {life:?} at {seq}"
            );
        }
    }
}

impl Writer for Archiver {
    async fn write_events(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        lines: &[Line],
    ) -> ArchiveResult<(ArchiveId, Seq)> {
        let write = self.worker.write_events(life, row, lines);
        let (archive, last) = self.write(life, write, Result::is_ok).await?;
        if lines[0].seq <= last {
            self.checks.note_written(archive, life.clone(), &lines[0]);
        }
        Ok((archive, last))
    }

    async fn write_session(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        context: Option<&ContextState>,
    ) -> ArchiveResult<()> {
        self.write(life, self.worker.write_session(life, row, context), Result::is_ok).await
    }

    async fn end_turn(
        &self,
        life: &NumberedLife,
        record: Option<&RecordDocument>,
    ) -> ArchiveResult<()> {
        self.write(life, self.worker.end_turn(life, record), Result::is_ok).await
    }

    async fn put_pack(
        &self,
        archive: ArchiveId,
        frames: &[Frame],
        now: Micros,
    ) -> ArchiveResult<Option<String>> {
        let number = self.checks.begin();
        let key = self.as_owner(self.worker.put_pack(archive, frames, now), Result::is_ok).await?;
        if self.checks.rollback.get() <= Some(number) {
            let deleted = self.checks.deleted.borrow();
            let mut promised = self.checks.promised.borrow_mut();
            let written = frames.iter().filter(|it| !deleted.contains_key(&it.incarnation));
            written.for_each(|it| promised.push_front((it.incarnation.clone(), it.name.end.seq)));
            promised.truncate(LIVES_READ);
        }
        Ok(key)
    }

    async fn put_object(&self, archive: ArchiveId, part: Part) -> ArchiveResult<Option<Point>> {
        let life = part.incarnation.clone();
        let first = part.lines.first().cloned();
        let put = self.worker.put_object(archive, part);
        let end = self.write(&life, put, |it| matches!(it, Ok(Some(_)))).await?;
        if let Some(first) = first {
            self.checks.note_written(archive, life, &first);
        }
        Ok(end)
    }

    async fn remove_pack(&self, archive: ArchiveId, key: &str) -> ArchiveResult<()> {
        self.as_owner(self.worker.remove_pack(archive, key), Result::is_ok).await
    }

    async fn apply_tombstones(
        &self,
        archive: ArchiveId,
        life: &NumberedLife,
    ) -> ArchiveResult<Liveness> {
        self.as_owner(self.worker.apply_tombstones(archive, life), Result::is_ok).await
    }

    async fn check_living(
        &self,
        archive: ArchiveId,
        life: &NumberedLife,
    ) -> ArchiveResult<Liveness> {
        self.as_owner(self.worker.check_living(archive, life), Result::is_ok).await
    }

    async fn adopt(&self, archive: ArchiveId, now: Micros, age: u64) -> ArchiveResult<Adopted> {
        self.as_owner(self.worker.adopt(archive, now, age), Result::is_ok).await
    }

    async fn sweep(&self, now: Micros, after: Option<&str>) -> ArchiveResult<Option<String>> {
        self.as_owner(self.worker.sweep(now, after), Result::is_ok).await
    }

    async fn erase_step(&self, life: &NumberedLife, what: &EraseStep) -> ArchiveResult<()> {
        let checks = &self.checks;
        let number = checks.begin();
        let is_deletion = !matches!(what, EraseStep::Text { .. });
        if is_deletion {
            checks.deleted.borrow_mut().entry(life.clone()).or_default();
        }
        // This step sends no request, so only the lock can make it wait.
        if *what == EraseStep::Writes && checks.has_write_before(life, number) {
            checks.races.set(checks.races.get() + 1);
        }
        let forget = self.worker.erase_step(life, what);
        let result = self.as_owner(forget, |it| it.is_ok() && what.archive().is_some()).await;
        assert!(!checks.has_write_before(life, number), "an erasure of {life:?} overtook a write");
        if is_deletion && result.is_ok() {
            checks.deleted.borrow_mut().insert(life.clone(), true);
        }
        result
    }
}

impl Checks {
    /// Returns the operation's number.
    fn begin(&self) -> u64 {
        self.operations.replace(self.operations.get() + 1)
    }

    fn has_write_before(&self, life: &NumberedLife, number: u64) -> bool {
        self.writing.borrow().iter().any(|write| write.0 == *life && write.1 < number)
    }

    fn note_written(&self, archive: ArchiveId, life: NumberedLife, first: &Line) {
        let mut written = self.written.borrow_mut();
        let is_reused = life.session().as_str().starts_with(marks::NAME);
        if is_reused && written.iter().all(|(_, known, _)| *known != life) {
            written.push_front((archive, life, first.clone()));
            written.truncate(LIVES_READ);
        }
    }
}

//! Writes all tables anew from their current records. It derives the other keys again and reads no
//! superseded record, so it gets rid of damage that a merge would stop at, or copy. It also
//! converts tables whose filters lack the lists' keys.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use model::ids::ArchiveId;

use crate::effect::FileName;
use crate::files::file_set::FileSet;
use crate::files::flush::TablePlan;
use crate::files::flush::other_keys::OtherKeys;
use crate::files::table_writer::TableWriter;
use crate::state::residency::Residency;
use crate::state::residency::filing::Filing;
use crate::state::residency::stored_record::StoredRecord;
use crate::tables::builder::FilterPlan;
use crate::tables::keys::{self, Key, KeyRange};
use crate::tables::table::Table;
use crate::tables::{PageSource, Unread};

/// The work of a step beside its bytes.
const STEP_WORK: usize = 64;
/// Decoding a record takes several times as long as copying it.
const DECODING_WEIGHT: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct Rebuild {
    /// Its earlier tables are the inputs.
    plan: TablePlan,
    /// The records that are left: some keys, and the ranges after them.
    next: VecDeque<Key>,
    rest: VecDeque<KeyRange>,
    writer: Option<TableWriter>,
    left_for_table: usize,
    others: OtherKeys,
    outputs: Vec<Arc<Table>>,
    /// What the inputs' checkpoint says, and what their records show.
    stated: Counts,
    counted: Counts,
}

/// See [`crate::files::checkpoint::StoredIn`].
#[derive(Debug, Default)]
struct Counts {
    sessions: u64,
    archives: BTreeMap<ArchiveId, u64>,
}

impl Rebuild {
    /// The plan must have the tables of the durable checkpoint. `ranges` are those of the shard's
    /// groups, ascending: a damaged page that is superseded for all of them still spans their gaps.
    pub(crate) fn new(
        plan: TablePlan,
        ranges: VecDeque<KeyRange>,
        residency: &Residency,
    ) -> Rebuild {
        let (sessions, archives) = (residency.stored_sessions, residency.archives.clone());
        Rebuild { plan, rest: ranges, stated: Counts { sessions, archives }, ..Rebuild::default() }
    }

    fn has_records_left(&self) -> bool {
        !(self.rest.is_empty() && self.next.is_empty())
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.writer.is_none() && !self.has_records_left()
    }

    /// The files that it has begun.
    pub(crate) fn files(&self) -> impl Iterator<Item = FileName> {
        let open = self.writer.iter().map(TableWriter::file);
        self.outputs.iter().map(|table| table.file()).chain(open)
    }

    /// Does a slice of work. Returns whether more can be done at once.
    pub(crate) fn work(
        &mut self,
        source: &mut dyn PageSource,
        files: &mut FileSet,
    ) -> Result<bool, Unread> {
        if let Some(writer) = self.writer.take_if(|writer| writer.is_complete(files)) {
            self.outputs.extend(writer.into_table(files).map(Arc::new));
        }
        if self.writer.is_none() && self.has_records_left() {
            self.begin_table(files);
        }
        let Some(mut writer) = self.writer.take() else { return Ok(false) };
        let outcome = self.put_some(&mut writer, source, files);
        let goes_on = writer.end_slice(files);
        self.writer = Some(writer);
        outcome.map(|()| goes_on)
    }

    fn begin_table(&mut self, files: &mut FileSet) {
        self.left_for_table = OtherKeys::records_max(self.plan.key_bytes_max);
        self.writer = Some(TableWriter::create(files, FilterPlan::Counted, self.plan.page_bytes));
    }

    fn put_some(
        &mut self,
        writer: &mut TableWriter,
        source: &mut dyn PageSource,
        files: &FileSet,
    ) -> Result<(), Unread> {
        let mut room = files.slice_bytes;
        while 0 < room && writer.has_room(files) {
            let work = if self.left_for_table == 0 || !self.has_records_left() {
                self.others.put_next(writer)
            } else {
                self.put_record(writer, source)?
            };
            room = room.saturating_sub(work + STEP_WORK);
        }
        Ok(())
    }

    /// Copies the next record, or finds further keys. Returns the work in bytes.
    fn put_record(
        &mut self,
        writer: &mut TableWriter,
        source: &mut dyn PageSource,
    ) -> Result<usize, Unread> {
        let inputs = &self.plan.earlier;
        let Some(key) = self.next.front() else {
            let rest = self.rest.front_mut().expect("records are left");
            let part = inputs.keys(source, rest, usize::MAX)?;
            match part.next {
                Some(start) => rest.start = start,
                None => drop(self.rest.pop_front()),
            }
            self.next = part.items.into();
            return Ok(self.next.len() * STEP_WORK);
        };
        let id = keys::id_of(key);
        let copy = |value: &[u8]| {
            let record = StoredRecord::decode(&id, value)?;
            writer.put(key, Some(value));
            Some((record, value.len()))
        };
        let (record, bytes) = inputs.get(source, key, copy)?.expect("the inputs have its key");
        let filing = Filing::of(record.session.as_ref(), record.receipts.iter().map(|it| &it.1));
        self.others.add(key, &id, &Filing::default(), &filing);
        self.counted.sessions += u64::from(record.session.is_some());
        filing.archives.iter().for_each(|it| *self.counted.archives.entry(*it).or_default() += 1);
        let is_full = self.plan.key_bytes_max <= self.others.held_bytes();
        self.left_for_table = if is_full { 0 } else { self.left_for_table - 1 };
        self.next.pop_front();
        Ok(bytes * DECODING_WEIGHT)
    }

    /// Takes the superseded records out of the counts, which no running flush may have copied.
    /// Returns the number of inputs, and the tables that replace them.
    pub(crate) fn finish(self, residency: &mut Residency) -> (usize, Vec<Arc<Table>>) {
        let Rebuild { stated, counted, .. } = self;
        let superseded = stated.sessions.checked_sub(counted.sessions);
        residency.unloaded -= superseded.expect("the checkpoint counts each stored session");
        for (archive, count) in &mut residency.archives {
            let of = |counts: &Counts| counts.archives.get(archive).copied().unwrap_or(0);
            *count -= of(&stated) - of(&counted);
        }
        residency.archives.retain(|_, count| 0 < *count);
        (self.plan.earlier.files.len(), self.outputs)
    }
}

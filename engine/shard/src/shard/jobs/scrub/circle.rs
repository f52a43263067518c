//! One circle of the scrub: each session with its blocks, each table, and then each chunk.

use std::collections::VecDeque;

use model::ids::{Seq, SessionId};

use super::file_check::FileCheck;
use super::{Next, Parts};
use crate::files::block_reads::{PendingRead, Purpose};
use crate::state::residency::stored_record::StoredRecord;
use crate::state::residency::walk::Walk;
use crate::state::sessions::{Sessions, Slot};
use crate::tables::keys::{self, Key, Section};
use crate::tables::{PageSource, Unread};

#[derive(Debug, Default)]
pub(super) struct Circle {
    /// The walk over the records.
    walk: Walk,
    /// Its next sessions, each with the seq after the first event of its last checked block.
    walked: VecDeque<(SessionId, Seq)>,
    /// Files from this number on are newer than the walk. With them, a circle might never end.
    files_end: Option<u64>,
    /// The number of a table and the place of its next page. The index follows the last page.
    page: (u64, usize),
    /// Whether the cache has dropped its copy of that page.
    is_page_requested: bool,
    /// The keys of the previous page whose values are damaged or erased.
    undecoded: Vec<Key>,
    /// The number from which on chunks are unchecked.
    chunk: u64,
    /// Whether it has passed something that it could not read.
    pub(super) has_omissions: bool,
}

#[derive(Debug)]
pub(super) enum Step {
    Unfinished(Next),
    /// A block of the step's session is to be read.
    Read(PendingRead),
    /// The step consists of this check.
    Check(FileCheck),
    Done(Next),
    /// The circle is complete.
    Last,
}

impl Circle {
    pub(super) fn new(walk: Walk) -> Circle {
        Circle { walk: walk.past_damage(), ..Circle::default() }
    }

    /// About how many steps a circle has.
    pub(super) fn steps(parts: &Parts) -> u128 {
        let tables = parts.machine.residency.tables.files.iter();
        let pages = tables.map(|table| table.pages() + 1).sum::<usize>();
        let chunks = parts.files.chunks.numbers().len();
        u128::from(parts.machine.session_count()) + (pages + chunks) as u128 + 1
    }

    pub(super) fn work(&mut self, parts: &mut Parts) -> Step {
        if !self.walked.is_empty() {
            return self.check_session(parts);
        }
        if !self.walk.is_over() {
            return self.find_sessions(parts);
        }
        if !self.undecoded.is_empty() {
            return self.check_value(parts);
        }
        let end = *self.files_end.get_or_insert(parts.files.next_number());
        self.check_table(parts, end).or_else(|| self.check_chunk(parts, end)).unwrap_or(Step::Last)
    }

    /// Passing only receipts counts as a step.
    fn find_sessions(&mut self, parts: &mut Parts) -> Step {
        let (walk, machine) = (self.walk.in_steps_of(parts.slice_records), &mut parts.machine);
        let Ok(slots) = machine.walk(parts.pages, walk) else {
            return Step::Unfinished(Next::Idle);
        };
        let ids = slots.into_iter().map(|slot| (machine.sessions.id(slot).clone(), Seq(0)));
        self.walked.extend(ids);
        self.has_omissions |= !std::mem::take(&mut self.walk.losses).is_empty();
        if self.walked.is_empty() { Step::Done(Next::Again) } else { Step::Unfinished(Next::Again) }
    }

    fn check_session(&mut self, parts: &mut Parts) -> Step {
        let machine = &mut parts.machine;
        let (id, from) = self.walked.front_mut().expect("the walk has found a session");
        match machine.load_in_passing(parts.pages, id.as_str()) {
            Ok(()) => {}
            Err(Unread::Pending) => return Step::Unfinished(Next::Idle),
            Err(Unread::Damaged(_)) => self.has_omissions = true,
        }
        let slot = machine.sessions.resident(id.as_str());
        if let Some(read) = slot.and_then(|slot| next_block(&machine.sessions, slot, *from)) {
            *from = read.extent.first.next();
            return Step::Read(read);
        }
        self.walked.pop_front();
        Step::Done(Next::Idle)
    }

    /// Reads the next page from the disk, with its values: the walk has taken some records from
    /// memory, which a start cannot do. `None` after the last table.
    fn check_table(&mut self, parts: &mut Parts, end: u64) -> Option<Step> {
        let tables = parts.machine.residency.tables.files.iter();
        let unchecked = tables.filter(|table| (self.page.0..end).contains(&table.mark.number));
        let table = unchecked.min_by_key(|table| table.mark.number)?;
        if table.mark.number != self.page.0 {
            self.page = (table.mark.number, 0);
            self.is_page_requested = false;
        }
        let (number, place) = self.page;
        if place == table.pages() {
            self.page = (number + 1, 0);
            return Some(Step::Check(FileCheck::of_table(table)));
        }
        if !std::mem::replace(&mut self.is_page_requested, true) {
            parts.pages.drop_page(table, place);
        }
        match parts.pages.on_disk().page(table, place) {
            Ok(page) => {
                for entry in page.from(&[]).take_while(|it| it.key[0] == Section::Records as u8) {
                    if entry.value.is_some_and(|value| decode(entry.key, value).is_none()) {
                        self.undecoded.push(entry.key.into());
                    }
                }
            }
            Err(Unread::Pending) => return Some(Step::Unfinished(Next::Idle)),
            Err(Unread::Damaged(_)) => self.has_omissions = true,
        }
        self.page = (number, place + 1);
        self.is_page_requested = false;
        Some(Step::Done(Next::Idle))
    }

    /// Erasure overwrites earlier versions, so only the newest one counts. Its lookup reports the
    /// damage.
    fn check_value(&mut self, parts: &mut Parts) -> Step {
        let key = self.undecoded.last().expect("a value is left");
        let pages = &mut parts.pages.on_disk();
        match parts.machine.residency.tables.get(pages, key, |it| decode(key, it)) {
            Ok(_) => {}
            Err(Unread::Pending) => return Step::Unfinished(Next::Idle),
            Err(Unread::Damaged(_)) => self.has_omissions = true,
        }
        self.undecoded.pop();
        Step::Unfinished(Next::Again)
    }

    /// `None` after the last chunk.
    fn check_chunk(&mut self, parts: &Parts, end: u64) -> Option<Step> {
        let chunk = parts.files.chunks.first_from(self.chunk).filter(|chunk| *chunk < end)?;
        self.chunk = chunk + 1;
        Some(Step::Check(FileCheck::of_chunk(chunk, parts.files.chunks.get(chunk)?.directory)))
    }
}

fn decode(key: &[u8], value: &[u8]) -> Option<StoredRecord> {
    StoredRecord::decode(&keys::id_of(key), value)
}

/// The read of a session's first block on this disk that begins at `from` or later.
fn next_block(sessions: &Sessions, slot: Slot, from: Seq) -> Option<PendingRead> {
    let session = sessions.living(slot)?;
    let checked = session.extents.partition_point(|extent| extent.first < from);
    let next = session.extents[checked..].iter().find(|extent| extent.archive().is_none())?;
    let life = session.numbered_life(sessions.id(slot).clone());
    Some(PendingRead::whole(Purpose::Scrub, life, session.block_of(next.first)?))
}

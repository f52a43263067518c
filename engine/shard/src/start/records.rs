//! Loads records from tables with blocking reads, before a shard runs or without one.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::ids::{GroupId, Placement, SessionId};
use model::limits::BLOCK_BYTES;
use raft::Index;

use crate::effect::FileName;
use crate::files::checkpoint::StoredIn;
use crate::shard::Shard;
use crate::start::file_window::FileWindow;
use crate::start::recovery::Files;
use crate::state::machine::Machine;
use crate::state::residency::loading::Reach;
use crate::state::residency::pinned::PinnedCursor;
use crate::state::residency::stored_record::visit_sessions;
use crate::state::residency::walk::Walk;
use crate::state::session::Session;
use crate::tables::cache::READ_ATTEMPTS;
use crate::tables::keys::{self, KeyRange, Section};
use crate::tables::page::Page;
use crate::tables::table::{Table, TableMark};
use crate::tables::{Loss, PageSource, TableDamage, Tables, Unread};
use crate::wal::LogIdentity;

const WRONG_TABLE: &str = "the table is truncated, or is of another shard or node";

/// A page with its place in its table.
type LastPage = Option<(usize, Arc<Page>)>;

/// Reads pages at once, and keeps of each table the last one with records and the last other one.
pub(crate) struct BlockingPages<'a, F: Files> {
    files: &'a F,
    last: BTreeMap<u64, [LastPage; 2]>,
    error: Option<F::Error>,
}

/// What the reader of a shard's files does about records that it needs and cannot read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnDamage {
    Fail,
    /// The shard starts without them, and replaces them from other nodes.
    Heal,
    /// No shard may run on the result.
    Continue,
}

impl<F: Files> PageSource for BlockingPages<'_, F> {
    fn page(&mut self, table: &Table, place: usize) -> Result<Arc<Page>, Unread> {
        let last = self.last.entry(table.mark.number).or_default();
        if let Some((_, page)) = last.iter().flatten().find(|(known, _)| *known == place) {
            return Ok(Arc::clone(page));
        }
        let (part, damaged) = (table.part(place..place + 1), Unread::Damaged(table.damage(place)));
        let bytes = self.files.read(table.file(), part.clone()).map_err(|error| {
            self.error = Some(error);
            damaged
        })?;
        let page = Arc::new(table.page(place, &bytes, part.start).ok_or(damaged)?);
        let is_record = page.entry(0).is_some_and(|entry| entry.key[0] == Section::Records as u8);
        last[usize::from(is_record)] = Some((place, Arc::clone(&page)));
        Ok(page)
    }

    fn reject(&mut self, table: &Table, place: usize) -> Unread {
        Unread::Damaged(table.damage(place))
    }
}

impl<'a, F: Files> BlockingPages<'a, F> {
    pub(crate) fn new(files: &'a F) -> BlockingPages<'a, F> {
        BlockingPages { files, last: BTreeMap::new(), error: None }
    }

    pub(super) fn error(&mut self, unread: Unread) -> F::Error {
        let Unread::Damaged(damage) = unread else { unreachable!("these reads block") };
        let what = format!("the page at byte {} is damaged", damage.offset);
        self.error.take().unwrap_or_else(|| self.files.damaged(damage.file, &what))
    }

    /// Loads the records of a range. Returns those that cannot be read.
    pub(crate) fn load_range(&mut self, machine: &mut Machine, range: KeyRange) -> Vec<Loss> {
        let mut walk = Walk::over(range).with(Reach::Family).past_damage();
        while !walk.is_over() && !machine.residency.tables.files.is_empty() {
            machine.walk(self, &mut walk).expect("these reads block");
        }
        walk.losses
    }
}

/// Opens the tables of a checkpoint, and loads the records that must be in memory.
pub(crate) fn open_tables<F: Files>(
    files: &F,
    identity: LogIdentity,
    stored: &StoredIn,
    machine: &mut Machine,
    on_damage: OnDamage,
) -> Result<(), F::Error> {
    let residency = &mut machine.residency;
    (residency.unloaded, residency.awaited) = (stored.sessions, stored.awaited);
    residency.stored_sessions = stored.sessions;
    residency.archives.clone_from(&stored.archives);
    residency.tables = read_tables(files, identity, stored, on_damage)?;
    residency.pinned_cursor = Some(PinnedCursor::Keys(KeyRange::section(Section::Pinned)));
    let mut pages = BlockingPages::new(files);
    while machine.lacks_pinned() {
        match (machine.load_pinned(&mut pages), on_damage) {
            (Ok(()), _) => {}
            (Err(unread), OnDamage::Fail) => return Err(pages.error(unread)),
            (Err(_), OnDamage::Heal) => {
                machine.load_readable_unerased(&mut pages);
                break;
            }
            // That reader loads all records of its groups.
            (Err(_), OnDamage::Continue) => machine.residency.pinned_cursor = None,
        }
    }
    Ok(())
}

fn read_tables<F: Files>(
    files: &F,
    identity: LogIdentity,
    stored: &StoredIn,
    on_damage: OnDamage,
) -> Result<Tables, F::Error> {
    let open = |mark| read_table(files, identity, mark, on_damage).map(Arc::new);
    let files = stored.tables.iter().map(open).collect::<Result<_, _>>()?;
    Ok(Tables { files, superseded: stored.superseded.clone() })
}

/// Refuses a file that cannot be opened, or has the wrong length or owner. An incomplete or mixed
/// copy of a directory looks like that.
fn read_table<F: Files>(
    files: &F,
    identity: LogIdentity,
    mark: &TableMark,
    on_damage: OnDamage,
) -> Result<Table, F::Error> {
    let file = FileName::Table(mark.number);
    // A read allocates its whole length first.
    if files.length(file)? < mark.index.end {
        return Err(files.damaged(file, WRONG_TABLE));
    }
    let index = with_retries(|| files.read(file, mark.index.clone())).unwrap_or_default();
    if let Some(table) = Table::open(&index, identity, mark.clone()) {
        return Ok(table);
    }
    // An empty read fails for missing permissions, and not for a bad sector.
    files.read(file, 0..0)?;
    let length = mark.index.end.next_multiple_of(BLOCK_BYTES as u64);
    if files.length(file)? != length || Table::is_foreign(&index, identity) {
        return Err(files.damaged(file, WRONG_TABLE));
    }
    let table = with_retries(|| {
        let mut window = FileWindow::new(files, file)?.up_to(mark.index.start);
        let table = Table::from_pages(&mut window, mark.clone());
        window.finish().map(|()| table)
    });
    match table {
        Ok(Some(table)) => Ok(table),
        Ok(None) | Err(_) if on_damage != OnDamage::Fail => Ok(Table::unreadable(mark.clone())),
        Ok(None) => {
            Err(files.damaged(file, "the table's index is damaged, and so is one of its pages"))
        }
        Err(error) => Err(error),
    }
}

fn with_retries<T, E>(read: impl Fn() -> Result<T, E>) -> Result<T, E> {
    (1..READ_ATTEMPTS).fold(read(), |result, _| result.or_else(|_| read()))
}

/// Visits the sessions in a checkpoint's tables, or `only` one, without keeping them in memory.
///
/// # Errors
/// Tables that cannot be read or are damaged.
pub fn visit_stored<F: Files>(
    files: &F,
    (identity, placement): (LogIdentity, Placement),
    stored: &StoredIn,
    only: Option<&str>,
    visit: impl FnMut(SessionId, Session),
) -> Result<(), F::Error> {
    let only = only.map(|id| KeyRange::only(keys::record(placement, id)));
    let range = only.unwrap_or_else(|| KeyRange::section(Section::Records));
    let (tables, mut pages) =
        (read_tables(files, identity, stored, OnDamage::Fail)?, BlockingPages::new(files));
    visit_sessions(&tables, &mut pages, range, visit).map_err(|unread| pages.error(unread))
}

/// Verifies the keys in all pages of a checkpoint's tables. [`visit_stored`] verifies the values.
///
/// # Errors
/// Tables that cannot be read or are damaged.
pub fn verify_pages<F: Files>(
    files: &F,
    identity: LogIdentity,
    stored: &StoredIn,
) -> Result<(), F::Error> {
    let mut pages = BlockingPages::new(files);
    let tables = read_tables(files, identity, stored, OnDamage::Fail)?;
    if let Some(damage) = tables.damaged_indexes().next() {
        return Err(files.damaged(damage.file, "the table's index is damaged"));
    }
    for table in tables.files {
        for place in 0..table.pages() {
            pages.page(&table, place).map_err(|unread| pages.error(unread))?;
        }
    }
    Ok(())
}

/// The pages of a shard's tables whose keys cannot be read, and their damaged indexes.
pub(crate) fn damaged_pages<F: Files>(files: &F, tables: &Tables) -> Vec<TableDamage> {
    let mut pages = BlockingPages::new(files);
    let all = tables.files.iter().flat_map(|table| (0..table.pages()).map(move |at| (table, at)));
    let damaged = all.filter(|(table, place)| pages.page(table, *place).is_err());
    damaged.map(|(table, place)| table.damage(place)).chain(tables.damaged_indexes()).collect()
}

impl Shard {
    /// The last applied entry of a group, and a digest of its sessions. Replicas that have applied
    /// the same entries have the same digest. It does not depend on where sessions and events are
    /// stored.
    ///
    /// # Errors
    /// Tables in the shard's `files` that cannot be read or are damaged.
    pub fn digest<F: Files>(&self, group: GroupId, files: &F) -> Result<(Index, u64), F::Error> {
        let mut pages = BlockingPages::new(files);
        self.digest_from(group, &mut pages).map_err(|unread| pages.error(unread))
    }
}

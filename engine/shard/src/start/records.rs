//! Loads records from tables with blocking reads, before a shard runs or without one.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::ids::{GroupId, Placement, SessionId};
use raft::Index;

use crate::effect::FileName;
use crate::files::checkpoint::StoredIn;
use crate::shard::Shard;
use crate::start::recovery::Files;
use crate::state::machine::Machine;
use crate::state::residency::loading::Reach;
use crate::state::residency::stored_record::visit_sessions;
use crate::state::residency::walk::Walk;
use crate::state::session::Session;
use crate::tables::keys::{self, KeyRange, Section};
use crate::tables::page::Page;
use crate::tables::table::{Table, TableMark};
use crate::tables::{PageSource, Tables, Unread};
use crate::wal::LogIdentity;

/// A page with its place in its table.
type LastPage = Option<(usize, Arc<Page>)>;

/// Reads pages at once, and keeps of each table the last one with records and the last other one.
pub(crate) struct BlockingPages<'a, F: Files> {
    files: &'a F,
    last: BTreeMap<u64, [LastPage; 2]>,
    error: Option<F::Error>,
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

    fn error(&mut self, unread: Unread) -> F::Error {
        let Unread::Damaged(damage) = unread else { unreachable!("these reads block") };
        let what = format!("the page at byte {} is damaged", damage.offset);
        self.error.take().unwrap_or_else(|| self.files.damaged(damage.file, &what))
    }

    pub(crate) fn load(&mut self, machine: &mut Machine, id: &str) -> Result<(), F::Error> {
        machine.load(self, id, Reach::Family).map_err(|unread| self.error(unread))
    }

    pub(crate) fn load_range(
        &mut self,
        machine: &mut Machine,
        range: KeyRange,
    ) -> Result<(), F::Error> {
        let mut walk = Walk::over(range).with(Reach::Family);
        while !walk.is_over() && !machine.residency.tables.0.is_empty() {
            machine.walk(self, &mut walk).map_err(|unread| self.error(unread))?;
        }
        Ok(())
    }
}

/// Opens the tables of a checkpoint, and loads the records that must be in memory.
pub(crate) fn open_tables<F: Files>(
    files: &F,
    identity: LogIdentity,
    stored: &StoredIn,
    machine: &mut Machine,
) -> Result<(), F::Error> {
    let residency = &mut machine.residency;
    residency.is_converted = true;
    (residency.unloaded, residency.awaited) = (stored.sessions, stored.awaited);
    residency.archives.clone_from(&stored.archives);
    residency.tables = read_tables(files, identity, stored)?;
    let mut pages = BlockingPages::new(files);
    pages.load_range(machine, KeyRange::section(Section::Pinned))?;
    let unerased: Vec<_> = machine.unerased.after(None).cloned().collect();
    unerased.iter().try_for_each(|id| pages.load(machine, id.as_str()))
}

fn read_tables<F: Files>(
    files: &F,
    identity: LogIdentity,
    stored: &StoredIn,
) -> Result<Tables, F::Error> {
    let open = |mark: &TableMark| {
        let file = FileName::Table(mark.number);
        let table = Table::open(&files.read(file, mark.index.clone())?, identity, mark.clone());
        table.map(Arc::new).ok_or_else(|| files.damaged(file, "the table's index is damaged"))
    };
    stored.tables.iter().map(open).collect::<Result<_, _>>().map(Tables)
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
    let (tables, mut pages) = (read_tables(files, identity, stored)?, BlockingPages::new(files));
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
    for table in read_tables(files, identity, stored)?.0 {
        for place in 0..table.pages() {
            pages.page(&table, place).map_err(|unread| pages.error(unread))?;
        }
    }
    Ok(())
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

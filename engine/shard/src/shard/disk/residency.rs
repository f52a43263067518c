//! How much of its sessions a shard keeps in memory, and how it writes the rest to tables. See
//! [`crate::state::residency`].

use model::ids::Now;

use crate::files::file_set::locks::Lock;
use crate::files::flush::TablePlan;
use crate::shard::groups::group::Delay;
use crate::shard::jobs::Next;
use crate::shard::{Options, Shard};
use crate::state::machine::Machine;
use crate::tables::{TableDamage, Tables};

/// Sessions that wait for the archive in memory, however small the cache is.
const BACKLOG_SESSIONS_MIN: u64 = 4;

impl Options {
    /// Bytes up to which idle sessions stay in memory. The rest of the budget is for pages, and for
    /// sessions that become dirty during a flush.
    pub(crate) fn cache_bytes(&self) -> u64 {
        self.session_cache_bytes.unwrap_or(self.session_bytes_max / 2)
    }

    /// The size of a table's pages. A small cache must still hold several.
    pub(crate) fn page_bytes(&self) -> usize {
        usize::try_from((self.cache_bytes() / 16).clamp(256, 16 * 1024)).expect("it is small")
    }

    pub(crate) fn table_plan(&self, budgeted_bytes: u64, earlier: Tables) -> TablePlan {
        // The keys of a chat take about a quarter of its own memory, and a flush begins at a third
        // of the cache. The sessions of a conversion can far exceed the budget, and would otherwise
        // take thousands of tables.
        let bytes = self.cache_bytes().max(budgeted_bytes / 2) / 12;
        let key_bytes_max = usize::try_from(bytes.clamp(1 << 10, 1 << 27)).expect("it is small");
        TablePlan { earlier, page_bytes: self.page_bytes(), key_bytes_max }
    }

    /// Whether sessions take most of their budget. Background work must then wait before it keeps
    /// further ones in memory.
    pub(crate) fn is_crowded(&self, machine: &Machine) -> bool {
        self.session_bytes_max / 4 * 3 < machine.budgeted_bytes()
    }

    /// Lets the archiver's backlog take half of the cache. The rest of it waits on disk.
    pub(crate) fn limit_backlog(&self, machine: &mut Machine) {
        let sessions = self.cache_bytes() / 2 / machine.record_bytes();
        machine.limit_backlog(sessions.max(BACKLOG_SESSIONS_MIN));
    }

    /// Whether dirty records keep so much memory that a flush should write them.
    pub(crate) fn has_many_dirty_records(&self, machine: &Machine) -> bool {
        let dirty = machine.residency.changes.dirty() as u64;
        0 < dirty && self.cache_bytes() / 3 <= dirty * machine.record_bytes()
    }
}

impl Shard {
    /// Whether sessions take most of their budget.
    pub fn is_crowded(&self) -> bool {
        self.options.is_crowded(&self.machine)
    }

    /// The last damage that was found in a table.
    pub fn damaged_table(&self) -> Option<TableDamage> {
        self.pages.damage
    }

    /// Whether a table is damaged, or memory still lacks pinned records because one was.
    pub(crate) fn has_table_damage(&self) -> bool {
        self.pages.damage.is_some()
            || !self.files.damage.groups.is_empty()
            || self.machine.lacks_pinned()
    }

    #[cfg(test)]
    pub(crate) fn report_damage(&mut self, damage: TableDamage) {
        self.pages.damage = Some(damage);
    }

    /// Has all that has waited for pages try again, if some have arrived.
    pub(crate) fn resume_loads(&mut self, now: Now) {
        if !self.pages.take_news(now.monotonic) {
            return;
        }
        for slot in std::mem::take(&mut self.active_groups.loading) {
            self.groups[slot].delay.take_if(|delay| *delay == Delay::Loading);
            self.wake(slot);
        }
        // A job that has waited for the page counts as running again.
        self.turn.next |= Next::again_if(
            self.files.locks.is_held(Lock::Chunks) || self.files.locks.is_held(Lock::Values),
        );
        self.queries.resume();
        self.resume_parked(now);
        self.resume_event_requests();
    }
}

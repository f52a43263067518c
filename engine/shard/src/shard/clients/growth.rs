//! Limits the memory that sessions use beside their events: it has a budget of its own. Beyond it,
//! the leader refuses commands that would make sessions grow, before it proposes them. Replicas may
//! have different budgets, but must agree on what an entry does. Appends and runs continue. They
//! may add a producer or a run, but a session remembers a bounded number of each.

use model::command::{Command, Patch, TitleChange};
use model::error::Code;
use model::json;

use crate::effect::Ticket;
use crate::shard::Shard;
use crate::state::session_budget::fixed_bytes;

impl Shard {
    /// Whether sessions exceed their budget.
    pub fn sessions_exceed_budget(&self) -> bool {
        self.options.session_bytes_max < self.machine.budgeted_bytes()
    }

    /// Bytes by which a command may make sessions grow; `None` if there is no room for that.
    pub(crate) fn growth(&self, command: &Command) -> Option<u64> {
        let room = self.options.session_bytes_max;
        let room = room.saturating_sub(self.machine.budgeted_bytes() + self.proposals.growth);
        let mut growth = self.growth_at_most(command);
        if room < growth
            && let Some(patch) = command.patch()
        {
            growth = self.growth_by_patch(patch, command.removed_keys());
        }
        (growth == 0 || growth <= room).then_some(growth)
    }

    fn growth_at_most(&self, command: &Command) -> u64 {
        let (texts, change) = (command.growth() as u64, command.context_change());
        let creates = command.makes_session();
        if !creates && change.is_none() {
            return texts;
        }
        let id = command.session().as_str();
        match self.machine.sessions.find(id).map(|slot| self.machine.sessions.get(slot)) {
            None if creates => fixed_bytes(id) + texts,
            // The new metadata of a context replaces the old.
            Some(old) if change.is_some() => texts.saturating_sub(old.metadata().len() as u64),
            // The command will be refused, or it continues an import.
            None | Some(_) => 0,
        }
    }

    /// Bytes by which a patch makes title and metadata longer.
    fn growth_by_patch(&self, patch: &Patch, removed: &[Box<str>]) -> u64 {
        let Some(slot) = self.machine.find(patch.session.as_str(), None) else { return 0 };
        let session = self.machine.sessions.get(slot);
        let title_before = session.title.as_ref().map_or(0, |title| title.len());
        let title = match &patch.title {
            TitleChange::Set(title) => title.len(),
            TitleChange::Keep => title_before,
            TitleChange::Clear => 0,
        };
        let before = session.metadata();
        let merged = json::patched(before, patch.metadata.as_deref(), removed);
        let after = title + merged.map_or(before.len(), |merged| merged.len());
        after.saturating_sub(title_before + before.len()) as u64
    }

    /// Refuses a command that would exceed the budget.
    pub(crate) fn refuse_growth(&mut self, ticket: Ticket) {
        self.facts.session_backpressure += 1;
        self.refuse(ticket, Code::SessionStoreBackpressure);
    }
}

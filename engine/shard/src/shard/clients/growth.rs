//! Limits the memory that sessions use beside their events: it has a budget of its own. Beyond it,
//! the leader refuses commands that would make sessions grow, before it proposes them. Replicas may
//! have different budgets, but must agree on what an entry does. Appends and runs continue. They
//! may add a producer or a run, but a session remembers a bounded number of each.

use model::command::{Command, Patch, TitleChange};
use model::error::Code;
use model::json;
use model::limits::shares::{Bound, Holder};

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
        let fits = |growth| growth == 0 || self.has_room_to_grow(command, growth);
        let mut growth = self.growth_at_most(command);
        if !fits(growth)
            && let Some(change) = command.patch()
        {
            growth = self.growth_by_patch(change.patch, &change.keys);
        }
        fits(growth).then_some(growth)
    }

    fn has_room_to_grow(&self, command: &Command, growth: u64) -> bool {
        // Proposals count as this owner's. Otherwise many requests at once would all look small.
        let more = self.proposals.growth + growth;
        let level = self.machine.budgeted_bytes() + more;
        let bound = Bound::within(self.options.session_bytes_max);
        if level <= bound.common {
            return true;
        }
        let owner = self.owner(command);
        let share = self.machine.owners.share(owner, more);
        // A server without tokens has no other callers, and needs no reserve.
        let is_only_caller = owner == Holder::default() && share.principal == share.all;
        level <= if is_only_caller { bound.capacity() } else { bound.ceiling(share) }
    }

    /// The owner of the session that a command changes or creates.
    fn owner(&self, command: &Command) -> Holder {
        let sessions = &self.machine.sessions;
        match sessions.find(command.session().as_str()) {
            Some(slot) => sessions.get(slot).holder,
            None => command.creator().map(Holder::of).unwrap_or_default(),
        }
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
        let growth =
            json::growth(session.metadata(), patch.metadata.as_deref().unwrap_or("{}"), removed);
        title.saturating_add_signed(growth - title_before.cast_signed()) as u64
    }

    /// Refuses a command that would exceed the budget.
    pub(crate) fn refuse_growth(&mut self, ticket: Ticket) {
        self.facts.session_backpressure += 1;
        self.refuse(ticket, Code::SessionStoreBackpressure);
    }
}

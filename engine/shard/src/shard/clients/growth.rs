//! Limits the memory that sessions use beside their events: it has a budget of its own. Beyond it, the leader refuses
//! commands that would make sessions grow, before it proposes them. Replicas may have different budgets, but must agree
//! on what an entry does. Appends continue. Each may add a producer, but the table of producers is bounded for each
//! session.

use model::command::{Command, Create, Patch, TitleChange};
use model::context::{Action, Change};
use model::error::Code;
use model::history::Import;
use model::ids::SessionId;
use model::json;
use model::run::RunChange;
use model::stream::StreamSettings;

use crate::effect::Ticket;
use crate::shard::Shard;
use crate::state::session_budget::fixed_bytes;

impl Shard {
    /// Whether sessions exceed their budget.
    pub fn sessions_exceed_budget(&self) -> bool {
        self.options.session_bytes_max < self.machine.session_bytes
    }

    /// Bytes by which a command may make sessions grow; `None` if there is no room for that.
    pub(crate) fn growth(&self, command: &Command) -> Option<u64> {
        let room = self.options.session_bytes_max;
        let room = room.saturating_sub(self.machine.session_bytes + self.proposals.growth);
        let mut growth = self.growth_at_most(command);
        if room < growth
            && let Command::Patch(patch) = command
        {
            growth = self.growth_by_patch(patch);
        }
        (growth == 0 || growth <= room).then_some(growth)
    }

    fn growth_at_most(&self, command: &Command) -> u64 {
        match command {
            Command::Create(c) => self.growth_by_create(c),
            Command::CreateExpiring(c) => self.growth_by_create(&c.create),
            Command::Fork(c) => self.growth_by_create(&c.create),
            Command::ChangeRun(c) => match &c.change {
                RunChange::Start(start) => start.held_bytes() as u64,
                _ => 0,
            },
            Command::Import(part) => self.growth_by_import(part),
            Command::Restore(restore) => restore.part().map_or(0, |restored| {
                let stream = restored.extras.stream.as_ref().map_or(0, StreamSettings::bytes);
                self.growth_by_import(&restored.part) + stream as u64
            }),
            Command::ImportWith(with) => {
                let stream = with.extras.stream.as_ref().map_or(0, StreamSettings::bytes);
                self.growth_by_import(&with.part) + stream as u64
            }
            Command::Patch(patch) => growth_by_texts(patch),
            Command::PatchExpiry(c) => growth_by_texts(&c.patch),
            Command::Context(change) => self.growth_by_change(change),
            Command::NumberedContext(numbered) => self.growth_by_change(&numbered.change),
            Command::Append(_)
            | Command::AppendBatch(_)
            | Command::SetHidden(_)
            | Command::MoveTenant(_)
            | Command::MarkArchived(_)
            | Command::Close(_)
            | Command::AppendWith(_)
            | Command::Delete(_)
            | Command::MarkErased(_)
            | Command::MarkLives(_)
            | Command::KeepShared(_)
            | Command::Divide(_)
            | Command::Expire(_) => 0,
        }
    }

    fn growth_by_import(&self, part: &Import) -> u64 {
        let Some(made) = &part.made else { return 0 };
        let title = made.title.as_ref().map_or(0, |title| title.len());
        self.growth_by_new(&part.session, title + made.metadata.len())
    }

    fn growth_by_create(&self, create: &Create) -> u64 {
        let title = create.title.as_ref().map_or(0, |title| title.len());
        self.growth_by_new(&create.session, title + create.metadata.len())
    }

    /// Bytes of a new session. They are 0 if its id exists, since the command is then refused for that reason.
    fn growth_by_new(&self, id: &SessionId, texts: usize) -> u64 {
        match self.machine.sessions.find(id.as_str()) {
            None => fixed_bytes(id.as_str()) + texts as u64,
            Some(_) => 0,
        }
    }

    fn growth_by_change(&self, change: &Change) -> u64 {
        let (metadata, makes) = match &change.action {
            Action::Put(put) => (&put.metadata, true),
            Action::SetMetadata(metadata) => (metadata, false),
            Action::Append(_) | Action::Compact(_) | Action::Tombstone => return 0,
        };
        match self.machine.sessions.find(change.session.as_str()) {
            None if makes => self.growth_by_new(&change.session, metadata.len()),
            None => 0,
            Some(slot) => {
                let before = self.machine.sessions.get(slot).metadata().len();
                metadata.len().saturating_sub(before) as u64
            }
        }
    }

    /// Bytes by which a patch makes title and metadata longer.
    fn growth_by_patch(&self, patch: &Patch) -> u64 {
        let Some(slot) = self.machine.find(patch.session.as_str(), None) else { return 0 };
        let session = self.machine.sessions.get(slot);
        let title_before = session.title.as_ref().map_or(0, |title| title.len());
        let title = match &patch.title {
            TitleChange::Set(title) => title.len(),
            TitleChange::Keep => title_before,
            TitleChange::Clear => 0,
        };
        let before = session.metadata();
        let merged = patch.metadata.as_ref().map(|patch| json::merge(before, patch).len());
        let after = title + merged.unwrap_or(before.len());
        after.saturating_sub(title_before + before.len()) as u64
    }

    /// Refuses a command that would exceed the budget.
    pub(crate) fn refuse_growth(&mut self, ticket: Ticket) {
        self.facts.session_backpressure += 1;
        self.refuse(ticket, Code::SessionStoreBackpressure);
    }
}

/// Bytes by which a patch makes title and metadata longer at most.
fn growth_by_texts(patch: &Patch) -> u64 {
    let title = match &patch.title {
        TitleChange::Set(title) => title.len(),
        TitleChange::Keep | TitleChange::Clear => 0,
    };
    (title + patch.metadata.as_ref().map_or(0, |metadata| metadata.len())) as u64
}

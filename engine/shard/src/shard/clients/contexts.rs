//! Reads of contexts and conversations, once the applied state is new enough, and messages to their
//! watches.

use model::api::{Reply, TailMessage, Watch};
use model::command::Command;
use model::context::{
    Action, ArchivedAction, ArchivedChange, Change, ContextReply, Notice, Progress, Replacement,
};
use model::doubling::HashRange;
use model::error::Refusal;
use model::ids::SessionId;
use model::json::has_members;
use model::packed::Rendering;
use model::reconcile::{ContextSearch, ContextsPage};
use model::request::{ContextQuery, ReplyMemory};

use crate::effect::Ticket;
use crate::files::kept_blocks::Retention::UntilPassed;
use crate::readers::watches::Subject;
use crate::shard::{Options, Shard};
use crate::state::context::{not_found, record};
use crate::state::residency::walk::Walk;
use crate::state::session::Session;
use crate::state::sessions::Slot;
use crate::tables::Unread;
use crate::tables::keys::{self, KeyRange};

/// Contexts and conversations may use memory beside their events: the limit for events, split by
/// this.
const MEMORY_SHARE: u64 = 4;

impl Shard {
    /// Answers a read; `None` if it waits for the disk.
    pub(crate) fn answer_context(
        &mut self,
        ticket: Ticket,
        query: ContextQuery,
        memory: Option<ReplyMemory>,
    ) -> Option<Reply> {
        let kind = query.kind();
        let Some(slot) = self.machine.find(query.session().as_str(), Some(kind)) else {
            return Some(Refusal::from(not_found(kind)).into());
        };
        let session = self.machine.sessions.get(slot);
        let context = session.context().expect("it was found by its kind");
        let page = match query {
            ContextQuery::Record(_, id) => {
                let record = record(id.as_str(), session, context);
                let reply = Reply::Context(Box::new(ContextReply::Record(record)));
                return Some(self.within_memory(memory, reply.bytes(), || reply));
            }
            ContextQuery::Window(_) => {
                let reply = Reply::Context(Box::new(ContextReply::Window(context.view())));
                return Some(self.within_memory(memory, reply.bytes(), || reply));
            }
            ContextQuery::Messages(_, page) => page,
            ContextQuery::Newest(_, page) => page.in_log(session.last_seq),
        };
        self.queries.pages.open(
            (ticket, page),
            (UntilPassed, memory),
            &self.machine,
            &mut self.reads,
        )
    }

    /// The present progress of a watched context or conversation. It is empty for a group's
    /// sessions, and for a subject that does not exist.
    pub(crate) fn progress_of(&self, watch: &Watch) -> Progress {
        let Watch::Context(kind, id) = watch else { return Progress::default() };
        let found = self.machine.find(id.as_str(), Some(*kind));
        found.map_or_else(Progress::default, |slot| progress(self.machine.sessions.get(slot)))
    }

    /// Sends a change of a context or conversation to its watches.
    pub(crate) fn announce_context(&mut self, slot: Slot, change: &ArchivedChange) {
        let session = self.machine.sessions.get(slot);
        let progress = progress(session);
        let notice = match &change.action {
            ArchivedAction::Append(_) => {
                let newest = session.last_seq..=session.last_seq;
                let event = session.hot_events(newest, 0, Rendering::Json).remove(0);
                let json = std::str::from_utf8(&event.json).expect("an event is JSON");
                Notice::Added(event.seq, json.into())
            }
            ArchivedAction::Compact(_) => Notice::Compacted(progress),
            ArchivedAction::Tombstone => Notice::Tombstoned(progress),
            ArchivedAction::Put(put) if put.tombstoned => Notice::Tombstoned(progress),
            ArchivedAction::Put(_) | ArchivedAction::SetMetadata(_) => return,
        };
        let kind = session.kind().expect("it is one");
        let id = SessionId::new(change.session.as_str()).expect("a stored id is not empty");
        self.tails.notify(&Subject::Context(kind, id), &TailMessage::Notice(Box::new(notice)));
    }

    /// Whether contexts and conversations use too much memory for this command: one that adds a
    /// context or a message, or a window that is larger than the one it replaces.
    pub(crate) fn refuses_to_grow(&self, command: &Command) -> bool {
        let grows = match command {
            Command::Import(part) => part.kind.is_some(),
            Command::Restore(restore) => restore.part().is_some_and(|it| it.part.kind.is_some()),
            command => command.context_change().is_some_and(|change| self.may_grow(change)),
        };
        grows && self.are_contexts_full()
    }

    pub(crate) fn are_contexts_full(&self) -> bool {
        self.options.hot_bytes_max / MEMORY_SHARE < self.machine.context_bytes
    }

    /// Whether a read of one session of the range has confirmed the state of all its sessions.
    pub(super) fn has_in_one_group(&self, range: HashRange) -> bool {
        let splits = &self.machine.splits;
        splits.range(splits.nearest(range.group.0)).doublings <= range.doublings
    }

    /// Reads the next few records of a search.
    pub(super) fn search_contexts(
        &mut self,
        search: &ContextSearch,
    ) -> Result<ContextsPage, Unread> {
        let all = KeyRange::records(self.machine.splits.placement, search.range);
        let start = keys::record_at(&search.from).max(all.start);
        if start >= all.end {
            return Ok(ContextsPage::default());
        }
        let mut walk = Walk::over(KeyRange { start, ..all });
        let slots = self.machine.walk(&mut self.pages, &mut walk)?;

        let sessions = &self.machine.sessions;
        let matching = |slot: Slot| {
            let session = sessions.get(slot);
            let kind = session.kind().filter(|_| !session.has_ended())?;
            let is_wanted = has_members(session.metadata(), &search.metadata);
            is_wanted.then(|| (kind, sessions.id(slot).clone()))
        };
        let found = slots.into_iter().filter_map(matching).collect();
        Ok(ContextsPage { found, next: walk.next_key().map(|key| keys::cursor_of(key)) })
    }

    fn may_grow(&self, change: &Change) -> bool {
        match &change.action {
            Action::Put(_) | Action::Append(_) => true,
            Action::Compact(compact) => {
                let slot = self.machine.find(change.session.as_str(), Some(change.kind));
                let context = slot.and_then(|slot| self.machine.sessions.get(slot).context());
                let before = context.map_or(0, |context| context.window.held_bytes());
                let after = compact.replacements.iter().map(Replacement::bytes).sum::<usize>();
                before < after as u64
            }
            Action::SetMetadata(_) | Action::Tombstone => false,
        }
    }
}

fn progress(session: &Session) -> Progress {
    let context = session.context().expect("it was found by its kind");
    let tokens = context.window.tokens();
    Progress {
        last_seq: session.last_seq,
        version: context.version,
        tokens,
        needs_compaction: context.config.as_ref().is_some_and(|config| config.trigger < tokens),
        tombstoned: context.tombstoned,
    }
}

impl Options {
    /// Whether contexts use most of their memory. Only a flush lets the changed ones leave it.
    pub(crate) fn are_contexts_crowded(&self, context_bytes: u64) -> bool {
        self.hot_bytes_max / MEMORY_SHARE / 4 * 3 < context_bytes
    }
}

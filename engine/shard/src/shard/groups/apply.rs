//! Applies a group's committed entries to its sessions, and tells clients and readers the outcome.

use model::api::{Activity, Reply, SessionChange, SessionRow, TailEnd};
use model::command::view::{AppendView, Kind};
use model::command::{ArchivedCommand, Decoded, Decoder};
use model::context::ArchivedAction;
use model::ids::Now;
use model::intent::is_reserved;
use model::limits::APPLIED_TEXT_WEIGHT;
use raft::{Content, Entry};

#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
use crate::shard::groups::group::Group;
use crate::shard::jobs::{Notice, RECEIPT_DELAY};
use crate::shard::{GroupSlot, Shard};
use crate::state::machine::{Applied, Place};
use crate::state::sessions::Slot;
use crate::state::splits::SplitOutcome;
use crate::tables::PageSource;

/// Entries whose sessions are read while an earlier entry of their group waits for the disk.
const ENTRIES_LOADED_AHEAD: usize = 16;
/// The work of appending an event beside its text, as bytes of an entry.
const EVENT_WORK_BYTES: usize = 100;

#[inline]
fn command_of<'a>(decoder: &'a mut Decoder, entry: &'a Entry) -> Option<Decoded<'a>> {
    match &entry.content {
        Content::Command(payload) => {
            Some(decoder.decode(payload).expect("this process has encoded or checked it"))
        }
        Content::NoOp | Content::Membership(_) => None,
        Content::Stored { .. } => unreachable!("what is handed out is in memory"),
    }
}

impl Shard {
    /// Applies a group's committed entries within the turn's share.
    pub(super) fn apply_some(&mut self, slot: GroupSlot, room: &mut usize, now: Now) {
        let mut last = None;
        let mut decoder = std::mem::take(&mut self.turn.decoder);
        while 0 < *room
            && let Some(entry) = self.groups[slot].next_committed()
        {
            let command = command_of(&mut decoder, &entry);
            if command
                .as_ref()
                .is_some_and(|it| self.machine.load_for(&mut self.pages, it).is_err())
            {
                drop(command);
                self.wait_for_load(slot, entry, &mut decoder);
                break;
            }
            if let Some(Decoded::Other(other)) = &command
                && self.machine.merge_ahead(self.groups[slot].id, entry.index, other)
            {
                drop(command);
                self.groups[slot].postpone(entry);
                *room = 0;
                break;
            }
            *room = room.saturating_sub(self.apply(slot, &entry, command.as_ref(), now));
            last = Some(entry.index);
        }
        self.turn.decoder = decoder;
        if let Some(last) = last {
            self.files.has_changes = true;
            self.groups[slot].node.applied(last);
            self.keep_some(slot);
        }
    }

    /// Has a group wait until the sessions of its next entry are read. The reads for the following
    /// entries begin too.
    fn wait_for_load(&mut self, slot: GroupSlot, entry: Entry, decoder: &mut Decoder) {
        for later in self.groups[slot].committed().take(ENTRIES_LOADED_AHEAD) {
            if self.pages.is_busy() {
                break;
            }
            if let Some(command) = command_of(decoder, later) {
                // The entry's own turn handles the outcome.
                _ = self.machine.load_for(&mut self.pages, &command);
            }
        }
        self.groups[slot].wait_for_load(entry);
        self.active_groups.loading.push(slot);
    }

    /// Applies an entry. Returns the work that took, in bytes of unpacked entries.
    fn apply(
        &mut self,
        slot: GroupSlot,
        entry: &Entry,
        command: Option<&Decoded<'_>>,
        now: Now,
    ) -> usize {
        let was_serving = self.groups[slot].is_serving();
        let group = &mut self.groups[slot];
        group.only_appends &= matches!(command, Some(Decoded::Append(_)));
        group.note_applied(entry);
        let bytes = entry.bytes();
        self.unchecked_kept_bytes += bytes;
        group.kept_bytes += bytes;
        group.kept.push_back(u32::try_from(bytes).expect("requests are bounded"));
        self.log_reads.unapplied = self.log_reads.unapplied.saturating_sub(1);
        let work = match command {
            Some(Decoded::Append(it)) => {
                bytes.max(it.text_bytes() + it.events.len() * EVENT_WORK_BYTES)
            }
            Some(Decoded::Other(_)) | None => bytes,
        };
        let mut outcome =
            command.map(|command| self.apply_command(slot, entry, command, was_serving, now));
        let texts = match &outcome {
            Some(Applied::Session(place)) => self.machine.searched_bytes(*place),
            Some(Applied::Context(place, _)) => {
                let context = self.machine.sessions.get(*place).context();
                context.map_or(0, |context| context.searched_bytes() / APPLIED_TEXT_WEIGHT)
            }
            // It has hashed the id of each session.
            Some(Applied::Split(SplitOutcome::Made(child))) => self.machine.by_group.len(*child),
            _ => 0,
        };
        // A new leader's first entry has no outcome, so the replaced request waits for a command.
        #[cfg(feature = "sabotage")]
        if self.options.sabotage == Some(Sabotage::AnswerReplaced) && outcome.is_none() {
            return work;
        }
        while let Some(resolved) = self.groups[slot].resolve(entry) {
            self.proposals.release(resolved.reserved);
            #[cfg(feature = "sabotage")]
            let resolved = match self.options.sabotage {
                Some(Sabotage::AnswerReplaced) => {
                    crate::shard::groups::group::Resolved { is_applied: true, ..resolved }
                }
                _ => resolved,
            };
            let reply = match outcome.take_if(|_| resolved.is_applied).zip(command) {
                Some((outcome, command)) if !matches!(outcome, Applied::Moved) => {
                    self.reply(command, outcome)
                }
                // The request was surely not carried out: it may be retried on the leader.
                Some(_) | None => Reply::NotLeader { leader: self.groups[slot].leader() },
            };
            self.turn.replies.push((resolved.ticket, reply));
        }
        work + texts * APPLIED_TEXT_WEIGHT
    }

    /// Applies a command. `counts` is set on the node that proposed it, so that replicas and
    /// restarts do not count it in the metrics again.
    fn apply_command(
        &mut self,
        slot: GroupSlot,
        entry: &Entry,
        command: &Decoded<'_>,
        counts: bool,
        now: Now,
    ) -> Applied {
        self.groups[slot].numbers_lives |= command.numbers_lives();
        let Group { id: group, numbers_lives, .. } = self.groups[slot];
        let at = Place { group, term: entry.term, index: entry.index, numbers_lives };
        match command {
            Decoded::Append(append) => {
                let outcome = self.machine.apply(at, command);
                self.announce_append(append, &outcome);
                if counts {
                    self.count_append(append, &outcome);
                }
                outcome
            }
            Decoded::Other(command) => self.apply_other(slot, at, command, counts, now),
        }
    }

    fn announce_append(&mut self, append: &AppendView<'_>, outcome: &Applied) {
        // An append that was there already may still close its session.
        let closes = append.with.is_some_and(|with| with.closes);
        let slot = match outcome {
            Applied::Appended(slot, appended) if !appended.deduped || closes => *slot,
            Applied::AppendedBatch(slot, _)
            | Applied::Lines { slot, .. }
            | Applied::Stream { slot, is_new: true, .. } => *slot,
            _ => return,
        };
        self.tails.wake(slot);
        if closes {
            self.tails.announce_activity(slot, SessionChange::Closed, &self.machine);
        }
    }

    fn count_append(&mut self, append: &AppendView<'_>, outcome: &Applied) {
        let receipts = match (outcome, &append.kind) {
            (Applied::Appended(_, receipt), _) => std::slice::from_ref(receipt),
            (Applied::AppendedBatch(_, receipts), _) => receipts,
            // Few lines are skipped, and only when a client sends them again.
            (Applied::Lines { is_new: true, .. } | Applied::Stream { is_new: true, .. }, _) => {
                self.facts.events_appended += append.events.len() as u64;
                self.facts.event_bytes_appended += append.text_bytes() as u64;
                return;
            }
            (_, Kind::Lines(_) | Kind::Stream(_)) => return,
            (_, Kind::One { .. } | Kind::Batch(_)) => return self.facts.appends_conflicted += 1,
        };
        for (event, receipt) in append.events.iter().zip(receipts) {
            if receipt.deduped {
                self.facts.appends_deduped += 1;
            } else {
                self.facts.events_appended += 1;
                self.facts.event_bytes_appended += event.fragment.text_bytes() as u64;
            }
        }
    }

    #[inline(never)]
    fn apply_other(
        &mut self,
        slot: GroupSlot,
        at: Place,
        command: &ArchivedCommand,
        counts: bool,
        now: Now,
    ) -> Applied {
        let group = at.group;
        let change = if self.tails.is_watched(group) { self.change_of(command) } else { None };
        if matches!(command, ArchivedCommand::Split(_)) {
            self.drop_exports(slot, now);
        }
        let outcome = self.machine.apply(at, &Decoded::Other(command));
        // A refused patch has not used its merge.
        self.machine.merges.remove(&group);
        if let Applied::Split(SplitOutcome::Made(child)) = outcome {
            self.begin_child(slot, child, counts, now);
        }
        if let (Applied::Session(place), Some(change)) = (&outcome, change) {
            let row = self.machine.sessions.get(*place).row(command.session());
            self.tails.announce(group, change(row));
        }
        if let (Applied::Context(place, _), Some(change)) = (&outcome, command.context_change())
            && self.tails.watches_contexts()
        {
            self.announce_context(*place, change);
        }
        match (&outcome, command) {
            (Applied::Context(slot, _), _) => self.tails.wake(*slot),
            (Applied::Session(slot), _) if command.wakes_tails() => self.tails.wake(*slot),
            (Applied::Session(slot), ArchivedCommand::MoveTenant(_)) => {
                self.tails.close_session(*slot, TailEnd::Lost, &mut self.machine);
                // The feeds of its new tenant learn of it as activity.
                self.tails.wake(*slot);
            }
            (Applied::Deleted(Some(slot), _) | Applied::Expired(slot), _) => {
                self.tails.close_session(*slot, TailEnd::SessionDeleted, &mut self.machine);
            }
            (Applied::Run { slot, is_seen: true, .. }, _) => self.tails.wake(*slot),
            (Applied::Redacted { slot, is_new: true }, _) => self.announce_redaction(*slot, now),
            _ => {}
        }
        self.announce_end(command, &outcome);
        if counts
            && let Some(change) = command.context_change()
            && let ArchivedAction::Append(message) = &change.action
        {
            match &outcome {
                Applied::Context(..) => {
                    self.facts.events_appended += 1;
                    self.facts.event_bytes_appended += message.payload.len() as u64;
                }
                _ => self.facts.appends_conflicted += 1,
            }
        }
        outcome
    }

    fn announce_redaction(&mut self, slot: Slot, now: Now) {
        let (id, session) = (self.machine.sessions.id(slot), self.machine.sessions.get(slot));
        if session.kind().is_none() && self.tails.is_watched(session.group) {
            self.tails.announce(session.group, SessionChange::Updated(session.row(id.as_str())));
        }
        self.tails.wake(slot);
        self.turn.notices.push_back(Notice::ReceiptsDue(now.monotonic + RECEIPT_DELAY));
    }

    /// Tells watches of activity that a session was closed or deleted.
    fn announce_end(&mut self, command: &ArchivedCommand, outcome: &Applied) {
        let (slot, change): (_, fn(Activity) -> SessionChange) = match (command, outcome) {
            (ArchivedCommand::Close(_), Applied::Session(slot)) => (*slot, SessionChange::Closed),
            // Of an expired session that was told when it expired.
            (ArchivedCommand::Expire(_), Applied::Deleted(..)) => return,
            (_, Applied::Deleted(Some(slot), _) | Applied::Expired(slot)) => {
                (*slot, SessionChange::Deleted)
            }
            _ => return,
        };
        self.tails.announce_activity(slot, change, &self.machine);
    }

    /// The change that watches are sent if a command succeeds; `None` if it changes no session that
    /// they can see.
    fn change_of(&self, command: &ArchivedCommand) -> Option<fn(SessionRow) -> SessionChange> {
        match command {
            _ if is_reserved(command.session()) => None,
            ArchivedCommand::SetHidden(set) => {
                let place = self.machine.find(set.session.as_str(), None)?;
                let changes = self.machine.sessions.get(place).hidden != set.hidden;
                command.watched_as().filter(|_| changes)
            }
            _ => command.watched_as(),
        }
    }

    /// Whether a command appended to a run whose worker was asked to stop.
    fn asks_to_stop(&self, slot: Slot, command: &Decoded<'_>) -> bool {
        let Decoded::Append(AppendView { with: Some(with), .. }) = command else { return false };
        let active = self.machine.sessions.get(slot).active_run();
        active.is_some_and(|run| run.stops && with.run == Some(run.id))
    }

    fn reply(&self, command: &Decoded<'_>, outcome: Applied) -> Reply {
        match outcome {
            Applied::Appended(slot, appended) if self.asks_to_stop(slot, command) => {
                Reply::AppendedButStop(vec![appended])
            }
            Applied::AppendedBatch(slot, receipts) if self.asks_to_stop(slot, command) => {
                Reply::AppendedButStop(receipts)
            }
            Applied::Appended(_, appended) => Reply::Appended(appended),
            Applied::AppendedBatch(_, receipts) => Reply::AppendedBatch(receipts),
            Applied::Lines { reply, .. } => Reply::Lines(reply),
            Applied::Stream { reply, .. } => Reply::Stream(reply),
            Applied::Run { reply, .. } => Reply::Run(reply),
            Applied::Context(_, answer) => Reply::Context(answer),
            Applied::Refused(refusal) => Reply::Refused(refusal),
            Applied::Deleted(_, deletion) => Reply::Deletion(deletion),
            Applied::Redacted { slot, .. } => {
                Reply::Redactions(Box::new(self.redaction_receipt(slot)))
            }
            Applied::Expired(_) | Applied::Noted | Applied::Split(_) => {
                unreachable!("no client waits for it")
            }
            Applied::Moved => unreachable!("the caller answers that"),
            Applied::Session(slot) => {
                // A command that marks several sessions may yield another one than its first.
                let sessions = &self.machine.sessions;
                Reply::Session(Box::new(sessions.get(slot).row(sessions.id(slot).as_str())))
            }
        }
    }
}

//! Carries out what a group's Raft node asks for: writes to the log, messages to other nodes, and
//! entries to apply to the sessions.

use model::api::{Activity, Reply, SessionChange, SessionRow, TailEnd};
use model::command::{ArchivedAppendBatch, ArchivedCommand, Decoder, decode};
use model::context::ArchivedAction;
use model::ids::{GroupId, Now};
use model::intent::is_reserved;
use model::limits::{APPLIED_BYTES_PER_TURN, APPLIED_TEXT_WEIGHT};
use model::run::{ArchivedAppends, ArchivedLines};
use model::stream::ArchivedStreamAppend;
use raft::{Content, Entry, Message, Ready, Role, Snapshot};

#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
use crate::cluster::membership::{put_membership, snapshot_record};
use crate::cluster::peer::PeerMessage;
use crate::effect::BatchNumber;
use crate::shard::Shard;
use crate::shard::disk::log_reads::entries_of;
use crate::shard::disk::log_writes::AfterBatch;
use crate::shard::groups::group::Group;
use crate::state::divisions::Divided;
use crate::state::machine::{Applied, Place};
use crate::state::sessions::Slot;
use crate::wal::RecordKind;

/// Entries whose sessions are read while an earlier entry of their group waits for the disk.
const ENTRIES_LOADED_AHEAD: usize = 16;

/// What a Raft node wants written to the log.
struct Write<'a> {
    hard_state: Option<raft::HardState>,
    snapshot: Option<&'a Snapshot>,
    entries: &'a [Entry],
    receipt: Option<&'a raft::Receipt>,
}

/// An entry's command, and the bytes by which it has grown when it was unpacked.
type Decoded<'a> = Option<(&'a ArchivedCommand, usize)>;

fn command_of<'a>(decoder: &'a mut Decoder, entry: &'a Entry) -> Decoded<'a> {
    match &entry.content {
        Content::Command(payload) => {
            let (command, unpacked_bytes) = decoder
                .decode(payload)
                .expect("encoded by this program, or decoded when it came from elsewhere");
            Some((command, unpacked_bytes.saturating_sub(payload.len())))
        }
        Content::NoOp | Content::Membership(_) => None,
        Content::Stored { .. } => unreachable!("what is handed out is in memory"),
    }
}

impl Shard {
    /// Carries out what the nodes of awake groups ask for, applies committed entries, and answers
    /// reads that are ready.
    ///
    /// A turn applies a bounded number of bytes, so a start with a long log, or a group that
    /// catches up, does not delay other groups. Groups that are behind have a share of their own,
    /// which the other groups cannot use up.
    pub(crate) fn drain_groups(&mut self, now: Now) {
        let mut room = self.room_to_apply();
        self.drain_awake(&mut room, now);
        let mut room = self.room_to_apply();
        while 0 < room
            && let Some(slot) = self.active_groups.behind.pop_front()
        {
            self.groups[slot].is_behind = false;
            self.apply_some(slot, &mut room, now);
            self.wake(slot);
            self.drain_awake(&mut room, now);
        }
    }

    /// Bytes of entries that a turn applies. If memory is short, a flush must be able to free some
    /// between turns.
    pub(crate) fn room_to_apply(&self) -> usize {
        let share = usize::try_from(self.options.hot_bytes_max / 8).unwrap_or(usize::MAX);
        share.clamp(1, APPLIED_BYTES_PER_TURN)
    }

    fn drain_awake(&mut self, room: &mut usize, now: Now) {
        while let Some(slot) = self.active_groups.awake.pop() {
            self.groups[slot].awake = false;
            while self.groups[slot].node.has_ready() {
                let ready = self.groups[slot].node.ready();
                self.act(slot, ready, room, now);
            }
            let group = &mut self.groups[slot];
            if group.has_committed() && !std::mem::replace(&mut group.is_behind, true) {
                self.active_groups.behind.push_back(slot);
            }
            if self.groups[slot].has_reads() {
                for read in self.groups[slot].ready_reads() {
                    self.answer_read(slot, read, now);
                }
            }
            let group = &mut self.groups[slot];
            let status = group.node.status();
            if group.rejoined_at.is_none() && !group.node.is_rejoining() {
                group.rejoined_at = Some(status.last);
            }
            if status.role == Role::Leader
                && self.groups[slot].led.replace(status.term) != Some(status.term)
            {
                self.facts.elections_won += 1;
                self.groups[slot].led_since = now.monotonic;
            }
            self.note_activity(slot);
        }
    }

    fn act(&mut self, slot: usize, ready: Ready, room: &mut usize, now: Now) {
        let Ready {
            hard_state,
            snapshot,
            entries,
            receipt,
            messages,
            messages_after_persist,
            committed,
            reads,
            snapshots,
        } = ready;
        self.send_all(slot, messages);
        #[cfg(feature = "sabotage")]
        let messages_after_persist = match self.options.sabotage {
            Some(Sabotage::SayBeforeDurable) => {
                self.send_all(slot, messages_after_persist);
                Vec::new()
            }
            _ => messages_after_persist,
        };
        let write = Write {
            hard_state,
            snapshot: snapshot.as_ref(),
            entries: &entries,
            receipt: receipt.as_ref(),
        };
        let last = self.persist(slot, &write);
        match (last, receipt) {
            #[cfg(feature = "sabotage")]
            (Some(_), Some(receipt))
                if self.options.sabotage == Some(Sabotage::BelieveBeforeDurable) =>
            {
                self.groups[slot].node.persisted(receipt);
                self.send_all(slot, messages_after_persist);
            }
            (Some(batch), Some(receipt)) => {
                let messages = messages_after_persist;
                self.log_writes.waiting.push_back(AfterBatch { batch, slot, receipt, messages });
            }
            (last, receipt) => {
                assert!(last.is_none() && receipt.is_none(), "a receipt stands for a write");
                assert!(messages_after_persist.is_empty(), "nothing waits for no write");
            }
        }
        self.groups[slot].take_committed(committed);
        if !self.groups[slot].is_behind {
            self.apply_some(slot, room, now);
        }
        for read in reads {
            for failed in self.groups[slot].round_ended(read.context, read.index) {
                let leader = self.groups[slot].leader();
                self.redirect(failed, leader);
            }
        }
        for peer in snapshots {
            self.begin_export(slot, peer, now);
        }
    }

    pub(crate) fn send_all(&mut self, slot: usize, mut messages: Vec<Message>) {
        let group = self.groups[slot].id;
        if !self.log_reads.is_over() {
            let is_complete = |message: &Message| !entries_of(message).iter().any(Entry::is_stored);
            let (complete, others) = messages.into_iter().partition(is_complete);
            messages = complete;
            others.into_iter().for_each(|append| self.log_reads.complete(slot, append));
        }
        let sends = messages.into_iter();
        self.turn
            .sends
            .extend(sends.map(|message| (message.to, PeerMessage::Raft { group, message })));
    }

    /// Gives a write to the log. Returns the batch that holds its last record. If a batch became
    /// full before that, the part in it gets a receipt of its own.
    fn persist(&mut self, slot: usize, write: &Write<'_>) -> Option<BatchNumber> {
        let id = self.groups[slot].id;
        let mut batch = None;
        let mut before: Option<(BatchNumber, &Entry)> = None;
        let &Write { hard_state, snapshot, entries, receipt } = write;
        if let Some(state) = hard_state {
            let vote = state.vote.map(|node| node.0);
            batch = Some(self.wal.accept_hard_state(id, state.term.0, vote));
        }
        if let Some(Snapshot { last: (term, index), membership }) = snapshot {
            let file = self.import_file(id, *index);
            let payload = snapshot_record(file, membership);
            let kind = RecordKind::Snapshot { term: term.0, index: index.0, payload: &payload };
            batch = Some(self.wal.accept(id, kind));
        }
        for entry in entries {
            let into = self.accept(id, entry, false);
            if let (Some((full, last)), Some(receipt)) = (before, receipt)
                && full < into
            {
                let receipt = receipt.up_to(last);
                self.log_writes.waiting.push_back(AfterBatch {
                    batch: full,
                    slot,
                    receipt,
                    messages: Vec::new(),
                });
            }
            before = Some((into, entry));
            batch = Some(into);
        }
        batch
    }

    /// Gives one entry to the log. `again` is set if the entry is rewritten.
    pub(crate) fn accept(&mut self, group: GroupId, entry: &Entry, again: bool) -> BatchNumber {
        let (term, index) = (entry.term.0, entry.index.0);
        let mut members = Vec::new();
        let payload: &[u8] = match &entry.content {
            Content::NoOp => &[],
            Content::Command(payload) => payload,
            Content::Stored { .. } => unreachable!("what is written is in memory"),
            Content::Membership(membership) => {
                put_membership(&mut members, membership);
                &members
            }
        };
        let kind = match (members.is_empty(), again) {
            (true, false) => RecordKind::Entry { term, index, payload },
            (true, true) => RecordKind::EntryAgain { term, index, payload },
            (false, false) => RecordKind::Membership { term, index, payload },
            (false, true) => RecordKind::MembershipAgain { term, index, payload },
        };
        self.wal.accept(group, kind)
    }

    /// Applies a group's committed entries within the turn's share.
    fn apply_some(&mut self, slot: usize, room: &mut usize, now: Now) {
        let mut last = None;
        let mut decoder = std::mem::take(&mut self.decoder);
        while 0 < *room
            && let Some(entry) = self.groups[slot].next_committed()
        {
            let command = command_of(&mut decoder, &entry);
            if command.is_some_and(|(it, _)| self.machine.load_for(&mut self.pages, it).is_err()) {
                self.wait_for_load(slot, entry, &mut decoder);
                break;
            }
            *room = room.saturating_sub(self.apply(slot, &entry, command, now));
            last = Some(entry.index);
        }
        self.decoder = decoder;
        if let Some(last) = last {
            self.flush.has_changes = true;
            self.groups[slot].node.applied(last);
            self.keep_some(slot);
        }
    }

    /// Has a group wait until the sessions of its next entry are read. The reads for the following
    /// entries begin too.
    fn wait_for_load(&mut self, slot: usize, entry: Entry, decoder: &mut Decoder) {
        for later in self.groups[slot].committed().take(ENTRIES_LOADED_AHEAD) {
            if let Some((command, _)) = command_of(decoder, later) {
                // The entry's own turn handles the outcome.
                _ = self.machine.load_for(&mut self.pages, command);
            }
        }
        self.groups[slot].wait_for_load(entry);
        self.loading_groups.push(slot);
    }

    /// Applies an entry. Returns the work that took, in bytes of unpacked entries.
    fn apply(&mut self, slot: usize, entry: &Entry, command: Decoded<'_>, now: Now) -> usize {
        let was_serving = self.groups[slot].is_serving();
        let group = &mut self.groups[slot];
        group.note_applied(entry);
        let bytes = entry.bytes();
        group.kept_bytes += bytes;
        group.kept.push_back(u32::try_from(bytes).expect("requests are bounded"));
        self.warm_up.left = self.warm_up.left.saturating_sub(1);
        let work = bytes + command.map_or(0, |(_, grown)| grown);
        let mut outcome =
            command.map(|(command, _)| self.apply_command(slot, entry, command, was_serving, now));
        let texts = match &outcome {
            Some(Applied::Session(place)) => self.machine.searched_bytes(*place),
            // It has hashed the id of each session.
            Some(Applied::Divided(Divided::Made(child))) => self.machine.by_group.len(*child),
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
            let reply = match outcome.take_if(|_| resolved.is_applied) {
                Some(outcome) if !matches!(outcome, Applied::Moved) => self.reply(entry, outcome),
                // The request was surely not carried out: it may be retried on the leader.
                Some(_) | None => Reply::NotLeader { leader: self.groups[slot].leader() },
            };
            self.turn.replies.push((resolved.ticket, reply));
        }
        work + texts * APPLIED_TEXT_WEIGHT
    }

    /// Drops entries from memory that followers are unlikely to need: a follower that is further
    /// behind gets a snapshot instead. Entries after such a snapshot are kept until it is
    /// installed, while the shard has room for that.
    fn keep_some(&mut self, slot: usize) {
        let is_alone = self.groups[slot].node.membership().members().count() <= 1;
        let limit = if is_alone { 0 } else { self.kept_limit() };
        let passed = self.exports.passed(slot);
        if self.groups[slot].kept_bytes <= limit {
            return;
        }
        let room = match passed {
            None => 0,
            // The group takes no new commands then. Only entries that were in flight when the room
            // was used up come on top.
            Some(_) if self.exports.holds(slot) => usize::MAX,
            Some(_) => self.room_to_keep(),
        };
        let group = &mut self.groups[slot];
        let first = group.applied().1.0 + 1 - group.kept.len() as u64;
        let (last, mut next) = (group.applied().1, first);
        while limit < group.kept_bytes
            && (0 == room || passed.is_none_or(|passed| next <= passed.0))
            && let Some(bytes) = group.kept.pop_front()
        {
            group.kept_bytes -= bytes as usize;
            next += 1;
        }
        if first < next {
            assert!(next <= last.0 + 1, "what is let go of is applied");
            group.node.compact(raft::Index(next - 1));
        }
    }

    /// Applies a command. `counts` is set on the node that proposed it, so that replicas and
    /// restarts do not count it in the metrics again.
    fn apply_command(
        &mut self,
        slot: usize,
        entry: &Entry,
        command: &ArchivedCommand,
        counts: bool,
        now: Now,
    ) -> Applied {
        self.groups[slot].has_later_commands |= 1 < command.format();
        self.groups[slot].numbers_lives |= command.numbers_lives();
        let Group { id: group, numbers_lives, .. } = self.groups[slot];
        let change = if self.tails.is_watched(group) { self.change_of(command) } else { None };
        if matches!(command, ArchivedCommand::Divide(_)) {
            self.drop_exports(slot, now);
        }
        let at = Place { group, term: entry.term, index: entry.index, numbers_lives };
        let outcome = self.machine.apply(at, command);
        if let Applied::Divided(Divided::Made(child)) = outcome {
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
        // An append that was there already may still close its session.
        let closes = matches!(command, ArchivedCommand::AppendWith(with) if with.closes);
        let is_new = matches!(&outcome, Applied::Appended(_, appended) if !appended.deduped);
        match (&outcome, command) {
            (Applied::Appended(slot, _), _) if is_new || closes => self.tails.wake(*slot),
            (Applied::AppendedBatch(slot, _) | Applied::Context(slot, _), _) => {
                self.tails.wake(*slot);
            }
            (
                Applied::Session(slot),
                ArchivedCommand::Import(_)
                | ArchivedCommand::ImportWith(_)
                | ArchivedCommand::Restore(_)
                | ArchivedCommand::Close(_),
            ) => self.tails.wake(*slot),
            (Applied::Session(slot), ArchivedCommand::CreateSession(new)) if new.has_events() => {
                self.tails.wake(*slot);
            }
            (Applied::Session(slot), ArchivedCommand::MoveTenant(_)) => {
                self.tails.close_session(*slot, TailEnd::Lost, &mut self.machine);
                // The feeds of its new tenant learn of it as activity.
                self.tails.wake(*slot);
            }
            (Applied::Deleted(Some(slot), _) | Applied::Expired(slot), _) => {
                self.tails.close_session(*slot, TailEnd::SessionDeleted, &mut self.machine);
            }
            (Applied::Run { slot, is_seen: true, .. }, _) => self.tails.wake(*slot),
            (Applied::Lines { slot, .. }, _) => self.tails.wake(*slot),
            (Applied::Redacted { slot, is_new: true }, _) => self.announce_redaction(*slot, now),
            (Applied::Stream { slot, is_new: true, .. }, _) => self.tails.wake(*slot),
            _ => {}
        }
        self.announce_end(command, &outcome);
        let (append, batch) = match command {
            ArchivedCommand::Append(append) => (Some(append), None),
            ArchivedCommand::AppendBatch(batch) => (None, Some(&**batch)),
            ArchivedCommand::AppendWith(with) => match &with.events {
                ArchivedAppends::One(append) => (Some(append), None),
                ArchivedAppends::Batch(batch) => (None, Some(batch)),
                ArchivedAppends::Lines(lines) => {
                    if let (true, Applied::Lines { is_new: true, .. }) = (counts, &outcome) {
                        self.count_lines(lines);
                    }
                    (None, None)
                }
                ArchivedAppends::Stream(append) => {
                    if let (true, Applied::Stream { is_new: true, .. }) = (counts, &outcome) {
                        self.count_messages(append);
                    }
                    (None, None)
                }
            },
            _ => (None, None),
        };
        if let (true, Some(batch)) = (counts, batch) {
            self.count_batch(batch, &outcome);
        }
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
        if counts && let Some(append) = append {
            match &outcome {
                Applied::Appended(..) if is_new => {
                    self.facts.events_appended += 1;
                    self.facts.event_bytes_appended += append.fragment.len() as u64;
                }
                Applied::Appended(..) => self.facts.appends_deduped += 1,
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
        self.check_redactions_soon(now);
    }

    /// Tells watches of activity that a session was closed or deleted.
    fn announce_end(&mut self, command: &ArchivedCommand, outcome: &Applied) {
        let (slot, change): (_, fn(Activity) -> SessionChange) = match (command, outcome) {
            (ArchivedCommand::Close(_), Applied::Session(slot)) => (*slot, SessionChange::Closed),
            (
                ArchivedCommand::AppendWith(with),
                Applied::Appended(slot, _)
                | Applied::AppendedBatch(slot, _)
                | Applied::Lines { slot, .. }
                | Applied::Stream { slot, is_new: true, .. },
            ) if with.closes => (*slot, SessionChange::Closed),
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

    /// Counts lines of a stream. Few are skipped, and only when a client sends them again.
    fn count_lines(&mut self, lines: &ArchivedLines) {
        self.facts.events_appended += lines.lines.len() as u64;
        let bytes = lines.lines.iter().map(|line| line.fragment.len() as u64);
        self.facts.event_bytes_appended += bytes.sum::<u64>();
    }

    fn count_messages(&mut self, append: &ArchivedStreamAppend) {
        self.facts.events_appended += append.messages.len() as u64;
        let bytes = append.messages.iter().map(|message| message.len() + append.common.len());
        self.facts.event_bytes_appended += bytes.sum::<usize>() as u64;
    }

    fn count_batch(&mut self, batch: &ArchivedAppendBatch, outcome: &Applied) {
        let Applied::AppendedBatch(_, receipts) = outcome else {
            self.facts.appends_conflicted += 1;
            return;
        };
        for (event, receipt) in batch.events.iter().zip(receipts) {
            if receipt.deduped {
                self.facts.appends_deduped += 1;
            } else {
                self.facts.events_appended += 1;
                self.facts.event_bytes_appended += event.fragment.len() as u64;
            }
        }
    }

    /// Whether an entry appended to a run whose worker was asked to stop.
    fn asks_to_stop(&self, slot: Slot, entry: &Entry) -> bool {
        let run = self.machine.sessions.get(slot).active_run().filter(|run| run.stops);
        let (Some(run), Content::Command(payload)) = (run, &entry.content) else { return false };
        match Decoder::default().decode(payload) {
            Ok((ArchivedCommand::AppendWith(with), _)) => {
                with.run.as_ref().is_some_and(|own| own.0.to_native() == run.id.0)
            }
            _ => false,
        }
    }

    fn reply(&self, entry: &Entry, outcome: Applied) -> Reply {
        match outcome {
            Applied::Appended(slot, appended) if self.asks_to_stop(slot, entry) => {
                Reply::AppendedButStop(vec![appended])
            }
            Applied::AppendedBatch(slot, receipts) if self.asks_to_stop(slot, entry) => {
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
            Applied::Expired(_) | Applied::Noted | Applied::Divided(_) => {
                unreachable!("no client waits for it")
            }
            Applied::Moved => unreachable!("the caller answers that"),
            Applied::Session(slot) => {
                let Content::Command(payload) = &entry.content else {
                    unreachable!("only a command has an outcome");
                };
                let command = decode(payload).expect("it was just applied");
                let row = self.machine.sessions.get(slot).row(command.session());
                Reply::Session(Box::new(row))
            }
        }
    }
}

//! The state machine: applies the commands of all groups of a shard in log order. Its decisions
//! depend only on replicated state, so every replica comes to the same outcome.

use std::collections::BTreeMap;

use model::api::Appended;
use model::command::{ArchivedCommand, Decoded, owned};
use model::context::{ContextReply, Kind, NumberedChange};
use model::ending::Deletion;
use model::error::{Code, Refusal};
use model::ids::{GroupId, Instant, Micros, Placement, SessionId};
use model::limits::shares::{Holder, Ledger};
use model::run::{LinesReply, RunReply};
use model::stream::StreamReply;
use raft::{EntryId, Index, Term};

use crate::state::append::outcome::RecentAppends;
use crate::state::context::Context;
use crate::state::ending::deletions::Deletions;
use crate::state::ending::leftovers::Leftovers;
use crate::state::ending::unerased::Unerased;
use crate::state::forks::Forks;
use crate::state::forks::keepers::id_is_not_free;
use crate::state::group_lists::GroupLists;
use crate::state::hot::HotBytes;
use crate::state::index::list_keys::Keys;
use crate::state::patch::PendingMerge;
use crate::state::redaction::pending::PendingTexts;
use crate::state::residency::Residency;
use crate::state::session::{Extent, Session};
use crate::state::session_budget::fixed_bytes;
use crate::state::sessions::{Sessions, Slot};
use crate::state::snapshot_frames::Frames;
use crate::state::splits::{SplitOutcome, Splits};
use crate::state::timetable::Timetable;
use crate::state::unarchived::Archiving;

/// All sessions of a shard and what they hold in memory.
#[derive(Debug, Default)]
pub(crate) struct Machine {
    pub(crate) sessions: Sessions,
    pub(crate) by_group: GroupLists,
    pub(crate) splits: Splits,
    /// Whether other nodes may ask what became of an append.
    pub(crate) is_shared: bool,
    pub(crate) hot_bytes: HotBytes,
    /// Bytes that contexts and conversations hold beside their events.
    pub(crate) context_bytes: u64,
    /// Bytes that sessions hold beside their events; see `session_budget`.
    pub(crate) session_bytes: u64,
    /// The same bytes by owner.
    pub(crate) owners: Ledger,
    /// Events that an archive lacks. Set once an archiver has asked.
    pub(crate) archiving: Option<Archiving>,
    /// Snapshots that must encode sessions before they change, by their numbers.
    pub(crate) frames: BTreeMap<u64, Frames>,
    pub(crate) residency: Residency,
    pub(crate) deletions: Deletions,
    pub(crate) leftovers: Leftovers,
    pub(crate) unerased: Unerased,
    pub(crate) pending_texts: PendingTexts,
    pub(crate) forks: Forks,
    /// Appends and changes whose replies may have been lost.
    pub(crate) recent: RecentAppends,
    /// The merges for the next entries of groups.
    pub(crate) merges: BTreeMap<GroupId, PendingMerge>,
    /// The life of an id that begins with the present command.
    life: u64,
    /// The entry with the present command.
    pub(crate) entry: Index,
    /// The present time. No outcome of a command depends on it.
    pub(crate) clock: Instant,
    /// When sessions must be looked at whose runs may be silent, or that have expired.
    pub(crate) times: Timetable<Instant>,
    /// When sessions expire.
    pub(crate) expiries: Timetable<Micros>,
}

/// The place of a command in the log of its group.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Place {
    pub(crate) group: GroupId,
    pub(crate) term: Term,
    pub(crate) index: Index,
    /// Whether the group numbers the lives of ids: those that begin with this entry have its index.
    pub(crate) numbers_lives: bool,
}

/// The outcome of a command.
#[derive(Debug)]
pub(crate) enum Applied {
    /// The session in the slot was created or changed, or was already in the requested state.
    Session(Slot),
    /// The event is in the session: appended now, or found as a duplicate.
    Appended(Slot, Appended),
    /// The same for the events of a batch.
    AppendedBatch(Slot, Vec<Appended>),
    /// The outcome for a context or a conversation.
    Context(Slot, Box<ContextReply>),
    /// The session is deleted: now, from this slot, or before.
    Deleted(Option<Slot>, Box<Deletion>),
    /// The outcome of a request about a run. `is_seen` is set if it appended events.
    Run {
        slot: Slot,
        is_seen: bool,
        reply: Box<RunReply>,
    },
    /// Lines of a stream are in the session. `is_new` is set if any was appended.
    Lines {
        slot: Slot,
        is_new: bool,
        reply: LinesReply,
    },
    /// The outcome of an append to a stream. `is_new` is set if it changed the stream.
    Stream {
        slot: Slot,
        is_new: bool,
        reply: StreamReply,
    },
    /// The events are redacted. `is_new` is set if any of them was not.
    Redacted {
        slot: Slot,
        is_new: bool,
    },
    /// The session has expired.
    Expired(Slot),
    /// Something was recorded that no client waits for.
    Noted,
    /// The group has split.
    Split(SplitOutcome),
    /// The command is not carried out: an earlier entry gave its session to another group.
    Moved,
    Refused(Box<Refusal>),
}

impl From<Code> for Applied {
    fn from(code: Code) -> Applied {
        Applied::Refused(Box::new(code.into()))
    }
}

impl Machine {
    /// A machine without sessions.
    pub(crate) fn new(placement: Placement, is_shared: bool) -> Machine {
        Machine { splits: Splits::new(placement), is_shared, ..Machine::default() }
    }

    /// Applies the command of an entry.
    pub(crate) fn apply(&mut self, at: Place, command: &Decoded<'_>) -> Applied {
        self.life = if at.numbers_lives { at.index.0 } else { 0 };
        self.entry = at.index;
        if let Some(outcome) = self.skip_foreign(at.group, command) {
            return outcome;
        }
        let outcome = match command {
            Decoded::Append(append) => self.append(append),
            Decoded::Other(command) => self.carry_out(at, command),
        };
        match &outcome {
            Applied::Session(slot)
            | Applied::Appended(slot, _)
            | Applied::AppendedBatch(slot, _)
            | Applied::Run { slot, .. }
            | Applied::Lines { slot, .. }
            | Applied::Stream { slot, .. }
            | Applied::Redacted { slot, .. }
            | Applied::Expired(slot)
            | Applied::Context(slot, _) => self.recount(*slot),
            Applied::Deleted(..) | Applied::Noted | Applied::Refused(_) => {}
            Applied::Split(_) | Applied::Moved => {}
        }
        outcome
    }

    /// The outcome of a command whose session belongs to another group.
    fn skip_foreign(&self, group: GroupId, command: &Decoded<'_>) -> Option<Applied> {
        let splits = &self.splits;
        // Marks skip foreign sessions one by one.
        if splits.most() == 0 || matches!(command, Decoded::Other(other) if other.names_several()) {
            return None;
        }
        let hash_slot = splits.placement.hash_slot(command.session());
        if !splits.placement.contains(splits.range(group), hash_slot) {
            return Some(Applied::Moved);
        }
        // The session lies in a gap. Other replicas have carried the command out, and a snapshot
        // has brought the result.
        (splits.nearest(hash_slot) != group).then(|| UNKNOWN.into())
    }

    fn carry_out(&mut self, at: Place, command: &ArchivedCommand) -> Applied {
        use ArchivedCommand as C;
        let group = at.group;
        if command.makes_session() && !self.free_id((group, at.index), command.session()) {
            return Applied::Refused(Box::new(id_is_not_free()));
        }
        if let Some(new) = command.creation() {
            return self.create(group, new);
        } else if let Some(patch) = command.patch() {
            return self.patch(&patch);
        } else if let Some(marks) = command.life_marks() {
            return self.mark_lives(group, &marks);
        }
        match command {
            C::Append(_) | C::AppendBatch(_) | C::AppendWith(_) => unreachable!("it has a view"),
            model::converted_commands!() => unreachable!("it is converted"),
            C::Context(change) => self.apply_change(group, &owned(&**change)),
            C::NumberedContext(numbered) => {
                let NumberedChange { number, change } = owned(&**numbered);
                let outcome = self.apply_change(group, &change);
                if let Applied::Context(_, answer) = &outcome {
                    self.note_changed(group, number, answer);
                }
                outcome
            }
            C::SetHidden(set) => {
                let id = set.session.as_str();
                let Some(slot) = self.find(id, None) else {
                    return Code::SessionNotFound.into();
                };
                if self.sessions.get(slot).hidden != set.hidden {
                    let session = self.change(id, slot);
                    session.hidden = set.hidden;
                    session.updated_at = later(session.updated_at, set.at.to_native());
                    self.note_row(id, slot);
                }
                Applied::Session(slot)
            }
            C::Import(part) => self.import(group, &owned(&**part), 0),
            C::MoveTenant(to) => self.move_tenant(to),
            C::Close(close) => self.close(close),
            C::Delete(delete) => self.delete(group, at.index, delete),
            C::MarkErased(erased) => self.mark_erased(group, erased),
            C::MarkPacked(marks) => self.mark_packed(group, &owned(&**marks)),
            C::AddArchive(lives) => self.add_archive(group, &owned(&**lives)),
            C::MarkEmptied(lives) => self.mark_emptied(group, owned(&**lives)),
            C::ChangeRun(change) => self.change_run(&owned(&**change)),
            C::Restore(restore) => self.restore(group, owned(&**restore)),
            C::KeepShared(step) => self.keep_shared((group, at.index), step),
            C::Redact(redact) => self.redact(&owned(&**redact)),
            C::MarkRedacted(marks) => self.mark_redacted(group, &owned(&**marks)),
            C::Split(split) => {
                let entry = EntryId { term: at.term, index: at.index };
                Applied::Split(self.split(group, split.doubling, entry))
            }
            C::Expire(expire) => self.expire((group, at.index), &owned(&**expire)),
        }
    }

    /// Finds a session of the given API: the sessions' own or one of the two older ones. None of
    /// them shows the sessions of the others, or those that have ended.
    pub(crate) fn find(&self, id: &str, kind: Option<Kind>) -> Option<Slot> {
        let is_shown = |slot: &Slot| {
            let session = self.sessions.get(*slot);
            session.kind() == kind && !session.has_ended()
        };
        self.sessions.find(id).filter(is_shown)
    }

    /// Returns a session to change it. A running flush captures its state first.
    pub(crate) fn change(&mut self, id: &str, slot: Slot) -> &mut Session {
        let flushes = self.residency.changes.flushes;
        if self.sessions.get(slot).dirty_until <= flushes {
            self.touch(id);
        }
        let session = self.sessions.change(slot);
        session.dirty_until = flushes + 1;
        if !self.frames.is_empty() {
            self.frames.values_mut().for_each(|frames| frames.take(id, session));
        }
        session
    }

    /// Gives a session's stored events new places. No job may have copies of the old extents.
    pub(crate) fn replace_extents(&mut self, id: &str, slot: Slot, extents: Vec<Extent>) {
        let first_seq = |extents: &[Extent]| extents.first().map(|extent| extent.first);
        assert_eq!(first_seq(&extents), first_seq(&self.sessions.get(slot).extents), "seqs stay");
        assert!(extents.is_sorted_by_key(|extent| extent.first), "extents are in seq order");

        self.touch(id);
        self.sessions.get_mut(slot).extents = extents;
        self.recount(slot);
    }

    /// Adds a session that a command makes: a new life of its id. A running flush omits it.
    pub(crate) fn insert_new(&mut self, id: SessionId, session: Session) -> Slot {
        self.insert(id, Session { life: self.life, ..session })
    }

    /// The number of sessions, in memory or not.
    pub(crate) fn session_count(&self) -> u64 {
        self.sessions.len() as u64 + self.residency.unloaded
    }

    /// Adds a session to memory.
    pub(crate) fn admit(&mut self, id: SessionId, mut session: Session, keys: Keys) -> Slot {
        self.unerased.note_session(&id, session.life);
        let group = session.group;
        self.context_bytes += session.context().map_or(0, Context::bytes);
        self.session_bytes += fixed_bytes(id.as_str());
        session.holder = session.creator.as_deref().map(Holder::of).unwrap_or_default();
        self.owners.add(session.holder, fixed_bytes(id.as_str()));
        let slot = self.sessions.insert(id, session, keys);
        self.pending_texts.add(slot, self.sessions.get(slot));
        self.index_sharing(slot);
        self.recount(slot);
        self.note_times(slot);
        self.by_group.push(group, slot);
        slot
    }

    pub(crate) fn of_group(&self, group: GroupId) -> impl Iterator<Item = Slot> {
        self.by_group.after(group, None)
    }

    /// Installs a session from another replica's snapshot, in place of an earlier state of the same
    /// session. Its tails continue.
    pub(crate) fn install(&mut self, id: SessionId, mut session: Session) -> Slot {
        let sent = self.frames.values().any(|frames| frames.group() == session.group);
        assert!(!sent, "no snapshot is made of sessions that are replaced");
        assert!(session.hot.is_none(), "what is taken over is on disk");
        let found = self.sessions.find(id.as_str());
        // The group may have completed redactions without this node, whose files have the text.
        let known = found.and_then(|slot| self.sessions.get(slot).redactions());
        if session.redactions().is_some_and(|redactions| Some(redactions) != known) {
            self.unerased.add(id.clone());
        }
        let Some(slot) = found.filter(|slot| self.sessions.get(*slot).life == session.life) else {
            assert!(found.is_none(), "another life of the id was removed");
            let slot = self.insert(id.clone(), session);
            self.note_events(id.as_str(), slot);
            return slot;
        };
        self.touch(id.as_str());
        self.unindex_sharing(slot);
        let known = self.sessions.get_mut(slot);
        assert!(known.last_seq <= session.last_seq, "a snapshot is ahead of what it replaces");
        assert!(known.group == session.group, "a group takes its range before its sessions");
        session.tails = std::mem::take(&mut known.tails);
        (session.counted_bytes, session.born) = (known.counted_bytes, known.born);
        session.holder = known.holder;
        self.residency
            .changes
            .add_bytes(session.state_bytes().saturating_sub(known.state_bytes()) as u64);
        self.hot_bytes.release(known);
        let [before, after] = [&*known, &session].map(|it| it.context().map_or(0, Context::bytes));
        self.pending_texts.remove(slot, known);
        self.pending_texts.add(slot, &session);
        *known = session;
        self.recount_context(before, after);
        self.charge_owner(id.as_str(), slot);
        self.index_sharing(slot);
        self.sessions.mark(id.as_str());
        self.note_events(id.as_str(), slot);
        self.recount(slot);
        self.note_times(slot);
        slot
    }
}

/// The later of two times. A new leader's clock may be behind that of the previous leader, but the
/// times that clients see never go back.
pub(crate) fn later(known: Micros, at: u64) -> Micros {
    known.max(Micros(at))
}

/// The answer to a request whose entry may or may not be committed later.
pub(crate) const UNKNOWN: Code = Code::RaftTimeout;

//! Reads the sessions of a shard whose server does not run, for programs that copy them elsewhere.
//! Like everything in this crate it does no IO of its own: the caller provides the [`Files`].

mod after_gap;
mod log_gaps;
mod shard_files;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use model::api::Event;
use model::command::{ArchivedCommand, Decoded, Decoder};
use model::ending::Deletion;
use model::fork::is_keeper;
use model::history::{Import, OptionalFields};
use model::ids::{ArchiveId, GroupId, Micros, Seq, SessionId};
use model::life::Life;
use model::redaction::Ranges;
use model::run::RunId;
use raft::{Content, Entry};

use self::after_gap::{AfterGap, Skipped};
use self::log_gaps::LogGaps;
pub use self::shard_files::FileDamage;
use self::shard_files::ShardFiles;
use crate::effect::FileName;
use crate::shard::Options;
use crate::start::opening::History;
use crate::start::records::{BlockingPages, damaged_pages};
use crate::start::recovery::Files;
use crate::state::ending::deletion;
use crate::state::forks::{Role, Source};
use crate::state::machine::{Applied, Machine, Place};
use crate::state::record::Redacted;
use crate::state::session::{Extent, Session};
use crate::state::splits::SplitOutcome;
use crate::tables::keys::KeyRange;
use crate::tables::{Loss, PageSource, TableDamage, Unread};
use crate::wal::LogFloor;

/// The sessions of some groups, as of the end of the log.
#[derive(Debug, Default)]
pub struct StoredSessions {
    machine: Machine,
    groups: BTreeSet<GroupId>,
    /// The ids whose state is unknown, and the damaged pages that may have further ones.
    lost: BTreeMap<SessionId, TableDamage>,
    pages: Vec<TableDamage>,
    damage: Vec<FileDamage>,
    gaps: LogGaps,
    /// The groups that have entries after lost ones.
    after_gap: BTreeMap<GroupId, AfterGap>,
    skipped: Skipped,
}

#[derive(Debug, Clone, Copy)]
pub struct StoredSession<'a> {
    pub id: &'a SessionId,
    session: &'a Session,
    redacted: &'a Ranges,
}

#[derive(Debug)]
pub struct StoredDeletion {
    pub deletion: Deletion,
    /// See [`NumberedLife::generation`](model::ending::NumberedLife::generation).
    pub generation: u64,
    /// Whether `import --deleted` has brought its session back.
    pub is_undone: bool,
}

/// Reads the sessions of some founding groups and their descendants, with the effect of all entries
/// in the log. That includes entries that this replica cannot know to be committed: no acknowledged
/// event may be missing. Damaged records cost only their [sessions](StoredSessions::losses).
/// Damage in the log leaves sessions [incomplete](StoredSessions::may_be_incomplete).
///
/// # Errors
/// A checkpoint, table or snapshot that cannot be opened, or a log of another version.
pub fn read<F: Files<Error: Display>>(
    options: Options,
    files: &F,
    groups: BTreeSet<GroupId>,
) -> Result<StoredSessions, F::Error> {
    let placement = options.placement;
    let ShardFiles { opening, gaps, damage } = ShardFiles::read(&options, files, &groups)?;
    let log = FileName::Segment(opening.floor().unwrap_or_else(LogFloor::first).segment);
    let (machine, histories) = opening.into_history(!gaps.is_empty());
    let mut pages = BlockingPages::new(files);
    let mut sessions =
        StoredSessions { machine, groups, damage, gaps, ..StoredSessions::default() };
    for group in sessions.groups.clone() {
        let range = KeyRange::records(placement, group.into());
        let losses = pages.load_range(&mut sessions.machine, range);
        losses.into_iter().for_each(|loss| sessions.note(loss));
    }
    // A parent comes before the groups that its entries make.
    for history in histories {
        sessions.replay(history, &mut pages).map_err(|what| files.damaged(log, &what))?;
    }
    Ok(sessions)
}

/// The session of which a command makes a fork.
fn origin_of(command: &Decoded<'_>) -> Option<SessionId> {
    let Decoded::Other(command) = command else { return None };
    SessionId::new(command.origin()?)
}

impl StoredSessions {
    fn replay(&mut self, history: History, pages: &mut dyn PageSource) -> Result<(), String> {
        let History { group, numbers_lives, floor, entries } = history;
        let split = self.machine.splits.lineage(group).last().map(|split| split.index);
        let mut numbers_lives = numbers_lives || split.is_some();
        // A child's entries follow the entry that has split its parent.
        let mut last = floor.max(split.unwrap_or_default());
        let mut decoder = Decoder::default();
        for Entry { term, index, content } in &entries {
            if !self.gaps.is_empty()
                && (*index != last.next() || self.gaps.is_unlinked(group, *index))
            {
                self.after_gap.insert(group, AfterGap::default());
            }
            last = *index;
            match content {
                Content::Command(payload) => {
                    let command = decoder.decode(payload)?;
                    numbers_lives |= command.numbers_lives();
                    let at = Place { group, term: *term, index: *index, numbers_lives };
                    if self.may_apply(&command, pages) {
                        self.apply(at, &command);
                    }
                }
                Content::NoOp | Content::Membership(_) => {}
                // Without this error, its events would be missing without notice.
                Content::Stored { .. } => {
                    return Err("the log exceeds the memory for events".to_owned());
                }
            }
        }
        Ok(())
    }

    fn apply(&mut self, at: Place, command: &Decoded<'_>) {
        let is_split = matches!(command, Decoded::Other(ArchivedCommand::Split(_)));
        match self.after_gap.get_mut(&at.group) {
            None => _ = self.machine.apply(at, command),
            Some(group) if is_split => {
                if let Applied::Split(SplitOutcome::Made(child)) = self.machine.apply(at, command) {
                    let inherited = group.clone();
                    self.after_gap.insert(child, inherited);
                }
            }
            Some(group) => group.apply(&mut self.machine, at, command, &mut self.skipped),
        }
    }

    /// Whether a command's outcome depends on no lost session. If it does, its own is lost too.
    fn may_apply(&mut self, command: &Decoded<'_>, pages: &mut dyn PageSource) -> bool {
        if self.lost.is_empty() && self.pages.is_empty() {
            return true;
        }
        let of_origin = origin_of(command).and_then(|origin| self.lost.get(&origin).copied());
        let damage = match (self.machine.load_for(pages, command), of_origin) {
            (Err(Unread::Damaged(damage)), _) | (_, Some(damage)) => damage,
            (Ok(()) | Err(Unread::Pending), None) => return true,
        };
        // A mark only says what an archive has.
        if !matches!(command, Decoded::Other(other) if other.names_several()) {
            self.note(Loss { session: SessionId::new(command.session()), damage });
        }
        false
    }

    fn note(&mut self, Loss { session, damage }: Loss) {
        match session {
            Some(id) => _ = self.lost.entry(id).or_insert(damage),
            None if self.pages.contains(&damage) => {}
            None => self.pages.push(damage),
        }
    }

    /// What is missing because of damaged tables.
    pub fn losses(&self) -> impl Iterator<Item = Loss> {
        let known =
            self.lost.iter().map(|(id, it)| Loss { session: Some(id.clone()), damage: *it });
        known.chain(self.pages.iter().map(|damage| Loss { session: None, damage: *damage }))
    }

    /// The damage in the log and at the ends of chunks.
    pub fn file_damage(&self) -> &[FileDamage] {
        &self.damage
    }

    /// Whether a lost entry of the log may have changed, redacted or deleted a session.
    pub fn may_be_incomplete(&self, stored: &StoredSession<'_>) -> bool {
        let group = stored.session.group;
        self.after_gap.contains_key(&group) || self.gaps.may_lack_end(group)
    }

    /// The sessions that readable entries name, but whose creation depends on a lost one.
    pub fn without_beginning(&self) -> impl Iterator<Item = &SessionId> {
        let sessions = &self.machine.sessions;
        self.skipped.ids.iter().filter(|id| {
            sessions.find(id.as_str()).is_none_or(|slot| sessions.get(slot).role() != Role::Shown)
        })
    }

    fn stored<'a>(&'a self, id: &'a SessionId, session: &'a Session) -> StoredSession<'a> {
        let redacted = self.skipped.redacted.get(id).unwrap_or_else(|| session.redacted());
        StoredSession { id, session, redacted }
    }

    /// The damaged pages of all the shard's tables, also those that hold no record.
    pub fn damaged_pages(&self, files: &impl Files) -> Vec<TableDamage> {
        damaged_pages(files, &self.machine.residency.tables)
    }

    fn is_wanted(&self, group: GroupId) -> bool {
        self.groups.contains(&self.machine.splits.placement.ancestor(group, 0))
    }

    /// All of them, in byte order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = StoredSession<'_>> {
        let sessions = &self.machine.sessions;
        let all = sessions.after(None);
        let all = all.map(|(id, slot)| self.stored(id, sessions.get(slot)));
        let all = all.filter(|stored| {
            stored.session.role() == Role::Shown && !self.lost.contains_key(stored.id)
        });
        all.filter(|stored| self.is_wanted(stored.session.group))
    }

    /// The session that stores an event for one of them, and the last event that it stores for it.
    /// For a fork this may be another session.
    pub fn source(&self, session: &SessionId, seq: Seq) -> Option<(StoredSession<'_>, Seq)> {
        let slot = self.machine.sessions.find(session.as_str())?;
        let Source { id, session, last } = self.machine.source(slot, seq)?;
        Some((self.stored(id, session), last))
    }

    /// The archives that alone hold some of their events.
    pub fn archives(&self) -> BTreeSet<ArchiveId> {
        let sessions = &self.machine.sessions;
        let all = sessions.after(None).map(|(_, slot)| sessions.get(slot));
        let extents = all.filter(|it| self.is_wanted(it.group)).flat_map(|it| &it.extents);
        // Archive 0 stands for events of deleted sessions.
        extents.filter_map(Extent::archive).filter(|archive| archive.0 != 0).collect()
    }

    /// The blocks in chunks that sessions and keepers refer to.
    pub fn blocks(&self) -> impl Iterator<Item = (&SessionId, Extent)> {
        let sessions = &self.machine.sessions;
        let all = sessions.after(None).map(|(id, slot)| (id, sessions.get(slot)));
        let all = all.filter(|(id, it)| self.is_wanted(it.group) && !self.lost.contains_key(*id));
        let extents = all.flat_map(|(id, it)| it.extents.iter().map(move |extent| (id, *extent)));
        extents.filter(|(_, extent)| extent.archive().is_none())
    }

    /// The deletions that are in force.
    pub fn deletions(&self) -> impl Iterator<Item = Deletion> {
        self.all_deletions().filter(|it| !it.is_undone).map(|it| it.deletion)
    }

    pub fn all_deletions(&self) -> impl Iterator<Item = StoredDeletion> {
        let all = self.machine.deletions.after(None);
        let all =
            all.filter(|((group, id, _), _)| self.is_wanted(*group) && !is_keeper(id.as_str()));
        let Machine { forks, sessions, .. } = &self.machine;
        let begun = forks.leaving.iter().filter(|slot| self.is_wanted(sessions.get(**slot).group));
        let begun = begun.filter_map(|slot| {
            let deletion = self.machine.ended(sessions.id(*slot), None)?;
            let generation = sessions.get(*slot).generation();
            Some(StoredDeletion { deletion, generation, is_undone: false })
        });
        let is_back = |deletion: &Deletion| {
            let session = sessions.find(deletion.session.as_str()).map(|slot| sessions.get(slot));
            session
                .is_some_and(|it| it.role() == Role::Shown && it.created_at == deletion.created_at)
        };
        let recorded = all.map(move |(key, record)| {
            let deletion = deletion(key, record);
            StoredDeletion {
                is_undone: is_back(&deletion),
                generation: record.generation,
                deletion,
            }
        });
        recorded.chain(begun)
    }
}

impl<'a> StoredSession<'a> {
    pub fn life(&self) -> Life {
        Life { session: self.id.clone(), created_at: self.session.created_at }
    }

    /// The time of its newest event or change.
    pub fn changed_at(&self) -> Micros {
        self.session.last_at.max(self.session.updated_at)
    }

    /// When its expiry was last set or renewed, other than by an event.
    pub fn ttl_from(&self) -> Micros {
        self.session.expiry().map_or(self.session.created_at, |expiry| expiry.set_at)
    }

    /// Its active run, if that has an event for the case that it is lost.
    pub fn on_lost(&self) -> Option<(RunId, Box<str>)> {
        let run = self.session.active_run()?;
        Some((run.id, run.on_lost.clone()?))
    }

    /// The `seq` of the newest event.
    pub fn last_seq(&self) -> Seq {
        self.session.last_seq
    }

    /// The events that readers get in their redacted form. Blocks and [`StoredSession::recent`] may
    /// still have the originals, also those of a fork's source.
    pub fn redacted(&self) -> &'a Ranges {
        self.redacted
    }

    /// The same with the time of the newest redaction. Damage may have cost that time.
    pub fn redacted_events(&self) -> Redacted {
        let known = self.session.redacted_events();
        if known.ranges == *self.redacted {
            return known;
        }
        Redacted { ranges: self.redacted.clone(), at: self.changed_at() }
    }

    /// Blocks of sealed chunks with the events before those of [`StoredSession::recent`], in seq
    /// order.
    pub fn extents(&self) -> &'a [Extent] {
        &self.session.extents
    }

    /// The events that only the log holds, and the seq of the first.
    pub fn recent(&self) -> (Seq, impl Iterator<Item = Event> + use<'a>) {
        let session = self.session;
        let block = move |seq: Seq| (seq <= session.last_seq).then(|| session.hot_block(seq));
        let blocks =
            std::iter::successors(block(session.hot_first()), move |it| block(it.last().next()));
        (session.hot_first(), blocks.flat_map(|block| block.to_events()))
    }

    /// Everything but its events, as one part that follows them.
    pub fn state(&self) -> Import {
        self.session.exported(self.id)
    }

    /// Fields that few sessions need. A session whose time was over has that time.
    pub fn extras(&self) -> OptionalFields {
        self.session.optional_fields()
    }

    /// Its [record](crate::record), if it has one.
    pub fn record(&self) -> Option<Box<[u8]>> {
        self.session.record(self.id.as_str())
    }
}

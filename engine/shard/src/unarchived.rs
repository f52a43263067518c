//! Tracks which sessions are not completely archived. Nothing is kept until an archiver has asked, so a server without
//! one has no cost.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, ControlFlow};

use model::api::{Unarchived, UnarchivedPage, UnarchivedRow};
use model::ids::{ArchiveId, GroupId, Micros, Seq, SessionId};
use model::intent::INTENT_SESSION;
use model::limits::ARCHIVE_OBJECT_EVENTS;

use crate::context::Context;
use crate::forks::Role;
use crate::machine::Machine;
use crate::session::Session;
use crate::sessions::{Sessions, Slot};

/// The state for one archive. While the archive is unavailable, a million sessions may wait for it, so no request
/// visits all of them.
#[derive(Debug)]
pub(crate) struct Archiving {
    archive: ArchiveId,
    /// The number of events that it lacks, for each session that has any.
    events: BTreeMap<Slot, u64>,
    /// Sessions whose row may have changed since it was archived. A row is all of a session but its events.
    rows: BTreeMap<Slot, RowProgress>,
    /// Rows that changed again before they were marked as archived, in the order of the archiver's requests.
    marked: VecDeque<(u64, Slot)>,
    /// The number of requests from the archiver.
    looks: u64,
    /// The sums over all sessions, by group.
    sums: BTreeMap<GroupId, Sum>,
    /// The last session of the previous page, for sessions with events and for the others: each continues where it
    /// stopped.
    last: [Option<Slot>; 2],
    /// `None` once all sessions were visited.
    first_look: Option<FirstLook>,
}

/// The first scan visits all sessions twice, some each turn: first to find their newest change, then to find what the
/// archive may lack.
#[derive(Debug, Default)]
struct FirstLook {
    newest: Micros,
    is_newest_known: bool,
    cursor: Option<SessionId>,
}

/// What an archive lacks of a group's sessions.
#[derive(Debug, Clone, Copy, Default)]
struct Sum {
    sessions: u64,
    events: u64,
}

/// The progress of a changed row. The group's leader writes it to the archive, and then has a mark replicated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RowProgress {
    Changed,
    /// The archiver was given its present state.
    Given,
    /// It was marked, but perhaps for an earlier state. The number is that of the archiver's last request. A leader has
    /// the row written again at the next request.
    Marked(u64),
}

/// Sessions that the first scan visits in one turn.
const SESSIONS_PER_TURN: usize = 512;
/// Requests for which a member that does not lead remembers a row that was marked.
const LOOKS_AFTER_MARK: u64 = 3;
/// Rows without new events get this share of a page, as a divisor.
const SHARE_OF_ROWS: usize = 4;
/// Bytes of titles, metadata and contexts in one page; the last one may exceed it.
const BYTES_PER_LOOK: u64 = 4 * 1024 * 1024;
/// Sessions that one request skips, since other nodes lead their groups or they are on the page already.
const PASSED_PER_LOOK: usize = 16 * 1024;
/// Microseconds before the newest change in which a node may have stopped before it had archived a changed row.
const UNWRITTEN_MICROS: u64 = 600 * 1_000_000;

impl Machine {
    pub(crate) fn note_events(&mut self, id: &str, slot: Slot) {
        if let Some(archiving) = self.archiving.as_mut().filter(|_| id != INTENT_SESSION) {
            archiving.count_events(slot, self.sessions.get(slot));
        }
    }

    pub(crate) fn note_row(&mut self, id: &str, slot: Slot) {
        self.sessions.mark(id);
        self.note_row_to_archive(id, slot);
    }

    /// Records a change of a session's row that does not affect how lists find it, or a new session.
    pub(crate) fn note_row_to_archive(&mut self, id: &str, slot: Slot) {
        if let Some(archiving) = self.archiving.as_mut().filter(|_| id != INTENT_SESSION) {
            let group = self.sessions.get(slot).group;
            archiving.set_row(slot, group, Some(RowProgress::Changed));
        }
    }

    /// Records that a session was marked as archived, whether or not that advanced its `archived_seq`.
    pub(crate) fn note_marked(&mut self, slot: Slot) {
        let session = self.sessions.get(slot);
        let Some(archiving) = &mut self.archiving else { return };
        archiving.count_events(slot, session);
        match archiving.rows.get(&slot).copied() {
            Some(RowProgress::Given) => archiving.set_row(slot, session.group, None),
            Some(RowProgress::Changed) => archiving.remember_mark(slot, session.group),
            Some(RowProgress::Marked(_)) | None => {}
        }
    }

    /// Continues the first scan for this archive. Returns whether the scan is complete.
    pub(crate) fn knows_unarchived(&mut self, archive: ArchiveId) -> bool {
        if self.archiving.as_ref().is_none_or(|known| known.archive != archive) {
            self.archiving = Some(Archiving::new(archive));
        }
        let Machine { archiving: Some(archiving), sessions, .. } = self else {
            unreachable!("it was just made")
        };
        let Some(mut look) = archiving.first_look.take() else { return true };
        let (cursor, mut left) = (look.cursor.take(), SESSIONS_PER_TURN);
        sessions.visit(cursor.as_ref().map(SessionId::as_str), |id, slot, session| {
            if look.is_newest_known {
                archiving.look_at(id, slot, session, look.newest);
            } else {
                look.newest = look.newest.max(session.updated_at).max(session.last_at);
            }
            left -= 1;
            if left == 0 {
                look.cursor = Some(id.clone());
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
        let is_through = look.cursor.is_none();
        if is_through && look.is_newest_known {
            return true;
        }
        look.is_newest_known |= is_through;
        archiving.first_look = Some(look);
        false
    }

    /// The next sessions that are not completely archived, of the groups that `led` selects. The first scan must be
    /// complete.
    pub(crate) fn unarchived(
        &mut self,
        ask: Unarchived,
        led: impl Fn(GroupId) -> bool,
    ) -> UnarchivedPage {
        let Machine { archiving: Some(archiving), sessions, deletions, .. } = self else {
            unreachable!("it is known of all")
        };
        assert!(archiving.archive == ask.archive && archiving.first_look.is_none());
        // A request with a limit of 0 only asks for the counts.
        if 0 < ask.limit {
            archiving.looks += 1;
            archiving.forget_written(|slot| sessions.get(slot).group, &led);
        }
        let mut page = UnarchivedPage::default();
        for (_, sum) in archiving.sums.iter().filter(|(group, _)| led(**group)) {
            page.sessions += sum.sessions;
            page.events += sum.events;
        }
        let Archiving { archive, events, rows, last, .. } = archiving;
        let (limit, mut bytes) = (ask.limit as usize, 0);
        let mut is_next = |slot: Slot| {
            let session = sessions.get(slot);
            // The archive must be empty of an earlier session before it gets one of the same id.
            let is_led =
                led(session.group) && !deletions.is_pending(session.group, sessions.id(slot));
            if is_led {
                let context = session.context().filter(|_| rows.contains_key(&slot));
                let title = session.title.as_ref().map_or(0, |title| title.len());
                let text = (title + session.metadata().len()) as u64;
                bytes += text + context.map_or(0, Context::bytes);
            }
            (is_led, bytes < BYTES_PER_LOOK)
        };
        let for_events = limit - (limit / SHARE_OF_ROWS).min(rows.len());
        let mut next = next_turns(events, &mut last[0], for_events, &mut is_next);
        let others = limit - next.len();
        let without_events =
            |slot| if events.contains_key(&slot) { (false, true) } else { is_next(slot) };
        next.extend(next_turns(rows, &mut last[1], others, without_events));
        let archive = *archive;
        page.rows.reserve_exact(next.len());
        for slot in next {
            let session = sessions.get(slot);
            let row_changed = archiving.rows.contains_key(&slot);
            let row = UnarchivedRow {
                row: session.row(sessions.id(slot).as_str()),
                life: session.life,
                kind: session.context().map(|context| context.kind),
                archived_seq: session.archived_in(archive),
                elsewhere: left_to_others(sessions, slot, archive),
                row_changed,
                context: session
                    .context()
                    .filter(|_| row_changed)
                    .map(|context| Box::new(context.state())),
            };
            // If another archive holds its events, and so its mark, no mark will confirm this row.
            let is_last = row.elsewhere == session.last_seq && archiving.events.contains_key(&slot);
            if row_changed {
                let progress = Some(RowProgress::Given).filter(|_| !is_last);
                archiving.set_row(slot, session.group, progress);
            }
            page.rows.push(row);
        }
        page
    }
}

impl Archiving {
    /// The state before the first scan.
    fn new(archive: ArchiveId) -> Archiving {
        Archiving {
            archive,
            events: BTreeMap::new(),
            rows: BTreeMap::new(),
            marked: VecDeque::new(),
            looks: 0,
            sums: BTreeMap::new(),
            last: [None; 2],
            first_look: Some(FirstLook::default()),
        }
    }

    /// Records what the archive may lack of a session: events that are not marked as archived, a row that was never
    /// written, and a row that may have changed right before the process started. Earlier versions did not archive the
    /// state of contexts.
    fn look_at(&mut self, id: &SessionId, slot: Slot, session: &Session, newest: Micros) {
        if id.as_str() == INTENT_SESSION {
            return;
        }
        self.count_events(slot, session);
        let is_recent = newest.0.saturating_sub(session.updated_at.0) <= UNWRITTEN_MICROS;
        if is_recent || session.context().is_some() || !session.is_marked_in(self.archive) {
            self.set_row(slot, session.group, Some(RowProgress::Changed));
        }
    }

    /// Updates the number of a session's events that are not archived.
    fn count_events(&mut self, slot: Slot, session: &Session) {
        let lacking = session.last_seq.0 - session.archived_in(self.archive).0;
        let before = match lacking {
            0 => self.events.remove(&slot),
            lacking => self.events.insert(slot, lacking),
        };
        let sum = self.sums.entry(session.group).or_default();
        sum.events = sum.events - before.unwrap_or(0) + lacking;
        if !self.rows.contains_key(&slot) {
            sum.sessions = sum.sessions - u64::from(before.is_some()) + u64::from(0 < lacking);
        }
    }

    /// Sets the progress of a session's row; `None` if the archive has its present state.
    fn set_row(&mut self, slot: Slot, group: GroupId, progress: Option<RowProgress>) {
        let before = match progress {
            None => self.rows.remove(&slot),
            Some(progress) => self.rows.insert(slot, progress),
        };
        if !self.events.contains_key(&slot) {
            let sum = self.sums.entry(group).or_default();
            sum.sessions =
                sum.sessions - u64::from(before.is_some()) + u64::from(progress.is_some());
        }
    }

    pub(crate) fn archive(&self) -> ArchiveId {
        self.archive
    }

    /// Counts a session for another group.
    pub(crate) fn move_session(&mut self, slot: Slot, from: GroupId, to: GroupId) {
        let events = self.events.get(&slot).copied();
        if events.is_none() && !self.rows.contains_key(&slot) {
            return;
        }
        let events = events.unwrap_or(0);
        let sum = self.sums.entry(from).or_default();
        (sum.events, sum.sessions) = (sum.events - events, sum.sessions - 1);
        let sum = self.sums.entry(to).or_default();
        (sum.events, sum.sessions) = (sum.events + events, sum.sessions + 1);
    }

    /// Forgets a deleted session.
    pub(crate) fn forget(&mut self, slot: Slot, session: &Session) {
        self.set_row(slot, session.group, None);
        if let Some(lacking) = self.events.remove(&slot) {
            let sum = self.sums.entry(session.group).or_default();
            (sum.events, sum.sessions) = (sum.events - lacking, sum.sessions - 1);
        }
    }

    fn remember_mark(&mut self, slot: Slot, group: GroupId) {
        self.set_row(slot, group, Some(RowProgress::Marked(self.looks)));
        self.marked.push_back((self.looks, slot));
    }

    /// Removes rows that the leaders of their groups have surely written.
    fn forget_written(&mut self, group: impl Fn(Slot) -> GroupId, led: impl Fn(GroupId) -> bool) {
        while let Some((look, slot)) = self.marked.front().copied()
            && look + LOOKS_AFTER_MARK < self.looks
        {
            self.marked.pop_front();
            // The row may have changed since, or been given to the archiver.
            if self.rows.get(&slot) != Some(&RowProgress::Marked(look)) {
                continue;
            }
            let group = group(slot);
            if led(group) {
                self.remember_mark(slot, group);
            } else {
                self.set_row(slot, group, None);
            }
        }
    }
}

/// The next waiting sessions, at most so many, beginning after `last`. `is_next` returns whether one is taken, and
/// whether there is room for more.
fn next_turns<T>(
    waiting: &BTreeMap<Slot, T>,
    last: &mut Option<Slot>,
    most: usize,
    mut is_next: impl FnMut(Slot) -> (bool, bool),
) -> Vec<Slot> {
    let mut next = Vec::new();
    let behind = last.map_or(Bound::Unbounded, Bound::Excluded);
    let before = last.map(|last| waiting.range(..=last));
    let all = waiting.range((behind, Bound::Unbounded)).chain(before.into_iter().flatten());
    for (slot, _) in all.take(PASSED_PER_LOOK) {
        if next.len() == most {
            break;
        }
        let (is_taken, has_room) = is_next(*slot);
        *last = Some(*slot);
        next.extend(Some(*slot).filter(|_| is_taken));
        if !has_room {
            break;
        }
    }
    next
}

/// The last event that is left to another archive. That archive has complete objects, of which this node may have only
/// the last part. An object without its beginning could overwrite a complete one.
pub(crate) fn left_to_others(sessions: &Sessions, slot: Slot, archive: ArchiveId) -> Seq {
    let session = sessions.get(slot);
    let (mut last, mut shown) = (0, session.last_seq);
    for source in sessions.chain(slot).map(|slot| sessions.get(slot)) {
        last = last.max(source.only_elsewhere(archive).min(shown).0);
        shown = source.shared_seq();
    }
    let end = last.div_ceil(ARCHIVE_OBJECT_EVENTS) * ARCHIVE_OBJECT_EVENTS;
    // A keeper is archived only so that its own events can leave the disks.
    let shared = if session.role() == Role::Keeper { session.shared_seq().0 } else { 0 };
    Seq(end.max(shared / ARCHIVE_OBJECT_EVENTS * ARCHIVE_OBJECT_EVENTS)).min(session.last_seq)
}

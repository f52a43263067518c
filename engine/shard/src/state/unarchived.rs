//! Tracks which sessions are not completely archived. Nothing is kept until an archiver has asked,
//! so a server without one has no cost.
//!
//! No watermark shows which change of a title or metadata is archived. After a restart, a node
//! therefore writes the recently changed sessions again. An older unarchived change waits for the
//! session's next change. So does one that a deposed leader's watermark has confirmed, if the new
//! leader's write of it fails.

pub(crate) mod page;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::api::{UnarchivedPage, UnarchivedRow};
use model::error::{Code, Refusal};
use model::ids::{ArchiveId, Duration, GroupId, Instant, Micros, Placement, Seq, SessionId};
use model::intent::INTENT_SESSION;
use model::limits::{ARCHIVE_OBJECT_EVENTS, RECORD_BYTES_MAX};

use crate::state::forks::Role;
use crate::state::machine::Machine;
use crate::state::residency::walk::Walk;
use crate::state::session::Session;
use crate::state::sessions::{Sessions, Slot};
use crate::tables::keys::{self, Key, KeyRange, Section};
use crate::tables::{PageSource, Unread};

/// The state for one archive. While the archive is unavailable, a million sessions may wait for it,
/// so no request visits all of them.
#[derive(Debug)]
pub(crate) struct Archiving {
    archive: ArchiveId,
    /// What it lacks. A request visits only the groups that this node leads.
    backlogs: BTreeMap<GroupId, Backlog>,
    /// Rows that changed again before they were marked as archived, the oldest mark first.
    marked: VecDeque<Mark>,
    /// The number of requests from the archiver.
    looks: u64,
    /// The last session of the previous page, for sessions with events and for the others: each
    /// continues where it stopped.
    last: [Option<(GroupId, Slot)>; 2],
    /// `None` once all sessions were visited.
    first_look: Option<FirstLook>,
    /// The groups that this node led at the archiver's last request, ascending.
    led: Vec<GroupId>,
    /// The groups whose waiting sessions have left memory. The tables name those, and are searched
    /// again once this node leads such a group. `None` until the first session has left.
    unloaded: Option<BTreeSet<GroupId>>,
    /// About how many sessions and events of each group wait there.
    on_disk: BTreeMap<GroupId, (u64, u64)>,
    /// The key, without its section, from which on the first scan has yet to count them.
    uncounted: Option<Key>,
    /// Waiting sessions of the led groups that stay in memory, and how many more there are.
    resident_max: u64,
    surplus: u64,
    /// What the last step of a repeated scan has added to a full backlog. These stay until the next
    /// step, or sessions that the archive never takes would keep all others from the archiver.
    just_found: BTreeSet<Slot>,
}

/// The first scan visits all sessions twice, some each turn: first to find since when the archive
/// may lack changes, then to find what it may lack.
#[derive(Debug, Default)]
struct FirstLook {
    /// The time of the newest change.
    newest: Micros,
    /// The time of the oldest event that is the last of its session and is not archived.
    oldest_waiting: Option<Micros>,
    are_times_known: bool,
    cursor: Option<SessionId>,
    /// The search of the tables, once the sessions in memory are visited.
    walk: Option<Walk>,
    /// Whether it only searches the tables again. Memory has a complete backlog of its sessions.
    is_repeated: bool,
    /// When it takes a step although memory has enough sessions for the archiver. Those may all
    /// wait for something else.
    step_at: Instant,
    /// When it tries damaged records again.
    retry_at: Instant,
    /// Sessions that the tables name although the archive has them.
    stale: usize,
}

/// The bounds of one step of that scan.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ScanStep {
    /// The records that it may read from tables.
    pub(crate) records: usize,
    /// The records that the disk has room to write again.
    pub(crate) dirtied_max: usize,
}

/// What an archive lacks of a group's sessions.
#[derive(Debug, Default)]
struct Backlog {
    /// The number of events that it lacks, for each session that has any.
    events: BTreeMap<Slot, u64>,
    /// Sessions whose row may have changed since it was archived. A row is all of a session but its
    /// events.
    rows: BTreeMap<Slot, RowProgress>,
    /// The sessions that are in either map.
    sessions_count: u64,
    events_count: u64,
}

/// The mark of a row in the state [`RowProgress::Marked`].
#[derive(Debug, Clone, Copy)]
struct Mark {
    group: GroupId,
    slot: Slot,
    /// The number of the archiver's last request.
    look: u64,
    at: Instant,
}

/// The progress of a changed row. The group's leader writes it to the archive, and then has a mark
/// replicated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RowProgress {
    Changed,
    /// The archiver was given its present state.
    Given,
    /// It was marked, but perhaps for an earlier state. The number is that of the archiver's last
    /// request. A leader has the row written again at the next request.
    Marked(u64),
}

/// Sessions that the first scan visits in one turn.
const SESSIONS_PER_TURN: usize = 512;
/// The time between two steps of a scan that waits.
const SCAN_PAUSE: Duration = Duration::from_secs(2);
/// Requests for which a member that does not lead remembers a row that was marked.
const LOOKS_AFTER_MARK: u64 = 3;
/// The least time for which it remembers the row: an archiver with a backlog requests page after
/// page.
const MARK_RETENTION: Duration = Duration::from_secs(60);
/// How long a changed row may have waited for the archive when the node stopped, without an event
/// that shows it.
const UNWRITTEN_MAX: Duration = Duration::from_secs(10 * 60);

impl Machine {
    pub(crate) fn note_events(&mut self, id: &str, slot: Slot) {
        self.hot_bytes.recount(self.sessions.get_mut(slot));
        if let Some(archiving) = self.archiving.as_mut().filter(|_| id != INTENT_SESSION) {
            archiving.count_events(slot, self.sessions.get(slot));
        }
    }

    pub(crate) fn note_row(&mut self, id: &str, slot: Slot) {
        self.sessions.mark(id);
        self.note_row_to_archive(id, slot);
    }

    /// Records a change of a session's row that does not affect how lists find it, or a new
    /// session.
    pub(crate) fn note_row_to_archive(&mut self, id: &str, slot: Slot) {
        if self.sessions.get(slot).is_row_archived() {
            self.change(id, slot).extras_mut().is_row_archived = false;
        }
        if let Some(archiving) = self.archiving.as_mut().filter(|_| id != INTENT_SESSION) {
            archiving.note_row(slot, self.sessions.get(slot));
        }
    }

    /// Records a row that a snapshot has brought. The snapshot does not say whether the sender had
    /// archived its last change, however old that is.
    pub(crate) fn note_installed_row(&mut self, slot: Slot) {
        let (id, session) = (self.sessions.id(slot).as_str(), self.sessions.get(slot));
        if let Some(archiving) = self.archiving.as_mut().filter(|_| id != INTENT_SESSION)
            && (!session.is_owed_to_archive() || archiving.may_lack_row(session, Micros(0)))
        {
            archiving.note_row(slot, session);
        }
    }

    /// Records that a session was marked as archived, whether or not that advanced its
    /// `archived_seq`.
    pub(crate) fn note_marked(&mut self, slot: Slot) {
        let session = self.sessions.get(slot);
        let Some(archiving) = &mut self.archiving else { return };
        archiving.count_events(slot, session);
        let backlog = archiving.backlog(session.group);
        match backlog.rows.get(&slot).copied() {
            Some(RowProgress::Given) => backlog.set_row(slot, None),
            Some(RowProgress::Changed) => archiving.remember_mark(slot, session.group, self.clock),
            Some(RowProgress::Marked(_)) | None => {}
        }
    }

    /// Continues the first scan for this archive. Returns whether the archiver can get a page: the
    /// scan is complete, or waits for damaged records, or for the archiver or a flush to make room.
    pub(crate) fn knows_unarchived(
        &mut self,
        (archive, led): (ArchiveId, &[GroupId]),
        source: &mut dyn PageSource,
        is_crowded: bool,
        step: ScanStep,
    ) -> Result<bool, Unread> {
        self.archiving.take_if(|known| known.archive != archive);
        let known = self.archiving.get_or_insert_with(|| Archiving::new(archive));
        known.note_led(led);
        let (clock, is_full) = (self.clock, known.is_full());
        let is_stuck = is_crowded && 0 < known.led_sessions();
        let waits = |look: &FirstLook| {
            let is_slow = is_stuck || (look.is_repeated && is_full);
            let pauses = (is_slow && clock < look.step_at) || clock < look.retry_at;
            (look.is_walking() && pauses) || (look.are_times_known && step.dirtied_max == 0)
        };
        let Some(mut look) = known.first_look.take_if(|look| !waits(look)) else { return Ok(true) };
        let slots = self.next_to_scan(&mut look, archive, source, step);
        let known = self.archiving.as_mut().expect("it was just set");
        if let Ok(slots) = &slots {
            let are_surplus = look.is_repeated && is_full;
            known.just_found = slots.iter().copied().filter(|_| are_surplus).collect();
        }
        let mut unfiled = Vec::new();
        for slot in slots.iter().flatten() {
            let (id, session) = (self.sessions.id(*slot), self.sessions.get(*slot));
            if id.as_str() != INTENT_SESSION {
                look.visit(known, *slot, session);
            }
            // The tables do not name it as unarchived, so its record must be written again.
            if !session.is_filed_unarchived && known.has(*slot, session) {
                unfiled.push(id.clone());
            }
            let is_stale = session.is_filed_unarchived && !known.has(*slot, session);
            look.stale += usize::from(is_stale && look.is_walking() && !look.is_repeated);
        }
        let is_complete = slots.is_ok() && look.end_step(known, self.splits.placement, clock);
        // One step for each request lets the scan end also if the shard stays crowded.
        let pauses = is_crowded && look.is_walking();
        // Only a session that leaves memory after the first scan is taken off the tables' list.
        // Without another search, every start would read the same ones.
        let next = (SESSIONS_PER_TURN < look.stale).then(FirstLook::repeated);
        known.first_look = if is_complete { next } else { Some(look) };
        // The node may have come to lead a group whose sessions have left memory during the scan.
        known.note_led(led);
        unfiled.iter().for_each(|id| self.touch(id.as_str()));
        slots.map(|_| is_complete || pauses)
    }

    /// The next sessions of the scan: first those in memory, and then those in the tables.
    fn next_to_scan(
        &mut self,
        look: &mut FirstLook,
        archive: ArchiveId,
        source: &mut dyn PageSource,
        step: ScanStep,
    ) -> Result<Vec<Slot>, Unread> {
        let most = if look.are_times_known { step.dirtied_max } else { usize::MAX };
        if let Some(walk) = &mut look.walk {
            return self.walk(source, walk.in_steps_of(step.records.min(most)));
        }
        let after = look.cursor.take();
        let next = self.sessions.after(after.as_ref().map(SessionId::as_str));
        let count = SESSIONS_PER_TURN.min(most);
        let slots: Vec<Slot> = next.take(count).map(|(_, slot)| slot).collect();
        look.cursor = slots.get(count - 1).map(|it| self.sessions.id(*it).clone());
        if look.cursor.is_none() && !self.residency.tables.files.is_empty() {
            let is_filed = self.residency.awaited == Some(archive);
            let section = if is_filed { Section::Unarchived } else { Section::Records };
            look.walk = Some(Walk::over(KeyRange::section(section)).past_damage());
        }
        Ok(slots)
    }

    /// Bounds the waiting sessions that stay in memory for the archiver.
    pub(crate) fn limit_backlog(&mut self, sessions: u64) {
        if let Some(known) = &mut self.archiving {
            known.resident_max = sessions;
            known.surplus = known.led_sessions().saturating_sub(sessions);
        }
    }

    /// Whether a session must stay in memory for the archiver. It may leave once the tables name
    /// it, if another node leads its group or the backlog is long.
    pub(crate) fn waits_for_archiver(&self, slot: Slot) -> bool {
        let session = self.sessions.get(slot);
        self.archiving.as_ref().filter(|known| known.has(slot, session)).is_some_and(|known| {
            let has_place = known.surplus == 0 || known.just_found.contains(&slot);
            !session.is_filed_unarchived || (has_place && known.leads(session.group))
        })
    }

    /// Takes a session that leaves memory out of the backlog.
    pub(crate) fn unload_from_backlog(&mut self, slot: Slot) {
        let session = self.sessions.get(slot);
        if let Some(known) = self.archiving.as_mut().filter(|known| known.has(slot, session)) {
            let key = keys::record(self.splits.placement, self.sessions.id(slot).as_str());
            known.count_on_disk(&key, session, u64::saturating_add);
            known.surplus = known.surplus.saturating_sub(known.leads(session.group).into());
            known.forget(slot, session);
            known.unloaded.get_or_insert_default().insert(session.group);
        }
    }

    /// Returns a loaded session to the backlog, if it may have left that.
    pub(crate) fn reload_to_backlog(&mut self, slot: Slot) {
        let has_unloaded = self.archiving.as_ref().is_some_and(|known| known.unloaded.is_some());
        if has_unloaded && self.sessions.get(slot).is_filed_unarchived {
            self.note_installed_row(slot);
            let id = self.sessions.id(slot).clone();
            self.note_events(id.as_str(), slot);
            let session = self.sessions.get(slot);
            if let Some(known) = self.archiving.as_mut().filter(|it| it.has(slot, session)) {
                let key = keys::record(self.splits.placement, id.as_str());
                known.count_on_disk(&key, session, u64::saturating_sub);
            }
        }
    }

    fn is_in_backlog(&self, slot: Slot) -> bool {
        self.archiving.as_ref().is_some_and(|known| known.has(slot, self.sessions.get(slot)))
    }

    /// Whether the tables must name a session for the first scan after a start.
    pub(crate) fn may_be_unarchived(&self, slot: Slot) -> bool {
        let scanned = self.archiving.as_ref().filter(|known| known.is_scanned());
        let awaited = self.residency.awaited;
        self.is_in_backlog(slot)
            || self.sessions.get(slot).is_only_in_packs()
            || (awaited.is_some() && awaited != scanned.map(Archiving::archive))
    }

    /// The archive for which a flush that begins now names all sessions that it may lack.
    pub(crate) fn awaited_archive(&self) -> Option<ArchiveId> {
        let Some(known) = &self.archiving else { return self.residency.awaited };
        let is_filed = known.is_scanned() || self.residency.awaited == Some(known.archive);
        is_filed.then_some(known.archive)
    }

    /// A session as an archiver sees it, whether or not the archive lacks something of it.
    pub(crate) fn record_row(
        &self,
        id: &SessionId,
        archive: ArchiveId,
    ) -> Result<UnarchivedPage, Refusal> {
        let found = self.sessions.find(id.as_str());
        let slot = found.filter(|it| !self.sessions.get(*it).has_ended());
        let slot = slot.ok_or(Code::SessionNotFound)?;
        let session = self.sessions.get(slot);
        if session.holds_text() {
            let cause = "the session's redacted events are still being copied for its forks";
            return Err(Refusal::because(Code::EventStoreBackpressure, cause));
        }
        let archiving = self.archiving.as_ref().filter(|known| known.archive == archive);
        let backlog = archiving.and_then(|known| known.backlogs.get(&session.group));
        let row_changed = backlog.is_some_and(|backlog| backlog.rows.contains_key(&slot));
        let mut row = unarchived_row(&self.sessions, slot, archive, row_changed);
        // The reply must fit a frame between nodes.
        if RECORD_BYTES_MAX < row.bytes() {
            row.context = None;
        }
        let events = session.last_seq.0 - session.copied_to(archive).0;
        Ok(UnarchivedPage { rows: vec![row], sessions: 1, events })
    }
}

fn unarchived_row(
    sessions: &Sessions,
    slot: Slot,
    archive: ArchiveId,
    row_changed: bool,
) -> UnarchivedRow {
    let (id, session) = (sessions.id(slot).as_str(), sessions.get(slot));
    let copied = session.copied_to(archive);
    let cut =
        (session.is_expired() && copied < session.last_seq).then(|| session.expired_at(copied));
    let shown = cut.as_ref().unwrap_or(session);
    let row = shown.row(id);
    let record = shown.record(id).or_else(|| {
        // A reply has the row too, and must fit a frame between nodes.
        let row_bytes = row.bytes() + row.creator.tenant_id.len() + row.creator.id.len();
        shown.partial_record(id, RECORD_BYTES_MAX.saturating_sub(row_bytes))
    });
    let context = shown.context().filter(|_| row_changed || record.is_some());
    UnarchivedRow {
        row,
        life: session.life,
        kind: session.kind(),
        archived_seq: session.archived_in(archive).min(shown.last_seq),
        elsewhere: left_to_others(sessions, slot, archive).min(shown.last_seq),
        row_changed,
        context: context.map(|context| Box::new(context.state())),
        generation: session.generation(),
        record,
        progress: session.progress_in(archive),
        redacted: shown.redacted().clone(),
    }
}

impl Session {
    /// Whether two states of a session have the same row. Messages change a context's row without a
    /// trace in these fields.
    pub(crate) fn has_row_of(&self, other: &Session) -> bool {
        let fields = |it: &Session| (it.life, it.changed_at(), it.version, it.hidden, it.closed);
        fields(self) == fields(other)
            && self.is_owed_to_archive() == other.is_owed_to_archive()
            && self.context().is_none()
            && !other.is_only_in_packs()
    }

    /// Whether some of its events are in no object of its own. The node that wrote their pack may
    /// be gone, and so may the pack.
    fn is_only_in_packs(&self) -> bool {
        let progress = self.extras.as_ref().and_then(|extras| extras.progress);
        progress.is_some_and(|progress| progress.stored.seq < progress.packed.seq)
    }

    /// No request can read a session that has ended, or a fork that is still being copied.
    pub(crate) fn is_owed_to_archive(&self) -> bool {
        !self.has_ended() && !self.is_unfinished_copy()
    }

    fn is_row_archived(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.is_row_archived)
    }

    /// When its row last changed. The renewal of an expiry does not change `updated_at`.
    fn changed_at(&self) -> Micros {
        self.expiry().map_or(self.updated_at, |expiry| expiry.set_at.max(self.updated_at))
    }

    fn is_as_created(&self) -> bool {
        self.changed_at() == self.created_at && self.version == 1 && !self.hidden && !self.closed
    }
}

impl FirstLook {
    fn repeated() -> FirstLook {
        let walk = Some(Walk::over(KeyRange::section(Section::Unarchived)).past_damage());
        FirstLook { are_times_known: true, is_repeated: true, walk, ..Default::default() }
    }

    /// Whether it searches the tables for what the archive may lack.
    fn is_walking(&self) -> bool {
        self.are_times_known && self.walk.is_some()
    }

    /// Returns whether the scan is complete.
    fn end_step(&mut self, archiving: &mut Archiving, placement: Placement, now: Instant) -> bool {
        self.step_at = now + SCAN_PAUSE;
        if self.is_walking() && archiving.uncounted.is_some() {
            archiving.uncounted =
                self.walk.as_ref().and_then(Walk::next_key).map(|key| key[1..].into());
        }
        if let Some(walk) = self.walk.take_if(|walk| walk.is_over())
            && self.are_times_known
        {
            // A snapshot may replace the damaged records, or the disk may recover.
            (self.walk, self.retry_at) = (walk.retry(placement), now + SCAN_PAUSE);
        }
        let is_through = self.cursor.is_none() && self.walk.is_none();
        let is_complete = is_through && std::mem::replace(&mut self.are_times_known, true);
        if is_complete {
            archiving.uncounted = None;
            archiving.forget_loaded();
        }
        is_complete
    }

    fn visit(&mut self, archiving: &mut Archiving, slot: Slot, session: &Session) {
        if !self.are_times_known {
            self.newest = self.newest.max(session.changed_at()).max(session.last_at);
            if 0 < archiving.lacking_events(session) {
                let oldest = self.oldest_waiting.get_or_insert(session.last_at);
                *oldest = session.last_at.min(*oldest);
            }
            return;
        }
        // Rows have waited as long as events, for example while the archive was unavailable.
        let since = self.oldest_waiting.unwrap_or(self.newest).saturating_sub(UNWRITTEN_MAX);
        if archiving.may_lack_row(session, since) {
            // The change counts as waiting, also if the session has expired since.
            archiving.backlog(session.group).set_row(slot, Some(RowProgress::Changed));
            archiving.note_row(slot, session);
        } else {
            archiving.count_events(slot, session);
        }
    }
}

impl Archiving {
    /// The state before the first scan.
    fn new(archive: ArchiveId) -> Archiving {
        Archiving {
            archive,
            backlogs: BTreeMap::new(),
            marked: VecDeque::new(),
            looks: 0,
            last: [None; 2],
            first_look: Some(FirstLook::default()),
            led: Vec::new(),
            unloaded: None,
            on_disk: BTreeMap::new(),
            uncounted: Some(Key::default()),
            resident_max: u64::MAX,
            surplus: 0,
            just_found: BTreeSet::new(),
        }
    }

    pub(crate) fn archive(&self) -> ArchiveId {
        self.archive
    }

    /// Searches the tables again if this node has come to lead a group with sessions only there.
    fn note_led(&mut self, led: &[GroupId]) {
        led.clone_into(&mut self.led);
        let Some(unloaded) = self.unloaded.as_mut().filter(|_| self.first_look.is_none()) else {
            return;
        };
        if led.iter().any(|group| unloaded.contains(group)) {
            unloaded.retain(|group| led.binary_search(group).is_err());
            self.first_look = Some(FirstLook::repeated());
        }
    }

    fn leads(&self, group: GroupId) -> bool {
        self.led.binary_search(&group).is_ok()
    }

    /// The waiting sessions of the led groups that are in memory.
    fn led_sessions(&self) -> u64 {
        self.led.iter().filter_map(|it| self.backlogs.get(it)).map(|it| it.sessions_count).sum()
    }

    /// Whether the archiver has enough sessions. Further ones would soon leave memory again.
    fn is_full(&self) -> bool {
        self.resident_max / 2 <= self.led_sessions()
    }

    /// Whether the backlog has each session in memory that the archive may lack.
    fn is_scanned(&self) -> bool {
        self.first_look.as_ref().is_none_or(|look| look.is_repeated)
    }

    /// Counts a session that leaves memory or enters it.
    fn count_on_disk(&mut self, record: &[u8], session: &Session, change: fn(u64, u64) -> u64) {
        if self.uncounted.as_ref().is_none_or(|first| record[1..] < **first) {
            let lacking = self.lacking_events(session);
            let (sessions, events) = self.on_disk.entry(session.group).or_default();
            (*sessions, *events) = (change(*sessions, 1), change(*events, lacking));
        }
    }

    /// Corrects the counts after a search of the tables.
    fn forget_loaded(&mut self) {
        let unloaded = self.unloaded.as_ref();
        self.on_disk.retain(|group, _| unloaded.is_some_and(|groups| groups.contains(group)));
    }

    /// Notes that a group has taken half of another one's sessions, also of those on disk.
    pub(crate) fn split(&mut self, parent: GroupId, child: GroupId) {
        if let Some(unloaded) = self.unloaded.as_mut().filter(|it| it.contains(&parent)) {
            unloaded.insert(child);
        }
    }

    /// Whether the archive lacks something of a session.
    fn has(&self, slot: Slot, session: &Session) -> bool {
        let backlog = self.backlogs.get(&session.group);
        backlog.is_some_and(|it| it.events.contains_key(&slot) || it.rows.contains_key(&slot))
    }

    /// Counts a session for another group.
    pub(crate) fn move_session(&mut self, slot: Slot, from: GroupId, to: GroupId) {
        let from = self.backlog(from);
        let (events, row) = (from.events.get(&slot).copied(), from.rows.get(&slot).copied());
        from.remove(slot);
        let to = self.backlog(to);
        to.set_events(slot, events.unwrap_or(0));
        // Its mark names the former group, so it would never be removed.
        let is_marked = matches!(row, Some(RowProgress::Marked(_)));
        to.set_row(slot, if is_marked { Some(RowProgress::Changed) } else { row });
    }

    /// Forgets a session that has ended.
    pub(crate) fn forget(&mut self, slot: Slot, session: &Session) {
        self.backlog(session.group).remove(slot);
        self.just_found.remove(&slot);
    }

    fn backlog(&mut self, group: GroupId) -> &mut Backlog {
        self.backlogs.entry(group).or_default()
    }

    /// Whether a session's row was never written, or has changed since a time. Earlier versions did
    /// not archive the state of contexts, and knew no layout `packed`.
    fn may_lack_row(&self, session: &Session, since: Micros) -> bool {
        let has_changed = since <= session.changed_at() && !session.is_as_created();
        let lacks_context =
            session.context().is_some() && session.progress_in(self.archive).is_none();
        !session.is_marked_in(self.archive)
            || session.is_only_in_packs()
            || (!session.is_row_archived() && (has_changed || lacks_context))
    }

    /// Records a changed row. The change may be an expiry, or one that is taken back, so the events
    /// are counted again.
    fn note_row(&mut self, slot: Slot, session: &Session) {
        // The waiting change may be the one that set the expiry. Without it a restore would bring
        // the session back for ever.
        let is_waiting = self.backlog(session.group).rows.contains_key(&slot)
            && session.is_expired()
            && session.is_marked_in(self.archive);
        let progress = (session.is_owed_to_archive() || is_waiting).then_some(RowProgress::Changed);
        self.backlog(session.group).set_row(slot, progress);
        self.count_events(slot, session);
    }

    fn count_events(&mut self, slot: Slot, session: &Session) {
        let lacking = self.lacking_events(session);
        self.backlog(session.group).set_events(slot, lacking);
    }

    fn lacking_events(&self, session: &Session) -> u64 {
        if !session.is_owed_to_archive() {
            return 0;
        }
        session.last_seq.0 - session.copied_to(self.archive).0
    }

    fn remember_mark(&mut self, slot: Slot, group: GroupId, at: Instant) {
        let look = self.looks;
        self.backlog(group).set_row(slot, Some(RowProgress::Marked(look)));
        self.marked.push_back(Mark { group, slot, look, at });
    }

    /// Removes rows that the leaders of their groups have surely written.
    fn forget_written(&mut self, led: impl Fn(GroupId) -> bool, now: Instant) {
        while let Some(Mark { group, slot, look, at }) = self.marked.front().copied()
            && look + LOOKS_AFTER_MARK < self.looks
            && at + MARK_RETENTION <= now
        {
            self.marked.pop_front();
            // The row may have changed since, or been given to the archiver.
            if self.backlog(group).rows.get(&slot) != Some(&RowProgress::Marked(look)) {
                continue;
            }
            if led(group) {
                self.remember_mark(slot, group, now);
            } else {
                self.backlog(group).set_row(slot, None);
            }
        }
    }
}

impl Backlog {
    /// Sets the number of a session's events that are not archived.
    fn set_events(&mut self, slot: Slot, lacking: u64) {
        let before = match lacking {
            0 => self.events.remove(&slot),
            lacking => self.events.insert(slot, lacking),
        };
        self.events_count = self.events_count - before.unwrap_or(0) + lacking;
        if !self.rows.contains_key(&slot) {
            self.recount(before.is_some(), 0 < lacking);
        }
    }

    /// Sets the progress of a session's row; `None` if the archive has its present state.
    fn set_row(&mut self, slot: Slot, progress: Option<RowProgress>) {
        let before = match progress {
            None => self.rows.remove(&slot),
            Some(progress) => self.rows.insert(slot, progress),
        };
        if !self.events.contains_key(&slot) {
            self.recount(before.is_some(), progress.is_some());
        }
    }

    fn remove(&mut self, slot: Slot) {
        self.set_row(slot, None);
        self.set_events(slot, 0);
    }

    fn recount(&mut self, was_waiting: bool, is_waiting: bool) {
        self.sessions_count = self.sessions_count - u64::from(was_waiting) + u64::from(is_waiting);
    }
}

/// The last event that only another archive has.
pub(crate) fn left_to_others(sessions: &Sessions, slot: Slot, archive: ArchiveId) -> Seq {
    let session = sessions.get(slot);
    let (mut last, mut shown) = (0, session.last_seq);
    for source in sessions.chain(slot).map(|slot| sessions.get(slot)) {
        last = last.max(source.only_elsewhere(archive).min(shown).0);
        shown = source.shared_seq();
    }
    // A keeper is archived only so that its own events can leave the disks.
    let shared = if session.role() == Role::Keeper { session.shared_seq().0 } else { 0 };
    Seq(last.max(shared / ARCHIVE_OBJECT_EVENTS * ARCHIVE_OBJECT_EVENTS)).min(session.last_seq)
}

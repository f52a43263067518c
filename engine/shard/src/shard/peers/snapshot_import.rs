//! Installs a snapshot: replaces a group's state with that of another node.
//!
//! 1. The sender offers a snapshot. This node fetches the frames of all sessions, and decodes them
//!    as they arrive.
//! 2. For each session it fetches the events of which it has no block, and writes them to a chunk.
//!    They come from the sender or, if that does not answer, from other members. Events that the
//!    sender names as archived are not fetched: this node can read them from the archive too, even
//!    if the archive cannot be reached now.
//! 3. The chunk is published, then a file with the sessions and the extents of all their events.
//! 4. While no flush runs, the group's Raft node restarts after the snapshot's last entry, and a
//!    record in the log says so. The node acknowledges the snapshot only once that record is
//!    durable. A crash before leaves unused files. After it, the record leads to the file, until a
//!    checkpoint covers it.
//! 5. The sessions in memory are replaced, some each turn. Until that is complete, no entry after
//!    the snapshot is applied, no flush begins, and no node is sent a snapshot of the group.
//!
//! If this node cannot read some of its records of the group, the snapshot *heals*: it supersedes
//! them all. It then need not be ahead of the log, so the group applies no entry during the import.
//! If the log has committed the snapshot's last entry, step 4 only skips the entries up to it.
//! Term, vote and log stay, and a crash before the next checkpoint leads back to the damaged state.

mod install;

use std::collections::{BTreeMap, VecDeque};

use model::doubling::HashRange;
use model::ids::{ArchiveId, GroupId, Now, Seq, SessionId};
use model::limits::{
    OFFERS_PER_SHARD, SNAPSHOT_FRAMES_BYTES_MAX, SNAPSHOT_RETRY_MS, SNAPSHOT_SILENCE_MS,
    SNAPSHOT_WANTS_MAX,
};
use raft::{Index, NodeId, Snapshot, Term};

use crate::cluster::peer::{PeerMessage, Run, SnapshotStep, Want};
use crate::effect::{DiskOp, FileName};
use crate::files::chunk::BlockEncoder;
use crate::files::file_writer::FileWriter;
use crate::shard::Shard;
use crate::state::divisions::{Lineage, doublings};
use crate::state::encoding::{Contents, take_contents};
use crate::state::ending::deletions::{Key, Record};
use crate::state::session::{Extent, Session};
use crate::state::sessions::Slot;

const SESSIONS_PER_TURN: usize = 1024;
/// Received blocks that one turn checks and compresses. Each takes about a tenth of a millisecond.
const BLOCKS_PER_TURN: usize = 8;

/// A snapshot that another node has offered.
#[derive(Debug, Clone, Copy)]
struct Offer {
    from: NodeId,
    /// The sender's number for the snapshot.
    number: u64,
    last: (Term, Index),
    at: u64,
}

/// The snapshot that is being installed, and those that wait for it.
#[derive(Debug, Default)]
pub(crate) struct Imports {
    pub(crate) running: Option<Import>,
    /// The newest offer for each group, by slot. Senders repeat their offers, so an offer that is
    /// not repeated can be dropped.
    offers: BTreeMap<usize, Offer>,
}

/// A snapshot that is being installed.
#[derive(Debug)]
pub(crate) struct Import {
    slot: usize,
    group: GroupId,
    /// The sessions here that the snapshot may replace. They stay in memory meanwhile.
    held: HashRange,
    from: NodeId,
    /// The sender's number for the snapshot.
    number: u64,
    /// The node that is asked for events.
    source: NodeId,
    /// The number of the files.
    file: u64,
    /// The snapshot's index, term and members. They come after the last frame.
    head: Option<Snapshot>,
    /// Bytes of frames received, and the beginning of an incomplete frame.
    offset: u64,
    partial: Vec<u8>,
    /// Sessions before the one whose events are being fetched have the extents of all their events.
    /// Those after it have only the ranges that the sender holds in archives alone.
    sessions: Vec<(SessionId, Session)>,
    /// Whether the group's log had entries that were not applied when the snapshot replaced it.
    skips_entries: bool,
    heals: Option<Heals>,
    /// The group's deletions, and whether it numbers the lives of ids.
    deletions: Vec<(Key, Record)>,
    numbers_lives: bool,
    lineage: Lineage,
    /// Sessions that still have to replace their earlier state, once that has begun.
    left: VecDeque<(SessionId, Session)>,
    /// The last of the group's present sessions that was compared with the snapshot, once all are
    /// replaced.
    looked_at: Option<Slot>,
    /// The ranges that the sender holds in archives alone, for the session whose events are being
    /// fetched.
    archived: Vec<Extent>,
    stage: Stage,
    chunk: BlockEncoder,
    snapshot: FileWriter,
    /// When the last useful message arrived.
    heard_at: u64,
    /// When the sender was last sent a sign of progress, and when events were last asked for.
    told_at: u64,
    asked_at: u64,
    /// Whether a request for events is in flight.
    waits: bool,
    /// The rest of the last response. Its blocks are not checked yet.
    received: VecDeque<Run>,
    scratch: Vec<u8>,
    #[cfg(feature = "sabotage")]
    names_own_chunk_only: bool,
}

/// The state in which a healing import has found its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Heals {
    Running,
    /// Its next entry waits for a record.
    Stalled,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// This node's own sessions of the group are being loaded.
    Loading,
    Frames,
    /// Fetches events of the session at this place. All sessions before it are complete.
    Events {
        place: usize,
        /// The last seq of it that has arrived.
        have: Seq,
    },
    /// The last bytes of the chunk are being written.
    EndChunk,
    PublishChunk,
    /// Sessions from this place on are still to be written.
    Sessions {
        place: usize,
    },
    EndSessions,
    PublishSessions,
    /// All files are durable. Waits until no flush runs and all committed entries are applied.
    Install,
    /// Sessions replace their earlier state.
    Replace,
}

impl Imports {
    pub(crate) fn held_range(&self) -> Option<HashRange> {
        self.running.as_ref().map(|import| import.held)
    }

    /// The number of the files that are being written, until sessions refer to them.
    pub(crate) fn unplaced(&self) -> Option<u64> {
        self.running.as_ref().map(|import| import.file)
    }

    /// The stream of a file, if it belongs to the running import.
    pub(crate) fn stream(&mut self, file: FileName) -> Option<&mut FileWriter> {
        let import = self.running.as_mut()?;
        let streams = [&mut import.chunk.stream, &mut import.snapshot];
        streams.into_iter().find(|stream| stream.file() == file)
    }

    /// Notes that a file is durable under its name. Returns whether it belongs to the running
    /// import.
    pub(crate) fn published(&mut self, file: FileName) -> bool {
        let Some(import) = &mut self.running else { return false };
        if file == import.chunk.stream.file() {
            assert_eq!(import.stage, Stage::PublishChunk, "published when asked for");
            import.stage = Stage::Sessions { place: 0 };
        } else if file == import.snapshot.file() {
            assert_eq!(import.stage, Stage::PublishSessions, "published when asked for");
            import.stage = Stage::Install;
        } else {
            return false;
        }
        true
    }
}

impl Stage {
    fn pulls(self) -> bool {
        matches!(self, Stage::Loading | Stage::Frames | Stage::Events { .. })
    }
}

impl Import {
    fn new(
        (slot, held): (usize, HashRange),
        offer: Offer,
        chunk: BlockEncoder,
        now: Now,
    ) -> Import {
        let file = chunk.stream.file().number();
        Import {
            slot,
            group: held.group,
            held,
            from: offer.from,
            number: offer.number,
            source: offer.from,
            file,
            head: None,
            offset: 0,
            partial: Vec::new(),
            sessions: Vec::new(),
            skips_entries: false,
            heals: None,
            deletions: Vec::new(),
            numbers_lives: false,
            lineage: Lineage::new(),
            looked_at: None,
            left: VecDeque::new(),
            archived: Vec::new(),
            stage: Stage::Loading,
            chunk,
            snapshot: FileWriter::new(FileName::Snapshot(file)),
            heard_at: now.monotonic,
            told_at: now.monotonic,
            asked_at: now.monotonic,
            waits: false,
            received: VecDeque::new(),
            scratch: Vec::new(),
            #[cfg(feature = "sabotage")]
            names_own_chunk_only: false,
        }
    }

    /// Decodes some frames. `None` if they are invalid.
    fn take_frames(&mut self, placement: model::ids::Placement, bytes: &[u8]) -> Option<()> {
        self.offset += bytes.len() as u64;
        self.partial.extend_from_slice(bytes);
        let mut contents = Contents::default();
        let taken = take_contents(&self.partial, &mut contents)?;
        self.partial.drain(..taken);
        // It is the first frame, if there is one.
        if let Some(lineage) = contents.lineage {
            self.lineage = lineage;
        }
        let range = Some(self.range()).filter(|range| placement.can_have_range(*range))?;
        let own = |(id, session): &(SessionId, Session)| {
            session.group == self.group
                && placement.contains(range, placement.hash_slot(id.as_str()))
        };
        let is_whole = self.offset <= SNAPSHOT_FRAMES_BYTES_MAX;
        let is_own = contents.sessions.iter().all(own)
            && contents.deletions.iter().all(|((group, ..), _)| *group == self.group);
        self.sessions.append(&mut contents.sessions);
        self.deletions.append(&mut contents.deletions);
        self.numbers_lives |= contents.numbers_lives;
        (is_whole && is_own).then_some(())
    }

    /// Writes received events as blocks of the chunk. Returns whether they were the next events of
    /// the session.
    fn take_run(&mut self, run: &Run) -> bool {
        let Stage::Events { place, have } = self.stage else { return false };
        let Some((id, known)) = self.sessions.get_mut(place) else { return false };
        if *id != run.session || run.first != have.next() {
            return false;
        }
        let Some(block) = &run.block else {
            // It was deleted since, and so it will be here, before anyone can read it.
            known.extents.push(Extent::in_archive(run.first, ArchiveId(0)));
            self.stage = Stage::Events { place, have: known.last_seq };
            return true;
        };
        if block.first() != run.first || known.last_seq < block.last() {
            return false;
        }
        let entries = self.chunk.put(id.as_str(), &[known.without_text(block.clone())]);
        known.extents.extend(entries.iter().map(|entry| entry.extent));
        self.stage = Stage::Events { place, have: block.last() };
        self.pass_archived();
        true
    }

    /// Adds extents for the next events as long as only archives have them.
    fn pass_archived(&mut self) {
        let Stage::Events { place, mut have } = self.stage else { return };
        let Some((_, session)) = self.sessions.get_mut(place) else { return };
        while have < session.last_seq
            && let Some((archive, last)) = archive_of(&self.archived, have.next())
        {
            Extent::in_archive(have.next(), archive).push_to(&mut session.extents);
            have = last.min(session.last_seq);
        }
        self.stage = Stage::Events { place, have };
    }

    /// The sessions that the snapshot stands for.
    fn range(&self) -> HashRange {
        HashRange { group: self.group, doublings: doublings(&self.lineage) }
    }

    fn head(&self) -> &Snapshot {
        self.head.as_ref().expect("it came with the end of the frames")
    }
}

/// The archive that alone holds an event, according to the snapshot, and the last event of that
/// range.
fn archive_of(places: &[Extent], seq: Seq) -> Option<(ArchiveId, Seq)> {
    let behind = places.partition_point(|place| place.first <= seq);
    let archive = places[behind.checked_sub(1)?].archive().filter(|archive| archive.0 != 0)?;
    let last = places.get(behind).map_or(u64::MAX, |next| next.first.0 - 1);
    Some((archive, Seq(last)))
}

/// The next event after `have` to fetch, and the last one before a range that only archives hold.
fn next_want((id, life): (&SessionId, u64), places: &[Extent], have: Seq, last: Seq) -> Want {
    let mut after = have;
    while let Some((_, end)) = archive_of(places, after.next()).filter(|_| after < last) {
        after = end.min(last);
    }
    let archived = places.iter().find(|place| {
        after.next() < place.first && place.archive().is_some_and(|archive| archive.0 != 0)
    });
    let last = archived.map_or(last, |place| Seq(place.first.0 - 1).min(last));
    Want { session: id.clone(), life, after, last }
}

impl Shard {
    /// Handles a message about a snapshot, as its sender or its receiver.
    pub(crate) fn snapshot_step(
        &mut self,
        from: NodeId,
        slot: usize,
        step: SnapshotStep,
        now: Now,
    ) {
        match step {
            SnapshotStep::Request => self.snapshot_requested(slot, from, now),
            SnapshotStep::Offer { number, last } => {
                self.offered(slot, Offer { from, number, last, at: now.monotonic });
            }
            SnapshotStep::Frames { number, offset, bytes } => {
                let placement = self.options.placement;
                let Some(import) = self.import_at(slot, (from, number), offset) else { return };
                import.heard_at = now.monotonic;
                match import.take_frames(placement, &bytes) {
                    Some(()) => self.ask_for_frames(now),
                    None => self.end_import(false),
                }
            }
            SnapshotStep::FramesEnd { number, offset, head } => {
                if self.import_at(slot, (from, number), offset).is_some() {
                    self.end_frames(head, now);
                }
            }
            SnapshotStep::Events { number, runs } => self.events_came(slot, (from, number), runs),
            SnapshotStep::Gone { number } => {
                let asked = (slot, from, number, Stage::Frames);
                let of_it = |i: &Import| (i.slot, i.from, i.number, i.stage) == asked;
                if self.imports.running.as_ref().is_some_and(of_it) {
                    self.give_up_import();
                }
            }
            SnapshotStep::PullFrames { number, offset } => {
                self.pull_frames(from, slot, (number, offset), now);
            }
            SnapshotStep::PullEvents { number, wants } => {
                self.serve_events(from, self.groups[slot].id, number, &wants);
            }
            SnapshotStep::End { number, installed } => {
                self.export_ended(from, number, installed, now);
            }
        }
    }

    /// The running import, if it fetches this snapshot's frames and has received them up to here.
    /// Each shard of the sender counts its snapshots by itself, so the group is part of the name.
    fn import_at(
        &mut self,
        slot: usize,
        (from, number): (NodeId, u64),
        offset: u64,
    ) -> Option<&mut Import> {
        let asked = (slot, from, number, Stage::Frames, offset);
        let running = self.imports.running.as_mut();
        running.filter(|i| (i.slot, i.from, i.number, i.stage, i.offset) == asked)
    }

    /// Ends what depended on the connection to a node.
    pub(crate) fn lose_sender(&mut self, node: NodeId) {
        self.imports.offers.retain(|_, offer| offer.from != node);
        let pulls = |import: &Import| import.from == node && import.stage == Stage::Frames;
        if self.imports.running.as_ref().is_some_and(pulls) {
            self.give_up_import();
        }
    }

    /// Takes an offer. The snapshot is installed when its turn comes.
    fn offered(&mut self, slot: usize, offer: Offer) {
        if let Some(import) = &mut self.imports.running
            && import.slot == slot
            && import.from == offer.from
        {
            // The sender repeats its offer while it loads the group from its tables.
            if offer.number == import.number && import.stage == Stage::Frames {
                import.heard_at = offer.at;
            }
            // A sender's numbers rise, so an offer with a lower number is out of date.
            if offer.number <= import.number || !import.stage.pulls() {
                return;
            }
            // The sender has ended the snapshot that was being fetched.
            self.give_up_import();
        }
        let known = self.imports.offers.get(&slot).filter(|known| known.from == offer.from);
        if known.is_some_and(|known| offer.number < known.number) {
            return;
        }
        if self.imports.offers.len() < OFFERS_PER_SHARD || self.imports.offers.contains_key(&slot) {
            self.imports.offers.insert(slot, offer);
        }
        self.turn.more_work = true;
    }

    /// Begins with the next snapshot that was offered.
    fn next_import(&mut self, now: Now) {
        while let Some((slot, offer)) = self.imports.offers.pop_first() {
            let Offer { from, number, last, at } = offer;
            let group = &self.groups[slot];
            let (group, applied) = (group.id, group.applied().1);
            if 2 * SNAPSHOT_RETRY_MS * 1_000 < now.monotonic.saturating_sub(at) {
                continue;
            }
            if last.1 <= applied && !self.healing.groups.contains(&slot) {
                let step = SnapshotStep::End { number, installed: true };
                self.turn.sends.push((from, PeerMessage::Snapshot { group, step }));
                continue;
            }
            let file = self.flush.take_number();
            let chunk = BlockEncoder::new(self.options.identity(), file, self.chunk_format());
            let made_by = self.options.placement.made_by(group);
            let doublings = self.machine.divisions.range(group).doublings.max(made_by);
            let import = Import::new((slot, HashRange { group, doublings }), offer, chunk, now);
            #[cfg(feature = "sabotage")]
            let import = {
                let broken = Some(crate::base::sabotage::Sabotage::NameOwnChunkOnly);
                Import { names_own_chunk_only: self.options.sabotage == broken, ..import }
            };
            self.imports.running = Some(import);
            return;
        }
    }

    /// Asks for the first frames once this node's own sessions are in memory.
    fn begin_frames(&mut self, now: Now) {
        let is_loading = |import: &&Import| import.stage == Stage::Loading;
        let Some(import) = self.imports.running.as_ref().filter(is_loading) else { return };
        let heals = self.is_held_with_losses(import.held);
        if !heals && !self.is_held(import.held) {
            return;
        }
        if let Some(import) = &mut self.imports.running {
            (import.stage, import.heard_at) = (Stage::Frames, now.monotonic);
            let group = &mut self.groups[import.slot];
            let found = if group.is_loading { Heals::Stalled } else { Heals::Running };
            import.heals = heals.then_some(found);
            group.is_replaced = heals;
        }
        self.ask_for_frames(now);
    }

    fn ask_for_frames(&mut self, now: Now) {
        let Some(import) = &mut self.imports.running else { return };
        import.told_at = now.monotonic;
        let step = SnapshotStep::PullFrames { number: import.number, offset: import.offset };
        let message = PeerMessage::Snapshot { group: import.group, step };
        self.turn.sends.push((import.from, message));
    }

    /// Continues after the last frame.
    fn end_frames(&mut self, head: Snapshot, now: Now) {
        let Some(mut import) = self.imports.running.take() else { return };
        let applied = self.groups[import.slot].applied().1;
        let is_news = applied < head.last.1 || (applied == head.last.1 && import.heals.is_some());
        if !is_news || !import.partial.is_empty() {
            self.imports.running = Some(import);
            return self.end_import(!is_news);
        }
        (import.head, import.partial, import.heard_at) = (Some(head), Vec::new(), now.monotonic);
        self.enter_session(&mut import, 0);
        self.imports.running = Some(import);
        self.turn.more_work = true;
    }

    /// Takes events that an import or a repair has requested.
    fn events_came(&mut self, slot: usize, (from, number): (NodeId, u64), runs: Vec<Run>) {
        if self.repairs.awaits(from, number) {
            let runs: Vec<Run> = runs.into_iter().map_while(|run| self.checked(run)).collect();
            return self.block_came(from, &runs);
        }
        // A slow sender may respond after another member was asked, which may lack the events.
        let is_asked = |it: &&mut Import| {
            (it.slot, it.number) == (slot, number) && [it.source, it.from].contains(&from)
        };
        let Some(import) = self.imports.running.as_mut().filter(is_asked) else { return };
        // The response to a repeated request may come late, and must not displace the next one.
        let Stage::Events { place, have } = import.stage else { return };
        let next = import.sessions.get(place).map(|(id, _)| (id, have.next()));
        if import.received.is_empty() && runs.first().map(|run| (&run.session, run.first)) == next {
            import.received = runs.into();
        }
    }

    fn checked(&mut self, run: Run) -> Option<Run> {
        let block = run.block.map(|block| block.checked(&mut self.reads.decompressor));
        Some(Run { block: block.transpose().ok()?, ..run })
    }

    /// Writes some of the received events, as long as they are the next ones.
    fn take_received(&mut self, import: &mut Import, now: Now) {
        self.turn.more_work = true;
        for _ in 0..BLOCKS_PER_TURN {
            let Some(run) = import.received.pop_front() else { return };
            self.pass_complete(import);
            if !self.checked(run).is_some_and(|run| import.take_run(&run)) {
                return import.received.clear();
            }
            (import.heard_at, import.waits) = (now.monotonic, false);
        }
    }

    /// Asks for the next missing events.
    fn ask_for_events(&mut self, import: &mut Import, now: Now) {
        let wants = self.wants(import);
        if wants.is_empty() {
            return;
        }
        (import.waits, import.asked_at) = (true, now.monotonic);
        let step = SnapshotStep::PullEvents { number: import.number, wants };
        self.turn.sends.push((import.source, PeerMessage::Snapshot { group: import.group, step }));
    }

    /// The next missing events, of some sessions.
    fn wants(&self, import: &Import) -> Vec<Want> {
        let Stage::Events { place, have } = import.stage else { return Vec::new() };
        let ahead = import.sessions.iter().skip(place).take(SESSIONS_PER_TURN).enumerate();
        let wants = ahead.map(|(behind, (id, session))| match behind {
            0 => next_want((id, session.life), &import.archived, have, session.last_seq),
            _ => {
                let have = self.in_blocks(id, session.life).max(session.shared_seq());
                next_want((id, session.life), &session.extents, have, session.last_seq)
            }
        });
        wants.filter(|want| want.after < want.last).take(SNAPSHOT_WANTS_MAX).collect()
    }

    /// Repeats requests without an answer, those for events to another member, and gives up when
    /// nothing arrives.
    pub(crate) fn check_import(&mut self, now: Now) {
        let Some(mut import) = self.imports.running.take() else { return };
        let since = |at: u64| now.monotonic.saturating_sub(at);
        let is_late = SNAPSHOT_RETRY_MS * 1_000 <= since(import.asked_at);
        let is_stuck = import.stage == Stage::Loading && self.pages.damage.is_some();
        let is_asking = import.stage == Stage::Frames || import.waits || is_stuck;
        let is_over = is_asking && SNAPSHOT_SILENCE_MS * 1_000 <= since(import.heard_at);
        if is_late && import.waits {
            import.source = self.next_source(&import);
            self.ask_for_events(&mut import, now);
        }
        // Also after the last frame: the sender's log keeps entries only for a receiver that shows
        // progress.
        let tells =
            import.stage != Stage::Loading && SNAPSHOT_RETRY_MS * 1_000 <= since(import.told_at);
        self.imports.running = Some(import);
        if is_over {
            self.end_import(false);
        } else if tells {
            self.ask_for_frames(now);
        }
    }

    /// The member to ask for events after one that did not answer.
    fn next_source(&self, import: &Import) -> NodeId {
        let own = self.options.cluster.own;
        let reached = |id: &NodeId| *id != own && self.is_alive(*id, import.slot);
        let mut members: Vec<NodeId> = import.head().membership.members().filter(reached).collect();
        members.sort_unstable();
        let next = members.iter().find(|id| import.source < **id).or(members.first());
        next.copied().unwrap_or(import.from)
    }

    /// Ends an import before its installation. `installed` tells the sender that this node needs no
    /// snapshot, since it has all entries of this one.
    pub(crate) fn end_import(&mut self, installed: bool) {
        if let Some(Import { from, group, number, .. }) = &self.imports.running {
            let step = SnapshotStep::End { number: *number, installed };
            self.turn.sends.push((*from, PeerMessage::Snapshot { group: *group, step }));
        }
        self.give_up_import();
    }

    /// Ends an import before its installation, and removes its files.
    pub(crate) fn give_up_import(&mut self) {
        let Some(import) = self.imports.running.take() else { return };
        if import.heals.is_some() {
            self.groups[import.slot].is_replaced = false;
            self.wake(import.slot);
        }
        for file in [import.chunk.stream.file(), import.snapshot.file()] {
            self.turn.ops.push(DiskOp::FileRemove { file });
        }
        self.turn.more_work = true;
    }

    /// Does a slice of work on the running import.
    pub(crate) fn work_on_import(&mut self, now: Now) {
        self.turn.more_work = false;
        if self.imports.running.is_none() && !self.cleanup.is_running() {
            self.next_import(now);
        }
        self.begin_frames(now);
        let Some(mut import) = self.imports.running.take() else { return };
        if import.stage != Stage::Replace && self.must_apply(&import) {
            self.imports.running = Some(import);
            return self.end_import(false);
        }
        let before = import.stage;
        self.import_slice(&mut import, now);
        let changed = import.stage != before;
        if import.stage == Stage::Replace {
            return self.replace_sessions(import);
        }
        if import.stage == Stage::Install && self.may_install(&import) {
            return self.install(import, now);
        }
        self.imports.running = Some(import);
        self.turn.more_work |= changed;
    }

    /// Whether a group must not wait for the import that heals it: this node leads it, or its log
    /// has a division. Only a stalled group skips that, and loses the child's sessions. It cannot
    /// if the child has entries here.
    fn must_apply(&mut self, import: &Import) -> bool {
        let Some(heals) = import.heals else { return false };
        let placement = self.options.placement;
        for (division, doubling) in import.lineage.iter().zip(1..) {
            let is_parked = placement.made_by(import.group) < doubling
                && self.dividing.is_parked(self.slot_of(placement.child(import.group, doubling)));
            let group = &mut self.groups[import.slot];
            // The leader may no longer have the entries with which it would commit the division.
            if (heals == Heals::Running || is_parked)
                && group.applied().1 < division.1
                && group.node.commit_known(*division)
            {
                return true;
            }
        }
        self.groups[import.slot].node.status().role.leads()
    }

    fn may_install(&mut self, import: &Import) -> bool {
        let group = &self.groups[import.slot];
        if import.heals.is_none() {
            let waits = self.flush.is_running() || group.is_behind || group.is_loading;
            return !waits && !self.divides_first(import.slot, &import.lineage);
        }
        let last = import.head().last.1;
        let handed = Index(group.applied().1.0 + group.committed().len() as u64);
        (last <= handed || group.node.status().committed < last)
            && self.tables_rest()
            && !self.divides_first(import.slot, &[])
    }

    fn import_slice(&mut self, import: &mut Import, now: Now) {
        match import.stage {
            Stage::Events { .. } => {
                self.go_through_sessions(import, now);
                self.turn.ops.extend(import.chunk.stream.write());
            }
            Stage::EndChunk => {
                self.turn.ops.extend(import.chunk.stream.finish());
                if import.chunk.stream.is_written() {
                    import.stage = Stage::PublishChunk;
                    self.turn.ops.push(DiskOp::FilePublish { file: import.chunk.stream.file() });
                }
            }
            Stage::Sessions { place } => self.write_sessions(import, place),
            Stage::EndSessions => {
                self.turn.ops.extend(import.snapshot.finish());
                if import.snapshot.is_written() {
                    import.stage = Stage::PublishSessions;
                    self.turn.ops.push(DiskOp::FilePublish { file: import.snapshot.file() });
                }
            }
            Stage::Loading
            | Stage::Frames
            | Stage::PublishChunk
            | Stage::PublishSessions
            | Stage::Install
            | Stage::Replace => {}
        }
    }

    /// Begins with the session at a place: keeps the events in this node's blocks, and fetches the
    /// rest.
    fn enter_session(&self, import: &mut Import, place: usize) {
        let mut have = Seq(0);
        import.archived.clear();
        if let Some((id, session)) = import.sessions.get_mut(place) {
            import.archived = std::mem::take(&mut session.extents);
            have = session.shared_seq();
            if let Some(known) = self.known(id, session.life) {
                session.extents.clone_from(&known.extents);
                have = self.in_blocks(id, session.life);
            }
        }
        import.stage = Stage::Events { place, have };
        import.pass_archived();
    }

    /// This node's state of a session.
    fn known(&self, id: &SessionId, life: u64) -> Option<&Session> {
        let session = self.machine.sessions.get(self.machine.sessions.resident(id.as_str())?);
        (session.life == life).then_some(session)
    }

    /// The last seq of a session that this node has in a block.
    fn in_blocks(&self, id: &SessionId, life: u64) -> Seq {
        let Some(known) = self.known(id, life) else { return Seq(0) };
        #[cfg(feature = "sabotage")]
        if self.options.sabotage == Some(crate::base::sabotage::Sabotage::TrustMemory) {
            return known.last_seq;
        }
        Seq(known.hot_first().0 - 1)
    }

    /// Skips sessions that lack no events, some at a time. Returns whether it reached one that
    /// does, or the end.
    fn pass_complete(&self, import: &mut Import) -> bool {
        for _ in 0..SESSIONS_PER_TURN {
            let Stage::Events { place, have } = import.stage else { return true };
            if import.sessions.get(place).is_none_or(|(_, session)| have < session.last_seq) {
                return true;
            }
            self.enter_session(import, place + 1);
        }
        false
    }

    fn go_through_sessions(&mut self, import: &mut Import, now: Now) {
        if !import.received.is_empty() {
            return self.take_received(import, now);
        }
        if import.chunk.stream.is_full() {
            return;
        }
        let Stage::Events { place: before, .. } = import.stage else { return };
        let is_there = self.pass_complete(import);
        let Stage::Events { place, .. } = import.stage else { return };
        self.turn.more_work |= !is_there;
        // An answer to an earlier request is of no use for a later session.
        import.waits &= place == before;
        if place == import.sessions.len() {
            self.end_chunk(import);
        } else if is_there && !import.waits {
            self.ask_for_events(import, now);
        }
    }
}

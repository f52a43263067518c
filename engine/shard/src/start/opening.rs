//! Recovers a shard from its files, in this order: the checkpoint, the directory of the chunk that
//! was written with it, the log after it, and the installed snapshots that the log refers to. The
//! caller reads the files and passes their bytes in.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::command::{self, Decoder};
use model::creation::Start;
use model::doubling::HashRange;
use model::ids::GroupId;
use model::limits::OPENED_LOG_SHARE;
use raft::{
    Content, Entry, EntryId, HardState, Index, Life, Membership, NodeId, Restored, Snapshot, Term,
};

#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
use crate::cluster::membership::{read_membership, read_snapshot_record};
use crate::effect::FileName;
use crate::files::checkpoint::{GroupMark, Head, Reader};
use crate::files::chunk::{self, Trailer};
use crate::files::file_set::chunks::{ChunkMeta, Chunks};
use crate::files::file_set::{FileSet, Found};
use crate::shard::groups::group::Group;
use crate::shard::groups::replica::Replica;
use crate::shard::groups::splitting::{ParkedLog, Splitting};
use crate::shard::{GroupSlot, Options, Shard};
use crate::state::encoding::is_metadata;
use crate::state::ending::Doubts;
use crate::state::ending::leftovers::{Leftover, Leftovers};
use crate::state::machine::Machine;
use crate::state::sessions::Slot;
use crate::state::splits::doublings;
use crate::wal::{self, LogFloor, LogPlace, Record, RecordKind, Recovered, Wal};

/// A shard that is being recovered.
#[derive(Debug)]
pub struct Opening {
    pub(super) options: Options,
    pub(super) machine: Machine,
    head: Option<Head>,
    groups: BTreeMap<GroupId, GroupLog>,
    /// Chunks whose files must exist.
    chunks: BTreeSet<u64>,
    /// Those of them that were opened.
    opened: Chunks,
    /// Bytes of commands that are held in memory.
    command_bytes: u64,
}

/// The entries of a group that its sessions lack.
pub(super) struct History {
    pub(super) group: GroupId,
    pub(super) numbers_lives: bool,
    /// The last entry whose effect the sessions have; 0 if the group does not exist yet.
    pub(super) floor: Index,
    pub(super) entries: Vec<Entry>,
}

/// The recovered log of one group.
#[derive(Debug, Default)]
struct GroupLog {
    hard_state: HardState,
    /// The last entry whose effect the sessions have, and the members as of it.
    floor: EntryId,
    membership: Arc<Membership>,
    /// The snapshot file that has this state, if it came from another node and no checkpoint covers
    /// it.
    snapshot: Option<u64>,
    /// By index. There may be holes until the end of the log is read.
    entries: BTreeMap<Index, (Term, Content)>,
    /// The terms of entries up to the floor that the log still has.
    below: BTreeMap<Index, Term>,
    /// The last entry that the log records as committed.
    commit: Option<EntryId>,
    /// See [`GroupMark::numbers_lives`].
    numbers_lives: bool,
    /// See [`GroupMark::is_dropped`].
    is_dropped: bool,
    has_early_changes: bool,
}

impl Opening {
    /// An empty shard.
    pub fn new(options: Options) -> Opening {
        let groups = options.placement.groups_of(options.shard);
        let fresh = |group| (group, GroupLog::new(options.cluster.first_members(group)));
        let groups = groups.map(fresh).collect();
        let mut machine = Machine::new(options.placement, !options.cluster.is_alone());
        machine.sessions.index_later();
        Opening {
            machine,
            head: None,
            groups,
            chunks: BTreeSet::new(),
            opened: Chunks::default(),
            command_bytes: 0,
            options,
        }
    }

    /// The log of a group; `None` if this shard cannot have the group.
    fn log_of(&mut self, group: GroupId) -> Option<&mut GroupLog> {
        let is_own = self.options.has(group);
        is_own.then(|| self.groups.entry(group).or_default())
    }

    /// Loads the newest checkpoint. Must be the first call, if there is a checkpoint.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn checkpoint(&mut self, bytes: &[u8]) -> Result<&Head, String> {
        assert!(self.head.is_none(), "one checkpoint is loaded");
        let (head, mut reader) = Reader::open(bytes, self.options.identity())?;
        for mark in &head.groups {
            let GroupMark { group, current_term, vote, membership, .. } = mark;
            let is_possible = self.machine.splits.is_possible(*group, &mark.lineage);
            let log = self.log_of(*group).filter(|_| is_possible);
            let log = log.ok_or("checkpoint names a foreign group")?;
            log.hard_state = HardState { term: *current_term, vote: *vote };
            log.floor = mark.last;
            log.membership = Arc::clone(membership);
            log.numbers_lives = mark.numbers_lives;
            (log.is_dropped, log.has_early_changes) = (mark.is_dropped, mark.has_early_changes);
            self.machine.splits.set(*group, mark.lineage.clone());
        }
        if let Some((group, file)) = head.stored.as_ref().and_then(|stored| stored.replacing) {
            self.log_of(group).ok_or("checkpoint names a foreign group")?.snapshot = Some(file);
        }
        let placement = self.options.placement;
        let is_own = |(range, _): &Leftover| {
            placement.can_have_range(*range) && self.options.has(range.group)
        };
        if !head.leftovers.iter().all(is_own) {
            return Err("checkpoint names a foreign group".to_owned());
        }
        self.machine.leftovers = Leftovers::of(&head.leftovers);
        while let Some((id, mut session)) = reader.next_session()? {
            let named = session.group;
            session.group = self.machine.splits.home(id.as_str());
            let is_related = placement.ancestor(named, 0) == placement.ancestor(session.group, 0);
            if !is_related || !self.machine.splits.exists(session.group) {
                return Err(format!("checkpoint holds session {id}, which lives elsewhere"));
            }
            if self.machine.sessions.find(id.as_str()).is_some() {
                return Err(format!("checkpoint holds session {id} twice"));
            }
            self.machine.insert(id, session);
        }
        for ((_, id, life), record) in reader.deletions {
            let group = self.machine.splits.home(id.as_str());
            self.machine.touch(id.as_str());
            self.machine.deletions.add((group, id, life), record);
        }
        reader.unerased.into_iter().for_each(|id| self.machine.unerased.add(id));
        self.chunks.extend(&head.chunks);
        Ok(self.head.insert(head))
    }

    /// Loads the directory of the chunk that was written with the checkpoint.
    ///
    /// # Errors
    /// An entry that matches no session of the checkpoint.
    pub fn newest_chunk(&mut self, directory: &[chunk::Entry]) -> Result<(), String> {
        let mut ends = BTreeMap::new();
        for entry in directory {
            let slot = self.machine.sessions.find(&entry.session);
            let slot = slot.ok_or("chunk holds events of a session the checkpoint lacks")?;
            let (first, count) = (entry.extent.first.0, u64::from(entry.count));
            let end = first.checked_add(count).ok_or("chunk holds absurd seqs")?;
            if ends.insert(slot, end).is_some_and(|before| before != first) {
                return Err(format!("chunk has a hole in session {}", entry.session));
            }
            self.machine.sessions.get_mut(slot).push_extent(entry.extent);
            self.machine.recount(slot);
        }
        let torn = |(slot, end): &(&Slot, &u64)| {
            self.machine.sessions.get(**slot).last_seq.next().0 != **end
        };
        match ends.iter().find(torn) {
            None => Ok(()),
            Some(_) => Err("chunk does not hold a session's events to their end".to_owned()),
        }
    }

    /// Where the scan of the log begins; `None` for the start of the log.
    pub fn floor(&self) -> Option<LogFloor> {
        self.head.as_ref().map(|head| head.floor)
    }

    /// Takes what both ends of a chunk say.
    pub(crate) fn note_chunk(&mut self, chunk: u64, format: chunk::Format, directory: Trailer) {
        let live = self.head.as_ref().and_then(|head| {
            let place = head.chunks.binary_search(&chunk).ok()?;
            *head.stored.as_ref()?.live_bytes.get(place)?
        });
        if self.opened.get(chunk).is_none() {
            self.opened.add(chunk, ChunkMeta { format, directory, live });
        }
    }

    /// Chunks whose files must exist, as far as is known by now.
    pub fn chunks(&self) -> &BTreeSet<u64> {
        &self.chunks
    }

    /// Takes the next record of the log, and its place.
    ///
    /// # Errors
    /// A record that cannot follow those before it: this program did not write such a log.
    pub fn record(&mut self, record: &Record<'_>, place: LogPlace) -> Result<(), String> {
        let group = record.group;
        let content = match record.kind {
            RecordKind::Entry { payload, .. } | RecordKind::EntryAgain { payload, .. } => {
                Some(self.command(payload, place)?)
            }
            _ => None,
        };
        #[cfg(feature = "sabotage")]
        let forgets = self.options.sabotage == Some(Sabotage::ForgetPromises);
        let log = self.log_of(group);
        let log = log.ok_or_else(|| format!("log holds a record of foreign group {}", group.0))?;
        match record.kind {
            RecordKind::HardState { term, vote } => {
                let hard_state = HardState { term: Term(term), vote: vote.map(NodeId) };
                #[cfg(feature = "sabotage")]
                if forgets {
                    log.hard_state = hard_state;
                }
                log.promised(hard_state);
            }
            RecordKind::Commit { term, index } => {
                log.commit =
                    log.commit.max(Some(EntryId { term: Term(term), index: Index(index) }));
            }
            RecordKind::Entry { term, index, .. } => {
                log.entry(Term(term), Index(index), content.expect("an entry has one"));
            }
            RecordKind::Membership { term, index, payload } => {
                log.entry(Term(term), Index(index), members(payload)?);
            }
            RecordKind::EntryAgain { term, index, .. } => {
                log.entry_again(Term(term), Index(index), content.expect("an entry has one"));
            }
            RecordKind::MembershipAgain { term, index, payload } => {
                log.entry_again(Term(term), Index(index), members(payload)?);
            }
            RecordKind::Snapshot { term, index, payload } => {
                let (file, members) =
                    read_snapshot_record(payload).ok_or("log holds an absurd snapshot")?;
                log.restart(EntryId { term: Term(term), index: Index(index) }, file, members);
            }
        }
        Ok(())
    }

    /// The content of an entry. If commands exceed a share of the memory for events, further ones
    /// stay on disk: it may take long until they are known to be committed, and only applied events
    /// can leave memory.
    fn command(&mut self, payload: &[u8], place: LogPlace) -> Result<Content, String> {
        if payload.is_empty() {
            return Ok(Content::NoOp);
        }
        check_command(payload)?;
        let bytes = u32::try_from(payload.len()).expect("a record has less than 4 GiB");
        self.command_bytes += u64::from(bytes);
        if self.options.hot_bytes_max / OPENED_LOG_SHARE < self.command_bytes {
            return Ok(Content::Stored { place: place.to_number(), bytes });
        }
        Ok(Content::Command(Arc::from(payload)))
    }

    /// Snapshot files that must be loaded once the log is read, in this order: a parent before its
    /// children.
    pub fn snapshots(&self) -> Vec<u64> {
        self.groups.values().filter_map(|log| log.snapshot).collect()
    }

    /// The sessions that a snapshot file may replace.
    pub(super) fn range_of_snapshot(&self, file: u64) -> HashRange {
        let found = self.groups.iter().find(|(_, log)| log.snapshot == Some(file));
        let group = *found.expect("the log names the file").0;
        let made_by = self.options.placement.made_by(group);
        HashRange { group, doublings: self.machine.splits.range(group).doublings.max(made_by) }
    }

    /// Loads a snapshot file. Returns the chunks that it names, which must exist. `heals` is set if
    /// some records that it replaces cannot be read.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn snapshot(&mut self, file: u64, bytes: &[u8], heals: bool) -> Result<Vec<u64>, String> {
        let (head, mut reader) = Reader::open(bytes, self.options.identity())?;
        let [mark] = head.groups.as_slice() else {
            return Err("a snapshot is of one group".to_owned());
        };
        let log = self.groups.get_mut(&mark.group).ok_or("snapshot names a foreign group")?;
        if head.number != file || log.snapshot != Some(file) || log.floor != mark.last {
            return Err("the snapshot is not the one the log speaks of".to_owned());
        }
        log.numbers_lives |= mark.numbers_lives;
        let (group, placement) = (mark.group, self.options.placement);
        if !self.machine.splits.is_possible(group, &mark.lineage) {
            return Err("snapshot names a foreign group".to_owned());
        }
        if heals {
            self.machine.supersede(self.range_of_snapshot(file));
        }
        self.machine.take_range(group, mark.lineage.clone(), true);
        let range = HashRange { group, doublings: doublings(&mark.lineage) };
        let mut missing = self.machine.lives_of(group);
        while let Some((id, session)) = reader.next_session()? {
            if session.group != group
                || !placement.contains(range, placement.hash_slot(id.as_str()))
            {
                return Err(format!("snapshot holds session {id}, which lives elsewhere"));
            }
            match missing.remove(&id) {
                Some(life) if life != session.life => drop(self.machine.remove_missing(&id)),
                Some(_) | None => {}
            }
            self.machine.install(id, session);
        }
        // They were deleted while this node was down, or went to a group that was split from this
        // one.
        for id in missing.keys() {
            self.machine.remove_missing(id);
        }
        while !self.machine.free_deleted().is_empty() {}
        self.machine.erase_pending(group);
        let own = self.machine.deletions.of_group(group, None).map(|(key, _)| key.clone());
        let mut stale: BTreeSet<_> = own.collect();
        let mut doubts = Doubts { has_skipped_entries: true, has_lost_records: heals };
        for (key, record) in reader.deletions {
            stale.remove(&key);
            self.machine.install_receipt(key, record, &mut doubts);
        }
        stale.iter().for_each(|key| self.machine.forget_receipt(key));
        self.chunks.extend(&head.chunks);
        Ok(head.chunks)
    }

    /// Selects files that can be removed at once: nothing refers to them, and nothing ever will.
    /// `files` are all files of the shard except its log.
    ///
    /// This never selects a snapshot, or a chunk that such a snapshot may name: a late batch of the
    /// previous run may reach the disk after its log was read, and refer to the snapshot.
    pub fn removable(&self, files: &[FileName]) -> Vec<FileName> {
        let is_unnamed =
            |name: &FileName| matches!(name, FileName::Snapshot(_)) && !self.names(*name);
        let has_unnamed_snapshot = files.iter().any(is_unnamed);
        let removable = |name: &FileName| match name {
            FileName::Chunk(_) => !has_unnamed_snapshot,
            FileName::Checkpoint(_) | FileName::Table(_) => true,
            FileName::Snapshot(_) | FileName::Segment(_) => false,
        };
        let unnamed = files.iter().filter(|name| !self.names(**name));
        unnamed.filter(|name| removable(name)).copied().collect()
    }

    /// Whether the newest checkpoint or the log refers to a file.
    fn names(&self, name: FileName) -> bool {
        match name {
            FileName::Chunk(file) => self.chunks.contains(&file),
            FileName::Checkpoint(file) => {
                self.head.as_ref().is_some_and(|head| head.number == file)
            }
            FileName::Snapshot(file) => self.groups.values().any(|log| log.snapshot == Some(file)),
            FileName::Table(_) => {
                self.machine.residency.tables.files.iter().any(|it| it.file() == name)
            }
            // The log manages its own segments.
            FileName::Segment(_) => true,
        }
    }

    /// Whether any group has a member other than this node, as of the end of the log.
    pub fn names_others(&self) -> bool {
        let own = self.options.cluster.own;
        self.groups.values().any(|log| log.newest_members().members().any(|id| id != own))
    }

    /// Whether each group in which this node votes has another voter.
    pub(super) fn has_other_replicas(&self) -> bool {
        self.groups.values().all(|log| log.newest_members().voters != [self.options.cluster.own])
    }

    /// Whether damage has cost a whole table, or records that must be in memory.
    pub(super) fn lacks_records(&self) -> bool {
        let mut tables = self.machine.residency.tables.files.iter();
        self.machine.lacks_pinned() || tables.any(|table| table.is_unreadable())
    }

    /// For each group, the last entry whose effect the sessions have.
    pub(super) fn floors(&self) -> impl Iterator<Item = (GroupId, EntryId)> {
        self.groups.iter().map(|(group, log)| (*group, log.floor))
    }

    /// The sessions as of the checkpoint and the snapshots, and each group's entries after them.
    /// With `has_gaps`, the entries continue after a missing index.
    pub(super) fn into_history(self, has_gaps: bool) -> (Machine, Vec<History>) {
        let splits = &self.machine.splits;
        let history = |(group, mut log): (GroupId, GroupLog)| {
            let entries = log.history(splits.exists(group), has_gaps);
            History { group, numbers_lives: log.numbers_lives, floor: log.floor.index, entries }
        };
        let logs = self.groups.into_iter().map(history).collect();
        (self.machine, logs)
    }

    /// Completes the shard. `files` are all its files except the log and those already removed. The
    /// shard removes those that nothing refers to, once no late write can refer to them either.
    ///
    /// # Panics
    /// If a snapshot was not loaded.
    pub fn finish(mut self, mut recovered: Recovered, files: Vec<FileName>) -> Shard {
        let identity = self.options.identity();
        let mut unnamed = files.clone();
        unnamed.retain(|name| !self.names(*name));
        let mut snapshots = BTreeMap::new();
        let placement = self.options.placement;
        let named = self.groups.keys().next_back().map_or(0, |last| placement.made_by(*last));
        for group in self.options.groups_after(named.max(self.machine.splits.most())) {
            self.log_of(group);
        }
        let mut groups = Vec::with_capacity(self.groups.len());
        let mut splitting = Splitting::default();
        for (id, mut log) in self.groups {
            let exists = self.machine.splits.exists(id);
            let mut entries = log.history(exists, false);
            if !exists && !entries.is_empty() {
                let entries = std::mem::take(&mut entries);
                splitting.park(GroupSlot(groups.len()), ParkedLog { entries, commit: log.commit });
            }
            if let Some(file) = log.snapshot {
                snapshots.insert(file, (id, log.floor.index));
            }
            let HardState { term, vote } = log.hard_state;
            let vote = vote.map(|node| node.0);
            if term != Term(0) {
                recovered.hard_states.insert(id, wal::HardState { term: term.0, vote });
            }
            groups.push(open_group(&self.options, id, log, entries, exists));
        }
        assert!(self.opened.numbers().eq(self.chunks), "each chunk was opened");
        // No file number is reused: a record that refers to the first file may still be in flight
        // to the log.
        let newest = files.iter().map(|name| name.number()).max().unwrap_or(0);
        let (checkpoint, segment_bytes) =
            (self.head.map(|it| it.number), self.options.segment_bytes);
        let found = Found { checkpoint, chunks: self.opened, snapshots, unnamed, newest };
        let files = FileSet::new(identity, segment_bytes, found);
        let wal = Wal::new(identity, segment_bytes, recovered);
        Shard::assemble(self.options, groups, self.machine, wal, files, splitting)
    }
}

/// A group as it was when its node stopped.
fn open_group(
    options: &Options,
    id: GroupId,
    log: GroupLog,
    entries: Vec<Entry>,
    exists: bool,
) -> Group {
    let snapshot = Snapshot { last: log.floor, membership: log.membership };
    // A torn end of the log may have been acknowledged, and a disk that reported a sync too early
    // may have lost the end without a trace. So a node that restarts asks the other members before
    // it votes, whatever its log looks like.
    let tail_uncertain = exists.then_some(Life(options.life));
    let restored = Restored { hard_state: log.hard_state, snapshot, entries, tail_uncertain };
    let mut group = Group::open(options, id, restored);
    group.replica = Replica::running(log.is_dropped, log.has_early_changes);
    if let Some(entry) = log.commit {
        group.commit_known(entry);
    }
    group.numbers_lives = log.numbers_lives;
    group
}

/// Checks a command's encoding, and the texts that the state machine uses without a check.
fn check_command(payload: &[u8]) -> Result<(), String> {
    // Only appends are packed, and `decode` refuses those.
    let Ok(command) = command::decode(payload) else { return Decoder::check(payload) };

    if command.makes_session() && command.session().is_empty() {
        return Err("log holds a session without an id".to_owned());
    }
    let is_valid = match (command.creation().map(|new| new.start), command.patch()) {
        (Some(Start::Empty(create)), _) => is_metadata(&create.metadata),
        (Some(Start::Part(part, _)), _) => part.made.is_none_or(|made| is_metadata(&made.metadata)),
        (None, Some(view)) => view.patch.metadata.as_deref().is_none_or(is_metadata),
        (None, None) => true,
    };
    if is_valid { Ok(()) } else { Err("log holds metadata that is not a JSON object".to_owned()) }
}

/// Decodes the members in an entry's payload.
fn members(payload: &[u8]) -> Result<Content, String> {
    let members = read_membership(payload).ok_or("log holds absurd members")?;
    Ok(Content::Membership(Arc::new(members)))
}

impl GroupLog {
    fn new(membership: Arc<Membership>) -> GroupLog {
        GroupLog { membership, ..GroupLog::default() }
    }

    /// Takes a hard state from the log. The checkpoint's may be newer: it has the accepted state,
    /// and is published without waiting for the log.
    fn promised(&mut self, hard_state: HardState) {
        let known = self.hard_state;
        let is_newer =
            known.term < hard_state.term || (known.term == hard_state.term && known.vote.is_none());
        if is_newer {
            self.hard_state = hard_state;
        }
    }

    /// Takes an entry. It replaces all entries at its index and after it.
    fn entry(&mut self, term: Term, index: Index, content: Content) {
        if self.floor.index < index {
            self.entries.split_off(&index);
            self.entries.insert(index, (term, content));
        } else if self.below.get(&index) != Some(&term) {
            self.below.split_off(&index);
            self.below.insert(index, term);
            self.entries.clear();
        }
    }

    /// Takes a rewritten entry. It is the same entry that the log had at this index.
    fn entry_again(&mut self, term: Term, index: Index, content: Content) {
        if self.floor.index < index {
            self.entries.entry(index).or_insert((term, content));
        }
    }

    /// The entries after the floor, once the log is read to its end. Stops at the first entry that
    /// is not part of the same history.
    ///
    /// Entries that are not were replaced, in a segment that is gone, or by entries that were
    /// applied before they were durable here: a quorum has those. An older history has a lower term
    /// than the entries that replaced it, or its beginning was replaced and is missing. The log's
    /// entry at the floor itself proves nothing. It may belong to an older history although the
    /// entries after it do not, since the floor's entry was durable in the checkpoint and never
    /// written to the log again.
    ///
    /// A group that does not exist yet has no floor. Its entries begin after the one of its parent
    /// that makes it.
    fn history(&mut self, exists: bool, has_gaps: bool) -> Vec<Entry> {
        let first = self.entries.keys().next().filter(|_| !exists);
        let mut last =
            first.map_or(self.floor, |first| EntryId { term: Term(0), index: Index(first.0 - 1) });
        let mut history = Vec::new();
        for (index, (term, content)) in std::mem::take(&mut self.entries) {
            if self.is_dropped || (index != last.index.next() && !has_gaps) || term < last.term {
                break;
            }
            last = EntryId { term, index };
            history.push(Entry { term, index, content });
        }
        history
    }

    /// The members as of the last entry, committed or not.
    fn newest_members(&self) -> &Membership {
        let changes = self.entries.values().rev().find_map(|(_, content)| match content {
            Content::Membership(members) => Some(members),
            Content::NoOp | Content::Command(_) | Content::Stored { .. } => None,
        });
        changes.unwrap_or(&self.membership)
    }

    /// Restarts after a snapshot of another node that has the state up to `place`.
    fn restart(&mut self, place: EntryId, file: u64, members: Membership) {
        if place.index <= self.floor.index {
            return;
        }
        let continues = self.entries.get(&place.index).is_some_and(|(term, _)| *term == place.term);
        let behind = self.entries.split_off(&place.index.next());
        self.entries = if continues { behind } else { BTreeMap::new() };
        self.floor = place;
        self.below = BTreeMap::from([(place.index, place.term)]);
        self.membership = Arc::new(members);
        (self.snapshot, self.is_dropped, self.has_early_changes) = (Some(file), false, false);
    }
}

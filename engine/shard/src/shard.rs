//! The shard: owns groups, log, sessions and tails. `step` handles one input and changes state.
//! `settle` runs once a turn and produces the effects of all its inputs.
//!
//! The modules `groups`, `clients`, `disk` and `peers` extend [`Shard`], in the same four parts as
//! its fields. The background work is in `jobs`, and `scheduler` runs it.

mod clients;
pub(crate) mod conditions;
mod digest;
mod disk;
pub(crate) mod groups;
mod jobs;
pub(crate) mod peers;
mod scheduler;
mod turn;

use std::collections::BTreeSet;

use model::error::{Code, Refusal};
use model::ids::{ArchiveId, Duration, GroupId, Instant, Now, Placement, SessionId, ShardId};
use model::limits::{
    ERASE_PASSES, ERASE_WITHIN_DEFAULT, EXPIRED_RETENTION, IN_USE_PERIOD, LOG_KEPT_BYTES_PER_SHARD,
    MERGE_PAUSE, SEGMENT_BYTES, SEGMENTS_PER_CHECKPOINT, URGENT_BACKLOG_BYTES,
};
use raft::{NodeId, Role};

#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
pub(crate) use crate::base::slot_set::GroupSlot;
use crate::cluster::crashes::Crashes;
use crate::cluster::operator_targets::OperatorTargets;
use crate::cluster::stall_detector::StallDetector;
use crate::cluster::{Cluster, tag};
use crate::effect::{
    ChunkBytes, DamagedBlock, Effect, Facts, FromShard, Gauges, Input, Lack, Ticket, ToShard,
};
use crate::files::block_reads::{Purpose, Reads};
use crate::files::file_set::FileSet;
use crate::files::file_set::locks::Lock;
use crate::readers::tails::Tails;
use crate::shard::clients::Waiting;
use crate::shard::clients::deadlines::DeferredExpiries;
use crate::shard::clients::proposals::Proposals;
use crate::shard::clients::requests::Queries;
use crate::shard::disk::log_reads::LogReads;
use crate::shard::disk::log_writes::LogWrites;
use crate::shard::disk::recycling::Recycling;
use crate::shard::groups::active_groups::ActiveGroups;
use crate::shard::groups::group::{Group, Groups};
use crate::shard::groups::splitting::Splitting;
use crate::shard::jobs::{Next, Notice};
use crate::shard::peers::event_server::EventServer;
use crate::shard::peers::health::Health;
use crate::shard::peers::neighbours::{NeighbourStatus, Neighbours};
use crate::shard::peers::snapshot_export::Exports;
use crate::shard::scheduler::Jobs;
use crate::shard::turn::Turn;
use crate::state::machine::Machine;
use crate::state::session::Extent;
use crate::state::splits::Lineage;
use crate::tables::cache::PageCache;
use crate::wal::{LogIdentity, Wal};

/// Snapshot numbers of a run start at the newest batch number, shifted by this many bits. They do
/// not repeat after a restart: a shard cannot send so many snapshots for each batch that it writes.
const EXPORT_NUMBER_BITS: u32 = 20;

/// Ticks that the shard catches up on after a pause. More would only cause needless elections.
const TICKS_AT_ONCE: u64 = 2;
/// The time between checks of who should lead and who should be a member.
const ORDER_INTERVAL: Duration = Duration::from_secs(1);

/// Settings of a shard, fixed when it is opened.
#[derive(Debug, Clone)]
pub struct Options {
    /// How sessions map to groups and groups to shards.
    pub placement: Placement,
    pub shard: ShardId,
    /// Identifies the log among all logs.
    pub log_id: u64,
    /// Random number of this run of the node. Messages to an earlier run may still be in flight;
    /// this tells them apart.
    pub life: u64,
    /// The crashes that precede this run.
    pub crashes: Crashes,
    /// Bytes of events the shard may hold in memory before it refuses appends.
    pub hot_bytes_max: u64,
    /// Bytes that sessions may hold beside their events before it refuses new ones.
    pub session_bytes_max: u64,
    /// Bytes of sessions from which on idle ones leave; `None` for half of `session_bytes_max`.
    pub session_cache_bytes: Option<u64>,
    /// Bytes of one log segment; `SEGMENT_BYTES` except in tests.
    pub segment_bytes: u64,
    /// Bytes of applied entries kept in memory for followers that are behind.
    pub log_kept_bytes: usize,
    /// Bytes of waiting records from which the log's next write precedes applying the previous one.
    pub urgent_backlog_bytes: usize,
    /// Newest events of each session that eviction leaves on disk, however many bytes they take.
    pub kept_events: u64,
    /// How long after its last event a session keeps its newest events on disk.
    pub in_use_period: Duration,
    /// The time between two passes that erase deleted sessions.
    pub erase_pause: Duration,
    /// How long an expired session is kept.
    pub expired_retention: Duration,
    /// The time within which the scrub reads each block; `None` for no scrub.
    pub scrub_interval: Option<Duration>,
    /// The time between two searches for small chunks; `None` for no merges.
    pub merge_pause: Option<Duration>,
    pub has_archive: bool,
    /// Earlier archives for which deletions do not wait.
    pub lost_archives: Vec<ArchiveId>,
    /// This node and the other nodes of the cluster.
    pub cluster: Cluster,
    /// An invariant to break on purpose, in tests.
    #[cfg(feature = "sabotage")]
    pub sabotage: Option<crate::base::sabotage::Sabotage>,
}

impl Options {
    /// The settings that a server chooses: the shard, the identity of its log and of this run, the
    /// memory for events, and the node's cluster. All others have their defaults.
    pub fn new(
        placement: Placement,
        shard: ShardId,
        log_id: u64,
        life: u64,
        hot_bytes_max: u64,
        cluster: Cluster,
    ) -> Options {
        Options {
            placement,
            shard,
            log_id,
            life,
            crashes: Crashes::default(),
            hot_bytes_max,
            session_bytes_max: u64::MAX,
            session_cache_bytes: None,
            segment_bytes: SEGMENT_BYTES,
            log_kept_bytes: LOG_KEPT_BYTES_PER_SHARD,
            urgent_backlog_bytes: URGENT_BACKLOG_BYTES,
            kept_events: 0,
            in_use_period: IN_USE_PERIOD,
            erase_pause: ERASE_WITHIN_DEFAULT / ERASE_PASSES,
            expired_retention: EXPIRED_RETENTION,
            scrub_interval: None,
            merge_pause: Some(MERGE_PAUSE),
            has_archive: false,
            lost_archives: Vec::new(),
            cluster,
            #[cfg(feature = "sabotage")]
            sabotage: None,
        }
    }

    /// Whether a group belongs to this shard, now or after further doublings.
    pub(crate) fn has(&self, group: GroupId) -> bool {
        self.placement.can_have(group) && self.placement.shard(group) == self.shard
    }

    /// The groups of this shard after some doublings, ascending.
    pub(crate) fn groups_after(&self, doublings: u8) -> impl Iterator<Item = GroupId> + use<> {
        let (placement, shard) = (self.placement, self.shard);
        let firsts = (0..placement.groups_after(doublings)).step_by(placement.groups() as usize);
        firsts
            .flat_map(move |first| placement.groups_of(shard).map(move |it| GroupId(first + it.0)))
    }

    /// The place of a group among those.
    pub(crate) fn slot_of(&self, group: GroupId) -> GroupSlot {
        let (founding, shards) = (self.placement.groups(), self.placement.shards());
        let founding_here = (founding - self.shard.0).div_ceil(shards);
        assert_eq!(self.placement.shard(group), self.shard, "routed here");
        GroupSlot((group.0 / founding * founding_here + group.0 % founding / shards) as usize)
    }

    /// The slot of the group that holds a session.
    pub(crate) fn home(&self, machine: &Machine, session: &str) -> GroupSlot {
        self.slot_of(machine.splits.home(session))
    }

    /// The identity that the log's files carry.
    pub fn identity(&self) -> LogIdentity {
        LogIdentity { log_id: self.log_id, shard: self.shard }
    }
}

/// One shard: its groups, log, sessions and tails.
#[derive(Debug)]
pub struct Shard {
    pub(crate) options: Options,
    pub(crate) groups: Groups,
    active_groups: ActiveGroups,
    splitting: Splitting,
    /// Bytes of the entries that were applied since the last check of `log_kept_bytes`.
    unchecked_kept_bytes: usize,
    pub(crate) machine: Machine,

    // What clients ask for.
    proposals: Proposals,
    waiting: Waiting,
    deferred_expiries: DeferredExpiries,
    queries: Queries,
    tails: Tails,

    // The disk.
    wal: Wal,
    log_writes: LogWrites,
    pub(crate) log_reads: LogReads,
    recycling: Recycling,
    pub(crate) files: FileSet,
    reads: Reads,
    pub(crate) pages: PageCache,

    // Other nodes.
    neighbours: Neighbours,
    health: Health,
    targets: OperatorTargets,
    exports: Exports,
    event_server: EventServer,

    jobs: Jobs,
    turn: Turn,
    stalls: StallDetector,
    facts: Facts,
}

impl Shard {
    pub(crate) fn assemble(
        options: Options,
        groups: Vec<Group>,
        machine: Machine,
        wal: Wal,
        files: FileSet,
        splitting: Splitting,
    ) -> Shard {
        let groups = Groups::new(groups);
        let newest = wal.durable_batch();
        #[cfg(feature = "sabotage")]
        let newest = match options.sabotage {
            Some(Sabotage::RepeatSnapshotNumbers) => crate::effect::BatchNumber(0),
            _ => newest,
        };
        let mut shard = Shard {
            active_groups: ActiveGroups::new(&groups, options.cluster.own),
            splitting,
            unchecked_kept_bytes: 0,
            machine,
            proposals: Proposals::default(),
            waiting: Waiting::default(),
            deferred_expiries: DeferredExpiries::default(),
            queries: Queries::new(options.life),
            tails: Tails::default(),
            wal,
            log_writes: LogWrites::default(),
            log_reads: LogReads::of(&groups),
            recycling: Recycling::default(),
            files,
            reads: Reads::default(),
            pages: PageCache::default(),
            neighbours: Neighbours::new(options.placement),
            health: Health::default(),
            targets: OperatorTargets::of(&options.cluster),
            // A run that sends snapshots has led, and so has written at least one batch.
            exports: Exports::new(newest.0 << EXPORT_NUMBER_BITS),
            event_server: EventServer::default(),
            jobs: Jobs::new(&options),
            turn: Turn::default(),
            stalls: StallDetector::default(),
            facts: Facts::default(),
            options,
            groups,
        };
        shard.pages.damage = shard.machine.residency.tables.damaged_indexes().next();
        shard.files.damage.wants_rebuild = shard.pages.damage.is_some();
        shard.resume_splits();
        shard
    }

    /// Handles one input. Changes state and has no effects.
    pub fn step(&mut self, input: Input, now: Now) {
        match input {
            Input::Client(ToShard::Request { ticket, request }) => self.ask(ticket, request, now),
            Input::Client(ToShard::Open { tail, what }) => self.follow(tail, what, now),
            Input::Client(ToShard::Credit { tail, bytes }) => self.tails.credit(tail, bytes),
            Input::Client(ToShard::Close { tail }) => {
                self.tails.close(tail, &mut self.machine);
                self.reads.forget(Purpose::Tail(tail));
                self.turn.notices.push_back(Notice::ReaderGone(Purpose::Tail(tail)));
            }
            Input::Client(ToShard::Cancel { ticket }) => {
                if self.queries.lists.cancel(ticket) {
                    self.refuse(ticket, Code::RequestTimeout);
                }
            }
            Input::Disk(completion) => self.completed(completion, now),
            Input::Peer { from, message } => self.peer(from, message, now),
            Input::Link { node, is_connected } => self.link(node, is_connected, now),
            Input::Targets(targets) => self.intent(targets),
            Input::Evict(order) => {
                self.files.space.note_above_bound(now);
                self.turn.notices.push_back(Notice::Evict(order));
            }
            Input::ArchiveFailing(is_failing) => self.health.is_archive_failing = is_failing,
            Input::FreeSpace(bytes) => self.files.space.set_free_bytes(bytes),
            Input::Verify(number) => {
                self.exports.note_replacement(now);
                self.turn.notices.push_back(Notice::Verify(number));
            }
            Input::Tick => self.tick(now),
        }
        self.deliver_notices(now);
    }

    /// Produces the effects of all inputs of a turn. A second call in a row adds only the next
    /// slice of background work.
    pub fn settle(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.machine.clock = now.monotonic;
        self.resume_loads(now);
        self.ask_rounds(now);
        self.drain_groups(now);
        self.continue_lists(now);
        if self.queries.have_paused_pages() || self.reads.is_checking() {
            self.continue_pages();
        }
        let has_slice = self.plan_slice();
        if has_slice {
            self.answer_archivers(now);
        }
        self.turn.next = Next::again_if(!has_slice);
        self.resume_exports(now);
        self.end_splits(now);
        self.look_at_id_waiters(now);
        self.deliver_notices(now);
        if has_slice {
            self.poll_jobs(now);
        }
        self.read_log(now);
        self.write_log(now);
        self.tails.pump(now.monotonic, &mut self.machine, &mut self.reads);
        if has_slice {
            self.poll_unloading(now);
        }
        self.files.submit(&mut self.turn.ops);
        self.pages.end_turn(self.options.cache_bytes() / 4, &mut self.turn.ops);
        self.turn.ops.append(&mut self.reads.ops);
        self.turn.end(effects);
        let messages = self.tails.messages.drain(..);
        effects.extend(
            messages.map(|(tail, message)| Effect::Client(FromShard::Tail { tail, message })),
        );
    }

    /// Whether the next turn should follow at once: background work can continue without an input.
    pub fn has_work(&self) -> bool {
        self.turn.next == Next::Again
            || !self.active_groups.behind.is_empty()
            || self.queries.have_work()
            || self.tails.has_paused()
            || self.reads.is_checking()
    }

    /// Whether clients wait for that work. Any other can pause while the core writes the log.
    pub fn has_urgent_work(&self) -> bool {
        self.has_work()
            && (!self.active_groups.behind.is_empty()
                || self.queries.have_work_for_clients()
                || self.tails.has_paused()
                || self.reads.is_checking()
                || self.are_jobs_urgent())
    }

    /// Whether the shard waits for time to pass, so that ticks should come every few milliseconds.
    pub fn busy(&self) -> bool {
        self.has_work()
            || self.files.locks.is_held(Lock::Checkpoint)
            || self.files.locks.is_held(Lock::Chunks)
            || self.wal.in_flight().is_some()
            || self.tails.has_stalled()
            || self.queries.lists.has_paused()
            || self.files.space.no_space()
            || !self.log_reads.is_over()
            || !self.is_ready()
    }

    /// Counters since the shard was opened.
    pub fn facts(&self) -> Facts {
        Facts {
            table_reads: self.pages.reads(),
            tail_events: self.tails.events_sent,
            tails_too_slow: self.tails.too_slow,
            ..self.facts
        }
    }

    /// Whether, as of the last turn, this node votes in every group that it should hold, every
    /// group held here can commit and is caught up, and there is room for new requests.
    pub fn is_ready(&self) -> bool {
        self.active_groups.is_ready(&self.log_writes)
    }

    /// The other nodes, as this shard's pulses and messages show them.
    pub fn neighbours(&self) -> Vec<NeighbourStatus> {
        self.neighbours.statuses()
    }

    /// How full the shard is. Looks at every group in which this node has a part.
    pub fn gauges(&self) -> Gauges {
        let own = self.options.cluster.own;
        let (mut hosted, mut checked, mut led) = (0, 0, 0);
        let (mut short, mut of_one_zone, mut to_give) = (0, 0, 0);
        for group in self.involved() {
            let is_hosted = group.is_hosted(own);
            hosted += u64::from(is_hosted);
            checked += u64::from(is_hosted || group.wanted.contains(&tag(own)));
            if group.node.status().role == Role::Leader {
                let voters = &group.node.membership().voters;
                led += 1;
                short += u64::from(voters.len() < group.wanted.len());
                of_one_zone += u64::from(self.targets.needs_one_zone(voters));
                to_give += u64::from(self.could_be_given(group));
            }
        }
        let unwritable = if self.log_writes.lacks_room { hosted.max(1) } else { 0 };
        let tables = &self.machine.residency.tables.files;
        Gauges {
            sessions: self.machine.session_count(),
            sessions_resident: self.machine.sessions.len() as u64,
            table_bytes: tables.iter().map(|table| table.bytes()).sum(),
            table_index_bytes: tables.iter().map(|table| table.held_bytes()).sum(),
            deletions_pending: self.deletions_pending() as u64,
            leftovers: self.machine.leftovers.len() as u64,
            tails: self.tails.count_of_clients(&self.machine) as u64,
            hot_bytes: self.machine.hot_bytes.held,
            session_bytes: self.machine.budgeted_bytes(),
            chunks_to_repack: self.files.chunks.plain() as u64,
            chunks_repacked: self.facts.chunks_repacked,
            log_segments: self.wal.segments_in_use() as u64,
            groups_not_ready: (self.active_groups.failing().count() as u64).max(unwritable),
            groups_hosted: hosted,
            groups_checked: checked,
            groups_led: led,
            groups_short: short,
            groups_of_one_zone: of_one_zone,
            groups_to_give: to_give,
            targets: self.targets.number,
            groups_quiet: (self.groups.len() - self.active_groups.ticking.len()) as u64,
            start_entries: self.log_reads.entries,
            start_entries_left: self.log_reads.unapplied,
            no_space: self.files.space.no_space(),
        }
    }

    /// A group that this node cannot serve as it should, and the reason.
    pub fn failing(&self) -> Option<(GroupId, Lack)> {
        let own = self.options.cluster.own;
        let mut failing = self.active_groups.failing().map(|slot| &self.groups[slot]);
        let found = failing.find_map(|group| Some((group.id, group.lack(own)?)));
        let unwritable = self.groups.iter().next().filter(|_| self.log_writes.lacks_room);
        found.or_else(|| Some((unwritable?.id, Lack::Room)))
    }

    /// The known leader of each group in which this node has a part, and whether this node is a
    /// member.
    pub fn leaders(&self) -> impl Iterator<Item = (GroupId, Option<NodeId>, bool)> {
        let own = self.options.cluster.own;
        self.involved()
            .map(move |group| (group.id, group.node.status().leader, group.is_hosted(own)))
    }

    /// The groups that have split on this node or were made by a split, with the entries that
    /// did so.
    pub fn lineages(&self) -> impl Iterator<Item = (GroupId, &Lineage)> {
        self.machine.splits.lineages()
    }

    /// The groups that have left this node, and whose sessions it has dropped.
    pub fn dropped(&self) -> impl Iterator<Item = GroupId> {
        self.groups.iter().filter(|group| group.replica.is_dropped()).map(|group| group.id)
    }

    /// The Raft status of each of the shard's groups.
    pub fn statuses(&self) -> impl Iterator<Item = (GroupId, raft::Status)> {
        self.groups.iter().map(|group| (group.id, group.node.status()))
    }

    /// The Raft status of one of them.
    pub fn status(&self, group: GroupId) -> raft::Status {
        self.groups[self.slot_of(group)].node.status()
    }

    /// Bytes that the groups take at least: the state of each, and the applied entries that stay in
    /// memory.
    pub fn group_bytes(&self) -> usize {
        let kept = self.groups.iter().map(|group| group.kept_bytes);
        self.groups.len() * size_of::<Group>() + kept.sum::<usize>()
    }

    /// The members of each of the shard's groups.
    pub fn memberships(&self) -> impl Iterator<Item = &raft::Membership> {
        self.groups.iter().map(|group| &**group.node.membership())
    }

    /// Whether free disk space is so low that appends, reads of the log or the installation of a
    /// snapshot may soon have to wait.
    pub fn is_room_short(&self) -> bool {
        self.options.hot_bytes_max / 4 * 3 <= self.machine.hot_bytes.held
            || SEGMENTS_PER_CHECKPOINT * 3 / 2 <= self.wal.segments_in_use()
            || !self.log_reads.is_over()
            || self.files.locks.is_held(Lock::Copying)
            || self.files.locks.are_sessions_mixed()
    }

    /// Whether a part of the log that was read when the shard was opened can no longer be read.
    pub fn log_read_fails(&self) -> bool {
        self.log_reads.has_failed()
    }

    /// The block of a chunk that was last found damaged.
    pub fn damaged_block(&self) -> Option<&DamagedBlock> {
        self.files.damage.block.as_ref()
    }

    /// A session with a damaged block whose repair has failed.
    pub fn unrepaired_session(&self) -> Option<&SessionId> {
        self.files.damage.unrepaired.as_ref()
    }

    /// The number of a chunk whose header, directory or trailer is damaged.
    pub fn damaged_chunk(&self) -> Option<u64> {
        self.files.damage.chunks.first().copied()
    }

    /// The last chunk that was found so, even if it has been replaced since.
    pub fn last_damaged_chunk(&self) -> Option<u64> {
        self.files.damage.last_chunk
    }

    /// Whether this shard knows of damage that it has yet to repair.
    pub fn is_damaged(&self) -> bool {
        self.has_table_damage() || self.files.damage.lacks_blocks || self.damaged_chunk().is_some()
    }

    /// The number of the last verification if it has read everything, or else 0.
    pub fn verified(&self) -> u64 {
        self.files.damage.verified
    }

    /// Why events stay in chunks, as of the last order to evict.
    pub fn chunk_bytes(&self) -> ChunkBytes {
        self.files.chunks.held
    }

    /// The archive that the node had at the shard's last flush.
    pub fn checkpointed_archive(&self) -> Option<ArchiveId> {
        self.machine.residency.awaited
    }

    /// The archives that alone hold events of this shard. Visits every session in memory.
    pub fn archives(&self) -> BTreeSet<ArchiveId> {
        let sessions = self.machine.sessions.after(None);
        let extents = sessions.flat_map(|(_, slot)| &self.machine.sessions.get(slot).extents);
        let on_disk = self.machine.residency.archives.keys().copied();
        extents.filter_map(Extent::archive).chain(on_disk).collect()
    }

    /// Whether the shard gets too little CPU to lead groups that another node can lead.
    pub fn is_slow(&self) -> bool {
        self.stalls.is_starved() && !self.neighbours.are_slow()
    }

    #[cfg(test)]
    pub(crate) fn request_chunks(&mut self) {
        self.turn.notices.push_back(Notice::ChunksNeeded);
    }

    pub(crate) fn slot_of(&self, group: GroupId) -> GroupSlot {
        self.options.slot_of(group)
    }

    pub(crate) fn home(&self, session: &str) -> GroupSlot {
        self.options.home(&self.machine, session)
    }

    pub(crate) fn refuse(&mut self, ticket: Ticket, code: Code) {
        let mut refusal = Refusal::from(code);
        if code == Code::EventStoreBackpressure {
            self.facts.backpressure += 1;
            if !self.has_disk_room() {
                refusal = Refusal::because(code, "the disk has no room for the log");
            }
        }
        self.turn.replies.push((ticket, refusal.into()));
    }

    /// Advances time for the groups, and runs periodic work.
    pub(crate) fn tick(&mut self, now: Now) {
        self.tails.close_stalled(now.monotonic, &mut self.machine);
        self.limit_kept_blocks();
        self.look_at_log(now);
        self.adjust_reserve(now);
        if !self.options.cluster.is_alone() && self.stalls.tick(now.monotonic) {
            self.neighbours.order_soon();
        }
        self.neighbours.is_slow = self.stalls.is_slow();
        let timing = self.options.cluster.timing;
        if self.neighbours.tick_at == Instant::ZERO {
            self.neighbours.tick_at = now.monotonic + timing.tick;
        }
        let late = now.monotonic.since(self.neighbours.tick_at);
        if self.neighbours.tick_at <= now.monotonic {
            let missed = 1 + late / timing.tick;
            self.neighbours.tick_at = self.neighbours.tick_at + timing.tick * missed;
            for _ in 0..missed.min(TICKS_AT_ONCE) {
                self.tick_groups();
            }
            self.look_for_silence(now);
            self.look_at_waiting(now);
            self.check_exports(now);
            self.look_at_hosting(now);
            self.order_splits(now);
        }
        self.probe_disk(now);
        let stalled = self.drop_leaderships_if_stalled(now);
        if self.neighbours.pulse_at <= now.monotonic {
            self.neighbours.pulse_at = now.monotonic + timing.pulse_interval;
            // A full disk stalls the log too, and its leaders must still hear of that.
            self.neighbours.full.report_again();
            if !stalled {
                self.check_health(now);
                self.send_pulses(now);
                self.check_links(now);
            }
        }
        if self.neighbours.order_at <= now.monotonic {
            self.neighbours.order_at = now.monotonic + ORDER_INTERVAL;
            self.neighbours.looks += 1;
            self.look_at_quiet();
            self.ask_for_newer_terms(self.neighbours.looks);
            self.hurry_pulses(self.active_groups.involved.to_vec());
            self.ask_where_unwanted(self.neighbours.looks);
            self.ask_for_detached();
            self.forget_neighbours(now);
            self.spread_leaders(now);
            self.order_members();
            self.resume_expiries(now);
        }
        self.look_at_times(now);
        self.tick_jobs(now);
        self.tick_summary(now);
    }
}

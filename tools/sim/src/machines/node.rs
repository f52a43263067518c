//! One node: its clocks, its disks, and the process that runs on them.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use model::cluster::{MemberId, NameTag};
use model::ids::{Duration, Instant, Placement, ShardId};
use model::limits;
use raft::{Index, NodeId, Term};
use shard::ListSummary;
use shard::cluster::Cluster;
use shard::cluster::crashes::Crashes;
use shard::cluster::replacement::{Requests, Rounds};
use shard::effect::{Input, TailId, Ticket};
use shard::recovery::{self, Seen};
use shard::shard::{Options, Shard};
use shard::wal::{Record, RecordKind};

use crate::base::queue::Time;
use crate::machines::archiver::{Archiver, Reconciled};
use crate::machines::clock::Clock;
use crate::machines::disk::Disk;
use crate::machines::files::Files;
use crate::machines::tasks::Tasks;

/// One shard of a running process.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) shard: Shard,
    /// Inputs for the next turn.
    pub(crate) inbox: VecDeque<Input>,
    pub(crate) turn_planned: bool,
    /// When its core is free again.
    pub(crate) free_at: Time,
    pub(crate) turns: u64,
    /// How many groups it had dropped after its last turn.
    pub(crate) groups_dropped: u64,
    pub(crate) blocks_scrubbed: u64,
    pub(crate) chunks_merged: u64,
    pub(crate) table_reads: u64,
    pub(crate) table_merges: u64,
    pub(crate) learner_waits: u64,
    pub(crate) reports_damage: bool,
    /// The summary that it has published last.
    pub(crate) summary: Option<ListSummary>,
    /// The time of its last tick.
    pub(crate) ticked_at: Instant,
}

/// A client's call or tail at a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Caller {
    pub(crate) client: usize,
    /// The number of the call or tail.
    pub(crate) number: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Process {
    pub(crate) shards: Vec<Running>,
    /// The caller that waits for each reply.
    pub(crate) tickets: BTreeMap<Ticket, Caller>,
    /// The caller of each tail, and the shard that serves it.
    pub(crate) tails: BTreeMap<TailId, (Caller, u32)>,
    pub(crate) followers: BTreeMap<Caller, TailId>,
    /// For each client, the newest call that this process has answered with a session's row.
    pub(crate) confirmed: BTreeMap<usize, u64>,
    /// The nodes that want to replace their files.
    pub(crate) replacements: Requests,
    /// Its other tasks.
    pub(crate) tasks: Tasks,
    /// The archiver, if there is an archive.
    pub(crate) archiver: Option<Rc<Archiver>>,
}

impl Process {
    pub(crate) fn new(shards: Vec<Shard>) -> Process {
        let running = |shard| Running {
            groups_dropped: 0,
            blocks_scrubbed: 0,
            chunks_merged: 0,
            table_reads: 0,
            table_merges: 0,
            learner_waits: 0,
            reports_damage: false,
            summary: None,
            ticked_at: Instant::ZERO,
            shard,
            inbox: VecDeque::new(),
            turn_planned: false,
            free_at: Time(0),
            turns: 0,
        };
        Process { shards: shards.into_iter().map(running).collect(), ..Process::default() }
    }
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) tag: NameTag,
    /// Number of its current data directory.
    pub(crate) incarnation: u32,
    /// The id of its logs.
    pub(crate) log_id: u64,
    /// Whether its disks are an older copy with which it may continue as the same member.
    pub(crate) is_copy: bool,
    /// A copy of its disks that will replace them.
    pub(crate) copy: Option<NodeCopy>,
    /// Number of shards in its data directory.
    pub(crate) shards: u32,
    pub(crate) clock: Clock,
    /// One for each shard.
    pub(crate) disks: Vec<Disk>,
    pub(crate) process: Option<Process>,
    /// Counts its processes. Events for an earlier process are ignored.
    pub(crate) life: u32,
    /// What its next start finds in the file `starts`, and when its process started.
    pub(crate) crashes: Crashes,
    pub(crate) started_at: Time,
    /// Its process is paused until then.
    pub(crate) paused_until: Time,
    /// Its cores are paused until then.
    pub(crate) stalled_until: Vec<Time>,
    pub(crate) unopened: Option<Unopened>,
    /// The damage for which an operator replaces its disk.
    pub(crate) broken: Option<String>,
    /// Whether its disk was damaged since it was new. Damaged files may fail to open, or to be
    /// read.
    pub(crate) scarred: bool,
    /// Whether a bit of a chunk or checkpoint has changed.
    pub(crate) rotten: bool,
    /// Whether its present disks began as an older copy.
    pub(crate) was_restored: bool,
    pub(crate) reconciled: Rc<Reconciled>,
    /// The configuration that its process was started with.
    pub(crate) config: u64,
    /// The process during which its disk was last damaged.
    pub(crate) hurt_in: u32,
}

/// A copy of a node's data directory.
#[derive(Debug)]
pub(crate) struct NodeCopy {
    /// The number of the original directory, and the id of its logs.
    pub(crate) incarnation: u32,
    pub(crate) log_id: u64,
    /// Whether it is marked as a backup.
    pub(crate) marked: bool,
    /// One for each shard.
    pub(crate) disks: Vec<Files>,
}

/// A failed start, after which the node waits to replace its files.
#[derive(Debug, Clone)]
pub(crate) struct Unopened {
    pub(crate) damage: String,
    /// The commit index of each group at that time.
    pub(crate) committed: Vec<Index>,
    pub(crate) rounds: Rounds,
}

impl Node {
    pub(crate) fn id(&self) -> NodeId {
        NodeId(MemberId::new(self.tag, self.incarnation).0)
    }

    pub(crate) fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// A shard of its process, if that is running.
    pub(crate) fn running(&mut self, shard: u32) -> Option<&mut Running> {
        self.process.as_mut()?.shards.get_mut(shard as usize)
    }

    /// Until when a shard is paused.
    pub(crate) fn stands_until(&self, shard: u32) -> Time {
        self.paused_until.max(self.stalled_until[shard as usize])
    }
}

/// Options that are the same for all shards of a node.
#[derive(Debug, Clone)]
pub(crate) struct Frame {
    pub(crate) groups: u32,
    pub(crate) segment_bytes: u64,
    /// Maximum bytes of events in memory.
    pub(crate) hot_bytes_max: u64,
    /// Bytes of applied entries that are kept for slow followers.
    pub(crate) log_kept_bytes: usize,
    /// Number of earlier processes.
    pub(crate) life: u32,
    pub(crate) crashes: Crashes,
    pub(crate) cluster: Cluster,
    /// The id of its logs.
    pub(crate) log_id: u64,
    pub(crate) has_archive: bool,
    pub(crate) has_upkeep: bool,
    pub(crate) scrubs_often: bool,
    pub(crate) cache: Option<u64>,
    /// The deliberate bug, if any.
    #[cfg(feature = "sabotage")]
    pub(crate) sabotage: Option<shard::Sabotage>,
}

impl Frame {
    pub(crate) fn options(&self, shards: u32, shard: u32) -> Options {
        Options {
            placement: Placement::new(self.groups, shards),
            shard: ShardId(shard),
            log_id: self.log_id,
            life: u64::from(self.life) << 32,
            crashes: self.crashes,
            hot_bytes_max: self.hot_bytes_max,
            session_bytes_max: u64::MAX,
            session_cache_bytes: self.cache,
            segment_bytes: self.segment_bytes,
            log_kept_bytes: self.log_kept_bytes,
            // A few of the small records of a run.
            urgent_backlog_bytes: 512,
            kept_events: 0,
            // Short enough that whole sessions leave within a run.
            in_use_period: Duration::from_secs(1),
            lost_archives: Vec::new(),
            erase_pause: ERASE_PAUSE,
            expired_retention: EXPIRED_KEPT,
            scrub_interval: Some(if self.scrubs_often {
                SCRUB_INTERVAL
            } else {
                SERVER_SCRUB_INTERVAL
            }),
            merge_pause: Some(if self.has_upkeep { MERGE_PAUSE } else { limits::MERGE_PAUSE }),
            has_archive: self.has_archive,
            cluster: self.cluster.clone(),
            #[cfg(feature = "sabotage")]
            sabotage: self.sabotage,
        }
    }
}

/// How long an expired session is kept.
pub(crate) const EXPIRED_KEPT: Duration = Duration::from_secs(5);
/// The time between two passes that erase deleted sessions.
pub(crate) const ERASE_PAUSE: Duration = Duration::from_millis(500);
/// The time within which the scrub reads each block.
const SCRUB_INTERVAL: Duration = Duration::from_secs(2);
pub(crate) const SERVER_SCRUB_INTERVAL: Duration = Duration::from_secs(7 * 24 * 3_600);
/// The time between two surveys for small chunks.
pub(crate) const MERGE_PAUSE: Duration = Duration::from_millis(300);

/// The id of the logs that a node makes on empty disks.
pub(crate) fn log_id(own: NodeId) -> u64 {
    own.0 ^ 0x51
}

/// Whether a group of a shard has other members than its node. The server checks the same before it
/// starts on a copy.
///
/// # Errors
/// What cannot be decoded.
pub(crate) fn names_others(options: Options, disk: &Disk) -> Result<bool, String> {
    let read = recovery::read(options, &disk.files, |_| true, |_| {})?;
    Ok(read.opening.names_others())
}

/// What a process finds of a group in its log.
#[derive(Debug, Clone, Default)]
pub(crate) struct FoundLog {
    /// Index of the last entry that is covered by a checkpoint.
    pub(crate) floor: Index,
    /// The term of that entry.
    pub(crate) floor_term: Term,
    /// The term of each later entry.
    pub(crate) log: BTreeMap<Index, Term>,
    /// Term and vote.
    pub(crate) hard: (Term, Option<NodeId>),
}

/// What a process finds on its disk.
#[derive(Debug, Clone, Default)]
pub(crate) struct FoundLogs {
    pub(crate) groups: BTreeMap<u32, FoundLog>,
    /// Whether a torn batch was truncated.
    pub(crate) cut: bool,
}

/// Recovers a shard from its disk, as the server does.
///
/// # Errors
/// What cannot be decoded.
pub(crate) fn open(options: Options, disk: &mut Disk) -> Result<(Shard, FoundLogs), String> {
    let (mut found, founding) = (FoundLogs::default(), options.placement.groups());
    let (shard, read) = recovery::open(options, &mut disk.files, |seen| match seen {
        Seen::Checkpoint(head) => {
            for mark in &head.groups {
                let group = found.groups.entry(mark.group.0).or_default();
                (group.floor, group.floor_term) = (mark.last.index, mark.last.term);
                group.hard = (mark.current_term, mark.vote);
            }
        }
        Seen::Record(record) => found.take(record),
    })?;
    disk.forget_late_writes(&read.removed);
    found.cut = read.cut.is_some();
    found.groups.iter_mut().for_each(|(group, log)| log.cut(founding <= *group));
    for group in shard.dropped() {
        found.groups.entry(group.0).or_default().log.clear();
    }
    Ok((shard, found))
}

impl FoundLog {
    /// Entries without a checkpoint before them.
    #[cfg(test)]
    pub(crate) fn of(log: BTreeMap<Index, Term>, hard: (Term, Option<NodeId>)) -> FoundLog {
        FoundLog { log, hard, ..FoundLog::default() }
    }

    /// An entry replaces all entries from its index on.
    fn entry(&mut self, index: Index, term: Term) {
        let _replaced = self.log.split_off(&index);
        if self.floor < index {
            self.log.insert(index, term);
        }
    }

    /// A rewritten entry only fills a gap.
    fn again(&mut self, index: Index, term: Term) {
        if self.floor < index {
            self.log.entry(index).or_insert(term);
        }
    }

    /// The log restarts after a snapshot.
    fn restart(&mut self, index: Index, term: Term) {
        if index <= self.floor {
            return;
        }
        let continues = self.log.get(&index) == Some(&term);
        self.log = self.log.split_off(&Index(index.0 + 1));
        if !continues {
            self.log.clear();
        }
        (self.floor, self.floor_term) = (index, term);
    }

    /// Removes entries that do not continue the log from the floor: their term is older, or the
    /// entries before them are missing. A group that a split has made begins without a floor,
    /// after an entry of its parent.
    fn cut(&mut self, is_child: bool) {
        let first = self.log.keys().next().filter(|_| is_child && self.floor == Index(0));
        let mut last = (first.map_or(self.floor, |first| Index(first.0 - 1)), self.floor_term);
        self.log.retain(|index, term| {
            let follows = index.0 == last.0.0 + 1 && last.1 <= *term;
            if follows {
                last = (*index, *term);
            }
            follows
        });
    }
}

impl FoundLogs {
    fn take(&mut self, record: &Record<'_>) {
        let group = self.groups.entry(record.group.0).or_default();
        match record.kind {
            RecordKind::HardState { term, vote } => {
                let newer = group.hard.0 < Term(term) || group.hard.1.is_none();
                if group.hard.0 <= Term(term) && newer {
                    group.hard = (Term(term), vote.map(NodeId));
                }
            }
            RecordKind::Entry { term, index, .. } | RecordKind::Membership { term, index, .. } => {
                group.entry(Index(index), Term(term));
            }
            RecordKind::EntryAgain { term, index, .. }
            | RecordKind::MembershipAgain { term, index, .. } => {
                group.again(Index(index), Term(term));
            }
            RecordKind::Commit { .. } => {}
            RecordKind::Snapshot { term, index, .. } => {
                group.restart(Index(index), Term(term));
            }
        }
    }
}

/// Reads all pages and records of the tables that a shard's newest checkpoint names.
///
/// # Errors
/// What is damaged.
pub(crate) fn verify_tables(options: &Options, files: &Files) -> Result<(), String> {
    let mut named = files.named.iter();
    let newest = named.rfind(|(name, _)| matches!(name, shard::effect::FileName::Checkpoint(_)));
    let Some((_, bytes)) = newest else { return Ok(()) };
    let (head, _) = shard::checkpoint::Reader::open(bytes, options.identity())?;
    let Some(stored) = head.stored else { return Ok(()) };
    recovery::verify_pages(files, options.identity(), &stored)?;
    recovery::visit_stored(files, (options.identity(), options.placement), &stored, None, |_, _| {})
}

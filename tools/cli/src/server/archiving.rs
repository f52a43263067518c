//! Copies committed events to the archive. In the layout `v1` and for PostgreSQL, each core copies
//! the sessions that its shards lead; [`packing`] has the other layout. The archive's requests run
//! on a separate thread.
//!
//! ```text
//!  shard: what is missing? -> events from memory or disk -> archive -> mark, replicated -> shard
//! ```
//!
//! If the archive is unavailable, the next round tries again. No client request waits for the
//! archive.

mod calls;
mod conflicts;
mod packing;
mod redactions;
mod sweeping;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

use archive::copying::{Ends, Lingering, Round, copy, in_turns};
use archive::packed::copier::Pace;
use archive::{Archiver, Job, JobOutcome, Layout, RecordDocument};
use calls::{POLL, ask, read_events};
use model::api::{Event, EventsPage, SessionRow, Unarchived, UnarchivedPage, UnarchivedRow};
use model::cluster::PROTOCOL_5;
use model::context::Kind;
use model::ending::{LifeMark, NumberedLife};
use model::history::ContextState;
use model::ids::{ArchiveId, Seq};
use model::life::Life;
use model::limits::{ARCHIVE_EVENTS_PER_SCAN, ARCHIVE_SESSIONS_PER_SCAN, ARCHIVE_WRITES_PER_CORE};
use model::metric::Metric;
use node::Gateway;
use runtime::rt;
use shard::effect::EvictionOrder;

use crate::server::disk_budget::DiskBudget;

/// How long a starting node waits for its cluster to record protocol 5, before it archives as older
/// nodes do.
const UPGRADE_WAIT: Duration = Duration::from_secs(5);
/// The longest time between the writes of two sessions. Writing all of them at once would delay
/// appends.
const SESSION_PACE: Duration = Duration::from_millis(50);
/// The longest time over which a round spreads its writes.
const ROUND_PACE: Duration = Duration::from_secs(10);
/// The time between replicated marks of archived events.
const MARKS_PAUSE: Duration = Duration::from_secs(1);
/// How often the server's stop signal is checked.
const STOP_POLL: Duration = Duration::from_millis(200);

/// The archiver of one core.
#[derive(Debug, Clone)]
pub(crate) struct Archiving {
    pub(crate) archiver: Archiver,
    /// The time between two rounds.
    pub(crate) interval: Duration,
    /// How long a session's events wait for more events before they are archived.
    pub(crate) linger: Duration,
    /// Whether the settings ask for the layout `packed`, of an archive that can have it.
    pub(crate) wants_packed: bool,
    pub(crate) erase_within: Duration,
    pub(crate) cluster: u64,
    /// The limit of the node's disk usage.
    pub(crate) budget: DiskBudget,
    /// The archives that hold the only copy of events of this node, as of its start.
    pub(crate) needed: BTreeSet<ArchiveId>,
}

/// The state that a core keeps between rounds.
struct Core {
    gateway: Gateway,
    archiver: Archiver,
    interval: Duration,
    linger: Duration,
    wants_packed: bool,
    lingering: RefCell<Lingering>,
    began: Instant,
}

impl Archiving {
    /// Archives events until the server stops.
    pub(crate) async fn run(self, gateway: Gateway) {
        let Archiving {
            archiver,
            interval,
            linger,
            wants_packed,
            erase_within,
            cluster,
            budget,
            needed,
        } = self;
        if gateway.core() == 0 {
            rt::spawn_local(log_missing_archives(needed, gateway.clone(), archiver.clone()));
            rt::spawn_local(conflicts::dismiss_ended(gateway.clone(), archiver.clone()));
            rt::spawn_local(tell_upgrade(gateway.clone(), archiver.clone(), cluster));
            rt::spawn_local(sweeping::run(gateway.clone(), archiver.clone(), erase_within));
            rt::spawn_local(redactions::run(gateway.clone(), archiver.clone(), erase_within));
            let pace = Pace::new(interval, erase_within);
            rt::spawn_local(packing::run(gateway.clone(), archiver.clone(), budget.clone(), pace));
        }
        rt::spawn_local(evict(gateway.clone(), archiver.clone(), budget));
        let (lingering, began) = (RefCell::default(), Instant::now());
        let core =
            Rc::new(Core { gateway, archiver, interval, linger, wants_packed, lingering, began });
        let mut next = Instant::now() + interval;
        let (mut is_behind, was_copying) = (false, Cell::new(false));
        while !core.gateway.stopping() {
            let now = Instant::now();
            if now < next {
                rt::sleep(STOP_POLL.min(next - now)).await;
                continue;
            }
            let Some(id) = core.archive() else {
                next = now + interval.min(STOP_POLL);
                // The first core shows the backlog of a packed archive for all.
                if was_copying.take() {
                    show_backlog(&core.gateway, &UnarchivedPage::default());
                }
                continue;
            };
            next = now + interval;
            was_copying.set(true);
            is_behind = run_round(&core, id, is_behind).await;
            if is_behind {
                // Otherwise a session that receives more events than one round copies would never
                // be complete.
                next = Instant::now();
            }
        }
    }
}

/// Tells the archiver once the cluster has recorded that all its nodes speak protocol 5.
async fn tell_upgrade(gateway: Gateway, archiver: Archiver, cluster: u64) {
    while !gateway.stopping() {
        if PROTOCOL_5 <= gateway.protocol() {
            return archiver.upgrade(cluster);
        }
        rt::sleep(STOP_POLL / 4).await;
    }
}

/// Logs which required archives are not configured, once the configured archive's id is known.
async fn log_missing_archives(needed: BTreeSet<ArchiveId>, gateway: Gateway, archiver: Archiver) {
    while !gateway.stopping() {
        if let Some(id) = archiver.status().id {
            let missing = needed.iter().filter(|archive| **archive != id);
            return missing.for_each(|archive| log_missing(*archive));
        }
        rt::sleep(STOP_POLL).await;
    }
}

/// Logs that the events of an archive cannot be read until that archive is configured.
pub(crate) fn log_missing(archive: ArchiveId) {
    tracing::error!(
        %archive,
        "events of this node are in an archive that is not configured; they cannot be read"
    );
}

/// Evicts archived events when the disk usage exceeds its limit, while the archive is readable.
async fn evict(gateway: Gateway, archiver: Archiver, budget: DiskBudget) {
    let mut known = budget.measured();
    while !gateway.stopping() {
        rt::sleep(STOP_POLL).await;
        let measured = budget.measured();
        if measured.number == known.number {
            continue;
        }
        known = measured;
        if measured.excess == 0 {
            continue;
        }
        let status = archiver.status();
        if let Some(archive) = status.id.filter(|_| status.error.is_none() && status.is_owner()) {
            let has_tails = status.has_tails();
            gateway.evict(EvictionOrder { archive, bytes: measured.excess, has_tails });
        }
    }
}

/// Runs one round: gives each session that waits for the archive one turn. The writes are spread
/// over time unless the previous round `was_behind`. Returns whether a session has more events than
/// one round copies.
async fn run_round(core: &Rc<Core>, archive: ArchiveId, was_behind: bool) -> bool {
    // Between rounds only whole objects are written. Others would cost a request each time.
    let linger = if was_behind { core.linger.max(core.interval) } else { core.linger };
    let time = if was_behind { Duration::ZERO } else { ROUND_PACE.min(core.interval / 2) };
    let (mut round, mut is_behind) = (Round::default(), false);
    loop {
        let limit = ARCHIVE_SESSIONS_PER_SCAN;
        let page = core.gateway.unarchived(Unarchived { archive, limit }).await;
        show_backlog(&core.gateway, &page);
        let (all, rows) = (page.sessions, round.take(page));
        let time = round.share(time, rows.len());
        let due = core.lingering.borrow_mut().due(rows, all, linger, core.began.elapsed());
        match copy_page(core, archive, in_turns(due), time).await {
            Copied::All => {}
            Copied::Cut => is_behind = true,
            Copied::Interrupted => return false,
        }
        if round.is_over() || core.gateway.stopping() {
            return is_behind;
        }
    }
}

/// How the copies of a page have ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Copied {
    /// Each session had its turn.
    All,
    /// The same, but a session has more events than one round copies.
    Cut,
    /// The archive is unavailable or was replaced.
    Interrupted,
}

/// Archives missing events of several sessions concurrently, spread over some time.
async fn copy_page(
    core: &Rc<Core>,
    archive: ArchiveId,
    queue: VecDeque<UnarchivedRow>,
    time: Duration,
) -> Copied {
    let sessions = u32::try_from(queue.len()).expect("a page is bounded");
    let pace = SESSION_PACE.min(time / sessions.max(1));
    let dues = std::iter::successors(Some(Instant::now()), |due| Some(*due + pace));
    let queue: VecDeque<(Instant, UnarchivedRow)> = dues.zip(queue).collect();
    let queue = Rc::new(RefCell::new(queue));
    let marks = Rc::new(RefCell::new(Vec::new()));
    let running = Rc::new(Cell::new(0_usize));
    let copied = Rc::new(Cell::new(Copied::All));
    for _ in 0..ARCHIVE_WRITES_PER_CORE.min(queue.borrow().len()) {
        let (core, queue) = (Rc::clone(core), Rc::clone(&queue));
        let (marks, running) = (Rc::clone(&marks), Rc::clone(&running));
        let copied = Rc::clone(&copied);
        running.set(running.get() + 1);
        rt::spawn_local(async move {
            loop {
                let Some((due, row)) = queue.borrow_mut().pop_front() else { break };
                rt::sleep(due.saturating_duration_since(Instant::now())).await;
                if core.gateway.stopping() {
                    break;
                }
                let (session, life, from) = (row.row.id.clone(), row.life, row.archived_seq);
                match copy(&*core, archive, row).await {
                    Some(seq) => {
                        if from.0 + ARCHIVE_EVENTS_PER_SCAN <= seq.0 {
                            copied.set(copied.get().max(Copied::Cut));
                        }
                        marks.borrow_mut().push(LifeMark { session, life, seq: seq.0 });
                    }
                    // Without the archive, reading further sessions from the disk would be useless.
                    None if !core.can_use(archive) => {
                        copied.set(Copied::Interrupted);
                        break;
                    }
                    None => {}
                }
            }
            running.set(running.get() - 1);
        });
    }
    let (mut are_noted, mut noted) = (true, Instant::now());
    loop {
        let is_over = running.get() == 0;
        if is_over || MARKS_PAUSE <= noted.elapsed() {
            let marks = marks.take();
            are_noted &= marks.is_empty() || core.gateway.mark_archived(archive, marks).await;
            noted = Instant::now();
        }
        if is_over {
            break;
        }
        rt::sleep(POLL).await;
    }
    if !are_noted {
        tracing::debug!("some archived events could not be marked yet");
    }
    match copied.get() {
        // Without the marks, an immediate round would copy the same events.
        Copied::Cut if !are_noted => Copied::All,
        copied => copied,
    }
}

impl Ends for Core {
    fn begins_anywhere(&self) -> bool {
        self.archiver.status().has_tails()
    }

    async fn read(&self, life: &Life, kind: Option<Kind>, page: EventsPage) -> Option<Vec<Event>> {
        read_events(&self.gateway, life, kind, page).await
    }

    async fn write_session(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        context: Option<Box<ContextState>>,
    ) -> bool {
        let job = Job::Session { row: Box::new(row.clone()), life: life.clone(), context };
        ask(&self.archiver, job).await == Some(JobOutcome::SessionWritten)
    }

    async fn write(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        events: Vec<Event>,
    ) -> Option<(ArchiveId, Seq)> {
        let first = events.first()?.seq;
        let events = events.into_iter().map(|event| event.json).collect();
        let job = Job::Write { row: Box::new(row.clone()), life: life.clone(), first, events };
        match ask(&self.archiver, job).await {
            Some(JobOutcome::Written { archive, last }) => Some((archive, last)),
            _ => None,
        }
    }

    async fn end_turn(&self, life: &NumberedLife, record: Option<RecordDocument>) -> bool {
        let job = Job::EndTurn { life: life.clone(), record: record.map(Box::new) };
        ask(&self.archiver, job).await == Some(JobOutcome::SessionWritten)
    }
}

impl Core {
    /// The archive that takes this core's rounds now, if there is one.
    fn archive(&self) -> Option<ArchiveId> {
        let status = self.archiver.status();
        // A new cluster learns within seconds that it has no older nodes.
        let waits = match status.cluster {
            None => self.began.elapsed() < UPGRADE_WAIT,
            Some(_) => self.wants_packed,
        };
        status.id.filter(|_| !waits && status.is_owner() && status.layout == Some(Layout::V1))
    }

    /// Whether this archive is the configured one, and is available.
    fn can_use(&self, archive: ArchiveId) -> bool {
        self.archiver.status().error.is_none() && self.archive() == Some(archive)
    }
}

/// Updates the metrics of what waits for the archive.
fn show_backlog(gateway: &Gateway, page: &UnarchivedPage) {
    let gauges = [
        (Metric::ArchivePendingSessions, page.sessions),
        (Metric::ArchivePendingRows, page.events),
    ];
    for (metric, value) in gauges {
        // Exact up to 2^53.
        metrics::gauge!(metric.name(), "core" => gateway.core().to_string()).set(value as f64);
    }
}

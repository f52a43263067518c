//! Copies sessions in the layout `v1` and to PostgreSQL. Each core has its own rounds, for the
//! sessions that its shards lead.
//!
//! A round spreads its writes over half the flush interval, unless many new events wait.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{join, join_all};
use model::api::{Unarchived, UnarchivedPage, UnarchivedRow};
use model::ending::LifeMark;
use model::ids::ArchiveId;
use model::limits::{ARCHIVE_EVENTS_PER_SCAN, ARCHIVE_SESSIONS_PER_SCAN};
use tokio::sync::Notify;

use super::Schedule;
use crate::archiver::Node;
use crate::archiver::copying::{Lingering, copy, in_turns};
use crate::archiver::counting::show_backlog;
use crate::archiver::progress::Scope;
use crate::archiver::round::Round;
use crate::store::Capabilities;

/// The longest time between the writes of two sessions. Writing all of them at once would delay
/// appends.
const SESSION_PACE: Duration = Duration::from_millis(50);
/// The longest time over which a round spreads its writes.
const ROUND_PACE: Duration = Duration::from_secs(10);
/// The time between replicated watermarks of archived events.
const WATERMARKS_PAUSE: Duration = Duration::from_secs(1);

/// The state that a core keeps between rounds.
struct Rounds<'a, N> {
    node: &'a N,
    schedule: Schedule,
    lingering: Lingering,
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

pub(super) async fn run(node: &impl Node, schedule: Schedule) {
    let mut rounds = Rounds { node, schedule, lingering: Lingering::default() };
    let interval = schedule.pace.interval;
    let mut next = node.now() + interval;
    let mut is_behind = false;
    node.sleep(interval).await;
    loop {
        let archive = node.board().wait_for(|| rounds.archive()).await;
        let now = node.now();
        let is_between = is_behind && now < next;
        // Rounds in between write only whole objects. Others would cost a request each time.
        let linger = if is_between { schedule.linger.max(interval) } else { schedule.linger };
        let time = if is_behind { Duration::ZERO } else { ROUND_PACE.min(interval / 2) };
        if !is_between {
            next = now + interval;
        }
        is_behind = rounds.run_one(archive, linger, time).await;
        // Without rounds in between, a session that receives more events than one round copies
        // would never be complete.
        if !is_behind {
            node.sleep(next.saturating_sub(node.now())).await;
        }
        // A thread's first core shows the backlog of a packed archive for all its cores.
        if rounds.archive().is_none() {
            show_backlog(node.core(), &UnarchivedPage::default());
        }
    }
}

impl<N: Node> Rounds<'_, N> {
    /// Gives each session that waits for the archive one turn, and spreads the turns over `time`.
    /// Returns whether a session has more events than its turn has copied.
    async fn run_one(&mut self, archive: ArchiveId, linger: Duration, time: Duration) -> bool {
        let (mut round, mut is_behind) = (Round::default(), false);
        let scope = Scope::Core(self.node.core());
        let began_at = self.node.now();
        loop {
            let limit = ARCHIVE_SESSIONS_PER_SCAN;
            let page = self.node.unarchived(Unarchived { archive, limit }).await;
            show_backlog(self.node.core(), &page);
            let (all, rows) = (page.sessions, round.take(page));
            if round.is_over() {
                self.node.board().progress().forget_unlisted(scope, &round);
            }
            let time = round.share(time, rows.len());
            let due = self.lingering.due(rows, all, linger, self.node.now());
            match self.copy_page(archive, in_turns(due), time).await {
                Copied::All => {}
                Copied::Cut => is_behind = true,
                Copied::Interrupted => return false,
            }
            if round.is_over() {
                if !is_behind {
                    self.node.board().progress().complete_round(scope, began_at);
                }
                return is_behind;
            }
        }
    }

    /// Archives missing events of several sessions concurrently, spread over some time.
    async fn copy_page(
        &self,
        archive: ArchiveId,
        rows: VecDeque<UnarchivedRow>,
        time: Duration,
    ) -> Copied {
        let (node, writers) = (self.node, self.node.worker().writes_at_once().min(rows.len()));
        let sessions = u32::try_from(rows.len()).expect("a page is bounded");
        let pace = SESSION_PACE.min(time / sessions.max(1));
        let dues = std::iter::successors(Some(node.now()), |due| Some(*due + pace));
        let (queue, watermarks, ended) =
            (RefCell::new(dues.zip(rows)), RefCell::default(), Notify::new());
        let writer = async || {
            let mut copied = Copied::All;
            while copied != Copied::Interrupted {
                let Some((due, row)) = queue.borrow_mut().next() else { break };
                node.sleep(due.saturating_sub(node.now())).await;
                copied = copied.max(self.copy_session(archive, row, &watermarks).await);
            }
            copied
        };
        let write = async {
            let copied = join_all((0..writers).map(|_| writer())).await;
            ended.notify_one();
            copied.into_iter().max().unwrap_or(Copied::All)
        };
        let watermark = async {
            let (mut are_replicated, mut is_over, mut ended) =
                (true, false, pin!(ended.notified()));
            while !is_over {
                is_over = node.timeout(WATERMARKS_PAUSE, &mut ended).await.is_some();
                let watermarks = watermarks.take();
                are_replicated &=
                    watermarks.is_empty() || node.mark_archived(archive, watermarks).await;
            }
            are_replicated
        };
        match join(write, watermark).await {
            // Without the watermarks, an immediate round would copy the same events.
            (Copied::Cut, false) => Copied::All,
            (copied, _) => copied,
        }
    }

    async fn copy_session(
        &self,
        archive: ArchiveId,
        row: UnarchivedRow,
        watermarks: &RefCell<Vec<LifeMark>>,
    ) -> Copied {
        // The next round waits for this session.
        let deadline = self.node.now() + self.schedule.pace.interval / 2;
        let (session, incarnation) = (row.row.id.clone(), row.life);
        let (from, last) = (row.archived_seq, row.row.last_seq);
        let Some(seq) = copy(self.node, archive, row, deadline).await else {
            // Without the archive, reading further sessions from the disk would be useless.
            let is_usable = !self.node.status().refuses_writes && self.archive() == Some(archive);
            return if is_usable { Copied::All } else { Copied::Interrupted };
        };
        watermarks.borrow_mut().push(LifeMark { session, life: incarnation, seq: seq.0 });
        let is_late = deadline <= self.node.now() && from < seq && seq < last;
        if is_late || from.0 + ARCHIVE_EVENTS_PER_SCAN <= seq.0 { Copied::Cut } else { Copied::All }
    }

    /// The archive that takes this core's rounds now, if there is one.
    fn archive(&self) -> Option<ArchiveId> {
        let status = self.node.status();
        let is_for_copier =
            self.node.worker().settings.wants_packed || status.can(Capabilities::takes_parts);
        status.id.filter(|_| !is_for_copier && status.may_write())
    }
}

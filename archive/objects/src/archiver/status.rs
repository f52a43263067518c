//! The archive's status, for status pages and the log. Each change is logged once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use model::ending::NumberedLife;
use model::ids::{ArchiveId, Micros, SessionId};
use model::life::Life;
use model::limits::ARCHIVE_CONFLICTS_SHOWN_MAX;
use model::metric::Metric;
use tokio::sync::Notify;

use super::access::Access;
use super::progress::{Progress, THROTTLED_MAX};
use crate::ownership::{Claim, Holder, NodeDirectory, Ownership};
use crate::store::{Capabilities, Identity, Layout};

/// A failed write that is not retried for this long is no longer needed, or is another node's now.
const WRITE_RETRY_MAX: Duration = Duration::from_secs(3 * 60);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// Its location, without secrets.
    pub place: String,
    /// Its id, once it was reached.
    pub id: Option<ArchiveId>,
    /// Known together with the id.
    pub capabilities: Option<Capabilities>,
    /// The same, and only for operators.
    pub layout: Option<Layout>,
    /// The server's own cluster.
    pub cluster: u64,
    pub ownership: Ownership,
    /// This node.
    pub holder: Holder,
    /// Whether the archive may hold sessions of a former owner that this cluster lacks.
    pub is_inherited: bool,
    /// Some of those sessions.
    pub unrestored: Vec<SessionId>,
    /// Why it is unavailable; `None` if it is available.
    pub error: Option<String>,
    /// Whether the error concerns more than reads.
    pub refuses_writes: bool,
    /// Whether it concerns more than writes.
    pub refuses_reads: bool,
    /// Why the last step of an erasure has failed. Other writes that succeed do not clear it.
    pub erase_error: Option<String>,
    /// Advice to the operator about a working archive.
    pub advice: Option<String>,
    /// Why a working archive cannot store every event, and the remedy.
    pub defect: Option<String>,
    /// When the status last changed, by [`Clock::now`](super::Clock::now).
    pub since: Duration,
    /// Sessions of which the archive holds other events; not all of them if there are very many.
    pub conflicts: Vec<SessionId>,
    /// `None` without reconciliation: the archiver may then use any archive.
    permit: Option<Permit>,
}

/// The archives that reconciliation lets a node evict to, and write to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Permit {
    pub(crate) trusted: Option<ArchiveId>,
    pub(crate) writable: Option<ArchiveId>,
}

impl Status {
    /// Asks for a capability. An archive that was never reached has none.
    pub fn can(&self, has_capability: impl FnOnce(Capabilities) -> bool) -> bool {
        self.capabilities.is_some_and(has_capability)
    }

    /// The only archive that the node may evict to, once it knows one.
    pub fn trusted(&self) -> Option<ArchiveId> {
        self.permit.map_or(self.id, |permit| permit.trusted)
    }

    pub fn is_trusted(&self) -> bool {
        self.trusted() == self.id
    }

    pub fn may_write(&self) -> bool {
        self.is_owner() && self.id.is_some_and(|archive| self.permits(archive))
    }

    fn permits(&self, archive: ArchiveId) -> bool {
        self.permit.is_none_or(|permit| permit.writable == Some(archive))
    }

    /// Only an owner writes, evicts and erases.
    pub fn is_owner(&self) -> bool {
        self.ownership == Ownership::Owner
    }
}

/// The status, updated by the archiver's threads. Each reads the clock before it takes the lock, so
/// the times of updates may be out of order.
#[derive(Debug)]
pub struct StatusBoard {
    pub(crate) directory: NodeDirectory,
    inner: Mutex<Inner>,
    progress: Mutex<Progress>,
    access: Mutex<Access>,
    /// Unlike a `watch`, it wakes in a fixed order, which the simulator needs.
    changed: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    status: Status,
    /// The last error of each operation, if its last attempt failed.
    errors: BTreeMap<ArchiveOperation, String>,
    write_failed_at: Duration,
    /// If all writes are throttled: since when, and the time of the last refusal.
    throttled: Option<(Duration, Duration)>,
    /// Whether the throttling of an object was logged.
    is_throttling_logged: bool,
    conflicts: BTreeSet<NumberedLife>,
    /// Sessions whose stored events are missing, or differ from those that were written.
    differing: BTreeSet<NumberedLife>,
    /// Unreadable sessions with a deletion tombstone, whose groups have yet to confirm the
    /// deletion.
    probably_deleted: BTreeSet<NumberedLife>,
    /// Sessions that the archive cannot store.
    rejected: BTreeSet<NumberedLife>,
    has_new_difference: bool,
    /// Whether the last check has found no identity, and has written none.
    lacks_identity: bool,
    /// An operator has accepted the losses of sessions that were created before this time.
    loss_accepted_at: Micros,
    /// Counts the operations that have changed the archive.
    changes: u64,
}

/// The kinds of operations. An archive may allow reads and refuse writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ArchiveOperation {
    /// Reading the archive's identity.
    Identify,
    /// Reading who owns it.
    Owner,
    Write,
    /// Checks and removals. They can succeed while the archive refuses new objects.
    Cleanup,
    /// Adopting packs. It writes only if it finds one, so it can fail while checks succeed.
    Adopt,
    Read,
    /// Reading for a comparison with the node.
    Reconcile,
}

impl ArchiveOperation {
    pub(super) fn is_needed_to_write(self) -> bool {
        matches!(self, Self::Identify | Self::Owner | Self::Write)
    }

    fn is_change(self) -> bool {
        matches!(self, Self::Write | Self::Cleanup | Self::Adopt)
    }
}

impl StatusBoard {
    pub fn new(place: String, cluster: u64, directory: NodeDirectory) -> StatusBoard {
        let status = Status { place, cluster, holder: directory.holder, ..Status::default() };
        let inner = Mutex::new(Inner { status, ..Inner::default() });
        StatusBoard {
            directory,
            inner,
            progress: Mutex::default(),
            access: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Waits until `find` returns a value. It runs again after each failure or conflict, and after
    /// each update of the archive's identity, owner or permit.
    pub async fn wait_for<T>(&self, find: impl Fn() -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            match find() {
                Some(found) => return found,
                None => changed.await,
            }
        }
    }

    pub(crate) async fn wait_until(&self, is_so: impl Fn() -> bool) {
        self.wait_for(|| is_so().then_some(())).await;
    }

    /// Has all waiting tasks check their conditions.
    pub(crate) fn wake(&self) {
        self.changed.notify_waiters();
    }

    pub fn status(&self) -> Status {
        let inner = self.inner();
        Status {
            error: inner.errors.values().next().cloned(),
            refuses_writes: inner.errors.keys().any(|it| *it < ArchiveOperation::Read),
            refuses_reads: inner.errors.keys().any(|it| !it.is_change()),
            conflicts: inner.conflicting().cloned().collect(),
            ..inner.status.clone()
        }
    }

    pub fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().expect("a panic would have ended the process")
    }

    pub(crate) fn access(&self) -> MutexGuard<'_, Access> {
        self.access.lock().expect("a panic would have ended the process")
    }

    /// Whether the last attempt of an operation has failed.
    pub(crate) fn has_failed(&self, operation: ArchiveOperation) -> bool {
        self.inner().errors.contains_key(&operation)
    }

    /// Whether an operation will probably fail. A failed read says nothing about the others.
    pub(crate) fn is_down(&self, operation: ArchiveOperation) -> bool {
        self.inner().errors.keys().any(|it| *it == operation || *it != ArchiveOperation::Read)
    }

    /// An operation succeeded.
    pub(crate) fn works(&self, operation: ArchiveOperation, now: Duration) {
        let mut inner = self.inner();
        // The end of an outage also outdates the writes that have failed during it.
        let is_write_stale =
            inner.write_failed_at + WRITE_RETRY_MAX <= now || inner.errors.contains_key(&operation);
        let is_implied = |other: ArchiveOperation| match other {
            ArchiveOperation::Write => {
                is_write_stale && (operation.is_change() || operation == ArchiveOperation::Owner)
            }
            _ => other.is_change() && operation.is_change(),
        };
        if operation == ArchiveOperation::Write {
            inner.throttled = None;
        }
        let failed = !inner.errors.is_empty();
        inner.errors.retain(|it, _| *it != operation && !is_implied(*it));
        if !failed || !inner.errors.is_empty() {
            return;
        }
        let outage = now.saturating_sub(inner.status.since);
        inner.status.since = now;
        metrics::gauge!(Metric::ArchiveUp.name()).set(1.0);
        tracing::info!(
            archive = inner.status.place,
            away_seconds = outage.as_secs(),
            "archive is available again"
        );
    }

    /// An operation failed, for another reason than a conflicting event.
    pub(crate) fn fails(&self, operation: ArchiveOperation, error: &str, now: Duration) {
        self.access().on_failure(operation, now);
        if operation != ArchiveOperation::Read {
            self.progress().note_error(error.to_owned(), now);
        }
        let mut inner = self.change();
        let worked = inner.errors.is_empty();
        inner.errors.insert(operation, error.to_owned());
        if operation == ArchiveOperation::Write {
            inner.write_failed_at = now;
        }
        if !worked {
            return;
        }
        inner.status.since = now;
        metrics::gauge!(Metric::ArchiveUp.name()).set(0.0);
        tracing::warn!(
            archive = inner.status.place,
            error,
            "archive is unavailable; new events stay on the nodes until it is back"
        );
    }

    /// The store throttles an object.
    pub(crate) fn throttles(&self, operation: ArchiveOperation, error: &str, now: Duration) {
        self.progress().note_error(error.to_owned(), now);
        let mut inner = self.inner();
        let before = inner.throttled.filter(|(_, last)| now < *last + THROTTLED_MAX);
        let since = before.map_or(now, |(since, _)| since);
        inner.throttled = Some((since, now));
        if since + THROTTLED_MAX <= now {
            drop(inner);
            return self.fails(operation, error, now);
        }
        if !std::mem::replace(&mut inner.is_throttling_logged, true) {
            tracing::warn!(
                archive = inner.status.place,
                error,
                "the archive throttles writes of an object; they are retried after a minute"
            );
        }
    }

    /// Records the archive's identity.
    pub(crate) fn is(&self, identity: Identity) {
        let mut inner = self.change();
        let known = inner.status.id.replace(identity.id);
        inner.status.capabilities = Some(identity.capabilities);
        let layout = inner.status.layout.replace(identity.layout);
        if known == Some(identity.id) {
            if layout != Some(identity.layout) {
                tracing::info!(layout = identity.layout.name(), "the archive's layout has changed");
            }
            return;
        }
        inner.status.ownership = Ownership::Unknown;
        inner.conflicts.clear();
        inner.differing.clear();
        inner.count_conflicts();
        metrics::gauge!(Metric::ArchiveUp.name()).set(1.0);
        tracing::info!(archive = inner.status.place, id = %identity.id, "archive found");
        if let Some(known) = known {
            tracing::warn!(id = %identity.id, before = %known, "the archive was emptied or replaced");
        }
    }

    pub(crate) fn set_permit(&self, permit: Permit) {
        self.change().status.permit = Some(permit);
    }

    /// Whether the node may write to an archive; by default to the present one, if that is known.
    pub(crate) fn permits(&self, archive: Option<ArchiveId>) -> bool {
        let status = &self.inner().status;
        archive.or(status.id).is_none_or(|archive| status.permits(archive))
    }

    pub(crate) fn lacks_identity(&self) -> bool {
        self.inner().lacks_identity
    }

    pub(crate) fn set_lacks_identity(&self, lacks_identity: bool) {
        if std::mem::replace(&mut self.inner().lacks_identity, lacks_identity) != lacks_identity {
            self.wake();
        }
    }

    /// Records advice to the operator.
    pub(crate) fn advise(&self, advice: Option<String>) {
        let mut inner = self.inner();
        if let Some(advice) = advice.as_ref().filter(|_| inner.status.advice != advice) {
            tracing::warn!(archive = inner.status.place, "{advice}");
        }
        inner.status.advice = advice;
    }

    pub(crate) fn set_defect(&self, defect: Option<String>) {
        let mut inner = self.inner();
        if let Some(cause) = defect.as_ref().filter(|_| inner.status.defect != defect) {
            tracing::error!(
                archive = inner.status.place,
                cause,
                "archive cannot store every event"
            );
        }
        inner.status.defect = defect;
    }

    pub(crate) fn set_erase_error(&self, error: Option<String>) {
        self.inner().status.erase_error = error;
    }

    pub(crate) fn set_unrestored(&self, sessions: Vec<SessionId>) {
        self.inner().status.unrestored = sessions;
    }

    /// Whether the status would show a conflict of this session, and does not yet.
    pub(crate) fn is_new_conflict(&self, incarnation: &NumberedLife) -> bool {
        let conflicts = &self.inner().conflicts;
        conflicts.len() < ARCHIVE_CONFLICTS_SHOWN_MAX && !conflicts.contains(incarnation)
    }

    pub(crate) fn cluster(&self) -> u64 {
        self.inner().status.cluster
    }

    pub(crate) fn set_ownership(&self, claim: &Claim) {
        let (mut inner, ownership) = (self.change(), claim.ownership());
        inner.status.is_inherited = claim.is_inherited();
        let own = inner.status.cluster;
        let before = std::mem::replace(&mut inner.status.ownership, ownership);
        let archive = &inner.status.place;
        match (before, ownership) {
            _ if before == ownership => {}
            (_, Ownership::Claiming { owner }) if owner == own => tracing::info!(
                archive,
                "this node last ran elsewhere or before a reboot; archiving begins if that server has stopped"
            ),
            (_, Ownership::Rejected { owner }) if owner == own => tracing::error!(
                archive,
                "a server on a copy of this data directory owns the archive; this server archives, evicts and erases nothing"
            ),
            (_, Ownership::RejectedCopy { .. }) => tracing::error!(
                archive,
                "this data directory is a copy that the archive's owner has rejected; this server archives, evicts and erases nothing"
            ),
            (_, Ownership::Claiming { owner }) => tracing::info!(
                archive,
                owner = format!("{owner:016x}"),
                "the archive belongs to another cluster; this one takes it over if the other has stopped"
            ),
            (_, Ownership::Rejected { owner }) => tracing::error!(
                archive,
                owner = format!("{owner:016x}"),
                "another cluster owns the archive; this server archives, evicts and erases nothing"
            ),
            (Ownership::Unknown, _) => {}
            _ => tracing::info!(archive, "this cluster has taken the archive over"),
        }
    }

    /// Records whether the archive holds other events of a session.
    pub(crate) fn conflicts(&self, incarnation: &NumberedLife, conflicts: bool) {
        let mut inner = self.inner();
        let changed = if conflicts {
            inner.conflicts.len() < ARCHIVE_CONFLICTS_SHOWN_MAX
                && inner.conflicts.insert(incarnation.clone())
        } else {
            inner.rejected.remove(incarnation);
            inner.conflicts.remove(incarnation)
        };
        if changed && conflicts {
            tracing::error!(
                session = incarnation.session().as_str(),
                "the archive holds different events of this session; the session is not archived"
            );
        }
        if changed {
            self.wake();
            inner.count_conflicts();
        }
    }

    /// The cause of [`StatusBoard::rejects`] is gone.
    pub(crate) fn accepts(&self, incarnation: &NumberedLife) {
        self.inner().rejected.remove(incarnation);
    }

    /// The archive works, but cannot store this session.
    pub(crate) fn rejects(&self, incarnation: &NumberedLife, error: &str) {
        let mut inner = self.change();
        if inner.rejected.len() < ARCHIVE_CONFLICTS_SHOWN_MAX
            && inner.rejected.insert(incarnation.clone())
        {
            tracing::error!(
                session = incarnation.session().as_str(),
                error,
                "the archive rejects this session; its new events stay on the nodes"
            );
        }
    }

    /// Archived events of a session are missing or differ.
    pub(crate) fn differs(&self, incarnation: &NumberedLife) {
        let mut inner = self.change();
        if inner.differing.len() < ARCHIVE_CONFLICTS_SHOWN_MAX
            && inner.differing.insert(incarnation.clone())
        {
            tracing::error!(
                session = incarnation.session().as_str(),
                "archived events of this session are missing or differ; they are kept on this node"
            );
            inner.has_new_difference = true;
            inner.count_conflicts();
        }
    }

    /// A read or an eviction has missed archived events.
    pub(crate) fn is_unreadable(&self, incarnation: &NumberedLife) {
        if self.inner().loss_accepted_at <= incarnation.life.created_at {
            self.differs(incarnation);
        }
    }

    /// The same for a session that has a deletion tombstone.
    pub(crate) fn add_probably_deleted(&self, incarnation: &NumberedLife) {
        let mut inner = self.change();
        if inner.probably_deleted.len() < ARCHIVE_CONFLICTS_SHOWN_MAX {
            inner.probably_deleted.insert(incarnation.clone());
        }
    }

    pub(crate) fn has_probably_deleted(&self) -> bool {
        !self.inner().probably_deleted.is_empty()
    }

    pub(crate) fn take_probably_deleted(&self) -> BTreeSet<NumberedLife> {
        std::mem::take(&mut self.inner().probably_deleted)
    }

    /// Whether another session has come to differ since the last call.
    pub(crate) fn take_new_difference(&self) -> bool {
        std::mem::take(&mut self.inner().has_new_difference)
    }

    /// The archive has the events of some sessions again.
    pub(crate) fn agrees(&self, has_events: impl Fn(&Life) -> bool) {
        let mut inner = self.inner();
        inner.differing.retain(|it| !has_events(&it.life));
        inner.count_conflicts();
    }

    pub(crate) fn accept_losses(&self, at: Micros) {
        if std::mem::replace(&mut self.inner().loss_accepted_at, at) != at {
            self.agrees(|incarnation| incarnation.created_at < at);
        }
    }

    pub(crate) fn is_rejected(&self) -> bool {
        let ownership = self.inner().status.ownership;
        matches!(ownership, Ownership::Rejected { .. } | Ownership::RejectedCopy { .. })
    }

    pub(crate) fn count_change(&self) {
        self.inner().changes += 1;
    }

    pub(crate) fn changes(&self) -> u64 {
        self.inner().changes
    }

    /// The sessions that the archive conflicts with or rejects.
    pub(crate) fn failing_sessions(&self) -> Vec<NumberedLife> {
        let inner = self.inner();
        inner.conflicts.union(&inner.differing).chain(&inner.rejected).cloned().collect()
    }

    /// Forgets the errors of a session that has ended.
    pub(crate) fn dismiss(&self, incarnation: &NumberedLife) {
        let mut inner = self.inner();
        inner.rejected.remove(incarnation);
        if inner.conflicts.remove(incarnation) | inner.differing.remove(incarnation) {
            inner.count_conflicts();
        }
    }

    /// The woken tasks need the lock, so they see what the caller changes.
    fn change(&self) -> MutexGuard<'_, Inner> {
        let inner = self.inner();
        self.wake();
        inner
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("a panic would have ended the process")
    }
}

impl Inner {
    fn conflicting(&self) -> impl Iterator<Item = &SessionId> {
        self.conflicts.union(&self.differing).map(NumberedLife::session)
    }

    fn count_conflicts(&self) {
        let count = self.conflicting().count();
        // The lists are bounded.
        metrics::gauge!(Metric::ArchiveConflicts.name()).set(count as f64);
    }
}

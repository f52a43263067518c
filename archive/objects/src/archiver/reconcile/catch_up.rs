//! Finds what the archive has and the node lacks. This only reads the archive, so a copy that does
//! not own the archive can do it too.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use model::call;
use model::ending::Delete;
use model::fork::is_keeper;
use model::ids::{ArchiveId, SessionId};
use model::limits::{ARCHIVE_FINDINGS_MAX, ARCHIVE_INVENTORY_PAGE};
use model::reconcile::Tip;

use super::error::{ReconcileError, ReconcileResult};
use super::findings::Behind;
use super::{Host, Reconciler, STEP};
use crate::archiver::inventory::{self, Cursor};
use crate::archiver::tasks::redactions;
use crate::bucket::REQUESTS_AT_ONCE;
use crate::store::Store;

impl<H: Host> Reconciler<'_, H> {
    pub(super) async fn catch_up(&self) {
        let (mut failures, mut retry_at) = (0, self.host.now());
        let has_work = || {
            let findings = self.findings.borrow();
            findings.has_caught_up && (findings.memory.is_copy || findings.memory.may_be_behind)
        };
        loop {
            let archive =
                self.host.board().wait_for(|| self.archive().filter(|_| has_work())).await;
            if self.findings.borrow().catch_up.is_due() && retry_at <= self.host.now() {
                failures = if self.compare_node(archive).await { 0 } else { failures + 1 };
                retry_at = self.host.now() + self.retry_pause(failures);
            } else {
                self.drop_resolved(archive).await;
            }
            self.host.sleep(STEP).await;
        }
    }

    /// Returns whether all sessions were compared.
    async fn compare_node(&self, archive: ArchiveId) -> bool {
        let (requested, mut behind) =
            (self.findings.borrow().catch_up.requested, Behind::default());
        let compared = async {
            let damage = self.merge_restrictions().await?;
            self.find_deleted(archive, &mut behind).await?;
            let damage = damage.or(self.find_newer(archive, &mut behind).await?);
            let are_repeated = redactions::repeat_all(self.host, archive).await;
            are_repeated.then_some(damage).ok_or(ReconcileError::RedactionsNotRepeated)
        };
        let compared = compared.await;
        let mut findings = self.findings_mut();
        // An operator has waived it meanwhile.
        if requested <= findings.catch_up.settled {
            return true;
        }
        // One damaged session must not keep all others from clients.
        if compared.is_ok() {
            findings.behind = behind;
            findings.is_uncompared = false;
        }
        findings.catch_up.failure = compared.unwrap_or_else(|error| Some(error.to_string()));
        if findings.catch_up.failure.is_none() {
            findings.catch_up.settled = requested;
        }
        findings.catch_up.failure.is_none()
    }

    /// Any node but a known copy may be an original, which must not take the orders of a drill.
    async fn merge_restrictions(&self) -> ReconcileResult<Option<String>> {
        if !self.memory().is_copy {
            return Ok(None);
        }
        self.with_retries(async || self.host.merge_restrictions().await).await
    }

    /// Only a known copy repeats deletions. Any other node may be an original whose archive a copy
    /// has used, and then has the last events of those sessions.
    async fn find_deleted(&self, archive: ArchiveId, behind: &mut Behind) -> ReconcileResult<()> {
        let mut after = None::<String>;
        loop {
            let page = self.inspect(archive, async |it| it.all_deletions(after.as_deref()).await);
            let (tombstones, next) = page.await?;
            for incarnation in tombstones.into_iter().map(|tombstone| tombstone.incarnation) {
                let session = incarnation.session().clone();
                // A keeper goes with its last fork.
                if is_keeper(session.as_str()) || !self.serves(archive, &incarnation).await? {
                    continue;
                }
                tracing::warn!(%session, "the archive has a deletion mark of this session");
                if self.memory().is_copy {
                    let created_at = Some(incarnation.life.created_at.0);
                    self.call(Delete { session, created_at, life: 0, at: 0 }).await?;
                } else if behind.undeleted.len() == ARCHIVE_FINDINGS_MAX {
                    behind.has_more = true;
                } else if behind.undeleted.last() != Some(&incarnation) {
                    behind.undeleted.push(incarnation);
                }
            }
            let Some(next) = next else { return Ok(()) };
            after = Some(next);
        }
    }

    /// Returns the first damage that has kept a session from the comparison.
    async fn find_newer(
        &self,
        archive: ArchiveId,
        behind: &mut Behind,
    ) -> ReconcileResult<Option<String>> {
        let (mut after, mut damage) = (Cursor::Ids(None), None);
        let mut newest: BTreeMap<SessionId, Tip> = BTreeMap::new();
        loop {
            let list = async |store: &H::Store| inventory::page(store, &after).await;
            let page = self.with_retries(async || self.host.worker().look_up(&list).await).await?;
            damage = damage.or(page.damaged.into_iter().next());
            for some in page.incarnations.chunks(REQUESTS_AT_ONCE) {
                let are_newer = some.iter().map(async |(incarnation, tip)| {
                    let lacks = self.lacks(archive, tip).await?;
                    ReconcileResult::Ok(
                        lacks && self.tombstones(archive, incarnation).await?.is_empty(),
                    )
                });
                for (is_newer, (_, tip)) in join_all(are_newer).await.into_iter().zip(some) {
                    let order = |tip: &Tip| (tip.created_at, tip.last_seq, tip.updated_at);
                    if is_newer?
                        && newest.get(&tip.session).is_none_or(|it| order(it) <= order(tip))
                    {
                        newest.insert(tip.session.clone(), tip.clone());
                    }
                }
            }
            if page.next.is_none() || ARCHIVE_FINDINGS_MAX < newest.len() {
                newest.retain(|_, tip| !self.has_expired(tip));
            }
            match page.next {
                Some(next) if newest.len() <= ARCHIVE_FINDINGS_MAX => after = next,
                next => {
                    behind.has_more |= next.is_some();
                    behind.tips = newest.into_values().collect();
                    return Ok(damage);
                }
            }
        }
    }

    /// Whether the cluster lacks a state of a session that it has not ended.
    async fn lacks(&self, archive: ArchiveId, tip: &Tip) -> ReconcileResult<bool> {
        if is_keeper(tip.session.as_str()) {
            return Ok(false);
        }
        if let Some(row) = self.session(archive, &tip.session).await?.map(|it| it.row) {
            return Ok(
                row.created_at == tip.created_at && tip.is_ahead_of(row.last_seq, row.updated_at)
            );
        }
        let deletion = call::deletion(tip.session.clone(), Some(tip.created_at));
        Ok(self.start.created_at <= tip.created_at && self.call(deletion).await?.is_none())
    }

    /// A restore skips such a session.
    fn has_expired(&self, tip: &Tip) -> bool {
        tip.expires_at.is_some_and(|at| at <= self.host.wall())
    }

    /// Forgets sessions that were restored or deleted since. It asks only the groups, and stops
    /// after a page of sessions that are still behind.
    async fn drop_resolved(&self, archive: ArchiveId) {
        let mut kept = 0;
        while kept < ARCHIVE_INVENTORY_PAGE {
            let Some(tip) = self.findings.borrow().behind.tips.get(kept).cloned() else { break };
            if self.has_expired(&tip) || matches!(self.lacks(archive, &tip).await, Ok(false)) {
                let tips = &mut self.findings_mut().behind.tips;
                // A waiver may have emptied the list meanwhile.
                if kept < tips.len() {
                    tips.remove(kept);
                }
            } else {
                kept += 1;
            }
        }
        loop {
            let Some(incarnation) = self.findings.borrow().behind.undeleted.last().cloned() else {
                break;
            };
            if !matches!(self.serves(archive, &incarnation).await, Ok(false)) {
                return;
            }
            let mut findings = self.findings_mut();
            // These sessions may have hidden later ones with the same ids.
            if findings.behind.undeleted.pop().is_some() && findings.behind.undeleted.is_empty() {
                findings.catch_up.requested += 1;
            }
        }
        let mut findings = self.findings_mut();
        if findings.catch_up.is_due() || !findings.behind.tips.is_empty() {
            return;
        }
        if findings.behind.has_more {
            findings.catch_up.requested += 1;
        } else {
            findings.memory.is_copy = false;
            findings.memory.may_be_behind = false;
        }
    }
}

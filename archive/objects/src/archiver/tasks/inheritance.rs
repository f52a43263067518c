//! Finds the archive's sessions that the cluster has not restored. The search rests at the first
//! few, so an archive that nobody restores costs few requests.

use std::cell::Cell;
use std::time::Duration;

use model::call;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Micros, SessionId};
use model::intent::is_private;
use model::reconcile::Tip;

use crate::archiver::Node;
use crate::archiver::inventory::{self, Cursor, Page};
use crate::store::Store;

/// The most sessions that the status names.
const NAMED_MAX: usize = 3;
/// The bounds of the time between two checks of those sessions.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A page is listed again after this time, since its objects may have gone.
const PAGE_AGE_MAX: Duration = Duration::from_secs(60 * 60);

/// Why an archive is searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// The note about the owner says that another cluster had the archive.
    Takeover,
    /// The node has never searched it. A predecessor leaves no note, so the first server that finds
    /// its sessions becomes their owner without a takeover.
    FirstUse,
}

struct Search {
    archive: ArchiveId,
    /// Later sessions are not its concern.
    created_before: Option<Micros>,
    /// `None` after the last page.
    cursor: Option<Cursor>,
    /// The rest of the cursor's page, and when it was listed.
    page: Option<(Page, Duration)>,
}

pub(super) async fn run(node: &impl Node, interval: Duration) {
    let directory = &node.board().directory;
    let searched = Cell::new(None);
    let due = || {
        let status = node.status();
        let archive = status.id?;
        if status.is_inherited {
            return Some((archive, Reason::Takeover));
        }
        let is_new = status.may_write() && searched.get() != Some(archive);
        is_new.then_some((archive, Reason::FirstUse))
    };
    let pause = interval.clamp(PAUSE_MIN, PAUSE_MAX);
    loop {
        let (archive, reason) = node.board().wait_for(due).await;
        let is_first_use = reason == Reason::FirstUse;
        if is_first_use && directory.searched.as_ref().is_none_or(|it| it.contains(archive)) {
            searched.set(Some(archive));
            continue;
        }

        let has_ended = || due() != Some((archive, reason));
        let created_before = directory.original_created_at.filter(|_| is_first_use);
        let cursor = Some(Cursor::Ids(None));
        let mut search = Search { archive, created_before, cursor, page: None };
        while !has_ended() && (search.cursor.is_some() || !is_first_use) {
            if search.advance(node).await.is_none() {
                node.pause(pause, has_ended).await;
            }
        }
        node.board().set_unrestored(Vec::new());

        // After a takeover, the first node that completes its search ends that of the others.
        let status = node.status();
        let is_settled = status.id == Some(archive) && status.is_owner() && !status.is_inherited;
        if is_settled && (search.cursor.is_none() || !is_first_use) {
            searched.set(Some(archive));
            if let Some(record) = &directory.searched {
                record.set(archive, true);
            }
        }
    }
}

impl Search {
    /// Checks one page. Returns `None` unless the next one can follow at once.
    async fn advance(&mut self, node: &impl Node) -> Option<()> {
        let Some(after) = self.cursor.clone() else {
            node.worker().amend_note(|note| note.inherited = false).await.ok()?;
            return None;
        };
        if self.page.as_ref().is_none_or(|(_, listed)| *listed + PAGE_AGE_MAX <= node.now()) {
            let page = node.worker().look_up(async |store| inventory::page(store, &after).await);
            self.page = Some((page.await.ok()?, node.now()));
        }
        let (page, mut named) = (&mut self.page.as_mut()?.0, Vec::<SessionId>::new());
        while let Some((incarnation, Tip { expires_at, .. })) =
            page.incarnations.get(named.len()).filter(|_| named.len() < NAMED_MAX)
        {
            let is_concerned =
                self.created_before.is_none_or(|at| incarnation.life.created_at < at);
            if is_concerned && is_missing(node, self.archive, incarnation, *expires_at).await? {
                named.push(incarnation.session().clone());
            } else {
                page.incarnations.swap_remove(named.len());
            }
        }
        node.board().set_unrestored(named);
        self.cursor = self.page.take_if(|(page, _)| page.incarnations.is_empty())?.0.next;
        Some(())
    }
}

/// Whether a restore would bring an incarnation that the cluster lacks; `None` if that is unknown.
async fn is_missing(
    node: &impl Node,
    archive: ArchiveId,
    incarnation: &NumberedLife,
    expires_at: Option<Micros>,
) -> Option<bool> {
    if is_private(incarnation.session().as_str()) || expires_at.is_some_and(|at| at <= node.wall())
    {
        return Some(false);
    }
    let found = node.request(call::record(archive, incarnation.session().clone())).await;
    if call::found(found).ok()?.is_some_and(|it| it.row.life() == incarnation.life) {
        return Some(false);
    }
    // The archive may lack the expiry of a session that only awaits its deletion.
    let deletion = node
        .request(call::deletion(incarnation.session().clone(), Some(incarnation.life.created_at)));
    if call::found(deletion.await).ok()?.is_some_and(|receipt| receipt.erased_at.is_none()) {
        return Some(false);
    }
    let is_deleted = node.worker().look_up(async |store| store.is_deleted(incarnation).await);
    Some(!is_deleted.await.ok()?)
}

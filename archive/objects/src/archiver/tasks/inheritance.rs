//! After a takeover, finds the archive's sessions that the cluster has not restored. The search
//! rests at the first few, so an archive that nobody restores costs few requests.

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

struct Search {
    archive: ArchiveId,
    /// `None` after the last page.
    cursor: Option<Cursor>,
    /// The rest of the cursor's page, and when it was listed.
    page: Option<(Page, Duration)>,
}

pub(super) async fn run(node: &impl Node, interval: Duration) {
    let inherited = || Some(node.status()).filter(|status| status.is_inherited)?.id;
    let pause = interval.clamp(PAUSE_MIN, PAUSE_MAX);
    loop {
        let archive = node.board().wait_for(inherited).await;
        let has_ended = || inherited() != Some(archive);
        let mut search = Search { archive, cursor: Some(Cursor::V1(None)), page: None };
        while !has_ended() {
            if search.advance(node).await.is_none() {
                node.pause(pause, has_ended).await;
            }
        }
        node.board().set_unrestored(Vec::new());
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
        while let Some((life, Tip { expires_at, .. })) =
            page.lives.get(named.len()).filter(|_| named.len() < NAMED_MAX)
        {
            if is_missing(node, self.archive, life, *expires_at).await? {
                named.push(life.session().clone());
            } else {
                page.lives.swap_remove(named.len());
            }
        }
        node.board().set_unrestored(named);
        self.cursor = self.page.take_if(|(page, _)| page.lives.is_empty())?.0.next;
        Some(())
    }
}

/// Whether a restore would bring a life that the cluster lacks; `None` if that is unknown.
async fn is_missing(
    node: &impl Node,
    archive: ArchiveId,
    life: &NumberedLife,
    expires_at: Option<Micros>,
) -> Option<bool> {
    if is_private(life.session().as_str()) || expires_at.is_some_and(|at| at <= node.wall()) {
        return Some(false);
    }
    let found = node.request(call::record(archive, life.session().clone())).await;
    if call::found(found).ok()?.is_some_and(|it| it.row.life() == life.life) {
        return Some(false);
    }
    let is_deleted = node.worker().look_up(async |store| store.is_deleted(life).await);
    Some(!is_deleted.await.ok()?)
}

//! Repeats the redactions that the archive has tombstones of and the cluster lacks. A data
//! directory from an older backup has brought their text back.

use std::time::Duration;

use model::api::{EventsPage, UnarchivedRow};
use model::call;
use model::fork::is_keeper;
use model::ids::{ArchiveId, Micros, Seq};
use model::life::Life;
use model::limits::PAGE_LIMIT_MAX;
use model::redaction::{Ranges, Redact, Redaction};

use crate::archiver::node::Node;
use crate::formats::{Members, Redactions};
use crate::store::Store;

/// The pause after a first failure. It doubles with each further one.
const FIRST_RETRY: Duration = Duration::from_millis(250);

/// Compares when the node starts or finds another archive, and then twice within `erase_within`.
pub(super) async fn run(node: &impl Node, erase_within: Duration) {
    let period = erase_within / 2;
    let mut retry = FIRST_RETRY;
    loop {
        let archive = node.board().wait_for(|| node.status().id).await;
        let is_done = repeat_all(node, archive).await;
        let pause = if is_done { period } else { retry };
        node.pause(pause, || node.status().id != Some(archive)).await;
        retry = if is_done { FIRST_RETRY } else { period.min(2 * retry) };
    }
}

/// Returns whether all sessions could be compared.
pub(crate) async fn repeat_all(node: &impl Node, archive: ArchiveId) -> bool {
    let mut after = None::<String>;
    let mut is_done = true;
    loop {
        let page = node.worker().look_up(async |it| it.all_redactions(after.as_deref()).await);
        let Ok((tombstones, next)) = page.await else { return false };
        for (incarnation, redactions) in Redactions::by_incarnation(tombstones) {
            // The redactions of its forks decide what a keeper holds.
            if !is_keeper(incarnation.session.as_str()) {
                is_done &= repeat(node, archive, &incarnation, &redactions).await.is_some();
            }
        }
        after = next;
        if after.is_none() {
            return is_done;
        }
    }
}

/// `None` if the session is unavailable.
async fn repeat(
    node: &impl Node,
    archive: ArchiveId,
    incarnation: &Life,
    redactions: &Redactions,
) -> Option<()> {
    let found =
        call::found(node.request(call::record(archive, incarnation.session.clone())).await).ok()?;
    let Some(session) = found.filter(|it| it.row.life() == *incarnation) else { return Some(()) };
    for Redaction { from, to, at } in redactions.0.iter().copied() {
        let redacted = Ranges::of(from, to.min(session.row.last_seq));
        for (from, to) in redacted.without(&session.redacted).iter() {
            let to = last_until(node, &session, (from, to), at).await?;
            if to < from {
                continue;
            }
            // An event that tells readers would begin another history than the archive's.
            let redact =
                Redact { session: incarnation.session.clone(), from, to, notice: None, at: at.0 };
            node.request(incarnation.call(redact)).await.ok()?;
            let (session, from, to) = (incarnation.session.as_str(), from.0, to.0);
            tracing::warn!(
                session,
                from,
                to,
                "events were redacted again, as the archive's mark says"
            );
        }
    }
    Some(())
}

/// The last event of a range before the first that is younger than `at`. Since its restore, the
/// session may have given the later seqs to other events.
async fn last_until(
    node: &impl Node,
    session: &UnarchivedRow,
    (from, to): (Seq, Seq),
    at: Micros,
) -> Option<Seq> {
    // That holds for a backup, whose events cannot be read until this is done.
    if session.row.last_event_at.is_some_and(|last| last <= at) {
        return Some(to);
    }
    let (incarnation, mut cursor) = (session.row.life(), Seq(from.0 - 1));
    while cursor < to {
        let limit =
            u32::try_from(to.0 - cursor.0).map_or(PAGE_LIMIT_MAX, |it| it.min(PAGE_LIMIT_MAX));
        let page = EventsPage { session: incarnation.session.clone(), cursor, limit };
        let events = node.read_events(&incarnation, session.kind, page).await;
        for event in events.filter(|events| !events.is_empty())? {
            if Members::read(&event.json).and_then(|it| it.at()).is_ok_and(|time| at < time) {
                return Some(cursor);
            }
            cursor = event.seq;
        }
    }
    Some(to)
}

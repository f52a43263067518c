//! Repeats the redactions that the archive has marks of and the cluster lacks. A data directory
//! from an older backup has brought their text back.

use std::time::{Duration, Instant};

use archive::{Archiver, Job, JobOutcome, Members, Redactions};
use model::api::{EventsPage, Reply, UnarchivedRow};
use model::ask::Query;
use model::error::Code;
use model::fork::is_keeper;
use model::ids::{ArchiveId, Micros, Seq};
use model::life::Life;
use model::limits::PAGE_LIMIT_MAX;
use model::redaction::{Ranges, Redact, Redaction};
use node::Gateway;
use runtime::rt;

use super::STOP_POLL;
use super::calls::{ask, read_events};

/// The pause after a first failure. It doubles with each further one.
const FIRST_RETRY: Duration = Duration::from_millis(250);

/// Compares when the node starts or finds another archive, and then twice within `erase_within`.
pub(super) async fn run(gateway: Gateway, archiver: Archiver, erase_within: Duration) {
    let period = erase_within / 2;
    let (mut known, mut next, mut retry) = (None, Instant::now(), FIRST_RETRY);
    while !gateway.stopping() {
        let status = archiver.status();
        let is_due = |archive: &ArchiveId| known != Some(*archive) || next <= Instant::now();
        let Some(archive) = status.id.filter(|it| status.cluster.is_some() && is_due(it)) else {
            rt::sleep(STOP_POLL).await;
            continue;
        };
        let is_done = repeat_all(&gateway, &archiver, archive).await;
        (known, next) = (Some(archive), Instant::now() + if is_done { period } else { retry });
        retry = if is_done { FIRST_RETRY } else { period.min(2 * retry) };
    }
}

/// Returns whether all sessions could be compared.
async fn repeat_all(gateway: &Gateway, archiver: &Archiver, archive: ArchiveId) -> bool {
    let (mut after, mut is_done) = (None, true);
    loop {
        let Some(JobOutcome::Redactions(marks, next)) =
            ask(archiver, Job::Redactions { after }).await
        else {
            return false;
        };
        for (life, redactions) in Redactions::by_life(marks) {
            if gateway.stopping() {
                return false;
            }
            // The redactions of its forks decide what a keeper holds.
            if !is_keeper(life.session.as_str()) {
                is_done &= repeat(gateway, archive, &life, &redactions).await.is_some();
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
    gateway: &Gateway,
    archive: ArchiveId,
    life: &Life,
    redactions: &Redactions,
) -> Option<()> {
    let session = match gateway.call(Query::Record(archive, life.session.clone())).await {
        Reply::Unarchived(mut page) => page.rows.pop()?,
        Reply::Refused(refusal) if refusal.code == Code::SessionNotFound => return Some(()),
        _ => return None,
    };
    if session.row.created_at != life.created_at {
        return Some(());
    }
    for Redaction { from, to, at } in redactions.0.iter().copied() {
        let marked = Ranges::of(from, to.min(session.row.last_seq));
        for (from, to) in marked.without(&session.redacted).iter() {
            let to = last_until(gateway, &session, (from, to), at).await?;
            if to < from {
                continue;
            }
            // An event that tells readers would begin another history than the archive's.
            let redact = Redact { session: life.session.clone(), from, to, notice: None, at: 0 };
            let Reply::Redactions(_) = gateway.call(life.ask(redact)).await else { return None };
            let (session, from, to) = (life.session.as_str(), from.0, to.0);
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
    gateway: &Gateway,
    session: &UnarchivedRow,
    (from, to): (Seq, Seq),
    at: Micros,
) -> Option<Seq> {
    let (life, mut cursor) = (session.row.life(), Seq(from.0 - 1));
    while cursor < to {
        let limit =
            u32::try_from(to.0 - cursor.0).map_or(PAGE_LIMIT_MAX, |it| it.min(PAGE_LIMIT_MAX));
        let page = EventsPage { session: life.session.clone(), cursor, limit };
        let events = read_events(gateway, &life, session.kind, page).await;
        for event in events.filter(|events| !events.is_empty())? {
            if Members::read(&event.json).and_then(|it| it.at()).is_ok_and(|time| at < time) {
                return Some(cursor);
            }
            cursor = event.seq;
        }
    }
    Some(to)
}

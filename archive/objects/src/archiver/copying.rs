//! Copying sessions to an archive: which session is next, which events are read from the node, and
//! how far the session's watermark may advance.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use model::api::{EventsPage, UnarchivedRow};
use model::archived::whole_objects;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Seq, SessionId};
use model::limits::{ARCHIVE_EVENTS_PER_SCAN, ARCHIVE_OBJECT_EVENTS, PAGE_LIMIT_MAX};

use crate::archiver::progress::Scope;
use crate::archiver::{Node, Writer};
use crate::error::ArchiveError;
use crate::formats::keys::object_start;
use crate::formats::{Line, RecordDocument};
use crate::store::Capabilities;

/// Events read at once: several whole objects.
const PAGE_EVENTS: u32 = 768;
const _: () = assert!(
    PAGE_EVENTS <= PAGE_LIMIT_MAX && (PAGE_EVENTS as u64).is_multiple_of(ARCHIVE_OBJECT_EVENTS)
);

/// Copies missing events of a session to the archive, up to a limit. The first write of events that
/// ends after `deadline` is the last. Returns the new watermark, or `None` if it need not change.
pub(crate) async fn copy(
    node: &impl Node,
    archive: ArchiveId,
    session: UnarchivedRow,
    deadline: Duration,
) -> Option<Seq> {
    let incarnation = session.numbered_life();
    let UnarchivedRow { row, kind, archived_seq, elsewhere, row_changed, context, record, .. } =
        session;
    // Another node knows already that the archive has become packed.
    if session.progress.is_some() {
        return None;
    }
    let fail = |error: &ArchiveError| fail_turn(node, &incarnation, error);
    // The watermark implies that the session row is archived too.
    if row_changed {
        let written = node.writer().write_session(&incarnation, &row, context.as_deref()).await;
        written.inspect_err(fail).ok()?;
    }
    // Other archives can begin a session only with a whole object.
    let begins_anywhere = node.status().can(Capabilities::has_tails);
    // Events that exist only in another archive cannot be copied from here.
    let elsewhere = if begins_anywhere { elsewhere } else { whole_objects(elsewhere) };
    let from = archived_seq.max(elsewhere);
    let (mut done, mut exact) = (from, false);
    let mut obstacle = None;
    let mut declined = 0;
    while done < row.last_seq && done.0 < from.0 + ARCHIVE_EVENTS_PER_SCAN {
        // An object is written as a whole. Starting at its first event costs one request.
        let first = if exact { done.next() } else { object_start(done.next()) };
        let cursor = Seq(first.max(elsewhere.next()).0 - 1);
        // A restore is exact if the record ends with the archive's last event.
        let left = u32::try_from(row.last_seq.0 - cursor.0).ok().filter(|_| record.is_some());
        let limit = left.map_or(PAGE_EVENTS, |left| left.min(PAGE_EVENTS));
        let page = EventsPage { session: row.id.clone(), cursor, limit };
        let Some(events) = node.read_events(&row.life(), kind, page).await else {
            // The archive may have lost evicted events, which must not keep new ones from it.
            if cursor < done && begins_anywhere {
                exact = true;
                continue;
            }
            obstacle = Some(unreadable());
            break;
        };
        let Some(last) = events.last().map(|event| event.seq) else { break };
        if last <= done {
            // With large events the page ends before the first missing event.
            exact = true;
            continue;
        }
        let lines = Vec::from_iter(events.into_iter().map(|it| Line::of_event(it.seq, it.json)));
        match node.writer().write_events(&incarnation, &row, &lines).await {
            Ok((id, last)) if id == archive && done < last => done = last,
            written => {
                // A store without conditional writes declines the events of an incomplete object.
                declined = if written.is_ok() { row.last_seq.0 - done.0 } else { 0 };
                obstacle = written.err();
                break;
            }
        }
        exact = false;
        if deadline <= node.now() {
            break;
        }
    }
    let record = record.map(|record| RecordDocument::new(incarnation.clone(), &row, record));
    if row_changed || from < done {
        node.writer().end_turn(&incarnation, record.as_ref()).await.inspect_err(fail).ok()?;
    }
    match obstacle.filter(|_| from == done) {
        Some(error) => fail(&error),
        None => {
            node.board().progress().pass_turn(Scope::Core(node.core()), &incarnation, node.now())
        }
    }
    node.board().progress().add_archived(Scope::Core(node.core()), done.0 - from.0 + declined);
    if from < done {
        return Some(done);
    }
    // The first watermark of an archive is set with the first events, if there are any.
    let has_watermark = 0 < archived_seq.0 || row.last_seq.0 == 0;
    (row_changed && has_watermark).then_some(archived_seq)
}

/// Records that the archive has taken nothing of a session in its turn.
pub(crate) fn fail_turn(node: &impl Node, incarnation: &NumberedLife, error: &ArchiveError) {
    node.board().progress().fail_turn(node.core(), incarnation, error, node.now());
}

/// The error of a turn whose events the shard has refused to read.
pub(crate) fn unreadable() -> ArchiveError {
    ArchiveError::BadData("the node cannot read the session's events".to_owned())
}

/// Orders sessions round-robin by tenant, so that a tenant with many sessions does not delay the
/// others.
pub(crate) fn in_turns(mut rows: Vec<UnarchivedRow>) -> VecDeque<UnarchivedRow> {
    let mut turns: BTreeMap<Box<str>, usize> = BTreeMap::new();
    rows.sort_by_cached_key(|row| {
        let tenant = &row.row.creator.tenant_id;
        let turn = turns.entry(tenant.clone()).and_modify(|turn| *turn += 1).or_default();
        (*turn, tenant.clone())
    });
    rows.into()
}

/// Sessions with few new events, which wait for more so that they are written together.
#[derive(Debug, Default)]
pub(crate) struct Lingering {
    /// When each session began to wait.
    since: BTreeMap<SessionId, Duration>,
}

impl Lingering {
    /// Returns the sessions to copy now: those that have waited long enough, have enough events for
    /// a whole object, or have changes apart from events. `rows` are some of `all` sessions with
    /// unarchived changes, and `now` is the time since a fixed moment.
    pub(crate) fn due(
        &mut self,
        rows: Vec<UnarchivedRow>,
        all: u64,
        linger: Duration,
        now: Duration,
    ) -> Vec<UnarchivedRow> {
        if linger.is_zero() {
            self.since.clear();
            return rows;
        }
        // Sessions that are not on a partial page follow on later pages.
        if all <= rows.len() as u64 {
            let waiting: BTreeSet<&SessionId> = rows.iter().map(|row| &row.row.id).collect();
            self.since.retain(|session, _| waiting.contains(session));
        }
        let is_due = |row: &UnarchivedRow| {
            let first = self.since.remove(&row.row.id).unwrap_or(now);
            let next = row.archived_seq.next();
            let is_whole = object_start(next) < object_start(row.row.last_seq.next());
            let is_due = is_whole || row.row_changed || linger <= now.saturating_sub(first);
            if !is_due {
                self.since.insert(row.row.id.clone(), first);
            }
            is_due
        };
        rows.into_iter().filter(is_due).collect()
    }
}

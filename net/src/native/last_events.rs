//! The newest event of each session of a list, so that a list of chats needs one request.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{StreamExt, iter};
use http::Problem;
use http::link::Hold;
use model::api::SessionRow;
use model::error::Code;
use model::ids::{Micros, Seq};
use model::life::Life;
use model::limits::{ANSWER_SECONDS, PAGE_BYTES_MAX};
use model::request::ReplyMemory;
use runtime::rt;
use sessions::client::{Outcome, ReadKind, Reader};
use sessions::deletion::redaction::is_notice;
use sessions::view::RunEvent;
use sessions::{Client, events_page};

/// Sessions that are read at the same time: a usual sidebar.
const AT_ONCE: usize = 20;
/// Lists of a core that read so many. Further ones read fewer, and leave other clients room for
/// their pages.
const WIDE_LISTS_MAX: usize = 4;
const AT_ONCE_WHEN_BUSY: usize = 4;
/// The first wait for room among a shard's pages. It doubles, up to the list's deadline.
const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// Events of a session that are looked at.
const LOOKED_AT: u32 = 16;
/// How long the read of a session's last two events may wait, before its newest one is read alone.
const PAIR_TIMEOUT: Duration = Duration::from_millis(200);

/// The newest event of each session, as far as there is one among its last ones that is not about a
/// run. Ends early once the events fill an answer: the sessions behind are on the next page. Those
/// that cannot be read in time are shown without their events.
///
/// # Errors
/// The events do not fit the budget for responses. `hold` gets their bytes.
pub(crate) async fn read(
    client: &Client<'_>,
    rows: &[SessionRow],
    hold: &mut Hold,
) -> Result<Vec<Option<Bytes>>, Problem> {
    let Client { connection, shared, .. } = client;
    let deadline = connection.link.now() + Duration::from_secs(ANSWER_SECONDS);
    let mut found = Vec::with_capacity(rows.len());
    let is_busy = WIDE_LISTS_MAX < Rc::strong_count(&shared.previews);
    let _counted = Rc::clone(&shared.previews);
    let at_once = if is_busy { AT_ONCE_WHEN_BUSY } else { AT_ONCE };
    let reading = async {
        let mut events = iter(rows).map(|row| last_shown(client, row)).buffered(at_once);
        let mut bytes = 0;
        while let Some(event) = events.next().await {
            let event = event?;
            let event_bytes = event.as_ref().map_or(0, Bytes::len);
            hold.try_add(event_bytes as u64)?;
            bytes += event_bytes;
            found.push(event);
            if PAGE_BYTES_MAX < bytes {
                break;
            }
        }
        Ok::<(), Problem>(())
    };
    connection.link.until(deadline, pin!(reading)).await.transpose()?;
    Ok(found)
}

async fn last_shown(client: &Client<'_>, row: &SessionRow) -> Result<Option<Bytes>, Problem> {
    if row.last_seq == Seq(0) {
        return Ok(None);
    }
    let reader = Reader::without_deadline(&client.shared.gateway, &client.caller, row.id.clone())
        .charged_to(&client.connection.link);
    match read_one(&reader, row.created_at).await {
        Ok(mut outcome) => Ok(outcome.body.pop_front()),
        Err(problem) if lacks_memory(&problem) => Err(problem),
        Err(_) => Ok(None),
    }
}

/// Such a read is not retried here, since the list would hold its own memory meanwhile.
fn lacks_memory(problem: &Problem) -> bool {
    problem.refusal() == ReplyMemory::refusal()
}

/// The outcome's body is the event, if there is one.
pub(crate) async fn read_one(reader: &Reader<'_>, created_at: Micros) -> Result<Outcome, Problem> {
    reader.read(ReadKind::LastEvent, &created_at, pin!(steps(reader, created_at))).await
}

async fn steps(reader: &Reader<'_>, created_at: Micros) -> Result<Outcome, Problem> {
    let life = Life { session: reader.session().clone(), created_at };
    // A chat usually ends with the end of a run, and the event before that is shown.
    let limits: &[u32] = match rt::timeout(PAIR_TIMEOUT, find_shown(reader, &life, 2)).await {
        Some(Ok(Some(event))) => return Ok(Outcome::of_body(event)),
        Some(Ok(None)) => &[LOOKED_AT],
        // The older event may be evicted, and the newest one must not depend on the archive.
        Some(Err(_)) | None => &[1, LOOKED_AT],
    };

    for limit in limits {
        if let Some(event) = find_shown(reader, &life, *limit).await? {
            return Ok(Outcome::of_body(event));
        }
    }
    Ok(Outcome::of(()))
}

/// The newest event that a list shows, among a session's last `limit` events.
async fn find_shown(
    reader: &Reader<'_>,
    life: &Life,
    limit: u32,
) -> Result<Option<Bytes>, Problem> {
    let mut pause = RETRY_PAUSE;
    let page = loop {
        match events_page::newest(reader, life, None, limit).await {
            Err(problem)
                if problem.code() == Code::EventStoreBackpressure && !lacks_memory(&problem) =>
            {
                rt::sleep(pause).await;
                pause *= 2;
            }
            page => break page?,
        }
    };

    let is_shown = |event: &&_| RunEvent::by_server(event).is_none() && !is_notice(event);
    // A copy does not keep the whole page in memory.
    Ok(page.events.iter().rev().find(is_shown).map(|event| Bytes::copy_from_slice(&event.json)))
}

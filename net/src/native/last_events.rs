//! The newest event of each session of a list, so that a list of chats needs one request.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{StreamExt, iter};
use http::Problem;
use model::api::SessionRow;
use model::error::Code;
use model::ids::{Micros, Seq};
use model::life::Life;
use model::limits::{ANSWER_SECONDS, PAGE_BYTES_MAX};
use node::Gateway;
use runtime::rt;
use sessions::client::{Outcome, ReadKind, Reader};
use sessions::deletion::redaction::is_notice;
use sessions::view::RunEvent;
use sessions::{Caller, Client, events_page};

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

/// The newest event of each session, as far as there is one among its last ones that is not about a
/// run. Ends early once the events fill an answer: the sessions behind are on the next page. Those
/// that cannot be read in time are shown without their events.
pub(crate) async fn read(client: &Client<'_>, rows: &[SessionRow]) -> Vec<Option<Bytes>> {
    let Client { connection, shared, caller } = client;
    let deadline = connection.link.now() + Duration::from_secs(ANSWER_SECONDS);
    let mut found = Vec::with_capacity(rows.len());
    let is_busy = WIDE_LISTS_MAX < Rc::strong_count(&shared.previews);
    let _counted = Rc::clone(&shared.previews);
    let at_once = if is_busy { AT_ONCE_WHEN_BUSY } else { AT_ONCE };
    let reading = async {
        let mut events =
            iter(rows).map(|row| last_shown(&shared.gateway, caller, row)).buffered(at_once);
        let mut bytes = 0;
        while let Some(event) = events.next().await {
            bytes += event.as_ref().map_or(0, Bytes::len);
            found.push(event);
            if PAGE_BYTES_MAX < bytes {
                break;
            }
        }
    };
    connection.link.until(deadline, pin!(reading)).await;
    found
}

async fn last_shown(gateway: &Gateway, caller: &Caller, row: &SessionRow) -> Option<Bytes> {
    if row.last_seq == Seq(0) {
        return None;
    }
    let reader = Reader::without_deadline(gateway, caller, row.id.clone());
    read_one(&reader, row.created_at).await.ok()?.body.pop_front()
}

/// The outcome's body is the event, if there is one.
pub(crate) async fn read_one(reader: &Reader<'_>, created_at: Micros) -> Result<Outcome, Problem> {
    reader.read(ReadKind::LastEvent, &created_at, pin!(steps(reader, created_at))).await
}

async fn steps(reader: &Reader<'_>, created_at: Micros) -> Result<Outcome, Problem> {
    let life = Life { session: reader.session().clone(), created_at };
    let mut pause = RETRY_PAUSE;
    // Mostly the last event is shown, or the one before the end of a run.
    for limit in [1, 2, LOOKED_AT] {
        let page = loop {
            match events_page::newest(reader, &life, None, limit).await {
                Err(problem) if problem.code() == Code::EventStoreBackpressure => {
                    rt::sleep(pause).await;
                    pause *= 2;
                }
                page => break page?,
            }
        };
        let is_shown = |event: &&_| RunEvent::by_server(event).is_none() && !is_notice(event);
        if let Some(event) = page.events.iter().rev().find(is_shown) {
            // A copy does not keep the whole page in memory.
            return Ok(Outcome::of_body(Bytes::copy_from_slice(&event.json)));
        }
    }
    Ok(Outcome::of(()))
}

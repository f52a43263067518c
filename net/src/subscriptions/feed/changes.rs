//! Writes the unacknowledged changes of a batch as a worker reads them. Rows and events are read
//! now, so a batch that has waited shows nothing that was deleted meanwhile.

use std::collections::BTreeMap;
use std::fmt::Write;

use futures_util::future::try_join_all;
use http::Problem;
use model::api::{Event, SessionRow};
use model::error::Code;
use model::ids::{Micros, Seq, SessionId};
use serde_json::{Value, json};
use sessions::creation::inserted_at;
use sessions::events_page::{PageRequest, Place};
use sessions::{View, render};

use super::tracker::covers;
use super::{Cursor, Part, PartKind};
use crate::subscriptions::state::Subscription;
use crate::subscriptions::store::{Record, Store};

/// Sessions that are read at the same time. Each read can take a page of memory.
pub(super) const READS_AT_ONCE: usize = 16;
/// Upper bounds for the JSON of a change without its id and content, of a redacted range, and of
/// the members around the changes without the feed's name and URL.
const CHANGE_BYTES: usize = 208;
const RANGE_BYTES: usize = 56;
const ENVELOPE_BYTES: usize = 512;

type Rows<'a> = BTreeMap<&'a str, Box<SessionRow>>;

/// A JSON object with the members of `others`, and `deliveries`, `changes` and `sessions`.
pub(in crate::subscriptions) async fn with_changes(
    store: &Store,
    subscription: &Subscription,
    others: &Value,
) -> Result<String, Problem> {
    let (settings, feed) = subscription.as_feed();
    let parts: Vec<(usize, &Part)> = feed.parts.iter().enumerate().skip(feed.acked.part).collect();
    let (rows, view) = (rows(store, subscription, &parts).await?, settings.view());
    let mut changes: Vec<String> = Vec::new();
    for parts in parts.chunks(READS_AT_ONCE) {
        let read = parts.iter().map(|&(place, part)| {
            let acked = if place == feed.acked.part { feed.acked.seq } else { 0 };
            let row = rows.get(&*part.session).filter(|row| row.created_at.0 == part.created_at);
            changes_of(store, &view, (place, part), row.map(|row| &**row), acked)
        });
        changes.extend(try_join_all(read).await?.into_iter().flatten());
    }
    let mut json = others.to_string();
    json.pop();
    // A feed of 0.3.0 may have an open delivery without a count.
    write!(json, ",\"deliveries\":{}", feed.deliveries.count.max(1)).expect("it is in memory");
    write!(json, ",\"changes\":[{}],\"sessions\":[", changes.join(",")).expect("it is in memory");
    for (place, row) in rows.values().enumerate() {
        json.extend((0 < place).then_some(','));
        json.push_str(&String::from_utf8_lossy(&render::session(row)));
    }
    Ok(json + "]}")
}

/// The most that a body has besides changes and rows. The name occurs escaped, and in a URL.
pub(super) fn envelope_bytes(record: &Record) -> usize {
    ENVELOPE_BYTES + 9 * record.id.len() + record.subscription.root.len()
}

/// The most that a change of this session adds to a body, besides its event or ranges.
pub(super) fn change_bytes(session: &str) -> usize {
    CHANGE_BYTES + 2 * Value::from(session).to_string().len()
}

/// The most that a session's row and redacted ranges add to a body.
pub(super) fn row_bytes(row: &SessionRow) -> usize {
    render::session(row).len() + 1 + RANGE_BYTES * row.redacted.iter().count()
}

/// The rows of the sessions that still exist.
async fn rows<'a>(
    store: &Store,
    subscription: &Subscription,
    parts: &[(usize, &'a Part)],
) -> Result<Rows<'a>, Problem> {
    let living = parts.iter().filter(|(_, part)| part.kind != PartKind::Deleted);
    let lives: BTreeMap<&str, u64> = living.map(|(_, it)| (&*it.session, it.created_at)).collect();
    let ids: Vec<SessionId> = lives.keys().filter_map(|id| SessionId::new(*id)).collect();
    let rows = try_join_all(ids.iter().map(|id| store.row(id))).await?;
    let mut found = Rows::new();
    for ((session, created_at), row) in lives.into_iter().zip(rows) {
        let row = row.filter(|row| row.created_at.0 == created_at);
        let row = row.filter(|row| covers(subscription, session, &row.creator.tenant_id));
        found.extend(row.map(|row| (session, row)));
    }
    Ok(found)
}

async fn changes_of(
    store: &Store,
    view: &View,
    (place, part): (usize, &Part),
    row: Option<&SessionRow>,
    acked: u64,
) -> Result<Vec<String>, Problem> {
    let end = Cursor { part: place + 1, seq: 0 };
    Ok(match (part.kind, row) {
        (PartKind::Deleted, _) => vec![change(part, ("deleted", ""), end, "")],
        // A later batch reports the deletion.
        (_, None) => Vec::new(),
        (PartKind::Session, Some(row)) => {
            vec![change(part, ("session", &format!("/{}", row.version)), end, "")]
        }
        (PartKind::Redacted, Some(row)) => {
            let ranges = row.redacted.iter().map(|(from, to)| json!({"from": from.0, "to": to.0}));
            let member = format!(",\"ranges\":{}", ranges.collect::<Value>());
            let name = format!("/{}", row.redacted.events());
            vec![change(part, ("redacted", &name), end, &member)]
        }
        (PartKind::Events { after, last, count }, Some(row)) => {
            let events = events(store, view, row, (after.max(acked), last), count).await?;
            let shown = |event: &Event| {
                // After a restore from an archive, another event can get the same seq.
                let name = format!("/{}/{}", event.seq, inserted_at(&event.json).unwrap_or(0));
                let member = format!(",\"event\":{}", String::from_utf8_lossy(&event.json));
                change(part, ("event", &name), Cursor { part: place, seq: event.seq.0 }, &member)
            };
            events.iter().map(shown).collect()
        }
    })
}

/// The wanted events in `(after, last]`, of which there are at most `count`.
async fn events(
    store: &Store,
    view: &View,
    row: &SessionRow,
    (mut after, last): (u64, u64),
    count: u32,
) -> Result<Vec<Event>, Problem> {
    let mut events = Vec::new();
    while after < last {
        let (life, place) = (row.life(), Place::After(Seq(after)));
        let request = PageRequest { life, place, limit: count, view: view.clone() };
        let page = match store.events(request).await {
            Err(problem)
                if matches!(problem.code(), Code::SessionNotFound | Code::ResumeInvalidated) =>
            {
                return Ok(Vec::new());
            }
            page => page?,
        };
        after = page.next_cursor.map_or(last, |seq| seq.0);
        events.extend(page.events.into_iter().filter(|event| event.seq.0 <= last));
    }
    Ok(events)
}

/// `name` tells the change from others of its kind and life. `members` start with a comma.
fn change(part: &Part, (kind, name): (&str, &str), cursor: Cursor, members: &str) -> String {
    let Part { session, created_at, .. } = part;
    // The id comes last, since only it can contain any character.
    let key = Value::from(format!("{kind}{name}/{created_at}/{session}"));
    let (session, created_at) = (Value::from(&**session), Micros(*created_at));
    format!(
        "{{\"kind\":\"{kind}\",\"key\":{key},\"session_id\":{session},\
         \"created_at\":\"{created_at}\",\"cursor\":\"{cursor}\"{members}}}"
    )
}

//! The journals of `starcite restore`: hidden sessions, whose events each hold a batch of the
//! command's entries. The server does not interpret them.

use http::{Connection, Params, Problem, Request, body};
use model::api::{Event, EventsPage};
use model::call;
use model::command::Create;
use model::ending::Delete;
use model::error::Code;
use model::history::RESTORE_JOURNALS;
use model::ids::{Seq, SessionId};
use model::intent;
use model::json::Json;
use model::limits::{BODY_BYTES_MAX, PAGE_LIMIT_MAX};
use serde_json::{Value, json};
use sessions::input;

use crate::operator::OpsClient;
use crate::operator::callers::invalid;

/// An entry may quote an event of the largest size, which doubles each backslash.
const BATCH_BYTES_MAX: usize = 2 * BODY_BYTES_MAX;
const NAME_BYTES_MAX: usize = 64;

/// Responds with some batches after the first `cursor`, each as a string.
pub(crate) async fn read(ops: OpsClient<'_>, request: &Request) -> Result<Value, Problem> {
    let params = input::query(request)?;
    let session = session(&params)?;
    let cursor = params.get("cursor").and_then(|value| value.as_str()?.parse().ok()).map(Seq);
    let cursor = cursor.ok_or_else(|| invalid(&params, "cursor", "a number of batches"))?;
    let page = EventsPage { session, cursor, limit: PAGE_LIMIT_MAX };
    let page = call::found(ops.shared.gateway.request(page).await)?;
    let events = page.map(|page| page.events).unwrap_or_default();
    let batch = |event: &Event| {
        let event = Json::parse(&*event.json).unwrap_or_default();
        Value::from(event.member("payload").member("entries").text())
    };
    Ok(events.iter().map(batch).collect())
}

/// Appends the body, which is a JSON list. A retry may store it twice.
pub(crate) async fn append(ops: OpsClient<'_>, request: Request) -> Result<Value, Problem> {
    let Connection { server, link, .. } = ops.connection;
    let session = session(&input::query(&request)?)?;
    let body = body::read(request.into_body(), link, &server.bodies, BATCH_BYTES_MAX).await?;
    let entries = Json::parse(&body[..]).ok().filter(|json| json.text().starts_with('['));
    let entries =
        entries.ok_or_else(|| Problem::because(Code::InvalidParameter, "the body is no list"))?;
    let payload = format!("{{\"entries\":{}}}", entries.text());
    drop(body);

    let gateway = &ops.shared.gateway;
    match gateway.request(Create { session: session.clone(), ..intent::create() }).await {
        Err(refusal) if refusal.code != Code::SessionExists => return Err(refusal.into()),
        Ok(_) | Err(_) => {}
    }
    gateway.request(intent::own_event(session, "entries", &payload)).await?;
    Ok(json!({}))
}

pub(crate) async fn erase(ops: OpsClient<'_>, request: &Request) -> Result<Value, Problem> {
    let session = session(&input::query(request)?)?;
    let delete = Delete { session, created_at: None, life: 0, at: 0 };
    call::found(ops.shared.gateway.request(delete).await)?;
    Ok(json!({}))
}

fn session(params: &Params) -> Result<SessionId, Problem> {
    let name = params.get("name").and_then(Value::as_str);
    let name = name.filter(|name| (1..=NAME_BYTES_MAX).contains(&name.len()));
    name.and_then(|name| SessionId::new([RESTORE_JOURNALS, name].concat()))
        .ok_or_else(|| invalid(params, "name", &format!("at most {NAME_BYTES_MAX} bytes")))
}

//! The handlers of the routes that `import` and `archive restore` call.

use futures_util::future::join_all;
use http::{Connection, Problem, Request, body};
use model::error::{Code, Refusal};
use model::limits::RECORD_BYTES_MAX;
use serde_json::{Value, json};
use sessions::audit::{Action, Actor, Entry};
use sessions::input;

use super::{IMPORT_BATCH_SESSIONS_MAX, Imported, import, parse, position};
use crate::operator::{Operator, OpsClient};
use model::command::Principal;
use model::history::Restore;
use model::ids::{Seq, SessionId};
use model::reconcile::{KnownSession, Remedy};
use sessions::deletion::damaged::discard;
use sessions::session;

/// Each command of a batch follows its length.
const LENGTH_BYTES: usize = size_of::<u32>();

/// Imports a part of a session.
pub(crate) async fn part(ops: OpsClient<'_>, request: Request) -> Result<Value, Problem> {
    let Connection { server, link, .. } = ops.connection;
    let takes_deleted = input::query(&request)?.get("deleted").is_some_and(|value| value == "true");
    let body = body::read(request.into_body(), link, &server.bodies, RECORD_BYTES_MAX).await?;
    let part = parse(&body)?;
    drop(body);
    Ok(audited(ops, part, takes_deleted).await?)
}

/// Imports parts of different sessions concurrently. Each part has its own outcome.
pub(crate) async fn batch(ops: OpsClient<'_>, request: Request) -> Result<Value, Problem> {
    let Connection { server, link, .. } = ops.connection;
    let bytes_max = RECORD_BYTES_MAX + LENGTH_BYTES;
    let body = body::read(request.into_body(), link, &server.bodies, bytes_max).await?;
    let parts = parse_batch(&body)?;
    drop(body);
    let each = parts.into_iter().map(|part| audited(ops, part, false));
    let refused = |it: Refusal| json!({"status": it.code.status(), "error": it.code.name(), "message": &*it.message});
    Ok(join_all(each).await.into_iter().map(|outcome| outcome.unwrap_or_else(refused)).collect())
}

/// How much the cluster has of some sessions.
pub(crate) async fn positions(ops: OpsClient<'_>, request: Request) -> Result<Value, Problem> {
    let Connection { server, link, .. } = ops.connection;
    let body = body::read(request.into_body(), link, &server.bodies, RECORD_BYTES_MAX).await?;
    Ok(json!(position::positions(&server.gateway, &body).await?))
}

/// The lives that have a deletion mark in the node's archive.
pub(crate) async fn marks(operator: &Operator) -> Result<Value, Problem> {
    let Some(archive) = &operator.archive_lookup else { return Ok(json!([])) };
    let marks = archive.marked_lives().await;
    Ok(json!(marks.map_err(|why| Problem::because(Code::ArchiveReadUnavailable, why))?))
}

/// The redaction marks in the node's archive.
pub(crate) async fn redactions(operator: &Operator) -> Result<Value, Problem> {
    let Some(archive) = &operator.archive_lookup else { return Ok(json!([])) };
    let marks = archive.marked_ranges().await;
    Ok(json!(marks.map_err(|why| Problem::because(Code::ArchiveReadUnavailable, why))?))
}

/// Whether a single node cannot read a session's record. With the archive's `created_at`,
/// `generation` and `last_seq` of the session, the node gives that record up.
pub(crate) async fn damaged(
    ops: OpsClient<'_>,
    id: SessionId,
    request: &Request,
) -> Result<Value, Problem> {
    let (gateway, params) = (&ops.shared.gateway, input::query(request)?);
    let number = |name| {
        let number = params.get(name).and_then(Value::as_str).and_then(|text| text.parse().ok());
        number.ok_or_else(|| Problem::field(Code::InvalidParameter, name, None, "a number"))
    };
    let Some(created_at) = session::created_at(&params)? else {
        return Ok(json!({"damaged": discard(gateway, &id, None).await?}));
    };
    let (generation, last_seq) = (number("generation")?, Seq(number("last_seq")?));
    let known = KnownSession { created_at, generation, creator: Principal::service(), last_seq };
    let change =
        Entry::new(Action::OpsImport, Some(id.as_str())).begin(Actor::operator(ops.connection));
    let outcome = discard(gateway, &id, Some(Remedy::Restore(known))).await;
    change.end(outcome.as_ref().map(drop).map_err(|refusal| refusal.code));
    Ok(json!({"damaged": outcome?}))
}

fn parse_batch(mut body: &[u8]) -> Result<Vec<Restore>, Refusal> {
    let mut parts = Vec::new();
    while !body.is_empty() {
        let invalid = |cause: &str| {
            let cause = format_args!("command {} of the batch {cause}", parts.len() + 1);
            Refusal::because(Code::InvalidParameter, cause)
        };
        if parts.len() == IMPORT_BATCH_SESSIONS_MAX {
            return Err(invalid("exceeds the number that a batch may have"));
        }
        let split = body
            .split_first_chunk::<LENGTH_BYTES>()
            .and_then(|(length, rest)| rest.split_at_checked(u32::from_le_bytes(*length) as usize));
        let (command, rest) = split.ok_or_else(|| invalid("is truncated"))?;
        parts.push(parse(command)?);
        body = rest;
    }
    Ok(parts)
}

async fn audited(ops: OpsClient<'_>, part: Restore, takes_deleted: bool) -> Result<Value, Refusal> {
    let entry = Entry::new(Action::OpsImport, Some(part.session().as_str()));
    let change = entry.begin(Actor::operator(ops.connection));
    let imported = import(&ops.shared.gateway, ops.operator, part, takes_deleted).await;
    change.end(match &imported {
        // The import skips a session that was deleted.
        Ok(Imported::Deleted) => Err(Code::SessionNotFound),
        Ok(Imported::New | Imported::Known) => Ok(()),
        Err(refusal) => Err(refusal.code),
    });
    let imported = imported?;
    let is = |what| imported == what;
    Ok(json!({"imported": is(Imported::New), "deleted": is(Imported::Deleted)}))
}

//! Moves sessions to another tenant: one session, or all of a tenant in steps that are bounded and
//! can be repeated.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use model::api::{List, SessionRow, Visibility};
use model::call::{IntoCall, Sessions};
use model::command::{MoveTenant, Principal};
use model::error::{Code, Refusal};
use model::fence::Fence;
use model::ids::SessionId;
use model::limits::LIST_LIMIT_MAX;
use node::Gateway;
use serde_json::{Map, Value, json};

/// After this time a step starts no further moves, so that the operator gets an answer in time.
const STEP: Duration = Duration::from_secs(3);
/// How many sessions are moved concurrently.
const AT_ONCE: usize = 32;

/// Moves sessions to the tenant `to`: the one named `session`, or those of the tenant `from` after
/// the id `cursor`, as many as fit into the time of one step. Returns the number of sessions moved,
/// and the `cursor` of the next step if there is one.
///
/// # Errors
/// `InvalidParameter`, `SessionNotFound`, or why no more can be moved now. Sessions moved before
/// the error stay moved, and the step can be repeated.
pub(crate) async fn move_sessions(
    gateway: &Gateway,
    params: &Map<String, Value>,
) -> Result<Value, Refusal> {
    let text = |name: &str| params.get(name).and_then(Value::as_str);
    let param = |name| text(name).filter(|text| !text.is_empty()).map(Box::<str>::from);
    let invalid = |cause: &str| Refusal::because(Code::InvalidParameter, cause);
    let to = param("to").ok_or_else(|| invalid("`to` must name a tenant"))?;
    match (param("session").and_then(SessionId::new), param("from")) {
        (Some(session), None) => {
            move_one(gateway, session, None, &to).await?;
            tracing::info!(to = &*to, "a session moved to another tenant");
            Ok(json!({"moved": 1, "cursor": null}))
        }
        (None, Some(from)) if from != to => {
            let (moved, cursor) = step(gateway, &from, &to, param("cursor")).await?;
            tracing::info!(from = &*from, to = &*to, moved, "sessions moved to another tenant");
            Ok(json!({"moved": moved, "cursor": cursor}))
        }
        (None, Some(_)) => Err(invalid("`from` and `to` are the same tenant")),
        _ => Err(invalid("either `session` or `from` must be given")),
    }
}

async fn step(
    gateway: &Gateway,
    from: &str,
    to: &str,
    mut cursor: Option<Box<str>>,
) -> Result<(usize, Option<Box<str>>), Refusal> {
    let (began, mut moved) = (Instant::now(), 0);
    loop {
        let (limit, visibility) = (LIST_LIMIT_MAX, Visibility::All);
        // The default tenant has no index. A filter would scan all sessions in one request.
        let tenant = (from != Principal::SERVICE).then(|| from.into());
        let list = List { cursor: cursor.clone(), limit, visibility, tenant, ..List::default() };
        let Sessions { rows, more, .. } = gateway.request(list).await?;
        let last: Option<Box<str>> = rows.last().map(|row| row.id.as_str().into());
        let wanted: Vec<SessionRow> =
            rows.into_iter().filter(|row| *row.creator.tenant_id == *from).collect();
        for some in wanted.chunks(AT_ONCE) {
            let each = some.iter().map(|row| move_one(gateway, row.id.clone(), Some(from), to));
            for outcome in join_all(each).await {
                match outcome {
                    Ok(()) => moved += 1,
                    // Another command has moved the session meanwhile.
                    Err(refusal) if refusal.code == Code::ForbiddenTenant => {}
                    Err(refusal) => return Err(refusal),
                }
            }
            cursor = some.last().map(|row| row.id.as_str().into());
            // Not checked earlier: a step whose list took long would return no cursor, as if all
            // sessions had been moved.
            if STEP <= began.elapsed() {
                return Ok((moved, cursor));
            }
        }
        cursor = last;
        if !more || cursor.is_none() {
            return Ok((moved, None));
        }
        if STEP <= began.elapsed() {
            return Ok((moved, cursor));
        }
    }
}

/// Moves a session, if it belongs to the expected tenant.
async fn move_one(
    gateway: &Gateway,
    session: SessionId,
    from: Option<&str>,
    to: &str,
) -> Result<(), Refusal> {
    let to = MoveTenant { session, tenant_id: to.into(), at: 0 };
    gateway.request(to.within(from.map(Fence::tenant))).await.map(drop)
}

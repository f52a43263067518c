//! Handlers for runs: begin, renew, stop and end one, and follow what it writes.

mod span;
pub(crate) mod stream;

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use http::{Handled, Problem, Request, reply};
use hyper::StatusCode;
use model::call;
use model::error::{Code, Refusal};
use model::ids::SessionId;
use model::json::{lossy_text, quoted};
use model::limits::{
    ANSWER_SECONDS, RUN_LOST_BYTES_MAX, RUN_TEXT_BYTES_MAX, RUN_TTL_SECONDS_DEFAULT,
    RUN_TTL_SECONDS_MAX,
};
use model::run::{
    ChangeRun, EndRun, RUN_TYPES, RunAuthor, RunChange, RunId, RunReply, RunStatus, StartRun,
    StopRun,
};
use runtime::rt;
use sessions::json::{Fields, integer, is_object, object, string};
use sessions::{Client, Input, Route, render, system};

use crate::native::names;
use crate::native::routes::Operation;

/// The pause before a run is begun again whose beginning may have been lost.
const PAUSE: Duration = Duration::from_millis(20);

/// A short text that is not empty: as JSON, and decoded.
fn text<'a>(fields: &Fields<'a>, name: &str) -> Result<Option<(&'a str, Cow<'a, str>)>, Problem> {
    let Some(json) = fields.get(name) else { return Ok(None) };
    let text = string(json)?.filter(|text| !text.is_empty() && json.len() <= RUN_TEXT_BYTES_MAX);
    let rule = format!("a text that is not empty, of {RUN_TEXT_BYTES_MAX} bytes at most");
    Ok(Some((json, text.ok_or_else(|| wrong(name, json, &rule))?)))
}

/// The reason as a JSON string. It is often a provider's error, and the run must end whatever
/// that says. So a long one is shortened, and an empty one counts as none.
fn reason(fields: &Fields<'_>) -> Result<Option<Box<str>>, Problem> {
    let Some(json) = fields.get("reason") else { return Ok(None) };
    let text = lossy_text(json).ok_or_else(|| wrong("reason", json, "a text"))?;
    Ok((!text.is_empty()).then(|| shortened(&text).into()))
}

/// A text as a JSON string of at most `RUN_TEXT_BYTES_MAX` bytes. An ellipsis marks a cut.
fn shortened(text: &str) -> String {
    let mut kept = &text[..text.floor_char_boundary(RUN_TEXT_BYTES_MAX)];
    loop {
        let ellipsis = if kept.len() < text.len() { "\u{2026}" } else { "" };
        let json = quoted(&[kept, ellipsis].concat());
        if json.len() <= RUN_TEXT_BYTES_MAX {
            return json;
        }
        // An escape makes up to six bytes of one.
        let excess = (json.len() - RUN_TEXT_BYTES_MAX).div_ceil(6);
        kept = &kept[..kept.floor_char_boundary(kept.len() - excess)];
    }
}

fn wrong(name: &str, json: &str, rule: &str) -> Problem {
    Problem::field(Code::InvalidParameter, name, Some(json), rule)
}

/// Begins or changes a run.
pub(super) async fn change(
    client: &Client<'_>,
    route: &Route<Operation>,
    request: Request,
) -> Handled {
    let (session, operation) = (route.session()?, route.operation);
    let named = route.parameter().map(run).transpose()?.flatten();
    let input = Input::read(client.connection, request).await?;
    let fields = names::fields(operation, &input)?;
    let identity = &client.caller.identity;
    let own = fields.get("metadata").unwrap_or("{}");
    if !is_object(own) {
        return Err(Problem::field(Code::InvalidMetadata, "metadata", Some(own), "an object"));
    }
    let by = RunAuthor {
        actor: identity.actor_json.clone(),
        tenant: identity.tenant_json.clone(),
        metadata: identity.stamped_about_run(own)?.into(),
    };
    let change = match (operation, named) {
        (Operation::StartRun, _) => RunChange::Start(start(&fields)?),
        (Operation::StopRun, run) => RunChange::Stop(StopRun { run, reason: reason(&fields)? }),
        // Only a worker does the others, and it knows its run.
        (_, None) => return Err(Code::NotFound.into()),
        (Operation::RenewRun, Some(run)) => RunChange::Renew(run),
        (_, Some(run)) => {
            let (status, reason) = (status(&fields)?, reason(&fields)?);
            RunChange::End(EndRun { run, status, reason })
        }
    };
    let wanted = match &change {
        RunChange::End(end) => Some(end.status),
        _ => None,
    };
    let has_key = fields.get("idempotency_key").is_some();
    let answer = ask(client, ChangeRun { session, change, by: Some(by), at: 0 }).await?;
    Ok(match *answer {
        RunReply::Known(run) if has_key => reply::json(StatusCode::OK, render::run_started(&run)),
        RunReply::Started(run) | RunReply::Known(run) => {
            reply::json(StatusCode::CREATED, render::run_started(&run))
        }
        RunReply::Busy(active) => {
            let refusal = Refusal::from(Code::RunActive);
            reply::json(StatusCode::CONFLICT, render::run_active(&refusal, &active))
        }
        RunReply::Renewed(run) => reply::json(StatusCode::OK, render::run_renewed(&run)),
        RunReply::Stopping(run) => {
            reply::json(StatusCode::OK, Bytes::from(format!("{{\"run\":{run},\"stop\":true}}")))
        }
        RunReply::Ended(run, status) if wanted == Some(status) => {
            let name = status.name();
            let body = format!("{{\"run\":{run},\"status\":\"{name}\"}}");
            reply::json(StatusCode::OK, Bytes::from(body))
        }
        RunReply::Over if operation == Operation::StopRun => reply::nothing(),
        RunReply::Ended(..) | RunReply::Over => return Err(Code::RunEnded.into()),
    })
}

/// Sends a change. A run whose beginning may have been lost is begun again with another number,
/// since a session does not remember all of them. By the key it knows that both are one request.
async fn ask(client: &Client<'_>, mut change: ChangeRun) -> Result<Box<RunReply>, Problem> {
    let began = client.connection.link.now();
    loop {
        let answer = client.ask(change.clone()).await;
        let (RunChange::Start(start), Err(problem)) = (&mut change.change, &answer) else {
            return answer;
        };
        let is_unknown = matches!(problem.code(), Code::RaftTimeout | Code::RaftUnavailable);
        if !is_unknown
            || began + Duration::from_secs(ANSWER_SECONDS / 2) < client.connection.link.now()
        {
            return answer;
        }
        start.run = new_run()?;
        rt::sleep(PAUSE).await;
    }
}

fn new_run() -> Result<RunId, Problem> {
    let random: [u8; 8] = system::random()?;
    Ok(RunId::of(u64::from_le_bytes(random)))
}

/// The run that a path names; `None` for `current`.
fn run(name: &str) -> Result<Option<RunId>, Problem> {
    let number = name.parse().ok().filter(|number| (1..=RunId::MAX).contains(number));
    match name {
        "current" => Ok(None),
        _ => Ok(Some(RunId(number.ok_or(Code::NotFound)?))),
    }
}

fn start(fields: &Fields<'_>) -> Result<StartRun, Problem> {
    let ttl_seconds = match fields.get("ttl_seconds") {
        None => RUN_TTL_SECONDS_DEFAULT,
        Some(json) => {
            let seconds = integer(json)?.and_then(|seconds| u32::try_from(seconds).ok());
            let seconds = seconds.filter(|seconds| (1..=RUN_TTL_SECONDS_MAX).contains(seconds));
            let rule = format!("an integer from 1 to {RUN_TTL_SECONDS_MAX}");
            seconds.ok_or_else(|| wrong("ttl_seconds", json, &rule))?
        }
    };
    let takes_over = match fields.get("takeover") {
        None | Some("false" | "\"false\"") => false,
        Some("true" | "\"true\"") => true,
        Some(json) => return Err(wrong("takeover", json, "`true` or `false`")),
    };
    let run = new_run()?;
    let key = text(fields, "idempotency_key")?.map(|(_, key)| key.into());
    Ok(StartRun {
        run,
        worker: text(fields, "worker")?.map(|(json, _)| json.into()),
        ttl_seconds,
        key: key.or_else(|| Some(run.to_string().into())),
        takes_over,
        on_lost: on_lost(fields)?,
    })
}

/// The event that tells readers that a run was lost: its type is that of its payload, unless
/// readers would then take it for the server's own event about the run.
fn on_lost(fields: &Fields<'_>) -> Result<Option<Box<str>>, Problem> {
    let Some(payload) = fields.get("on_lost") else { return Ok(None) };
    let rule = format!("a payload: an object of {RUN_LOST_BYTES_MAX} bytes at most");
    let members = object(payload)?.filter(|_| payload.len() <= RUN_LOST_BYTES_MAX);
    let members = members.ok_or_else(|| wrong("on_lost", payload, &rule))?;
    let own = match members.kind {
        Some(kind) => {
            let is_usable = |name: &str| !name.is_empty() && !RUN_TYPES.contains(&name);
            string(kind)?.filter(|name| is_usable(name)).and(Some(kind))
        }
        None => None,
    };
    let kind = own.unwrap_or("\"message\"");
    Ok(Some(format!("\"type\":{kind},\"payload\":{payload}").into()))
}

fn status(fields: &Fields<'_>) -> Result<RunStatus, Problem> {
    let rule = "`done`, `failed` or `stopped`";
    let Some(json) = fields.get("status") else {
        return Err(Problem::field(Code::InvalidParameter, "status", None, rule));
    };
    let given = string(json)?;
    let known = [RunStatus::Done, RunStatus::Failed, RunStatus::Stopped];
    let status = known.into_iter().find(|status| given.as_deref() == Some(status.name()));
    status.ok_or_else(|| wrong("status", json, rule))
}

/// The active run.
pub(super) async fn current(client: &Client<'_>, session: SessionId) -> Handled {
    Ok(match client.ask(call::session(session)).await?.run {
        Some(run) => reply::json(StatusCode::OK, render::run(&run)),
        None => reply::nothing(),
    })
}

//! Deletes and redacts in any tenant, for `starcite repeat`.

use http::{Params, Problem, Request};
use model::command::Principal;
use model::ids::{Micros, Seq, SessionId};
use model::life::Life;
use serde_json::{Value, json};
use sessions::deletion::{delete_session, redaction};
use sessions::{Client, input, life, session};

use super::OpsClient;
use super::callers::invalid;

pub(super) async fn delete(
    ops: OpsClient<'_>,
    id: SessionId,
    request: &Request,
) -> Result<Value, Problem> {
    let created_at = created_at(&input::query(request)?)?;
    let client = client(ops, Principal::SERVICE);
    let deletion = delete_session(&client, id, Some(created_at)).await?;
    Ok(json!({"deleted_at": deletion.deleted_at.to_string()}))
}

/// Responds with the sessions that still show some of the session's redacted text.
pub(super) async fn redact(
    ops: OpsClient<'_>,
    id: SessionId,
    request: &Request,
) -> Result<Value, Problem> {
    let params = input::query(request)?;
    let named = created_at(&params)?;
    let created_at = life::resolve(&ops.shared.gateway, &id, Some(named)).await?.unwrap_or(named);
    let life = Life { session: id, created_at };
    let from = seq(&params, "from", Seq(1))?;
    let range = (from, seq(&params, "to", from)?);
    let forks = redaction::Forks::read(&params)?;
    let known = redaction::receipt(&ops.shared.gateway, &life).await?;
    let client = client(ops, &known.creator.tenant_id);
    let receipt = redaction::redact(&client, &life, range, forks).await?;
    let kept_by = redaction::report(&client, receipt).await?.kept_by;
    Ok(json!({"kept_by": Value::from_iter(kept_by.iter().map(SessionId::as_str))}))
}

fn client<'a>(OpsClient { connection, shared, .. }: OpsClient<'a>, tenant: &str) -> Client<'a> {
    Client { connection, shared, caller: shared.gate.operator(tenant) }
}

/// It is required, because another tenant may have taken the id.
fn created_at(params: &Params) -> Result<Micros, Problem> {
    session::created_at(params)?
        .ok_or_else(|| invalid(params, "created_at", "the `created_at` of a session"))
}

fn seq(params: &Params, name: &str, least: Seq) -> Result<Seq, Problem> {
    let seq = params.get(name).and_then(|value| value.as_str()?.parse().ok()).map(Seq);
    seq.filter(|seq| least <= *seq)
        .ok_or_else(|| invalid(params, name, &format!("the seq of an event, at least {least}")))
}

//! Handlers for redacting events, and for the receipt.

use bytes::Bytes;
use http::{Handled, Problem, Request, reply};
use hyper::StatusCode;
use model::call::{self, IntoCall};
use model::error::Code;
use model::ids::{Seq, SessionId};
use model::life::Life;
use model::redaction::Receipt;
use serde_json::{Value, json};
use sessions::auth::callers::Pool;
use sessions::deletion::redaction::{self, Forks, Report};
use sessions::json::Fields;
use sessions::render::Erasure;
use sessions::{Client, Input, input, life, render, session};

use crate::native::names;
use crate::native::routes::Operation;
use crate::operator::Operator;

pub(super) async fn redact(
    client: &Client<'_>,
    session: SessionId,
    operator: Option<&Operator>,
    request: Request,
) -> Handled {
    let params = input::query(&request)?;
    let created_at = session::created_at(&params)?;
    let forks = Forks::read(&params)?;
    let input = Input::read(client.connection, request).await?;
    let fields = names::fields(Operation::RedactEvents, &input)?;
    let from = seq(&fields, "from", Seq(1))?;
    let range = (from, seq(&fields, "to", from)?);
    let created_at = life::resolve(&client.shared.gateway, &session, created_at).await?;
    // This also checks that the caller reaches the session, before any of its forks changes.
    let known = client.ask(call::redactions(session).of_life(created_at)).await?;
    let life = Life { session: known.session, created_at: known.created_at };
    respond(client, redaction::redact(client, &life, range, forks).await?, operator).await
}

pub(super) async fn read(
    client: &Client<'_>,
    session: SessionId,
    operator: Option<&Operator>,
) -> Handled {
    // The report lists the forks.
    let _permit = client.caller.hold(Pool::Lists)?;
    respond(client, client.ask(call::redactions(session)).await?, operator).await
}

fn seq(fields: &Fields<'_>, name: &str, least: Seq) -> Result<Seq, Problem> {
    let given = fields.get(name);
    let seq = given.and_then(|json| u64::try_from(sessions::json::integer(json).ok()??).ok());
    seq.map(Seq).filter(|seq| least <= *seq).ok_or_else(|| {
        let rule = format!("the seq of an event, at least {least}");
        Problem::field(Code::InvalidParameter, name, given, &rule)
    })
}

async fn respond(
    client: &Client<'_>,
    receipt: Box<Receipt>,
    operator: Option<&Operator>,
) -> Handled {
    let Report { receipt, kept_by, erasing } = redaction::report(client, receipt).await?;
    let name = |member| Some(operator?.member_name(&client.shared.gateway, member));
    let holders = receipt.waiting_for.iter().map(|holder| render::holder(*holder, name));
    let waiting_for = holders.chain(erasing.iter().map(|id| format!("session {id}")));
    let ranges = receipt.ranges.iter().map(|(from, to)| json!({"from": from.0, "to": to.0}));
    let mut body = json!({
        "id": receipt.session.as_str(),
        "created_at": receipt.created_at.to_string(),
        "ranges": Value::from_iter(ranges),
    });
    if let Some(at) = receipt.redacted_at {
        let erased_at = receipt.erased_at.filter(|_| erasing.is_empty());
        let erasure = Erasure::new(client.shared, erased_at, waiting_for.collect(), kept_by);
        body["redacted_at"] = at.to_string().into();
        match erasure.erased_at {
            Some(at) => body["erased_at"] = at.to_string().into(),
            None => body["waiting_for"] = erasure.waiting_for.into(),
        }
        if !erasure.kept_by.is_empty() {
            body["kept_by"] = erasure.kept_by.into();
        }
    }
    Ok(reply::json(StatusCode::OK, Bytes::from(body.to_string())))
}

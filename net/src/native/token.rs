//! The handler that issues a token for a user or an agent.

use bytes::Bytes;
use http::{Handled, Request, reply};
use hyper::StatusCode;
use model::ids::Micros;
use serde_json::Value;
use sessions::audit::{Action, Actor, Entry};
use sessions::{Client, Input, audit};

pub(super) async fn issue(client: &Client<'_>, request: Request) -> Handled {
    let input = Input::read(client.connection, request).await?;
    let issued = client.shared.gate.issue(&client.caller, input.body());
    let entry = issued.as_ref().map(grant).unwrap_or_default();
    let entry = Entry { action: Action::TokenIssue, ..entry };
    entry.begin(Actor::of(client)).end(audit::outcome(&issued));
    Ok(reply::json(StatusCode::OK, Bytes::from(issued?.to_string())))
}

/// What an issued token allows, without the token.
fn grant(issued: &Value) -> Entry {
    let principal = |field: &str| issued["principal"][field].as_str().unwrap_or_default();
    let list = |field: &str| issued[field].is_array().then(|| issued[field].to_string());
    let time = |seconds: u64| Micros(seconds.saturating_mul(1_000_000)).to_string();
    Entry {
        tenant: Some(principal("tenant_id").to_owned()),
        issued_to: Some(format!("{}:{}", principal("type"), principal("id"))),
        scopes: list("scopes"),
        sessions: list("session_ids"),
        owners: list("owner_principal_ids"),
        expires_at: issued["expires_at"].as_u64().map(time),
        ..Entry::default()
    }
}

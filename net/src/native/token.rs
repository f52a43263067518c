//! The handler that issues a token for a user or an agent.

use bytes::Bytes;
use http::{Handled, Request, reply};
use hyper::StatusCode;
use sessions::audit::Actor;
use sessions::system::require_clock;
use sessions::{Client, Input, audit};

use crate::native::names;
use crate::native::routes::Operation;

pub(super) async fn issue(client: &Client<'_>, request: Request) -> Handled {
    let input = Input::read(client.connection, request).await?;
    names::of_body(Operation::IssueToken).check_body(input.body())?;
    require_clock(&client.shared.gateway)?;
    let issued = client.shared.gate.issue(&client.caller, input.body());
    audit::token_issued(Actor::of(client), &issued);
    Ok(reply::json(StatusCode::OK, Bytes::from(issued?.to_string())))
}

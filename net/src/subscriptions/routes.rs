//! The routes of subscriptions, below each root of Durable Streams. A route is a row in the table,
//! an arm in [`handle`] and an arm in [`details`].

use http::params::percent_decode;
use http::{Connection, Problem, Reply, Request};
use hyper::Method;
use model::error::Code;
use model::limits::SUBSCRIPTION_TEXT_BYTES_MAX;
use sessions::audit::{Actor, Entry};
use sessions::auth::Head;
use sessions::openapi::{Details, reference};
use sessions::route::{Match, resolve};
use sessions::{Client, audit};

use super::Subscriptions;
use super::handlers::Control;
use super::refusal::Refusal;
use super::settings::invalid;
use crate::streams::below_root;

// Operation, method, path, access, action in the audit trail, summary.
sessions::routes! {
    ReadKeys GET "/__ds/jwks.json" Open Unknown "Read the key that verifies webhook calls";
    CreateSubscription PUT "/__ds/subscriptions/{id}" Token SubscriptionChange
        "Create a subscription";
    ReadSubscription GET "/__ds/subscriptions/{id}" Token SubscriptionRead "Read a subscription";
    DeleteSubscription DELETE "/__ds/subscriptions/{id}" Token SubscriptionDelete
        "Delete a subscription";
    AddStreams POST "/__ds/subscriptions/{id}/streams" Token SubscriptionChange
        "Add streams by name, from their current ends";
    RemoveStream DELETE "/__ds/subscriptions/{id}/streams/{path}" Token SubscriptionChange
        "Remove a stream that was added by name";
    ClaimWork POST "/__ds/subscriptions/{id}/claim" Token SubscriptionChange
        "Lease the pending work";
    AcknowledgeWork POST "/__ds/subscriptions/{id}/ack" Token SubscriptionChange
        "Acknowledge messages, with the lease's token";
    AcknowledgeCall POST "/__ds/subscriptions/{id}/callback" Token SubscriptionChange
        "Acknowledge messages, with the token of a webhook call";
    ReleaseWork POST "/__ds/subscriptions/{id}/release" Token SubscriptionChange
        "Give up the lease, with its token";
}

/// Handles a request to a path that the protocol reserves for subscriptions.
pub(crate) async fn serve(
    connection: &Connection,
    state: &Subscriptions,
    request: Request,
) -> Reply {
    handle(connection, state, request).await.unwrap_or_else(|refusal| refusal.reply())
}

/// An error in the form that the clients of subscriptions read.
pub(crate) fn refusal(problem: Problem) -> Reply {
    Refusal::from(problem).reply()
}

async fn handle(
    connection: &Connection,
    state: &Subscriptions,
    request: Request,
) -> Result<Reply, Refusal> {
    use Operation as O;
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let entry = || audit_entry(&method, uri.path());
    let (control, shared) = (Control::of(connection, state, &request), &state.shared);
    // Without this, the segment after a missing id would be taken for the id.
    if below_root(uri.path()).is_some_and(|path| path.starts_with("/__ds/subscriptions//")) {
        return Err(invalid_id());
    }
    let Match { row, parameters: [id, path] } = find(&method, uri.path()).map_err(Problem::from)?;
    if row.operation == O::ReadKeys {
        return control.keys().await;
    }
    let id = percent_decode(id).filter(|id| id.len() <= SUBSCRIPTION_TEXT_BYTES_MAX);
    let id = &*id.ok_or_else(invalid_id)?;
    if matches!(row.operation, O::AcknowledgeWork | O::AcknowledgeCall | O::ReleaseWork) {
        let proven = control.proven(id, &request).await;
        let proven = proven.inspect_err(|it| audit::rejected(connection, it.code(), entry))?;
        let Some(wake) = proven else {
            audit::rejected(connection, Code::Unauthorized, entry);
            let message = "It needs the token that came with the wake";
            return Err(Refusal::new(401, "TOKEN_INVALID", message));
        };
        return control.report(id, wake, row.operation == O::ReleaseWork, request).await;
    }
    let caller = shared.caller(connection, Head::of(&request), false).await;
    let caller =
        caller.inspect_err(|problem| audit::rejected(connection, problem.code(), entry))?;
    let client = &Client { connection, shared, caller };
    let reply = match client.caller.may_subscribe().map(|_| row.operation) {
        Err(problem) => Err(problem.into()),
        Ok(O::CreateSubscription) => control.create(client, id, request).await,
        Ok(O::ReadSubscription) => control.read(client, id).await,
        Ok(O::DeleteSubscription) => control.delete(client, id).await,
        Ok(O::AddStreams) => control.link(client, id, request).await,
        Ok(O::RemoveStream) => control.unlink(client, id, path).await,
        Ok(O::ClaimWork) => control.claim(client, id, request).await,
        Ok(O::ReadKeys | O::AcknowledgeWork | O::AcknowledgeCall | O::ReleaseWork) => {
            unreachable!("routes without a client's token have returned")
        }
    };
    let outcome = reply.as_ref().map(drop).map_err(Refusal::code);
    audit::answered(outcome, || (Actor::of(client), entry()));
    reply
}

fn find<'a>(method: &Method, path: &'a str) -> Result<Match<'a, Operation>, Code> {
    resolve(ROUTES, method.as_str(), below_root(path).ok_or(Code::NotFound)?)
}

fn invalid_id() -> Refusal {
    invalid("the id of a subscription is a text, and not too long")
}

pub(crate) fn audit_entry(method: &Method, path: &str) -> Entry {
    let entry = Entry::of_match(find(method, path));
    Entry { subscription: entry.session, ..Entry::new(entry.action, None) }
}

/// The OpenAPI description of an operation.
pub(super) fn details(operation: Operation) -> Details {
    use Operation as O;
    match operation {
        O::ReadKeys => Details::media("application/jwk-set+json", &reference("KeySet")),
        O::CreateSubscription => Details::json("Subscription")
            .created()
            .also(200, "The subscription exists with the same settings")
            .body("SubscriptionInput"),
        O::ReadSubscription => Details::json("Subscription"),
        O::DeleteSubscription | O::RemoveStream => Details::empty(204),
        O::AddStreams => Details::empty(204).body("StreamsInput"),
        O::ClaimWork => Details::json("Lease").also(204, "A feed has no changes").body("Claim"),
        O::AcknowledgeWork | O::AcknowledgeCall => Details::json("Acknowledged").body("Report"),
        O::ReleaseWork => Details::empty(204).body("Report"),
    }
}

//! The routes of Durable Streams, below each of the [roots](super::ROOTS). A route is a row in the
//! table, an arm in [`serve`] and an arm in [`details`].

use http::{Handled, Problem, Request};
use hyper::Method;
use model::error::Code;
use serde_json::json;
use sessions::audit::{Actor, Entry};
use sessions::openapi::{Details, boolean, integer, one_of, parameter, text, time, with};
use sessions::route::{Match, resolve};
use sessions::{Client, Route, audit};

use super::{Stream, below_root, is_reserved};

// Operation, method, path, access, action in the audit trail, summary. The most frequent first.
sessions::routes! {
    AppendMessages POST "/{path}" Append SessionAppend "Append messages, or close the stream";
    ReadMessages GET "/{path}" Read SessionRead "Read the messages after an offset";
    ReadStream HEAD "/{path}" Read SessionRead "Read a stream's type, end and lifetime";
    CreateStream PUT "/{path}" Create SessionCreate "Create or fork a stream";
    DeleteStream DELETE "/{path}" Delete SessionDelete "Delete a stream";
}

pub(crate) fn find(method: &Method, path: &str) -> Result<Route<Operation>, Problem> {
    row(method, path)?.route()
}

fn row<'a>(method: &Method, path: &'a str) -> Result<Match<'a, Operation>, Code> {
    let below = below_root(path).filter(|_| !is_reserved(path));
    resolve(ROUTES, method.as_str(), below.ok_or(Code::NotFound)?)
}

/// Handles a request for a stream.
pub(crate) async fn serve(client: Client<'_>, request: Box<Request>) -> Handled {
    let route = find(request.method(), request.uri().path())?;
    let stream = Stream { client: &client, session: route.session()? };
    let reply = match route.authorize(&client.caller).map(|()| route.operation) {
        Err(problem) => Err(problem),
        Ok(Operation::AppendMessages) => stream.append(request).await,
        // Boxed, so that an append keeps no room for them.
        Ok(Operation::ReadMessages) => Box::pin(stream.read(&request)).await,
        Ok(Operation::ReadStream) => Box::pin(stream.head(&request)).await,
        Ok(Operation::CreateStream) => Box::pin(stream.create(*request)).await,
        Ok(Operation::DeleteStream) => Box::pin(stream.delete()).await,
    };
    audit::answered(audit::outcome(&reply), || (Actor::of(&client), Entry::of_route(&route)));
    reply
}

pub(crate) fn audit_entry(method: &Method, path: &str) -> Entry {
    Entry::of_match(row(method, path))
}

/// The OpenAPI description of an operation.
pub(super) fn details(operation: Operation) -> Details {
    let header =
        |name, description, schema| with(parameter(name, description, &schema), "in", "header");
    let closed = header("Stream-Closed", "Whether the request closes the stream", boolean());
    match operation {
        Operation::AppendMessages => Details::empty(204)
            .also(200, "A producer's new messages were appended")
            .any_body()
            .parameters([
                closed,
                header("Stream-Seq", "Must sort after that of the previous append", text()),
                header("Producer-Id", "The writer whose retries are deduplicated", text()),
                header("Producer-Epoch", "Fences the producer's earlier epochs", integer(0)),
                header("Producer-Seq", "Counts the epoch's requests from 0", integer(0)),
            ]),
        Operation::ReadMessages => Details::media("*/*", &json!({}))
            .also(204, "A long poll found no new message")
            .also(304, "The page has the tag in `If-None-Match`")
            .also(412, "The page lacks the tag in `If-Match`")
            .parameters([
                parameter("offset", "`-1`, `now`, or a `Stream-Next-Offset`", &text()),
                parameter("live", "How to wait for messages", &one_of(&["long-poll", "sse"])),
                parameter("cursor", "The last `Stream-Cursor`, for caches", &text()),
            ]),
        Operation::ReadStream => Details::empty(200)
            .also(304, "`If-None-Match` is `*`")
            .also(412, "`If-Match` lists tags, and this response has none"),
        Operation::CreateStream => Details::empty(201)
            .also(200, "The stream exists with the same settings")
            .any_body()
            .parameters([
                closed,
                header("Stream-TTL", "Idle seconds until the stream expires", integer(0)),
                header("Stream-Expires-At", "When the stream expires", time()),
                header("Stream-Forked-From", "The path of the fork's source", text()),
                header("Stream-Fork-Offset", "The fork point in the source", text()),
                header("Stream-Fork-Sub-Offset", "Further JSON messages or bytes", integer(0)),
            ]),
        Operation::DeleteStream => Details::empty(204),
    }
}

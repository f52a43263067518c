//! The routes of the native API. A route is a row in the table, an arm in [`handle`] and an arm in
//! [`details`], which declares its names; its handler is in a file beside this one.

pub(crate) mod pages;
pub(crate) mod stream;

use http::body::EVENT_FORM_BYTES_MAX;
use http::headers::Summary;
use http::reply::Content;
use http::{Handled, Request, reply};
use hyper::Method;
use model::command::SetHidden;
use model::ending::Close;
use model::error::Code;
use sessions::openapi::{Details, from_to, parameter};
use sessions::{Client, Input, Route, route};

use crate::native::openapi::{
    deletion_parameters, event_stream_parameters, exclude_types, join, join_across, join_ignore,
    last_event_id, life, list_parameters, run, socket_parameters, types,
};
use crate::native::{changes_stream, create, delete, events, pipe, runs, session, tail, token};
use crate::operator::Operator;

// Operation, method, path, access, action in the audit trail, summary. The most frequent first.
sessions::routes! {
    AppendEvents POST "/v1/sessions/{id}/append" Post SessionAppend
        "Append one event, or a batch of events";
    ReadEvents GET "/v1/sessions/{id}/events" Read SessionRead "Read a page of events";
    FollowSession GET "/v1/sessions/{id}/tail" Read SessionRead
        "Follow a session's events from a cursor";
    CreateSession POST "/v1/sessions" Create SessionCreate "Create a session";
    ListSessions GET "/v1/sessions" Read SessionList "List sessions";
    ReadSession GET "/v1/sessions/{id}" Read SessionRead "Read a session";
    ChangeSession PATCH "/v1/sessions/{id}" Create SessionChange
        "Change a session's title or metadata";
    ChangeSessionByForm POST "/v1/sessions/{id}" Create SessionChange
        "Change a session by a form that names PATCH";
    HideSession POST "/v1/sessions/{id}/archive" Create SessionChange
        "Hide a session from the default list";
    ShowSession POST "/v1/sessions/{id}/unarchive" Create SessionChange
        "Show a hidden session again";
    CloseSession POST "/v1/sessions/{id}/close" Append SessionChange
        "Close a session: it takes no more events";
    DeleteSession DELETE "/v1/sessions/{id}" Delete SessionDelete
        "Delete a session and all its events";
    ReadDeletion GET "/v1/deletions/{id}" Delete DeletionRead
        "Read what became of a deleted session";
    RedactEvents POST "/v1/sessions/{id}/redact" Delete SessionRedact
        "Erase the content of some events";
    ReadRedactions GET "/v1/redactions/{id}" Delete RedactionRead
        "Read what became of a session's redacted events";
    StartRun POST "/v1/sessions/{id}/runs" Append RunChange
        "Begin a run: one worker writes one answer";
    ReadRun GET "/v1/sessions/{id}/runs/current" Read SessionRead "Read the active run";
    FollowRun GET "/v1/sessions/{id}/runs/current/stream" Read SessionRead
        "Follow what the active run writes, from its beginning";
    RenewRun POST "/v1/sessions/{id}/runs/{run}/renew" Append RunChange
        "Tell that a run's worker is alive";
    StopRun POST "/v1/sessions/{id}/runs/{run}/stop" Stop RunStop
        "Ask the worker of a run to stop; `current` is the active one";
    EndRun POST "/v1/sessions/{id}/runs/{run}/end" Append RunChange "End a run";
    FollowChanges GET "/v1/changes" Read ChangesFollow
        "Follow the changes and the activity of sessions";
    IssueToken POST "/v1/auth/issue" Token TokenIssue "Sign a token for a user or an agent";
}

/// The route of a `POST`, if it is a valid append.
#[inline]
pub(crate) fn find_append(path: &str) -> Option<Route<Operation>> {
    const _: () = assert!(matches!(ROUTES[0].operation, Operation::AppendEvents));
    route::find(&ROUTES[..1], &Method::POST, path)?.ok()
}

/// Calls the handler of a request that its caller may send.
pub(super) async fn handle(
    client: &Client<'_>,
    route: &Route<Operation>,
    operator: Option<&Operator>,
    request: Box<Request>,
    summary: Summary,
    content: &mut Content,
) -> Handled {
    use Operation as O;
    let connection = client.connection;
    match route.operation {
        O::AppendEvents => {
            let session = route.session()?;
            if summary.has_other_content
                && let Some(format) = pipe::format(request.headers())
            {
                return Box::pin(pipe::append(client, session, format, *request)).await;
            }
            let input =
                Input::read_within(connection, request, summary, EVENT_FORM_BYTES_MAX).await;
            *content = Content::Receipt;
            events::append(client, session, input).await.map(reply::receipt)
        }
        // All but an append is boxed: what is moved about with each request stays small.
        O::ListSessions | O::ReadEvents => Box::pin(page(client, route, &request)).await,
        O::FollowSession => Box::pin(tail::open(client, route.session()?, &request)).await,
        O::FollowChanges => Box::pin(changes_stream::open(client)).await,
        O::ReadSession => Box::pin(session::get(client, route.session()?)).await,
        O::CreateSession
        | O::ChangeSession
        | O::ChangeSessionByForm
        | O::HideSession
        | O::ShowSession
        | O::CloseSession => Box::pin(change(client, route, *request)).await,
        O::DeleteSession => Box::pin(delete::delete(client, route.session()?, &request)).await,
        O::StartRun | O::RenewRun | O::StopRun | O::EndRun => {
            Box::pin(runs::change(client, route, *request)).await
        }
        O::ReadRun => Box::pin(runs::current(client, route.session()?)).await,
        O::FollowRun => Box::pin(runs::stream::open(client, route.session()?, &request)).await,
        O::ReadDeletion => Box::pin(delete::read(client, route.session()?, operator)).await,
        O::RedactEvents => {
            Box::pin(super::redact::redact(client, route.session()?, operator, *request)).await
        }
        O::ReadRedactions => {
            Box::pin(super::redact::read(client, route.session()?, operator)).await
        }
        O::IssueToken => Box::pin(token::issue(client, *request)).await,
    }
}

/// Answers with a page, which may be large.
async fn page(client: &Client<'_>, route: &Route<Operation>, request: &Request) -> Handled {
    let mut page = if route.operation == Operation::ListSessions {
        session::list(client, request).await?
    } else {
        events::page(client, route.session()?, request).await?
    };
    reply::charge(&mut page, &client.connection.link)?;
    Ok(client.connection.compressed(request, page))
}

/// Makes or changes a session.
async fn change(client: &Client<'_>, route: &Route<Operation>, request: Request) -> Handled {
    let (operation, input) = (route.operation, Input::read(client.connection, request).await);
    if operation == Operation::CreateSession {
        return create::session(client, input).await;
    }
    let session = route.session()?;
    match operation {
        Operation::HideSession | Operation::ShowSession => {
            let hidden = operation == Operation::HideSession;
            session::update(client, operation, SetHidden { session, hidden, at: 0 }, input).await
        }
        Operation::CloseSession => {
            session::update(client, operation, Close { session, at: 0 }, input).await
        }
        _ => session::patch(client, operation, session, input).await,
    }
}

/// The [`details`] for the OpenAPI document. Its clients have no use for a form that names PATCH.
pub(crate) fn described(operation: Operation) -> Option<Details> {
    (operation != Operation::ChangeSessionByForm).then(|| details(operation))
}

/// What an operation takes and returns. It refuses every name that is not declared here.
pub(super) fn details(operation: Operation) -> Details {
    use Operation as O;
    /// What polyfills of `EventSource` add, and what keeps caches from answering.
    const OF_POLYFILLS: &[&str] =
        &["evs_buffer_size_limit", "evs_last_event_id", "evs_preamble", "r", "_"];
    const REPEATED: &str = "What an earlier request with this `idempotency_key` created";
    const NO_RUN: &str = "No run is active, or not this one";
    const FORKS: &str =
        "Whether the forks that show these events lose them too; required if there are any";
    const SINCE: &str =
        "Sends the runs first that ended after this seq. `join_across` then has no effect";
    const UPGRADED: &str =
        "The connection is a WebSocket from now on; each frame holds events as JSON";
    let seq =
        |name, description, least| parameter(name, description, &from_to(least, i64::MAX as u64));
    match operation {
        O::AppendEvents => {
            Details::json("Appended").created().body_or_query("EventOrBatch").errors(&[
                Code::InvalidEvent,
                Code::InvalidMetadata,
                Code::InvalidRefs,
                Code::ExpectedSeqConflict,
                Code::ProducerSeqConflict,
                Code::ProducerReplayConflict,
                Code::ProducerFenced,
                Code::IdempotencyConflict,
                Code::SessionClosed,
                Code::RunEnded,
            ])
        }
        O::ReadEvents => pages::of_events(),
        O::FollowSession => Details::events()
            .also(101, UPGRADED)
            .parameters([socket_parameters(), event_stream_parameters()].concat())
            .unread_parameters(OF_POLYFILLS)
            .errors(&[
                Code::InvalidCursor,
                Code::InvalidTailBatchSize,
                Code::InvalidParameter,
                Code::InvalidWebsocketUpgrade,
                Code::ResumeInvalidated,
            ]),
        O::CreateSession => Details::json("Session")
            .created()
            .also(200, REPEATED)
            .body_or_query("SessionInput")
            .unread_members(&["creator_principal"])
            .errors(&[
                Code::InvalidEvent,
                Code::InvalidSessionId,
                Code::InvalidMetadata,
                Code::InvalidParameter,
                Code::Forbidden,
                Code::ForbiddenSession,
                Code::ForbiddenTenant,
                Code::SessionNotFound,
                Code::SessionExists,
                Code::IdempotencyConflict,
                Code::IdInUse,
                Code::SessionStoreBackpressure,
            ]),
        O::ListSessions => Details::json("SessionPage").parameters(list_parameters()).errors(&[
            Code::InvalidLimit,
            Code::InvalidCursor,
            Code::InvalidListQuery,
            Code::InvalidMetadata,
            Code::ForbiddenTenant,
        ]),
        O::ReadSession => Details::json("Session"),
        O::ChangeSession => Details::json("Session").body_or_query("SessionChange").errors(&[
            Code::InvalidSession,
            Code::InvalidMetadata,
            Code::InvalidParameter,
            Code::ExpectedVersionConflict,
            Code::SessionStoreBackpressure,
        ]),
        O::ChangeSessionByForm => details(O::ChangeSession).unread_members(&["_method"]),
        O::HideSession | O::ShowSession | O::CloseSession => {
            Details::json("Session").errors(&[Code::SessionImporting])
        }
        O::DeleteSession => Details::json("Deleted")
            .parameters(deletion_parameters())
            .errors(&[Code::InvalidParameter]),
        O::ReadDeletion => Details::json("Deletion"),
        O::RedactEvents => Details::json("Redactions")
            .body("SeqRange")
            .parameters([life(), parameter("forks", FORKS, &sessions::openapi::boolean())])
            .errors(&[
                Code::InvalidParameter,
                Code::ResumeInvalidated,
                Code::ForksKeepText,
                Code::SessionImporting,
            ]),
        O::ReadRedactions => Details::json("Redactions"),
        O::StartRun => {
            Details::json("RunStarted").created().also(200, REPEATED).body("RunInput").errors(&[
                Code::InvalidParameter,
                Code::InvalidMetadata,
                Code::RunActive,
                Code::SessionClosed,
                Code::SessionStoreBackpressure,
            ])
        }
        O::ReadRun => Details::json("ActiveRun").also(204, NO_RUN),
        O::FollowRun => Details::events()
            .also(204, NO_RUN)
            .parameters([
                seq("since", SINCE, 0),
                types(),
                join(),
                life(),
                join_ignore(),
                last_event_id(),
                exclude_types(),
                join_across(),
            ])
            .unread_parameters(OF_POLYFILLS)
            // TanStack AI's `joinRun` adds the first two. The stream always has payloads alone.
            .unread_parameters(&["offset", "runId", "view"])
            .errors(&[Code::InvalidCursor, Code::InvalidParameter, Code::ResumeInvalidated]),
        O::RenewRun => Details::json("RunRenewed")
            .parameters([run(false)])
            .errors(&[Code::RunEnded, Code::SessionImporting]),
        O::StopRun => Details::json("RunStopping")
            .also(204, NO_RUN)
            .parameters([run(true)])
            .body("RunStopInput")
            // TanStack AI sends these to its `cancelUrl`.
            .unread_members(&["runId", "threadId"])
            .errors(&[Code::InvalidParameter]),
        O::EndRun => Details::json("RunEnded")
            .parameters([run(false)])
            .body("RunEndInput")
            .errors(&[Code::InvalidParameter, Code::RunEnded]),
        O::FollowChanges => {
            Details::events().unread_parameters(OF_POLYFILLS).unread_parameters(&["lastEventId"])
        }
        O::IssueToken => Details::json("IssuedToken").body("TokenRequest").errors(&[
            Code::InvalidIssueRequest,
            Code::ForbiddenTenant,
            Code::NotFound,
        ]),
    }
}

//! The routes of the two older APIs. A route is a row in the table, an arm in [`handle`] and an arm
//! in [`details`].

use http::headers::takes_json;
use http::params::percent_decode;
use http::{Handled, Problem, Request, body};
use hyper::Method;
use model::context::Kind;
use model::error::Code;
use model::fork::is_keeper;
use model::ids::SessionId;
use model::limits::{CONTEXT_ID_BYTES_MAX, MESSAGES_LIMIT_DEFAULT, MESSAGES_LIMIT_MAX};
use serde_json::json;
use sessions::audit::{Actor, Entry};
use sessions::openapi::names::{RouteNames, check_headers};
use sessions::openapi::{Details, Named, count, integer, parameter, time};
use sessions::route::{head_as_get, resolve, segments};
use sessions::{Client, Input, audit, input};

use super::message::refuse;
use super::search::search;
use super::{Api, Contexts};

// Operation, method, path, access, action in the audit trail, summary.
sessions::routes! {
    PutContext PUT "/v1/contexts/{id}" Token ContextChange
        "Create a context, or replace its settings";
    ReadContext GET "/v1/contexts/{id}" Token ContextRead "Read the settings of a context";
    DeleteContext DELETE "/v1/contexts/{id}" Token ContextDelete
        "Have a context take no more messages";
    EraseContext POST "/v1/contexts/{id}/erase" Token ContextDelete
        "Erase a context and its messages";
    SearchContexts POST "/v1/contexts/search" Token ContextRead
        "Find contexts and conversations by their metadata";
    ReplaceContextMetadata PATCH "/v1/contexts/{id}/metadata" Token ContextChange
        "Replace the metadata of a context";
    AppendContextMessage POST "/v1/contexts/{id}/messages" Token ContextChange
        "Append a message to a context";
    ReadContextMessages GET "/v1/contexts/{id}/messages" Token ContextRead
        "Read messages of a context in their order";
    ReadNewestContextMessages GET "/v1/contexts/{id}/tail" Token ContextRead
        "Read the newest messages of a context";
    ReadContextWindow GET "/v1/contexts/{id}/context" Token ContextRead
        "Read the messages of a context that a model is shown";
    CompactContext POST "/v1/contexts/{id}/compact" Token ContextChange
        "Replace the window of a context";
    FollowContext GET "/v1/contexts/{id}/stream" Token ContextRead "Follow a context";
    PutConversation PUT "/v1/conversations/{id}" Token ContextChange
        "Create a conversation, or replace its settings";
    ReadConversation GET "/v1/conversations/{id}" Token ContextRead
        "Read the settings of a conversation";
    DeleteConversation DELETE "/v1/conversations/{id}" Token ContextDelete
        "Have a conversation take no more messages";
    EraseConversation POST "/v1/conversations/{id}/erase" Token ContextDelete
        "Erase a conversation and its messages";
    AppendConversationMessage POST "/v1/conversations/{id}/messages" Token ContextChange
        "Append a message to a conversation";
    ReadConversationMessages GET "/v1/conversations/{id}/messages" Token ContextRead
        "Read messages of a conversation in their order";
    ReadNewestConversationMessages GET "/v1/conversations/{id}/tail" Token ContextRead
        "Read the newest messages of a conversation";
}

/// The API that a path belongs to; `None` for paths of other APIs.
pub(crate) fn kind(path: &str) -> Option<Kind> {
    let mut segments = segments(path);
    match (segments.next(), segments.next()) {
        (Some("v1"), Some("contexts")) => Some(Kind::Context),
        (Some("v1"), Some("conversations")) => Some(Kind::Conversation),
        _ => None,
    }
}

/// Handles a request whose path belongs to one of the two APIs.
pub(crate) async fn serve(
    client: Client<'_>,
    contexts: &Contexts,
    kind: Kind,
    request: Request,
) -> Handled {
    let found = resolve(ROUTES, head_as_get(request.method()), request.uri().path())?;
    if found.row.operation == Operation::SearchContexts {
        let action = found.row.action;
        let input = Input::read(client.connection, request).await?;
        let reply = search(&client, &input).await;
        audit::answered(audit::outcome(&reply), || (Actor::of(&client), Entry::new(action, None)));
        return reply;
    }
    let (row, id) = (found.row, id(found.parameters[0]).ok_or(Code::InvalidId)?);
    if !takes_json(request.headers()) {
        return Err(Code::NotAcceptable.into());
    }
    let api = Api { client, contexts, kind, id };
    let reply = handle(&api, row.operation, request).await;
    audit::answered(audit::outcome(&reply), || {
        (Actor::of(&api.client), Entry::new(row.action, Some(api.id.as_str())))
    });
    reply.map_err(rate_limited)
}

/// No client of the older APIs sends this operation, so it is as strict as the sessions API.
async fn refuse_unknown_names(
    api: &Api<'_>,
    operation: Operation,
    request: Request,
) -> Result<(), Problem> {
    let details = details(operation).expect("the operation is described");
    let names = RouteNames::of(&details, &Named::new());
    check_headers(&request)?;
    names.query.check_query(request.uri().query().unwrap_or_default())?;
    names.body.check_body(Input::read(api.client.connection, request).await?.body())
}

async fn handle(api: &Api<'_>, operation: Operation, request: Request) -> Handled {
    use Operation as O;
    let query = || input::query(&request);
    match operation {
        O::ReadContext | O::ReadConversation => api.read().await,
        O::DeleteContext | O::DeleteConversation => api.delete().await,
        O::EraseContext | O::EraseConversation => {
            let query = query()?;
            refuse_unknown_names(api, operation, request).await?;
            api.erase(&query).await
        }
        O::SearchContexts => unreachable!("it names no context, and the caller serves it"),
        O::ReadContextMessages | O::ReadConversationMessages => api.messages(&query()?).await,
        O::ReadNewestContextMessages | O::ReadNewestConversationMessages => {
            api.tail(&query()?).await
        }
        O::ReadContextWindow => api.window(&query()?).await,
        O::FollowContext => api.stream(&request).await,
        O::PutContext => with_body(api, request, Some(Code::InvalidContextConfig), Api::put).await,
        O::PutConversation => with_body(api, request, None, Api::put).await,
        O::ReplaceContextMetadata => {
            with_body(api, request, Some(Code::InvalidMetadata), Api::set_metadata).await
        }
        O::AppendContextMessage | O::AppendConversationMessage => {
            with_body(api, request, Some(Code::InvalidMessage), Api::append).await
        }
        O::CompactContext => {
            with_body(api, request, Some(Code::InvalidReplacement), Api::compact).await
        }
    }
}

/// Calls a handler with the request's parameters. These APIs have always treated a body that is
/// neither JSON nor a form as an empty one: `without` is the error if the handler needs parameters.
async fn with_body<'a>(
    api: &Api<'a>,
    request: Request,
    without: Option<Code>,
    handler: impl AsyncFnOnce(&Api<'a>, &Input) -> Handled,
) -> Handled {
    body::is_plain(request.headers())?;
    let input = match Input::read(api.client.connection, request).await {
        Err(Problem::Refused(refusal)) if refusal.code == Code::UnsupportedMediaType => {
            without.map_or_else(|| Ok(Input::default()), |code| Err(refuse(code, refusal.message)))
        }
        input => input,
    }?;
    handler(api, &input).await.map_err(|problem| input.explain(problem))
}

/// These APIs have one code for all backpressure.
fn rate_limited(problem: Problem) -> Problem {
    let (code, message) = (problem.code(), problem.refusal().message);
    if !matches!(code, Code::EventStoreBackpressure | Code::SessionStoreBackpressure) {
        return problem;
    }
    // A message that differs from the code's default names the cause.
    if message == code.message() {
        Code::RateLimited.into()
    } else {
        refuse(Code::RateLimited, message)
    }
}

fn id(segment: &str) -> Option<SessionId> {
    let id = percent_decode(segment)?;
    let is_valid = id.len() <= CONTEXT_ID_BYTES_MAX && !id.contains('\0') && !is_keeper(&id);
    SessionId::new(id).filter(|_| is_valid)
}

pub(crate) fn audit_entry(method: &Method, path: &str) -> Entry {
    Entry::of_match(resolve(ROUTES, head_as_get(method), path))
}

/// The OpenAPI description of an operation; `None` for a WebSocket, which OpenAPI cannot describe.
pub(super) fn details(operation: Operation) -> Option<Details> {
    use Operation as O;
    const CONTEXT: &[Code] = &errors(Code::ContextNotFound, Code::ContextTombstoned);
    const CONVERSATION: &[Code] = &errors(Code::ConversationNotFound, Code::ConversationTombstoned);
    let (name, tag, errors) = match kind(ROUTES[operation as usize].path)? {
        Kind::Context => ("Context", "Contexts", CONTEXT),
        Kind::Conversation => ("Conversation", "Conversations", CONVERSATION),
    };
    let default = u32::try_from(MESSAGES_LIMIT_DEFAULT).expect("a page is small");
    let limit = count("limit", "Messages at most", 1, MESSAGES_LIMIT_MAX, default);
    let number = |name, description, least| parameter(name, description, &integer(least));
    let signed = json!({"type": "integer", "format": "int64"});
    let details = match operation {
        O::PutContext | O::PutConversation => Details::json(name)
            .body(&format!("{name}Input"))
            .errors(&[Code::InvalidContextConfig, Code::InvalidMetadata]),
        O::ReadContext | O::ReadConversation => Details::json(name),
        O::DeleteContext | O::DeleteConversation => Details::empty(204),
        O::EraseContext | O::EraseConversation => Details::json("Deletion")
            .parameters([parameter("created_at", "Only if it was created then", &time())]),
        O::SearchContexts => {
            Details::json("ContextIds").body("ContextSearch").errors(&[Code::InvalidPagination])
        }
        O::ReplaceContextMetadata => {
            Details::json(name).body("MetadataInput").errors(&[Code::InvalidMetadata])
        }
        O::AppendContextMessage | O::AppendConversationMessage => {
            Details::json(&format!("{name}Receipt"))
                .created()
                .body(&format!("{name}MessageAppend"))
                .errors(&[Code::InvalidMessage, Code::InvalidMetadata])
        }
        O::ReadContextMessages | O::ReadConversationMessages => {
            Details::json("MessagePage").errors(&[Code::InvalidPagination]).parameters([
                limit,
                parameter("from_seq", "The first message; below 0, the newest so many", &signed),
                number("to_seq", "The last message", 0),
                number("cursor", "Messages after this seq, without from_seq", 0),
            ])
        }
        O::ReadNewestContextMessages | O::ReadNewestConversationMessages => {
            Details::json("MessageList")
                .parameters([limit, number("offset", "Messages left out at the newest end", 0)])
                .errors(&[Code::InvalidPagination])
        }
        O::ReadContextWindow => Details::json("Window").parameters([
            number("budget_tokens", "Only the newest messages that fit it", 1),
            number("if_version", "The version that the context must have", 0),
        ]),
        O::CompactContext => Details::json("Compacted")
            .body("Compaction")
            .errors(&[Code::InvalidReplacement, Code::InvalidReplacementMessage]),
        O::FollowContext => return None,
    };
    Some(details.resource(tag, errors))
}

/// The errors that every operation on a context or a conversation can return.
const fn errors(missing: Code, tombstoned: Code) -> [Code; 7] {
    use Code::{Conflict, IdInUse, InvalidId, InvalidParameter, RateLimited};
    [InvalidId, InvalidParameter, missing, tombstoned, Conflict, IdInUse, RateLimited]
}

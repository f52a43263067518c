//! `GET /openapi.json`: the clients' routes as an OpenAPI document, made from the table that requests are
//! routed by.

mod contexts;
mod runs;
mod schemas;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use model::error::Code;
use model::limits::{
    LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX, PAGE_LIMIT_DEFAULT, PAGE_LIMIT_MAX, TAIL_BATCH_MAX,
};
use model::route::{Access, Operation, ROUTES, Route};
use serde_json::{Map, Value, json};

/// The document.
pub(crate) fn description() -> Bytes {
    static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| Bytes::from(document().to_string()));
    DOCUMENT.clone()
}

fn document() -> Value {
    let mut paths = Map::new();
    for route in ROUTES {
        let Some(details) = details(route.operation) else { continue };
        let path = paths.entry(route.path).or_insert_with(|| json!({}));
        path[route.method.to_ascii_lowercase()] = operation(route, details);
    }
    contexts::add_paths(&mut paths);
    let mut schemas = schemas::all();
    contexts::add_schemas(&mut schemas);
    runs::add_schemas(&mut schemas);
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Starcite",
            "description": "Sessions: ordered, append-only logs of events.",
            "version": env!("CARGO_PKG_VERSION"),
            "license": {"name": env!("CARGO_PKG_LICENSE"), "identifier": env!("CARGO_PKG_LICENSE")},
        },
        "servers": [{"url": "/"}],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {"token": {
                "type": "http",
                "scheme": "bearer",
                "bearerFormat": "JWT",
                "description": "Needed if the server is set up for tokens",
            }},
        },
    })
}

/// What the table of routes does not say about an operation.
struct Details {
    query: Vec<Value>,
    /// Name of the body's schema.
    body: Option<&'static str>,
    status: u16,
    answer: Value,
    /// Refusals that not every operation has.
    refusals: &'static [Code],
}

/// Refusals of whatever a client asks for.
const REFUSALS: &[Code] = &[
    Code::MalformedRequest,
    Code::InvalidParameters,
    Code::Unauthorized,
    Code::ForbiddenScope,
    Code::ForbiddenOrigin,
    Code::NotAcceptable,
    Code::TooManyRefusals,
    Code::TenantRateLimited,
    Code::EventStoreBackpressure,
    Code::InternalError,
    Code::RaftTimeout,
    Code::RaftUnavailable,
    Code::ClusterDivided,
    Code::IssuerUnavailable,
];

/// Refusals of what is about one session.
const SESSION_REFUSALS: &[Code] =
    &[Code::InvalidSessionId, Code::ForbiddenSession, Code::ForbiddenTenant, Code::SessionNotFound];

/// Refusals of what has a body.
const BODY_REFUSALS: &[Code] = &[
    Code::InvalidJson,
    Code::RequestTimeout,
    Code::PayloadTooLarge,
    Code::UnsupportedMediaType,
    Code::ClusterUpgrading,
    Code::SessionImporting,
];

/// Refusals of changes without a body.
const CHANGE_REFUSALS: &[Code] = &[Code::ClusterUpgrading, Code::SessionImporting];

/// `None` for what this format cannot describe or a client has no use for: a socket, the form that stands
/// for another method, and operators' routes.
fn details(operation: Operation) -> Option<Details> {
    let row = |status, body, refusals| Details {
        query: Vec::new(),
        body,
        status,
        answer: content("application/json", &reference("Session")),
        refusals,
    };
    let page = |query, schema, refusals| Details {
        query,
        body: None,
        status: 200,
        answer: content("application/json", &reference(schema)),
        refusals,
    };
    let open = |schema: Value, media| Details {
        query: Vec::new(),
        body: None,
        status: 200,
        answer: content(media, &schema),
        refusals: &[],
    };
    let after = || count("cursor", "Events after this seq", 0, i64::MAX as u64, 0);
    let last = |least, most| {
        let description = "So many events before the end, in place of `cursor`";
        parameter("last", description, &from_to(least, most))
    };
    Some(match operation {
        Operation::CreateSession => row(
            201,
            Some("SessionInput"),
            &[
                Code::InvalidEvent,
                Code::InvalidSessionId,
                Code::InvalidMetadata,
                Code::InvalidParameter,
                Code::ForbiddenSession,
                Code::ForbiddenTenant,
                Code::SessionNotFound,
                Code::SessionExists,
                Code::IdempotencyConflict,
                Code::IdInUse,
                Code::SessionStoreBackpressure,
            ],
        ),
        Operation::ChangeSession => row(
            200,
            Some("SessionChange"),
            &[
                Code::InvalidSession,
                Code::InvalidMetadata,
                Code::InvalidParameter,
                Code::ExpectedVersionConflict,
                Code::SessionStoreBackpressure,
            ],
        ),
        Operation::ReadSession => row(200, None, &[]),
        Operation::HideSession | Operation::ShowSession | Operation::CloseSession => {
            row(200, None, CHANGE_REFUSALS)
        }
        Operation::DeleteSession => page(
            vec![
                parameter(
                    "created_at",
                    "The `created_at` of the session: a repetition never deletes a later one with the same id",
                    &json!({"type": "string", "format": "date-time"}),
                ),
                parameter(
                    "forks",
                    "Whether its forks and their forks are deleted too, as far as the forks between them exist",
                    &json!({"type": "boolean"}),
                ),
            ],
            "Deleted",
            &[Code::InvalidParameter, Code::ClusterUpgrading],
        ),
        Operation::StartRun => Details {
            body: Some("RunInput"),
            status: 201,
            ..page(
                Vec::new(),
                "RunStarted",
                &[
                    Code::InvalidParameter,
                    Code::InvalidMetadata,
                    Code::RunActive,
                    Code::SessionClosed,
                    Code::SessionStoreBackpressure,
                ],
            )
        },
        Operation::RenewRun => page(
            Vec::new(),
            "RunRenewed",
            &[Code::RunEnded, Code::ClusterUpgrading, Code::SessionImporting],
        ),
        Operation::StopRun => Details {
            body: Some("RunStopInput"),
            ..page(Vec::new(), "RunStopping", &[Code::InvalidParameter])
        },
        Operation::EndRun => Details {
            body: Some("RunEndInput"),
            ..page(Vec::new(), "RunEnded", &[Code::InvalidParameter, Code::RunEnded])
        },
        Operation::ReadRun => page(Vec::new(), "ActiveRun", &[]),
        Operation::FollowRun => Details {
            answer: content("text/event-stream", &json!({"type": "string"})),
            ..page(
                vec![
                    parameter(
                        "since",
                        "Sends the runs first that ended after this seq",
                        &from_to(0, i64::MAX as u64),
                    ),
                    types(),
                    join(),
                    life(),
                    join_ignore(),
                    last_event_id(),
                ],
                "EventPage",
                &[Code::InvalidCursor, Code::InvalidParameter, Code::ResumeInvalidated],
            )
        },
        Operation::ReadDeletion => page(Vec::new(), "Deletion", &[Code::ClusterUpgrading]),
        Operation::AppendEvents => Details {
            query: Vec::new(),
            body: Some("EventOrBatch"),
            status: 201,
            answer: content("application/json", &reference("Appended")),
            refusals: &[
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
            ],
        },
        // Not `view`: clients that are made of this description expect whole events.
        Operation::ReadEvents => page(
            vec![
                after(),
                last(1, PAGE_LIMIT_MAX.into()),
                parameter(
                    "before",
                    "The events just before this seq, in place of `cursor`",
                    &from_to(1, i64::MAX as u64),
                ),
                count("limit", "Events at most", 1, PAGE_LIMIT_MAX.into(), PAGE_LIMIT_DEFAULT),
                types(),
                join(),
                life(),
                join_ignore(),
            ],
            "EventPage",
            &[
                Code::InvalidCursor,
                Code::InvalidLimit,
                Code::InvalidParameter,
                Code::ResumeInvalidated,
                Code::ArchiveReadUnavailable,
                Code::EventGapDetected,
            ],
        ),
        Operation::ListSessions => page(
            vec![
                count("limit", "Sessions at most", 1, LIST_LIMIT_MAX.into(), LIST_LIMIT_DEFAULT),
                parameter(
                    "cursor",
                    "Sessions behind this place: the `next_cursor` of a page in the same order, or an id",
                    &json!({"type": "string", "minLength": 1}),
                ),
                parameter(
                    "order",
                    "By id, or the newest activity first",
                    &json!({"type": "string", "enum": ["id", "recent"], "default": "id"}),
                ),
                parameter(
                    "include",
                    "Gives each session its newest event; `limit` is then 100 at most",
                    &json!({"type": "string", "enum": ["last_event"]}),
                ),
                parameter(
                    "archived",
                    "Whether hidden sessions are listed",
                    &json!({"type": "string", "enum": ["false", "true", "all"], "default": "false"}),
                ),
                parameter(
                    "forked_from",
                    "Forks of this session alone",
                    &json!({"type": "string", "minLength": 1}),
                ),
                parameter(
                    "metadata.user",
                    "Sessions whose metadata has this text as `user`",
                    &json!({"type": "string"}),
                ),
                filters(),
            ],
            "SessionPage",
            &[
                Code::InvalidLimit,
                Code::InvalidCursor,
                Code::InvalidListQuery,
                Code::InvalidMetadata,
            ],
        ),
        Operation::FollowSession => Details {
            query: vec![
                after(),
                last(0, u32::MAX.into()),
                count("batch_size", "Events in a frame at most", 1, TAIL_BATCH_MAX.into(), 1),
                for_events_alone(types()),
                for_events_alone(join()),
                parameter(
                    "view",
                    "`payload` for payloads alone; with server-sent events only",
                    &json!({"type": "string", "enum": ["payload"]}),
                ),
                life(),
                for_events_alone(join_ignore()),
                for_events_alone(last_event_id()),
            ],
            answer: content("text/event-stream", &json!({"type": "string"})),
            ..page(
                Vec::new(),
                "EventPage",
                &[
                    Code::InvalidCursor,
                    Code::InvalidTailBatchSize,
                    Code::InvalidParameter,
                    Code::InvalidWebsocketUpgrade,
                    Code::ResumeInvalidated,
                ],
            )
        },
        Operation::FollowChanges => Details {
            answer: content("text/event-stream", &json!({"type": "string"})),
            ..page(Vec::new(), "EventPage", &[Code::ClusterUpgrading])
        },
        Operation::IssueToken => Details {
            body: Some("TokenRequest"),
            ..page(
                Vec::new(),
                "IssuedToken",
                &[Code::InvalidIssueRequest, Code::ForbiddenTenant, Code::NotFound],
            )
        },
        Operation::Live | Operation::Ready => open(reference("Health"), "application/json"),
        Operation::Metrics => open(json!({"type": "string"}), "text/plain"),
        Operation::Description => open(schemas::any_object(), "application/json"),
        Operation::ChangeSessionByForm
        | Operation::OpenSocket
        | Operation::OpenContextSocket
        | Operation::Page
        | Operation::Script
        | Operation::Demo
        | Operation::DemoFile
        | Operation::Status
        | Operation::ReadyNodes
        | Operation::Drained
        | Operation::Group
        | Operation::Members
        | Operation::AnyEvents
        | Operation::AnySessions
        | Operation::Overview
        | Operation::Import
        | Operation::Drain
        | Operation::Undrain
        | Operation::Transfer
        | Operation::Release
        | Operation::MoveSessions
        | Operation::DoubleGroups
        | Operation::AddMember
        | Operation::RemoveMember => return None,
    })
}

fn operation(route: &Route, details: Details) -> Value {
    let Details { query, body, status, answer, refusals } = details;
    let is_about_session = route.path.contains("{id}");
    let mut parameters = Vec::new();
    if is_about_session {
        parameters.push(id());
    }
    if route.path.contains("{run}") {
        parameters.push(run(route.operation));
    }
    parameters.extend(query);
    let mut responses = Map::new();
    let mut success = json!({"description": "Done"});
    success["content"] = answer;
    if matches!(route.operation, Operation::StartRun | Operation::CreateSession) {
        let mut known = success.clone();
        known["description"] = json!("What an earlier request with this `idempotency_key` created");
        responses.insert("200".to_owned(), known);
    }
    responses.insert(status.to_string(), success);
    if matches!(route.operation, Operation::ReadRun | Operation::FollowRun | Operation::StopRun) {
        responses
            .insert("204".to_owned(), json!({"description": "No run is active, or not this one"}));
    }
    if route.operation == Operation::FollowSession {
        let description =
            "The connection is a WebSocket from now on; each frame holds events as JSON";
        responses.insert("101".to_owned(), json!({"description": description}));
    }
    if route.operation == Operation::Ready {
        let content = content("application/json", &reference("Health"));
        let description = "The node does not take requests yet, or not now";
        responses.insert("503".to_owned(), json!({"description": description, "content": content}));
    }
    let mut described = json!({
        "operationId": format!("{:?}", route.operation),
        "summary": route.summary,
        "tags": [tag(route.path)],
        "parameters": parameters,
    });
    if let Some(schema) = body {
        let content = content("application/json", &reference(schema));
        described["requestBody"] = json!({"required": true, "content": content});
    }
    if route.access != Access::Open {
        let session: &[Code] = if is_about_session { SESSION_REFUSALS } else { &[] };
        let body: &[Code] = if body.is_some() { BODY_REFUSALS } else { &[] };
        responses.extend(refused([REFUSALS, session, body, refusals].concat()));
        described["security"] = json!([{}, {"token": []}]);
    }
    described["responses"] = responses.into();
    described
}

/// The group of an operation: generated clients have a class or a folder for each.
fn tag(path: &str) -> &'static str {
    let begins = |starts: &[&str]| starts.iter().any(|start| path.starts_with(start));
    if path.contains("/runs") {
        "Runs"
    } else if ["/append", "/events", "/tail"].iter().any(|end| path.ends_with(end)) {
        "Events"
    } else if begins(&["/v1/sessions", "/v1/deletions", "/v1/changes"]) {
        "Sessions"
    } else {
        "Server"
    }
}

/// Refusals by their status, with their codes.
fn refused(codes: Vec<Code>) -> impl Iterator<Item = (String, Value)> {
    let mut by_status = BTreeMap::<u16, Vec<String>>::new();
    for code in codes {
        let text = format!("`{}`: {}", code.name(), code.message());
        by_status.entry(code.status()).or_default().push(text);
    }
    by_status.into_iter().map(|(status, texts)| {
        let content = content("application/json", &reference("ErrorResponse"));
        let description = texts.join("\n\n");
        (status.to_string(), json!({"description": description, "content": content}))
    })
}

fn content(media: &str, schema: &Value) -> Value {
    json!({media: {"schema": schema}})
}

fn reference(schema: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{schema}")})
}

/// The id in a path.
fn id() -> Value {
    let schema = json!({"type": "string", "minLength": 1});
    json!({"name": "id", "in": "path", "required": true, "schema": schema})
}

/// The run in a path. Its worker knows the number; a client that stops it need not.
fn run(operation: Operation) -> Value {
    let mut parameter = json!({"name": "run", "in": "path", "required": true});
    if operation == Operation::StopRun {
        parameter["description"] = "A run, or `current` for the active one".into();
        parameter["schema"] = json!({"type": "string", "minLength": 1});
    } else {
        parameter["schema"] = schemas::integer(1);
    }
    parameter
}

fn parameter(name: &str, description: &str, schema: &Value) -> Value {
    json!({"name": name, "in": "query", "description": description, "schema": schema})
}

/// The types of events that are shown.
fn types() -> Value {
    let description =
        "Events of these types alone, with commas between them; `*` at the end stands for any rest";
    parameter("types", description, &json!({"type": "string", "minLength": 1}))
}

fn life() -> Value {
    let description = "The `created_at` of the session: a later one with the same id is refused";
    parameter("created_at", description, &json!({"type": "string", "format": "date-time"}))
}

fn last_event_id() -> Value {
    let description = "Counts as the header `Last-Event-ID` where that is absent";
    parameter("lastEventId", description, &json!({"type": "string", "pattern": "^[0-9]{1,18}$"}))
}

fn join_ignore() -> Value {
    let description =
        "With `join`: more members that may differ, as paths with commas between them";
    parameter("join_ignore", description, &json!({"type": "string", "minLength": 1}))
}

/// The text in which joined events differ.
fn join() -> Value {
    let description =
        "Neighbours that differ in the text at this path of the payload are one event";
    parameter("join", description, &json!({"type": "string", "minLength": 1}))
}

/// A parameter that a WebSocket does not take.
fn for_events_alone(mut parameter: Value) -> Value {
    if let Some(Value::String(description)) = parameter.get_mut("description") {
        description.push_str("; with server-sent events only");
    }
    parameter
}

fn from_to(least: u32, most: u64) -> Value {
    let mut schema = schemas::integer(least);
    schema["maximum"] = most.into();
    schema
}

/// A number with its least and its most. Only the text has its default: some clients send a `default`
/// always, also beside a parameter that excludes this one.
fn count(name: &str, description: &str, least: u32, most: u64, default: u32) -> Value {
    let description = format!("{description}; {default} if absent");
    parameter(name, &description, &from_to(least, most))
}

/// Metadata to filter by, as `metadata.KEY=TEXT`. The server takes `metadata[KEY]=TEXT` too, but clients for
/// Java do not compile if an object with any keys has the style `deepObject`.
fn filters() -> Value {
    let schema = json!({
        "type": "object",
        "propertyNames": {"pattern": r"^metadata\..+$"},
        "additionalProperties": {"type": "string"},
    });
    let description = "The same for any keys, each given as `metadata.KEY`";
    let mut filters = parameter("metadata", description, &schema);
    filters["style"] = "form".into();
    filters["explode"] = true.into();
    filters
}

//! The parts of the OpenAPI description that all APIs share.

use std::collections::BTreeMap;
use std::fmt::Debug;

use model::error::Code;
use serde_json::{Map, Value, json};

use crate::route::{Access, Row};

/// Refusals of whatever a client asks for.
pub const REFUSALS: &[Code] = &[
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
pub const BODY_REFUSALS: &[Code] = &[
    Code::InvalidJson,
    Code::RequestTimeout,
    Code::PayloadTooLarge,
    Code::UnsupportedMediaType,
    Code::ClusterUpgrading,
    Code::SessionImporting,
];

/// What a table of routes does not say about an operation.
#[derive(Debug)]
pub struct Details {
    /// The parameters other than the session's id.
    pub query: Vec<Value>,
    /// Name of the body's schema.
    pub body: Option<&'static str>,
    pub status: u16,
    pub answer: Value,
    /// Another status that is no refusal, and its description.
    pub also: Option<(u16, &'static str)>,
    /// Refusals that not every operation has.
    pub refusals: &'static [Code],
}

impl Details {
    /// An operation that responds with 200 and JSON of a schema.
    pub fn json(schema: &str, refusals: &'static [Code]) -> Details {
        let answer = content("application/json", &reference(schema));
        Details { query: Vec::new(), body: None, status: 200, answer, also: None, refusals }
    }

    /// An operation that responds with 200 and text.
    pub fn text(media: &str, refusals: &'static [Code]) -> Details {
        Details {
            answer: content(media, &json!({"type": "string"})),
            ..Details::json("", refusals)
        }
    }
}

/// Adds the routes of a table for which there are details.
pub fn add_paths<O: Copy + Debug>(
    paths: &mut Map<String, Value>,
    rows: &[Row<O>],
    details: fn(O) -> Option<Details>,
) {
    for row in rows {
        let Some(details) = details(row.operation) else { continue };
        let path = paths.entry(row.path).or_insert_with(|| json!({}));
        path[row.method.to_ascii_lowercase()] = operation(row, details);
    }
}

fn operation(route: &Row<impl Debug>, details: Details) -> Value {
    let Details { query, body, status, answer, also, refusals } = details;
    let is_about_session = route.path.contains("{id}");
    let mut parameters = Vec::new();
    if is_about_session {
        parameters.push(id());
    }
    parameters.extend(query);
    let mut responses = Map::new();
    if let Some((status, description)) = also {
        let mut response = json!({"description": description});
        if !matches!(status, 101 | 204) {
            response["content"] = answer.clone();
        }
        responses.insert(status.to_string(), response);
    }
    responses.insert(status.to_string(), json!({"description": "Done", "content": answer}));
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
pub fn refused(codes: Vec<Code>) -> impl Iterator<Item = (String, Value)> {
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

pub fn content(media: &str, schema: &Value) -> Value {
    json!({media: {"schema": schema}})
}

pub fn reference(schema: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{schema}")})
}

/// The id in a path.
pub fn id() -> Value {
    let schema = json!({"type": "string", "minLength": 1});
    json!({"name": "id", "in": "path", "required": true, "schema": schema})
}

pub fn parameter(name: &str, description: &str, schema: &Value) -> Value {
    json!({"name": name, "in": "query", "description": description, "schema": schema})
}

pub fn from_to(least: u32, most: u64) -> Value {
    let mut schema = integer(least);
    schema["maximum"] = most.into();
    schema
}

/// A number with its least and its most. Only the text has its default: some clients send a
/// `default` always, also beside a parameter that excludes this one.
pub fn count(name: &str, description: &str, least: u32, most: u64, default: u32) -> Value {
    let description = format!("{description}; {default} if absent");
    parameter(name, &description, &from_to(least, most))
}

/// An object with any fields.
pub fn any_object() -> Value {
    reference("JsonObject")
}

pub fn optional_object() -> Value {
    json!({"anyOf": [any_object(), {"type": "null"}]})
}

/// An integer that may need 64 bits.
pub fn integer(least: u32) -> Value {
    json!({"type": "integer", "format": "int64", "minimum": least})
}

pub fn optional_integer(least: u32) -> Value {
    json!({"type": ["integer", "null"], "format": "int64", "minimum": least})
}

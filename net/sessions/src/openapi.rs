//! The parts of the OpenAPI description that all APIs share.

pub mod names;

use std::collections::BTreeMap;
use std::fmt::Debug;

use model::error::Code;
use serde_json::{Map, Value, json};

use crate::route::{Access, Row, segments};

/// The errors of every request.
const REFUSALS: &[Code] = &[
    Code::MalformedRequest,
    Code::InvalidParameters,
    Code::InvalidParameter,
    Code::Unauthorized,
    Code::ForbiddenScope,
    Code::ForbiddenOrigin,
    Code::CallerSuspended,
    Code::NotAcceptable,
    Code::TooManyRefusals,
    Code::TenantRateLimited,
    Code::UserRateLimited,
    Code::EventStoreBackpressure,
    Code::InternalError,
    Code::RaftTimeout,
    Code::RaftUnavailable,
    Code::ClusterDivided,
    Code::ClusterNotOpen,
    Code::IssuerUnavailable,
];

/// The errors of a request about one session.
const SESSION_REFUSALS: &[Code] =
    &[Code::InvalidSessionId, Code::ForbiddenSession, Code::ForbiddenTenant, Code::SessionNotFound];

/// The errors of a request with a body.
const BODY_REFUSALS: &[Code] = &[
    Code::InvalidJson,
    Code::RequestTimeout,
    Code::PayloadTooLarge,
    Code::UnsupportedMediaType,
    Code::SessionImporting,
];

/// Declares schemas of objects, by name. A `?` after a field's name makes the field optional.
#[macro_export]
macro_rules! schemas {
    ($($name:ident { $($field:literal: $schema:expr),* $(,)? })*) => {
        serde_json::Map::from_iter([$(
            (stringify!($name).to_owned(), $crate::openapi::object(&[$(($field, &$schema)),*]))
        ),*])
    };
}

/// Schemas by name, or operations by path.
pub type Named = Map<String, Value>;

/// What a table of routes does not say about an operation. Its [`names`] follow from it too.
#[derive(Debug, Default)]
pub struct Details {
    parameters: Vec<Value>,
    body: Option<Value>,
    has_members_in_query: bool,
    unread_parameters: Vec<&'static str>,
    unread_members: &'static [&'static str],
    status: u16,
    content: Option<Value>,
    also: Vec<(u16, &'static str)>,
    errors: &'static [Code],
    /// The tag and the errors of an operation whose `{id}` is not a session.
    resource: Option<(&'static str, &'static [Code])>,
}

impl Details {
    /// An operation that responds without a body.
    pub fn empty(status: u16) -> Details {
        Details { status, ..Details::default() }
    }

    /// An operation that responds with 200 and JSON of a schema.
    pub fn json(schema: &str) -> Details {
        Details::media("application/json", &reference(schema))
    }

    /// An operation that responds with 200 and text.
    pub fn text(media: &str) -> Details {
        Details::media(media, &string())
    }

    /// An operation that responds with 200 and server-sent events. The schema has no type: some
    /// readers of OpenAPI 3.1 apply it to the whole body, and others to each parsed event.
    pub fn events() -> Details {
        Details::media("text/event-stream", &json!({"description": "Server-sent events"}))
    }

    pub fn media(media: &str, schema: &Value) -> Details {
        Details { content: Some(content(media, schema)), ..Details::empty(200) }
    }

    pub fn created(self) -> Details {
        Details { status: 201, ..self }
    }

    /// Adds a status that is not an error.
    pub fn also(mut self, status: u16, description: &'static str) -> Details {
        self.also.push((status, description));
        self
    }

    /// A parameter of the path that is not among these is a text.
    pub fn parameters(self, parameters: impl Into<Vec<Value>>) -> Details {
        Details { parameters: parameters.into(), ..self }
    }

    /// Requires JSON of a schema as the request's body.
    pub fn body(self, schema: &str) -> Details {
        let content = content("application/json", &reference(schema));
        Details { body: Some(json!({"required": true, "content": content})), ..self }
    }

    /// The same, where the query may have the members that the body lacks.
    pub fn body_or_query(self, schema: &str) -> Details {
        Details { has_members_in_query: true, ..self.body(schema) }
    }

    /// Requires a body of one of these media types, which the client sends as it arises.
    pub fn streamed_body(self, description: &str, media: &[&str]) -> Details {
        let bytes = json!({"schema": with(string(), "format", "binary")});
        let content: Named = media.iter().map(|it| ((*it).to_owned(), bytes.clone())).collect();
        let body = json!({"required": true, "description": description, "content": content});
        Details { body: Some(body), ..self }
    }

    /// Accepts parameters that other parties' clients add, and that ask for nothing.
    pub fn unread_parameters(mut self, names: &[&'static str]) -> Details {
        self.unread_parameters.extend(names);
        self
    }

    /// Accepts members of the body, whatever they contain.
    pub fn unread_members(self, unread_members: &'static [&'static str]) -> Details {
        Details { unread_members, ..self }
    }

    /// The schema of the body, if that is JSON.
    fn json_body(&self) -> Option<&Value> {
        self.body.as_ref()?["content"]["application/json"].get("schema")
    }

    /// Allows a body of any media type.
    pub fn any_body(self) -> Details {
        Details { body: Some(json!({"content": content("*/*", &json!({}))})), ..self }
    }

    /// Sets the errors that not every operation has.
    pub fn errors(self, errors: &'static [Code]) -> Details {
        Details { errors, ..self }
    }

    /// Says that `{id}` is not a session. These errors replace those of a session.
    pub fn resource(self, tag: &'static str, errors: &'static [Code]) -> Details {
        Details { resource: Some((tag, errors)), ..self }
    }
}

/// A whole document. Its paths are below each of the `servers`.
pub fn document(
    (title, description): (&str, &str),
    servers: &[&str],
    paths: Named,
    mut schemas: Named,
) -> Value {
    let any_object = json!({"type": "object", "additionalProperties": true});
    schemas.insert("JsonObject".to_owned(), any_object);
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": title,
            "description": description,
            "version": env!("CARGO_PKG_VERSION"),
            "license": {"name": env!("CARGO_PKG_LICENSE"), "identifier": env!("CARGO_PKG_LICENSE")},
        },
        "servers": servers.iter().map(|url| json!({"url": url})).collect::<Value>(),
        "paths": Value::Object(paths),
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

/// Adds the routes of a table for which there are details, each with its error codes.
pub fn add_paths<O: Copy + Debug>(
    paths: &mut Named,
    rows: &[Row<O>],
    details: fn(O) -> Option<Details>,
) {
    for row in rows {
        let Some(details) = details(row.operation) else { continue };
        let of_session = if row.path.contains("{id}") { SESSION_REFUSALS } else { &[] };
        let (tag, of_id) = details.resource.unwrap_or((tag(row.path), of_session));
        let of_body = if details.body.is_some() { BODY_REFUSALS } else { &[] };
        let mut codes = [REFUSALS, of_id, of_body].concat();
        codes.extend(details.errors.iter().filter(|code| !REFUSALS.contains(code)));
        let errors = refusals(if row.access == Access::Open { &[] } else { &codes });
        add_operation(paths, row, tag, details, errors);
    }
}

/// The paths of an API that implements another party's protocol. The protocol decides the status of
/// each error, so one default response describes them all.
pub fn foreign_paths<O: Copy + Debug>(
    rows: &[Row<O>],
    tag: &str,
    details: fn(O) -> Details,
) -> Named {
    let mut paths = Named::new();
    for row in rows {
        let errors = Named::from_iter([("default".to_owned(), error("An error"))]);
        add_operation(&mut paths, row, tag, details(row.operation), errors);
    }
    paths
}

fn add_operation(
    paths: &mut Named,
    row: &Row<impl Debug>,
    tag: &str,
    details: Details,
    errors: Named,
) {
    let Details { parameters, body, status, content, also, .. } = details;
    let names = segments(row.path).filter_map(|it| it.strip_prefix('{')?.strip_suffix('}'));
    let names = names.filter(|name| parameters.iter().all(|given| given["name"] != *name));
    let texts: Vec<Value> = names.map(|name| path_parameter(name, &text())).collect();
    let mut operation = json!({
        "operationId": format!("{:?}", row.operation),
        "summary": row.summary,
        "tags": [tag],
        "parameters": ([texts, parameters].concat()),
        "responses": errors,
    });
    for (status, description) in also.into_iter().chain([(status, "Done")]) {
        let response = &mut operation["responses"][status.to_string()];
        response["description"] = description.into();
        if let Some(content) = content.as_ref().filter(|_| !matches!(status, 101 | 204 | 304)) {
            response["content"] = content.clone();
        }
    }
    if let Some(body) = body {
        operation["requestBody"] = body;
    }
    if row.access != Access::Open {
        operation["security"] = json!([{}, {"token": []}]);
    }
    paths.entry(row.path).or_insert(Value::Null)[row.method.to_ascii_lowercase()] = operation;
}

/// The group of an operation: generated clients have a class or a folder for each.
fn tag(path: &str) -> &'static str {
    let begins = |starts: &[&str]| starts.iter().any(|start| path.starts_with(start));
    if path.contains("/runs") {
        "Runs"
    } else if ["/append", "/events", "/tail"]
        .iter()
        .any(|end| path.trim_end_matches('/').ends_with(end))
    {
        "Events"
    } else if begins(&["/v1/sessions", "/v1/deletions", "/v1/changes"]) {
        "Sessions"
    } else {
        "Server"
    }
}

/// The responses of errors by their status, with their codes.
fn refusals(codes: &[Code]) -> Named {
    let mut by_status = BTreeMap::<String, Vec<String>>::new();
    for code in codes {
        let text = format!("`{}`: {}", code.name(), code.message());
        by_status.entry(code.status().to_string()).or_default().push(text);
    }
    by_status.into_iter().map(|(status, texts)| (status, error(&texts.join("\n\n")))).collect()
}

fn error(description: &str) -> Value {
    let content = content("application/json", &reference("ErrorResponse"));
    json!({"description": description, "content": content})
}

fn content(media: &str, schema: &Value) -> Value {
    json!({media: {"schema": schema}})
}

pub fn reference(schema: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{schema}")})
}

pub fn path_parameter(name: &str, schema: &Value) -> Value {
    json!({"name": name, "in": "path", "required": true, "schema": schema})
}

pub fn parameter(name: &str, description: &str, schema: &Value) -> Value {
    json!({"name": name, "in": "query", "description": description, "schema": schema})
}

pub fn from_to(least: u32, most: u64) -> Value {
    with(integer(least), "maximum", most)
}

/// A number with its least and its most. Only the text has its default: some clients send a
/// `default` always, also beside a parameter that excludes this one.
pub fn count(name: &str, description: &str, least: u32, most: u64, default: u32) -> Value {
    let description = format!("{description}; {default} if absent");
    parameter(name, &description, &from_to(least, most))
}

/// The schema of an object, for [`schemas!`](crate::schemas).
pub fn object(fields: &[(&str, &Value)]) -> Value {
    let mut object = json!({"type": "object"});
    for (name, schema) in fields {
        object["properties"][name.trim_end_matches('?')] = (*schema).clone();
    }
    let required = fields.iter().map(|(name, _)| *name).filter(|name| !name.ends_with('?'));
    let required: Vec<&str> = required.collect();
    if !required.is_empty() {
        object["required"] = required.into();
    }
    object
}

/// An object with any fields.
pub fn any_object() -> Value {
    reference("JsonObject")
}

/// An integer that may need 64 bits.
pub fn integer(least: u32) -> Value {
    json!({"type": "integer", "format": "int64", "minimum": least})
}

pub fn string() -> Value {
    json!({"type": "string"})
}

/// A string that is not empty.
pub fn text() -> Value {
    with(string(), "minLength", 1)
}

pub fn time() -> Value {
    with(string(), "format", "date-time")
}

pub fn one_of(words: &[&str]) -> Value {
    with(string(), "enum", words)
}

pub fn boolean() -> Value {
    json!({"type": "boolean"})
}

pub fn list(items: &Value) -> Value {
    json!({"type": "array", "items": items})
}

pub fn or_null(schema: Value) -> Value {
    match schema["type"].clone() {
        Value::Null => json!({"anyOf": [schema, {"type": "null"}]}),
        kind => with(schema, "type", json!([kind, "null"])),
    }
}

pub fn described(schema: Value, description: &str) -> Value {
    with(schema, "description", description)
}

/// A schema with one more keyword.
pub fn with(mut schema: Value, keyword: &str, value: impl Into<Value>) -> Value {
    schema[keyword] = value.into();
    schema
}

//! The OpenAPI description of contexts and conversations.

use model::context::Kind;
use model::error::Code;
use model::limits::{MESSAGES_LIMIT_DEFAULT, MESSAGES_LIMIT_MAX};
use serde_json::{Map, Value, json};
use sessions::openapi::{
    BODY_REFUSALS, REFUSALS, any_object, content, count, id, integer, optional_integer,
    optional_object, parameter, reference, refused,
};

use crate::contexts::routes::{ContextOperation, operations};

/// The errors that every operation on a context can return.
const CONTEXT_REFUSALS: &[Code] = &[
    Code::InvalidId,
    Code::InvalidParameter,
    Code::ContextNotFound,
    Code::ContextTombstoned,
    Code::Conflict,
    Code::IdInUse,
    Code::RateLimited,
];

/// The same for a conversation.
const CONVERSATION_REFUSALS: &[Code] = &[
    Code::InvalidId,
    Code::InvalidParameter,
    Code::ConversationNotFound,
    Code::ConversationTombstoned,
    Code::Conflict,
    Code::IdInUse,
    Code::RateLimited,
];

/// An operation, with `{}` in place of "context" or "conversation".
struct Details {
    id: &'static str,
    summary: &'static str,
    query: Vec<Value>,
    /// The name of the body's schema.
    body: Option<&'static str>,
    /// The name of the response's schema; `None` if there is no content.
    answer: Option<&'static str>,
    refusals: &'static [Code],
}

/// Adds the paths of both APIs.
pub(crate) fn add_paths(paths: &mut Map<String, Value>) {
    for (kind, name) in [(Kind::Context, "Context"), (Kind::Conversation, "Conversation")] {
        let folder = format!("/v1/{}s/{{id}}", name.to_ascii_lowercase());
        for (operation, method, place) in operations(kind) {
            let Some(details) = details(operation) else { continue };
            let path = format!("{folder}/{place}");
            let path = paths.entry(path.trim_end_matches('/')).or_insert_with(|| json!({}));
            path[method.to_ascii_lowercase()] = described(kind, name, details);
        }
    }
}

/// `None` for the WebSocket, which OpenAPI cannot describe.
fn details(operation: ContextOperation) -> Option<Details> {
    let row = |id, summary, answer| Details {
        id,
        summary,
        query: Vec::new(),
        body: None,
        answer,
        refusals: &[],
    };
    let limit = || {
        let default = u32::try_from(MESSAGES_LIMIT_DEFAULT).expect("a page is small");
        count("limit", "Messages at most", 1, MESSAGES_LIMIT_MAX, default)
    };
    let number = |name, description, least| parameter(name, description, &integer(least));
    let if_version = || number("if_version", "The version that the context must have", 0);
    Some(match operation {
        ContextOperation::Put => Details {
            body: Some("{}Input"),
            refusals: &[Code::InvalidContextConfig, Code::InvalidMetadata],
            ..row("Put{}", "Make a {}, or replace its settings", Some("{}"))
        },
        ContextOperation::Get => row("Read{}", "Read the settings of a {}", Some("{}")),
        ContextOperation::Delete => row("Delete{}", "Have a {} take no more messages", None),
        ContextOperation::SetMetadata => Details {
            body: Some("MetadataInput"),
            refusals: &[Code::InvalidMetadata],
            ..row("Replace{}Metadata", "Replace the metadata of a {}", Some("{}"))
        },
        ContextOperation::Append => Details {
            body: Some("{}MessageAppend"),
            refusals: &[Code::InvalidMessage, Code::InvalidMetadata],
            ..row("Append{}Message", "Append a message to a {}", Some("{}Receipt"))
        },
        ContextOperation::Messages => Details {
            query: vec![
                limit(),
                parameter(
                    "from_seq",
                    "The first message; below 0, the newest so many",
                    &json!({"type": "integer", "format": "int64"}),
                ),
                number("to_seq", "The last message", 0),
                number("cursor", "Messages after this seq, without from_seq", 0),
            ],
            refusals: &[Code::InvalidPagination],
            ..row("Read{}Messages", "Read messages of a {} in their order", Some("MessagePage"))
        },
        ContextOperation::Tail => Details {
            query: vec![limit(), number("offset", "Messages left out at the newest end", 0)],
            refusals: &[Code::InvalidPagination],
            ..row("ReadNewest{}Messages", "Read the newest messages of a {}", Some("MessageList"))
        },
        ContextOperation::Window => Details {
            query: vec![
                number("budget_tokens", "Only the newest messages that fit it", 1),
                if_version(),
            ],
            ..row("Read{}Window", "Read the messages of a {} that a model is shown", Some("Window"))
        },
        ContextOperation::Compact => Details {
            body: Some("Compaction"),
            refusals: &[Code::InvalidReplacement, Code::InvalidReplacementMessage],
            ..row("Compact{}", "Replace the window of a {}", Some("Compacted"))
        },
        ContextOperation::Stream => return None,
    })
}

fn described(kind: Kind, name: &str, details: Details) -> Value {
    let Details { id: operation, summary, query, body, answer, refusals } = details;
    let schema = |schema: &str| reference(&schema.replace("{}", name));
    let status = match answer {
        Some(_) if operation.starts_with("Append") => "201",
        Some(_) => "200",
        None => "204",
    };
    let mut success = json!({"description": "Done"});
    if let Some(answer) = answer {
        success["content"] = content("application/json", &schema(answer));
    }
    let own = match kind {
        Kind::Context => CONTEXT_REFUSALS,
        Kind::Conversation => CONVERSATION_REFUSALS,
    };
    let of_body: &[Code] = if body.is_some() { BODY_REFUSALS } else { &[] };
    let mut responses: Map<String, Value> =
        refused([REFUSALS, own, of_body, refusals].concat()).collect();
    responses.insert(status.to_owned(), success);
    let mut described = json!({
        "operationId": operation.replace("{}", name),
        "summary": summary.replace("{}", &name.to_ascii_lowercase()),
        "tags": [format!("{name}s")],
        "parameters": ([vec![id()], query].concat()),
        "responses": responses,
        "security": [{}, {"token": []}],
    });
    if let Some(body) = body {
        let content = content("application/json", &schema(body));
        described["requestBody"] = json!({"required": true, "content": content});
    }
    described
}

/// An object with these properties, some of which are required.
fn object(required: &[&str], properties: Value) -> Value {
    let mut object = json!({"type": "object", "properties": properties});
    object["required"] = required.into();
    object
}

/// Adds the schemas of requests and responses.
pub(crate) fn add_schemas(schemas: &mut Value) {
    let (text, time) =
        (json!({"type": "string"}), json!({"type": "string", "format": "date-time"}));
    let ratio = json!({"type": "number", "exclusiveMinimum": 0, "maximum": 1});
    let status = json!({"type": "string", "enum": ["active", "tombstoned"]});
    let list = |of: &str| json!({"type": "array", "items": reference(of)});
    let parts = json!({"type": "array", "items": any_object()});
    let receipt = |tokens: &str| {
        let properties = json!({"seq": integer(1), "version": integer(0), tokens: integer(0)});
        object(&["seq", "version", tokens], properties)
    };
    let append = |message: &str| {
        let properties = json!({"message": reference(message), "if_version": optional_integer(0)});
        object(&["message"], properties)
    };
    let mut part = object(&["type"], json!({"type": text, "text": text}));
    part["additionalProperties"] = true.into();
    let added = [
        (
            "Policy",
            object(
                &["strategy"],
                json!({
                    "strategy": {"type": "string", "enum": ["last_n", "skip_parts", "manual"]},
                    "config": optional_object(),
                }),
            ),
        ),
        (
            "ContextInput",
            object(
                &["token_budget"],
                json!({
                    "token_budget": integer(1),
                    "trigger_ratio": ratio,
                    "policy": reference("Policy"),
                    "metadata": any_object(),
                    "status": status,
                }),
            ),
        ),
        ("ConversationInput", object(&[], json!({"metadata": any_object()}))),
        ("MetadataInput", object(&["metadata"], json!({"metadata": any_object()}))),
        (
            "Context",
            object(
                &[
                    "id",
                    "status",
                    "token_budget",
                    "trigger_ratio",
                    "policy",
                    "version",
                    "last_seq",
                    "metadata",
                ],
                json!({
                    "id": text,
                    "status": status,
                    "token_budget": integer(1),
                    "trigger_ratio": ratio,
                    "policy": reference("Policy"),
                    "version": integer(0),
                    "last_seq": integer(0),
                    "archived_seq": integer(0),
                    "metadata": any_object(),
                    "inserted_at": time,
                    "created_at": time,
                    "updated_at": time,
                }),
            ),
        ),
        (
            "Conversation",
            object(
                &["id", "tombstoned", "version", "last_seq", "metadata"],
                json!({
                    "id": text,
                    "tombstoned": {"type": "boolean"},
                    "version": integer(0),
                    "last_seq": integer(0),
                    "archived_seq": integer(0),
                    "metadata": any_object(),
                    "created_at": time,
                    "updated_at": time,
                }),
            ),
        ),
        (
            "MessageInput",
            object(
                &["role", "parts"],
                json!({
                    "role": text,
                    "parts": parts,
                    "metadata": any_object(),
                    "token_count": integer(0),
                }),
            ),
        ),
        (
            "TypedMessageInput",
            object(
                &["role", "parts"],
                json!({
                    "role": {"type": "string", "minLength": 1},
                    "parts": {"type": "array", "items": reference("Part"), "minItems": 1},
                    "metadata": any_object(),
                    "token_count": integer(0),
                }),
            ),
        ),
        ("Part", part),
        ("ContextMessageAppend", append("MessageInput")),
        ("ConversationMessageAppend", append("TypedMessageInput")),
        (
            "Compaction",
            object(
                &["replacement"],
                json!({"replacement": list("MessageInput"), "if_version": optional_integer(0)}),
            ),
        ),
        ("Compacted", object(&["version"], json!({"version": integer(0)}))),
        ("ContextReceipt", receipt("token_estimate")),
        ("ConversationReceipt", receipt("token_count")),
        (
            "Message",
            object(
                &["seq", "role", "parts", "token_count", "metadata", "inserted_at"],
                json!({
                    // `null` only in a window, for messages that a client has put there.
                    "seq": optional_integer(1),
                    "role": text,
                    "parts": parts,
                    "token_count": integer(0),
                    "metadata": any_object(),
                    "inserted_at": text,
                }),
            ),
        ),
        ("MessageList", object(&["messages"], json!({"messages": list("Message")}))),
        (
            "MessagePage",
            object(
                &["messages", "next_cursor"],
                json!({"messages": list("Message"), "next_cursor": integer(0)}),
            ),
        ),
        (
            "Segment",
            object(
                &["type", "from_seq", "to_seq"],
                json!({
                    "type": {"type": "string", "enum": ["live", "summary"]},
                    "from_seq": optional_integer(0),
                    "to_seq": optional_integer(0),
                }),
            ),
        ),
        (
            "Window",
            object(
                &[
                    "messages",
                    "version",
                    "token_count",
                    "used_tokens",
                    "needs_compaction",
                    "metadata",
                    "segments",
                ],
                json!({
                    "messages": list("Message"),
                    "version": integer(0),
                    "token_count": integer(0),
                    "used_tokens": integer(0),
                    "needs_compaction": {"type": "boolean"},
                    "metadata": any_object(),
                    "segments": list("Segment"),
                }),
            ),
        ),
    ];
    for (name, schema) in added {
        schemas[name] = schema;
    }
}

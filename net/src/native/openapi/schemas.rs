//! The OpenAPI schemas of requests and responses.
//!
//! Client generators take much literally:
//! * In Go each type `X` gets the functions `NewX` and `NullableX`, so no other type may have such
//!   a name.
//! * In C# no member may have the name of its type.
//! * Without `format`, integers have 32 bits.
//! * An object without `additionalProperties` has no further fields. In Python each object without
//!   a name of its own gets another class.
//! * Clients for Java read a response that has one of two types as the first, whichever it is.

use model::limits::BATCH_EVENTS_MAX;
use serde_json::{Value, json};
use sessions::openapi::{any_object, integer, optional_integer, optional_object, reference};

/// All schemas of sessions, by name.
pub(crate) fn all() -> Value {
    let text = json!({"type": "string", "minLength": 1});
    let optional = json!({"type": ["string", "null"], "minLength": 1});
    let object = any_object();
    let optional_object = optional_object();
    let seq = integer(0);
    let time = json!({"type": "string", "format": "date-time"});
    let principal = reference("Principal");
    let ttl = json!({
        "type": ["integer", "null"],
        "format": "int64",
        "minimum": 1,
        "description": "Seconds after its last event, after which the session is deleted",
    });
    let expires_at = json!({
        "type": ["string", "null"],
        "format": "date-time",
        "description": "When the session is deleted",
    });
    json!({
        "ErrorResponse": {
            "type": "object",
            "required": ["error", "message"],
            "properties": {
                "error": text,
                "message": {"type": "string"},
                "current_version": integer(0),
                "active": reference("ActiveRun"),
            },
        },
        "Health": {
            "type": "object",
            "required": ["status"],
            "properties": {"status": text, "mode": text, "reason": text},
        },
        "JsonObject": {"type": "object", "additionalProperties": true},
        "TokenRequest": {
            "type": "object",
            "required": ["principal", "scopes"],
            "properties": {
                "principal": principal,
                "scopes": {"type": "array", "items": text, "minItems": 1},
                "session_ids": {"type": ["array", "null"], "items": text, "minItems": 1},
                "owner_principal_ids": {"type": ["array", "null"], "items": text},
                "ttl_seconds": optional_integer(1),
            },
        },
        "IssuedToken": {
            "type": "object",
            "required": ["token", "token_type", "expires_at", "expires_in", "principal", "scopes"],
            "properties": {
                "token": text,
                "token_type": text,
                "expires_at": integer(0),
                "expires_in": integer(0),
                "principal": principal,
                "scopes": {"type": "array", "items": text},
            },
        },
        "SessionInput": {
            "type": "object",
            "properties": {
                "id": optional,
                "title": {"type": ["string", "null"]},
                "metadata": optional_object,
                "creator_principal": {"anyOf": [principal, {"type": "null"}]},
                "ttl_seconds": ttl,
                "expires_at": expires_at,
                "fork": {"anyOf": [reference("ForkInput"), {"type": "null"}]},
                "idempotency_key": {
                    "type": ["string", "null"],
                    "minLength": 1,
                    "description": "Where the server chooses the id: a repeated request is answered 200 with the same session",
                },
            },
        },
        "SessionChange": {
            "type": "object",
            "properties": {
                "title": {"type": ["string", "null"]},
                "metadata": object,
                "expected_version": optional_integer(1),
                "ttl_seconds": ttl,
                "expires_at": expires_at,
            },
        },
        "Session": {
            "type": "object",
            "required": [
                "id", "title", "tenant_id", "creator_principal", "metadata", "last_seq", "created_at",
                "updated_at", "version", "archived",
            ],
            "properties": {
                "id": text,
                "title": {"type": ["string", "null"]},
                "tenant_id": text,
                "creator_principal": principal,
                "metadata": object,
                "last_seq": seq,
                "created_at": time,
                "updated_at": time,
                "version": integer(1),
                "archived": {"type": "boolean"},
                "last_event_at": time,
                "last_event": reference("Event"),
                "closed": {"type": "boolean"},
                "importing": {"type": "boolean"},
                "expires_at": time,
                "run": reference("ActiveRun"),
                "forked_from": reference("ForkOrigin"),
                "content_type": text,
            },
        },
        "Deleted": {
            "type": "object",
            "required": ["id", "deleted_at"],
            "properties": {"id": text, "deleted_at": time},
        },
        "Deletion": {
            "type": "object",
            "required": ["id", "created_at", "deleted_at"],
            "properties": {
                "id": text,
                "created_at": time,
                "deleted_at": time,
                "erased_at": time,
                "waiting_for": {"type": "array", "items": text},
                "kept_by": {"type": "array", "items": text},
            },
        },
        "SessionPage": {
            "type": "object",
            "required": ["sessions", "next_cursor"],
            "properties": {
                "sessions": {"type": "array", "items": reference("Session")},
                "next_cursor": {"type": ["string", "null"]},
            },
        },
        "Principal": {
            "type": "object",
            "required": ["tenant_id", "id", "type"],
            "properties": {
                "tenant_id": text,
                "id": text,
                "type": {"type": "string", "enum": ["user", "agent", "service"]},
            },
        },
        "EventInput": {
            "type": "object",
            "required": ["type", "payload"],
            "properties": {
                "type": text,
                "payload": object,
                "actor": optional,
                "producer_id": optional,
                "producer_seq": optional_integer(1),
                "producer_epoch": optional_integer(0),
                "source": optional,
                "idempotency_key": optional,
                "metadata": optional_object,
                "refs": optional_object,
                "expected_seq": optional_integer(0),
                "close": {"type": ["boolean", "null"], "description": "Whether the session takes no more events after this"},
                "run": {"type": ["integer", "null"], "format": "int64", "description": "The run that this belongs to"},
            },
        },
        "EventBatch": {
            "type": "object",
            "required": ["events"],
            "properties": {
                "events": {
                    "type": "array",
                    "items": reference("EventInput"),
                    "minItems": 1,
                    "maxItems": BATCH_EVENTS_MAX,
                },
                "producer_epoch": optional_integer(0),
                "expected_seq": optional_integer(0),
                "close": {"type": ["boolean", "null"], "description": "Whether the session takes no more events after this"},
                "run": {"type": ["integer", "null"], "format": "int64", "description": "The run that this belongs to"},
            },
        },
        "EventOrBatch": {"anyOf": [reference("EventInput"), reference("EventBatch")]},
        "Receipt": {
            "type": "object",
            "required": ["seq", "last_seq", "deduped", "cursor", "committed_cursor"],
            "properties": {
                "seq": seq,
                "last_seq": seq,
                "deduped": {"type": "boolean"},
                "cursor": seq,
                "committed_cursor": seq,
            },
        },
        "Appended": {
            "type": "object",
            "description": "The receipt of one event, or `events` with the receipts of a batch",
            "properties": {
                "seq": seq,
                "last_seq": seq,
                "deduped": {"type": "boolean"},
                "cursor": seq,
                "committed_cursor": seq,
                "events": {"type": "array", "items": reference("Receipt")},
                "stop": {"type": "boolean", "description": "The worker of the run was asked to stop"},
            },
        },
        "Event": {
            "type": "object",
            "required": ["seq", "type", "payload", "actor", "metadata", "refs", "inserted_at"],
            "properties": {
                "seq": seq,
                "first_seq": integer(1),
                "type": text,
                "payload": object,
                "actor": text,
                "producer_id": text,
                "producer_seq": integer(1),
                "encoding": {"enum": ["value", "text", "base64", "json"]},
                "tenant_id": text,
                "source": text,
                "metadata": object,
                "refs": object,
                "idempotency_key": optional,
                "inserted_at": time,
            },
        },
        "EventPage": {
            "type": "object",
            "required": ["events", "next_cursor", "previous_cursor", "last_seq"],
            "properties": {
                "events": {"type": "array", "items": reference("Event")},
                "next_cursor": optional_integer(0),
                "previous_cursor": optional_integer(1),
                "last_seq": seq,
            },
        },
    })
}

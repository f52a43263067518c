//! The OpenAPI schemas of runs and forks.

use model::limits::RUN_TTL_SECONDS_MAX;
use serde_json::{Value, json};
use sessions::openapi::{integer, optional_integer, optional_object};

/// Adds them to the others.
pub(crate) fn add_schemas(schemas: &mut Value) {
    let text = json!({"type": "string", "minLength": 1});
    let optional = json!({"type": ["string", "null"], "minLength": 1});
    let mut on_lost = optional_object();
    on_lost["description"] = "A payload that is appended if the run is lost".into();
    let time = json!({"type": "string", "format": "date-time"});
    let mut ttl = optional_integer(1);
    ttl["maximum"] = RUN_TTL_SECONDS_MAX.into();
    let runs = json!({
        "ForkInput": {
            "type": "object",
            "required": ["session"],
            "description": "A session whose events up to `seq` the new one begins with",
            "properties": {
                "session": text,
                "seq": optional_integer(0),
                "share": {
                    "type": ["boolean", "null"],
                    "description": "The server chooses the id and shares the events, also if the request has an `id`",
                },
            },
        },
        "ForkOrigin": {
            "type": "object",
            "required": ["session", "seq"],
            "properties": {"session": text, "seq": integer(0)},
        },
        "ActiveRun": {
            "type": "object",
            "required": ["run", "seq", "started_at", "expires_at", "stop"],
            "properties": {
                "run": integer(1),
                "worker": text,
                "seq": integer(1),
                "started_at": time,
                "expires_at": time,
                "stop": {"type": "boolean"},
            },
        },
        "RunInput": {
            "type": "object",
            "properties": {
                "worker": optional,
                "ttl_seconds": ttl,
                "metadata": optional_object(),
                "idempotency_key": optional,
                "takeover": {"type": ["boolean", "null"], "description": "Ends another run that is active"},
                "on_lost": on_lost,
            },
        },
        "RunStarted": {
            "type": "object",
            "required": ["run", "seq", "expires_at"],
            "properties": {"run": integer(1), "seq": integer(1), "expires_at": time},
        },
        "RunRenewed": {
            "type": "object",
            "required": ["expires_at"],
            "properties": {"expires_at": time, "stop": {"type": "boolean"}},
        },
        "RunStopInput": {"type": "object", "properties": {"reason": optional}},
        "RunStopping": {
            "type": "object",
            "required": ["run", "stop"],
            "properties": {"run": integer(1), "stop": {"type": "boolean"}},
        },
        "RunEndInput": {
            "type": "object",
            "required": ["status"],
            "properties": {
                "status": {"type": "string", "enum": ["done", "failed", "stopped"]},
                "reason": optional,
            },
        },
        "RunEnded": {
            "type": "object",
            "required": ["run", "status"],
            "properties": {"run": integer(1), "status": text},
        },
    });
    let Value::Object(runs) = runs else { unreachable!("it was written as an object") };
    schemas.as_object_mut().expect("they have names").extend(runs);
}

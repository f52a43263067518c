//! The OpenAPI description of the clients' routes, collected from all APIs that have one.

use std::sync::LazyLock;

use bytes::Bytes;
use serde_json::{Map, Value, json};
use sessions::openapi::{Details, add_paths};

use super::{Operation, ROUTES};
use crate::{contexts, native, operator};

/// `GET /openapi.json`.
pub(crate) fn description() -> Bytes {
    static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| Bytes::from(document().to_string()));
    DOCUMENT.clone()
}

fn document() -> Value {
    let mut paths = Map::new();
    add_paths(&mut paths, native::routes::ROUTES, native::routes::details);
    add_paths(&mut paths, operator::routes::ROUTES, operator::routes::details);
    add_paths(&mut paths, ROUTES, |operation| {
        (operation == Operation::Description).then(|| Details::json("JsonObject", &[]))
    });
    contexts::openapi::add_paths(&mut paths);
    let mut schemas = native::openapi::schemas::all();
    contexts::openapi::add_schemas(&mut schemas);
    native::openapi::runs::add_schemas(&mut schemas);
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

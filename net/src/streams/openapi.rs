//! The OpenAPI document of Durable Streams.

use serde_json::Value;
use sessions::openapi::{self, foreign_paths, text};

use super::ROOTS;
use super::routes::{ROUTES, details};

const ABOUT: &str = "Each stream is a session. `path` may contain slashes. Responses report the \
    position in the headers `Stream-Next-Offset`, `Stream-Up-To-Date` and `Stream-Closed`.";

pub(crate) fn document() -> Value {
    let schemas = sessions::schemas! { ErrorResponse { "error": text(), "message": text() } };
    let paths = foreign_paths(ROUTES, "Streams", details);
    openapi::document(("Starcite: Durable Streams", ABOUT), &ROOTS, paths, schemas)
}

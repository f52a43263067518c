//! The OpenAPI documents: one for the sessions API, and one for each other API.

use std::sync::OnceLock;

use bytes::Bytes;
use serde_json::Value;
use sessions::openapi::{self, Details, Named, add_paths};

use super::{Operation, ROUTES};
use crate::native::routes::{pages, stream};
use crate::{contexts, native, openai, operator, streams, subscriptions};

/// The document that a route returns; `None` for other routes.
pub(crate) fn description(operation: Operation) -> Option<Bytes> {
    static DOCUMENTS: [OnceLock<Bytes>; ROUTES.len()] = [const { OnceLock::new() }; ROUTES.len()];
    let build = match operation {
        Operation::Description => document,
        Operation::ContextsDescription => contexts_document,
        Operation::OpenAiDescription => openai::openapi::document,
        Operation::StreamsDescription => streams::openapi::document,
        Operation::SubscriptionsDescription => subscriptions::openapi::document,
        Operation::Script => return None,
    };
    Some(DOCUMENTS[operation as usize].get_or_init(|| build().to_string().into()).clone())
}

/// The document from which Starcite's clients are generated.
fn document() -> Value {
    let mut paths = Named::new();
    add_paths(&mut paths, native::routes::ROUTES, native::routes::described);
    add_paths(&mut paths, pages::ROUTES, |_| Some(pages::of_payloads()));
    add_paths(&mut paths, stream::ROUTES, |_| Some(stream::details()));
    add_paths(&mut paths, operator::routes::ROUTES, operator::routes::details);
    add_paths(&mut paths, ROUTES, |operation| {
        (operation == Operation::Description).then(|| Details::json("JsonObject"))
    });
    let about = ("Starcite", "Sessions: ordered, append-only logs of events.");
    openapi::document(about, &["/"], paths, native::openapi::schemas::all())
}

fn contexts_document() -> Value {
    contexts::openapi::document(native::openapi::schemas::all()["Deletion"].clone())
}

//! The OpenAPI document of OpenAI's conversations.

use model::limits::BATCH_EVENTS_MAX;
use serde_json::Value;
use sessions::openapi::{
    self, any_object, boolean, foreign_paths, integer, list, one_of, or_null, reference, text, with,
};

use super::routes::{ROUTES, details};

pub(crate) fn document() -> Value {
    let items = with(list(&any_object()), "maxItems", BATCH_EVENTS_MAX);
    let schemas = sessions::schemas! {
        ConversationInput { "items?": or_null(items.clone()), "metadata?": or_null(any_object()) }
        ConversationChange { "metadata?": or_null(any_object()) }
        Conversation {
            "id": text(),
            "object": one_of(&["conversation"]),
            "created_at": integer(0),
            "metadata": any_object(),
        }
        DeletedConversation { "id": text(), "object": text(), "deleted": boolean() }
        ItemsInput { "items": with(items, "minItems", 1) }
        ItemList {
            "object": one_of(&["list"]),
            "data": list(&any_object()),
            "first_id": or_null(text()),
            "last_id": or_null(text()),
            "has_more": boolean(),
        }
        ErrorResponse { "error": reference("ErrorDetail") }
        ErrorDetail { "message": text(), "type": text(), "param": or_null(text()), "code": text() }
    };
    let about = ("Starcite: OpenAI conversations", "Each conversation is a session.");
    openapi::document(about, &["/"], foreign_paths(ROUTES, "Conversations", details), schemas)
}

//! The OpenAPI document of contexts and conversations.

use serde_json::{Value, json};
use sessions::openapi::{
    self, Named, add_paths, any_object, boolean, described, integer, list, one_of, or_null,
    reference, string, text, time, with,
};

use super::routes::{ROUTES, details};

/// An erasure returns the same receipt as that of a session, whose schema is `deletion`.
pub(crate) fn document(deletion: Value) -> Value {
    let mut paths = Named::new();
    add_paths(&mut paths, ROUTES, details);
    let about = ("Starcite: contexts and conversations", "Logs of messages for models.");
    let mut schemas = schemas();
    schemas.insert("Deletion".to_owned(), deletion);
    openapi::document(about, &["/"], paths, schemas)
}

fn schemas() -> Named {
    let ratio = json!({"type": "number", "exclusiveMinimum": 0, "maximum": 1});
    let status = one_of(&["active", "tombstoned"]);
    let (if_version, messages) = (or_null(integer(0)), list(&reference("Message")));
    let mut schemas = sessions::schemas! {
        ErrorResponse { "error": text(), "message": string(), "current_version?": integer(0) }
        Policy {
            "strategy": one_of(&["last_n", "skip_parts", "manual"]),
            "config?": or_null(any_object()),
        }
        ContextInput {
            "token_budget": integer(1),
            "trigger_ratio?": described(ratio.clone(), "0.7 if absent"),
            "policy?": reference("Policy"),
            "metadata?": any_object(),
            "status?": described(status.clone(), "`tombstoned` acts like a deletion"),
        }
        ConversationInput { "metadata?": any_object() }
        MetadataInput { "metadata": any_object() }
        Context {
            "id": string(),
            "status": status,
            "token_budget": integer(1),
            "trigger_ratio": ratio,
            "policy": reference("Policy"),
            "version": integer(0),
            "last_seq": integer(0),
            "archived_seq?": integer(0),
            "metadata": any_object(),
            "inserted_at?": time(),
            "created_at?": time(),
            "updated_at?": time(),
        }
        Conversation {
            "id": string(),
            "tombstoned": boolean(),
            "version": integer(0),
            "last_seq": integer(0),
            "archived_seq?": integer(0),
            "metadata": any_object(),
            "created_at?": time(),
            "updated_at?": time(),
        }
        ContextSearch { "metadata?": any_object(), "cursor?": or_null(string()) }
        ContextIds {
            "contexts": list(&string()),
            "conversations": list(&string()),
            "next_cursor": or_null(string()),
        }
        MessageInput {
            "role": string(),
            "parts": described(list(&any_object()), "They can have 32 types besides `text`"),
            "metadata?": any_object(),
            "token_count?": integer(0),
        }
        TypedMessageInput {
            "role": text(),
            "parts": with(list(&reference("Part")), "minItems", 1),
            "metadata?": any_object(),
            "token_count?": integer(0),
        }
        Part { "type": string(), "text?": string() }
        ContextMessageAppend { "message": reference("MessageInput"), "if_version?": if_version }
        ConversationMessageAppend {
            "message": reference("TypedMessageInput"),
            "if_version?": if_version,
        }
        Compaction { "replacement": list(&reference("MessageInput")), "if_version?": if_version }
        Compacted { "version": integer(0) }
        ContextReceipt { "seq": integer(1), "version": integer(0), "token_estimate": integer(0) }
        ConversationReceipt { "seq": integer(1), "version": integer(0), "token_count": integer(0) }
        Message {
            // `null` only in a window, for messages that a client has put there.
            "seq": or_null(integer(1)),
            // `redacted`, for a message whose content was erased.
            "type?": string(),
            "role": string(),
            "parts": list(&any_object()),
            "token_count": integer(0),
            "metadata": any_object(),
            "inserted_at": string(),
        }
        MessageList { "messages": messages }
        MessagePage { "messages": messages, "next_cursor": integer(0) }
        Segment {
            "type": described(one_of(&["live", "summary"]),
                "`live` for messages from the log, `summary` for a client's replacement"),
            "from_seq": or_null(integer(0)),
            "to_seq": or_null(integer(0)),
        }
        Window {
            "messages": messages,
            "version": integer(0),
            "token_count": integer(0),
            "used_tokens": described(integer(0), "The tokens of the returned messages"),
            "needs_compaction": boolean(),
            "metadata": any_object(),
            "segments": list(&reference("Segment")),
        }
    };
    schemas["Part"]["additionalProperties"] = true.into();
    schemas
}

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

use model::limits::{BATCH_EVENTS_MAX, REMOVED_KEYS_MAX, RUN_TTL_SECONDS_MAX};
use serde_json::json;
use sessions::openapi::{
    Named, any_object, boolean, described, from_to, integer, list, one_of, or_null, reference,
    string, text, time, with,
};

/// All schemas of sessions, events and runs.
pub(crate) fn all() -> Named {
    let (seq, principal) = (integer(0), reference("Principal"));
    let nullable = |schema, description: &str| described(or_null(schema), description);
    let flag = |description: &str| nullable(boolean(), description);
    let reason = nullable(text(), "The server cuts it to 1,024 bytes of JSON");
    let ttl = "Seconds after its last event, after which the session is deleted";
    let ttl = described(or_null(integer(1)), ttl);
    let expires_at = described(or_null(time()), "When the session is deleted");
    let close = flag("Whether the session takes no more events after this");
    let run = json!({"type": ["integer", "null"], "format": "int64"});
    let run = described(run, "The run that this belongs to");
    let events = with(list(&reference("EventInput")), "minItems", 1);
    let removed = or_null(with(list(&string()), "maxItems", REMOVED_KEYS_MAX));
    let mut schemas = sessions::schemas! {
        ErrorResponse {
            "error": text(),
            "message": string(),
            "current_version?": described(integer(0), "Comes with a conflict of versions"),
            "active?": reference("ActiveRun"),
        }
        Health { "status": text(), "mode?": text(), "reason?": text() }
        Principal {
            "tenant_id": text(),
            "id": text(),
            "type": one_of(&["user", "agent", "service"]),
        }
        Owner {
            "type": one_of(&["user", "agent", "service"]),
            "id": text(),
            "tenant_id?": described(or_null(text()), "The caller's tenant if absent"),
        }
        TokenRequest {
            "principal": principal,
            "scopes": with(list(&text()), "minItems", 1),
            "session_ids?": or_null(with(list(&text()), "minItems", 1)),
            "owner_principal_ids?": or_null(list(&text())),
            "ttl_seconds?": or_null(integer(1)),
        }
        IssuedToken {
            "token": text(),
            "token_type": text(),
            "expires_at": integer(0),
            "expires_in": integer(0),
            "principal": principal,
            "scopes": list(&text()),
        }

        SessionInput {
            "id?": nullable(text(), "Any text except `.`, `..` and the ids that the server uses \
                itself. The server chooses one if it is absent"),
            "title?": or_null(string()),
            "metadata?": or_null(any_object()),
            "owner?": or_null(reference("Owner")),
            "creator_principal?": nullable(reference("Principal"),
                "The creator and the tenant, on a server without authentication only"),
            "ttl_seconds?": ttl,
            "expires_at?": expires_at,
            "fork?": or_null(reference("ForkInput")),
            "idempotency_key?": nullable(text(), "Without `id`: a repeated request gets 200 and \
                the same session, until that is deleted. A key is scoped to the tenant, the \
                caller, the owner and a fork's source. Choose random keys, because the id derives \
                from the key"),
        }
        ForkInput {
            "session": text(),
            "seq?": nullable(integer(0), "The last inherited event; all events if absent"),
            "share?": flag("The server chooses the id and shares the events, \
                also if the request has an `id`"),
        }
        ForkOrigin { "session": text(), "seq": seq }
        SessionChange {
            "title?": or_null(string()),
            "metadata?": any_object(),
            "remove_metadata?": described(removed, "Top-level keys that the metadata loses. An \
                absent key is no error, but a key that `metadata` sets is"),
            "expected_version?": nullable(integer(1), "The version that the session must have"),
            "ttl_seconds?": ttl,
            "expires_at?": expires_at,
        }
        Session {
            "id": text(),
            "title": or_null(string()),
            "tenant_id": text(),
            "creator_principal": principal,
            "metadata": any_object(),
            "last_seq": seq,
            "created_at": time(),
            "updated_at": time(),
            "version": integer(1),
            "archived": boolean(),
            "last_event_at?": time(),
            "last_event?": reference("Event"),
            "closed?": boolean(),
            "importing?": boolean(),
            "expires_at?": time(),
            "run?": reference("ActiveRun"),
            "forked_from?": reference("ForkOrigin"),
            "content_type?": text(),
        }
        SessionPage {
            "sessions": list(&reference("Session")),
            "damaged?": list(&text()),
            "next_cursor": or_null(string()),
        }
        Deleted { "id": text(), "deleted_at": time() }
        Deletion {
            "id": text(),
            "created_at": time(),
            "deleted_at": time(),
            "erased_at?": time(),
            "waiting_for?": list(&text()),
            "kept_by?": described(list(&text()), "Up to 10,000 direct, indirect or expired forks \
                that hold some of the events, and `archive ID` if its bucket keeps old versions"),
        }
        SeqRange { "from": integer(1), "to": integer(1) }
        Redactions {
            "id": text(),
            "created_at": time(),
            "ranges": list(&reference("SeqRange")),
            "redacted_at?": time(),
            "erased_at?": time(),
            "waiting_for?": list(&text()),
            "kept_by?": list(&text()),
        }

        EventInput {
            "type": text(),
            "payload": any_object(),
            "actor?": nullable(text(), "With an access token, only the token's principal"),
            "producer_id?": or_null(text()),
            "producer_seq?": or_null(integer(1)),
            "producer_epoch?": nullable(integer(0), "Each epoch has its own `producer_seq`"),
            "source?": or_null(text()),
            "idempotency_key?": or_null(text()),
            "metadata?": or_null(any_object()),
            "refs?": or_null(any_object()),
            "expected_seq?": nullable(integer(0), "The `last_seq` that the session must have. In \
                a batch, only the first event can carry it"),
            "close?": close,
            "run?": run,
        }
        EventBatch {
            "events": with(events, "maxItems", BATCH_EVENTS_MAX),
            "producer_epoch?": or_null(integer(0)),
            "expected_seq?": or_null(integer(0)),
            "close?": close,
            "run?": run,
        }
        Receipt {
            "seq": seq,
            "last_seq": seq,
            "deduped": boolean(),
            "cursor": seq,
            "committed_cursor": seq,
        }
        Appended {
            "seq?": seq,
            "last_seq?": seq,
            "deduped?": boolean(),
            "cursor?": seq,
            "committed_cursor?": seq,
            "events?": list(&reference("Receipt")),
            "stop?": described(boolean(), "The worker of the run was asked to stop"),
        }
        StreamAppended {
            "events": described(integer(0), "How many of this upload's events are stored"),
            "first_seq?": described(integer(1), "Only if the upload begins with number 1"),
            "last_seq?": seq,
            "producer_seq?": integer(1),
            "streamed_ms?": described(integer(0), "With `producer_seq`: the time from the body's \
                first byte to its last. Two blank lines with a pause between them store nothing, \
                and show whether a proxy buffers"),
            "after_done?": described(string(), "The start of what followed `[DONE]`"),
            "stop?": described(boolean(), "The worker of the run was asked to stop"),
        }
        Event {
            "seq": seq,
            "first_seq?": integer(1),
            "type": text(),
            "payload": any_object(),
            // A redacted event has only its seq, its type, its payload and its time.
            "actor?": text(),
            "producer_id?": text(),
            "producer_seq?": integer(1),
            "encoding?": json!({"enum": ["value", "text", "base64", "json"]}),
            "tenant_id?": text(),
            "source?": text(),
            "metadata?": any_object(),
            "refs?": any_object(),
            "idempotency_key?": or_null(text()),
            "inserted_at": time(),
        }
        EventPage {
            "events": list(&reference("Event")),
            "next_cursor": or_null(integer(0)),
            "previous_cursor": or_null(integer(1)),
            "last_seq": seq,
        }
        PayloadPage {
            "events": list(&any_object()),
            "next_cursor": or_null(integer(0)),
            "previous_cursor": or_null(integer(1)),
            "last_seq": seq,
        }

        ActiveRun {
            "run": integer(1),
            "worker?": text(),
            "seq": integer(1),
            "started_at": time(),
            "expires_at": time(),
            "stop": boolean(),
        }
        RunInput {
            "worker?": or_null(text()),
            "ttl_seconds?": nullable(from_to(1, RUN_TTL_SECONDS_MAX.into()),
                "Seconds without an append or a renewal, after which the run is lost"),
            "metadata?": nullable(any_object(), "It goes into `run.started`"),
            "idempotency_key?": or_null(text()),
            "takeover?": flag("Ends another run that is active"),
            "on_lost?": nullable(any_object(), "A payload of up to 64 KiB that is appended if the \
                run is lost. Its `type` is the event's type. If it has none, or that of a run \
                event, the type is `message`"),
        }
        RunStarted { "run": integer(1), "seq": integer(1), "expires_at": time() }
        RunRenewed { "expires_at": time(), "stop?": boolean() }
        RunStopInput { "reason?": reason }
        RunStopping { "run": integer(1), "stop": boolean() }
        RunEndInput { "status": one_of(&["done", "failed", "stopped"]), "reason?": reason }
        RunEnded { "run": integer(1), "status": text() }
    };
    schemas["Owner"]["description"] =
        "The principal for whom a service creates a session. It becomes the creator. A user or an \
         agent that names one gets `forbidden`. Without authentication, anyone can name one"
            .into();
    schemas["ForkInput"]["description"] =
        "A session whose events up to `seq` the new one begins with".into();
    schemas["Appended"]["description"] =
        "The receipt of one event, or `events` with the receipts of a batch".into();
    let either = json!({"anyOf": [reference("EventInput"), reference("EventBatch")]});
    schemas.insert("EventOrBatch".to_owned(), either);
    schemas
}

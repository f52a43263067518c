//! The parameters and schemas of this API in the OpenAPI description.

pub(crate) mod schemas;

use model::limits::{LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX, TAIL_BATCH_MAX};
use serde_json::{Value, json};
use sessions::openapi::{
    boolean, count, described, from_to, integer, one_of, parameter, path_parameter, string, text,
    time, with,
};

use crate::native::pipe::PRODUCER_SEQ_MAX;

pub(crate) fn list_parameters() -> Vec<Value> {
    let cursor =
        "Sessions after this position: the `next_cursor` of a page in the same order, or an id";
    let include = "Gives each session the newest of its last 16 events that is no run event; \
                   `limit` is then 100 at most";
    let damaged = "A single node names unreadable sessions in `damaged` instead of failing with \
                   503, except for a token of the tenant `service`";
    let tenant = "Sessions of this tenant. A token of another tenant gets `forbidden_tenant`";
    let order = with(one_of(&["id", "recent"]), "default", "id");
    let archived = with(one_of(&["false", "true", "all"]), "default", "false");
    vec![
        count("limit", "Sessions at most", 1, LIST_LIMIT_MAX.into(), LIST_LIMIT_DEFAULT),
        parameter("cursor", cursor, &text()),
        parameter("order", "By id, or newest first by last event or else creation", &order),
        parameter("include", include, &one_of(&["last_event"])),
        parameter("archived", "Whether hidden sessions are listed", &archived),
        parameter("damaged", damaged, &one_of(&["skip"])),
        parameter("forked_from", "Forks of this session alone", &text()),
        parameter("metadata.user", "Sessions whose metadata has this text as `user`", &string()),
        filters(),
        parameter("owner", "Sessions of this owner alone, as in `user:ann`", &text()),
        parameter("owner_tenant", tenant, &text()),
    ]
}

pub(crate) fn deletion_parameters() -> Vec<Value> {
    let created_at =
        "The `created_at` of the session: a repetition never deletes a later one with the same id";
    let forks = "Whether all its direct and indirect forks are deleted too; `all` means `true`";
    vec![
        parameter("created_at", created_at, &time()),
        parameter("forks", forks, &one_of(&["false", "true", "all"])),
    ]
}

/// What the query of a streamed append says about all its events.
pub(crate) fn stream_parameters() -> Vec<Value> {
    let producer = "Lets the server skip the stored events when the stream is sent again";
    let first = "The producer's number of the first event; 1 if absent. With it, an upload \
                 continues the producer's earlier uploads and batches. Retry an upload as an \
                 upload, and a batch as a batch. Send a number above 1 only after a response had \
                 `streamed_ms`";
    let kind = "The type of all events; each line is then a payload. Without it, a server-sent \
                event takes its payload's `type`, or else its own name, or else `message`";
    vec![
        parameter("type", kind, &text()),
        parameter("source", "The source of the events that have none", &text()),
        parameter("producer_id", producer, &text()),
        parameter("producer_seq", first, &from_to(1, PRODUCER_SEQ_MAX)),
        parameter("run", "The run that the events belong to", &integer(1)),
        parameter("close", "Whether the session takes no more events after these", &boolean()),
        life(),
    ]
}

/// The parameters of a tail that a WebSocket takes too.
pub(crate) fn socket_parameters() -> Vec<Value> {
    let batch_size = count("batch_size", "Events in a frame at most", 1, TAIL_BATCH_MAX.into(), 1);
    vec![after(), last(0, u32::MAX.into()), batch_size, life()]
}

/// The further parameters of a tail of server-sent events.
pub(crate) fn event_stream_parameters() -> Vec<Value> {
    let cursors = "Whether a cursor without an event comes as the event `cursor`, which Firefox \
                   and Safari need to resume. Its data has the member `cursor`";
    let cursors = parameter("cursor_events", cursors, &boolean());
    let parameters = [
        types(),
        join(),
        view(),
        join_ignore(),
        last_event_id(),
        cursors,
        exclude_types(),
        join_across(),
    ];
    parameters.map(for_events_alone).into()
}

pub(crate) fn view() -> Value {
    let description = "`payload` puts each event's payload in place of the event";
    parameter("view", description, &one_of(&["payload"]))
}

/// The run in a path. Its worker knows the number; a client that stops it need not.
pub(crate) fn run(may_be_current: bool) -> Value {
    if !may_be_current {
        return path_parameter("run", &integer(1));
    }
    described(path_parameter("run", &text()), "A run, or `current` for the active one")
}

pub(crate) fn after() -> Value {
    count("cursor", "Events after this seq", 0, i64::MAX as u64, 0)
}

pub(crate) fn last(least: u32, most: u64) -> Value {
    let description = "So many events before the end, in place of `cursor`";
    parameter("last", description, &from_to(least, most))
}

/// The types of events that are shown.
pub(crate) fn types() -> Value {
    let description =
        "Events of these types alone, with commas between them; `*` at the end stands for any rest";
    parameter("types", description, &text())
}

pub(crate) fn exclude_types() -> Value {
    let description = "Hides events of these types, even if `types` names them; the same syntax";
    parameter("exclude_types", description, &text())
}

pub(crate) fn life() -> Value {
    let description = "The `created_at` of the session: a later one with the same id is refused. A \
                       time in whole milliseconds names the session of that millisecond, and fails \
                       with 400 if the present and the last deleted one both match";
    parameter("created_at", description, &time())
}

pub(crate) fn last_event_id() -> Value {
    let description = "Counts as the header `Last-Event-ID` where that is absent";
    parameter("lastEventId", description, &json!({"type": "string", "pattern": "^[0-9]{1,18}$"}))
}

pub(crate) fn join_ignore() -> Value {
    let description = "With `join`: up to 64 more members that may differ, as paths with commas \
                       between them. These always may: `obfuscation`, `sequence_number`, \
                       `created`, `usage`, `timings`, `created_at`, `usageMetadata`, `createTime` \
                       and `candidates.0.safetyRatings`. So may `p`, if the joined text is within \
                       `choices` or `delta`";
    parameter("join_ignore", description, &text())
}

pub(crate) fn join_across() -> Value {
    let description = "With `join`: whether events are joined across those that are not shown. \
                       `source` and `metadata` do not keep two writers apart";
    parameter("join_across", description, &boolean())
}

/// The text in which joined events differ.
pub(crate) fn join() -> Value {
    let description = "Neighbours that differ in the text at this path of the payload are one \
                       event: the last of them, with the whole text and `first_seq`. Whitespace \
                       and the order of members do not count. A joined event holds up to 64 KiB, \
                       or twice that to keep a surrogate pair together";
    parameter("join", description, &text())
}

/// A parameter that a WebSocket does not take.
fn for_events_alone(mut parameter: Value) -> Value {
    if let Some(Value::String(description)) = parameter.get_mut("description") {
        description.push_str("; with server-sent events only");
    }
    parameter
}

/// Metadata to filter by, as `metadata.KEY=TEXT`. The server takes `metadata[KEY]=TEXT` too, but
/// clients for Java do not compile if an object with any keys has the style `deepObject`.
fn filters() -> Value {
    let schema = json!({
        "type": "object",
        "propertyNames": {"pattern": r"^metadata\..+$"},
        "additionalProperties": {"type": "string"},
    });
    let description = "The same for any keys, each given as `metadata.KEY`";
    with(with(parameter("metadata", description, &schema), "style", "form"), "explode", true)
}

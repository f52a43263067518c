//! The description of an append whose body is a stream.
//!
//! The content type selects it, and the router does not know this row. OpenAPI has one operation
//! for each path and method, so this path ends in a slash, which the router ignores.

use model::error::Code;
use sessions::openapi::Details;

use crate::native::openapi::stream_parameters;

sessions::routes! {
    AppendStream POST "/v1/sessions/{id}/append/" Append SessionAppend
        "Append the events of a stream as they arrive";
}

pub(crate) fn details() -> Details {
    let body = "The server skips a byte-order mark, blank lines, and the comments, ids, retry \
                times and keep-alives of server-sent events. Data is a keep-alive if it is blank, \
                `null`, an empty string or an empty list, or starts with a colon. So is data that \
                is no object, if its text or its event's name is `ping`, `pong`, `keep-alive` or \
                `heartbeat`. Data after `[DONE]` is not stored";
    Details::json("StreamAppended")
        .streamed_body(body, &["application/x-ndjson", "application/jsonl", "text/event-stream"])
        .parameters(stream_parameters())
        .errors(&[
            Code::InvalidEvent,
            Code::InvalidMetadata,
            Code::InvalidRefs,
            Code::ProducerSeqConflict,
            Code::ProducerReplayConflict,
            Code::ProducerFenced,
            Code::ResumeInvalidated,
            Code::SessionClosed,
            Code::RunEnded,
        ])
}

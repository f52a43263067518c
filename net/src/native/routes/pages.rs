//! The descriptions of a page of events, and of one with their payloads alone.
//!
//! `view` selects the second, and the router does not know its row. An operation has one type of
//! response in OpenAPI, so this path ends in a slash, which the router ignores.

use model::error::Code;
use model::limits::{PAGE_LIMIT_DEFAULT, PAGE_LIMIT_MAX};
use serde_json::Value;
use sessions::openapi::{Details, from_to, parameter, with};

use crate::native::openapi::{
    after, exclude_types, join, join_across, join_ignore, last, life, types, view,
};

sessions::routes! {
    ReadPayloads GET "/v1/sessions/{id}/events/" Read SessionRead
        "Read a page of events' payloads";
}

pub(super) fn of_events() -> Details {
    page("EventPage", None)
}

pub(crate) fn of_payloads() -> Details {
    page("PayloadPage", Some(with(view(), "required", true)))
}

fn page(schema: &str, view: Option<Value>) -> Details {
    let before = "The events just before this seq, in place of `cursor`";
    let max_bytes = "Bytes of events at most, unless the page has only one. An event counts in \
                     full, also with `view=payload`";
    let limit = format!(
        "Events at most, counted after the filters and `join`. The default is `last`, or else \
         {PAGE_LIMIT_DEFAULT}"
    );
    let parameters = [
        after(),
        last(1, PAGE_LIMIT_MAX.into()),
        parameter("before", before, &from_to(1, i64::MAX as u64)),
        parameter("limit", &limit, &from_to(1, PAGE_LIMIT_MAX.into())),
        types(),
        join(),
        life(),
        join_ignore(),
        parameter("max_bytes", max_bytes, &from_to(1, u32::MAX.into())),
        exclude_types(),
        join_across(),
    ];
    Details::json(schema).parameters(Vec::from_iter(parameters.into_iter().chain(view))).errors(&[
        Code::InvalidCursor,
        Code::InvalidLimit,
        Code::InvalidParameter,
        Code::ResumeInvalidated,
        Code::ArchiveReadUnavailable,
        Code::EventGapDetected,
    ])
}

//! Reads a session's events page by page.

use std::collections::VecDeque;

use serde_json::Value;

use crate::harness::session::Api;

pub(crate) fn page(api: &Api, id: &str, query: &str) -> Value {
    api.events_page(id, query)
}

pub(crate) fn events_of(page: &Value) -> &Vec<Value> {
    page["events"].as_array().expect("a list of events")
}

/// Reads a session from its end to its beginning; gives the events in their order.
pub(crate) fn backwards(api: &Api, id: &str, limit: u64, more: &str) -> Vec<Value> {
    let mut events = VecDeque::new();
    let mut place = format!("last={limit}");
    loop {
        let page = page(api, id, &format!("{place}{more}"));
        events_of(&page).iter().rev().for_each(|event| events.push_front(event.clone()));
        let Some(before) = page["previous_cursor"].as_u64() else { return events.into() };
        let next = format!("before={before}&limit={limit}");
        assert_ne!(place, next, "the page before is another one: {page}");
        place = next;
    }
}

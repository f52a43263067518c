//! What operators learn of the changes that wait in a node's feeds.

use model::limits::FEED_LAG_WARNING_SECONDS;

use super::Feed;

#[derive(Debug, Default)]
pub(in crate::subscriptions) struct Backlog {
    pub(in crate::subscriptions) lag_seconds_max: u64,
    /// A text for each such feed.
    pub(in crate::subscriptions) stuck: Vec<String>,
    lagging: Vec<String>,
}

impl Backlog {
    /// `wait_seconds` is the age of the oldest change that no batch has yet.
    pub(in crate::subscriptions) fn add(
        &mut self,
        id: &str,
        feed: &Feed,
        wait_seconds: u64,
        now: u64,
    ) {
        let (lag, count) = (feed.deliveries.lag_seconds(now), feed.deliveries.count);
        self.lag_seconds_max = self.lag_seconds_max.max(lag);
        let text = || {
            // A node's report is small, and an id can have many kilobytes.
            let session = feed.pending_session().map(|session| format!("{session:.200}"));
            let place = session.map(|id| format!(" at session {id:?}")).unwrap_or_default();
            format!("{id:?} is {lag} s behind{place}, after {count} deliveries of its batch")
        };
        if feed.deliveries.is_stuck() {
            self.stuck.push(text());
        } else if FEED_LAG_WARNING_SECONDS <= lag {
            self.lagging.push(text());
        } else if wait_seconds >= FEED_LAG_WARNING_SECONDS {
            self.lagging.push(format!("{id:?} is {wait_seconds} s behind in forming batches"));
        }
    }

    pub(in crate::subscriptions) fn stuck_notices(&self) -> Vec<String> {
        notices("stuck", &self.stuck)
    }

    pub(in crate::subscriptions) fn lag_notices(&self) -> Vec<String> {
        notices("lagging", &self.lagging)
    }
}

fn notices(state: &str, feeds: &[String]) -> Vec<String> {
    match feeds {
        [] => Vec::new(),
        [only] => vec![format!("has a {state} feed: {only}")],
        [first, ..] => vec![format!("has {} {state} feeds; for example, {first}", feeds.len())],
    }
}

//! The types of topics.

use std::task::{Context, Poll};
use std::time::Instant;

use super::TopicOutput;
use super::context_topic::MessageTopic;
use super::lifecycle_topic::LifecycleTopic;
use super::tail_topic::SessionTopic;

pub(super) enum Subject {
    Session(SessionTopic),
    /// Changes of a tenant's sessions.
    Lifecycle(LifecycleTopic),
    /// Messages of a context or a conversation.
    Messages(MessageTopic),
}

impl Subject {
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<TopicOutput> {
        match self {
            Subject::Session(topic) => topic.poll(cx),
            Subject::Lifecycle(topic) => topic.poll(cx),
            Subject::Messages(topic) => topic.poll(cx),
        }
    }

    /// Reports that `bytes` bytes of its events were written to the socket.
    pub(super) fn written(&mut self, bytes: u64) {
        if let Subject::Session(topic) = self {
            topic.written(bytes);
        }
    }

    pub(super) fn is_open_tail(&self) -> bool {
        matches!(self, Subject::Session(topic) if topic.is_joined())
    }

    pub(super) fn is_messages(&self) -> bool {
        matches!(self, Subject::Messages(_))
    }

    /// When it stops waiting, if it waits.
    pub(super) fn next_look(&self) -> Option<Instant> {
        match self {
            Subject::Session(topic) => topic.next_look(),
            Subject::Lifecycle(topic) => topic.next_look(),
            // The gateway has a timeout of its own.
            Subject::Messages(_) => None,
        }
    }
}

//! The topic `lifecycle`: changes of sessions, on all nodes, from the join on.

use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use http::Link;
use model::error::Code;
use model::limits::CHANNEL_JOIN_SECONDS;
use sessions::changes::{Audience, Heard, Listener};
use sessions::{Caller, Scope, Shared};

use crate::phoenix::message::join_members;
use crate::phoenix::{Payload, TopicOutput};

/// The subscription of one client.
pub(super) struct LifecycleTopic {
    link: Rc<Link>,
    listener: Listener,
    /// The deadline for answering the join; `None` once it is answered.
    answer_by: Option<Instant>,
}

impl LifecycleTopic {
    /// Subscribes to the changes; with `"activity": true` in the payload also to the activity of
    /// those sessions that lists show to the caller.
    ///
    /// # Errors
    /// Why the caller may not subscribe. Without activity it must be a service whose token is not
    /// limited to certain sessions.
    pub(super) fn new(
        shared: &Shared,
        link: &Rc<Link>,
        caller: &Caller,
        payload: &str,
    ) -> Result<LifecycleTopic, &'static str> {
        let payload = join_members(payload);
        let with_activity = match payload.get("activity").filter(|value| !value.is_null()) {
            None => false,
            Some(value) => value.as_bool().ok_or(Code::InvalidParameter.name())?,
        };
        let listener = if with_activity {
            caller.may(Scope::Read, None).map_err(|problem| problem.code().name())?;
            shared.activity.listen(caller.audience(), link)
        } else {
            caller.may_follow_tenant().map_err(|problem| problem.code().name())?;
            let tenant = Some(caller.identity.principal.tenant_id.clone());
            let audience = Audience { tenant, ..Audience::default() };
            shared.changes.listen(audience, link)
        };
        Ok(LifecycleTopic {
            link: Rc::clone(link),
            listener,
            answer_by: Some(link.now() + Duration::from_secs(CHANNEL_JOIN_SECONDS)),
        })
    }

    pub(super) fn poll(&mut self, cx: &Context<'_>) -> Poll<TopicOutput> {
        if self.answer_by.is_some() && self.listener.is_open(cx) {
            self.answer_by = None;
            return Poll::Ready(TopicOutput::Joined);
        }
        let Some(until) = self.answer_by else {
            return self.listener.poll_next(cx).map(|heard| match heard {
                Heard::Change(message) => {
                    TopicOutput::Push("lifecycle", Payload::Text(message.payload))
                }
                Heard::Lost => TopicOutput::Failed,
            });
        };
        if let Some(code) = self.listener.lost() {
            return Poll::Ready(TopicOutput::Refused(code.name()));
        }
        if until <= self.link.now() {
            return Poll::Ready(TopicOutput::Refused(Code::RaftTimeout.name()));
        }
        Poll::Pending
    }

    /// When it stops waiting for the watches, if it waits.
    pub(super) fn next_look(&self) -> Option<Instant> {
        self.answer_by
    }
}

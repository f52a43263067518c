//! The topics `context:<id>` and `conversation:<id>`: new messages, from the join on. The context
//! or conversation need not exist yet.

use std::collections::VecDeque;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Link;
use model::context::Kind;
use model::error::Code;
use model::ids::SessionId;
use model::limits::CONTEXT_ID_BYTES_MAX;
use node::Confirmation;
use sessions::{Caller, Shared};

use crate::contexts::{Live, pushes};
use crate::phoenix::{Payload, TopicOutput};

/// The subscription of one client to one context or conversation.
pub(super) struct MessageTopic {
    kind: Kind,
    live: Live,
    is_joined: bool,
    pushes: VecDeque<(&'static str, Bytes)>,
}

impl MessageTopic {
    /// Subscribes to it.
    ///
    /// # Errors
    /// `InvalidId`, or `Forbidden` if the server takes tokens.
    pub(super) fn new(
        shared: &Shared,
        link: &Rc<Link>,
        caller: &Rc<Caller>,
        kind: Kind,
        id: &str,
    ) -> Result<MessageTopic, &'static str> {
        let is_id = id.len() <= CONTEXT_ID_BYTES_MAX && !id.contains('\0');
        let id = SessionId::new(id).filter(|_| is_id).ok_or(Code::InvalidId.name())?;
        let live = Live::new(&shared.gateway, link, caller, kind, Confirmation::new(id), None)
            .map_err(Code::name)?;
        Ok(MessageTopic { kind, live, is_joined: false, pushes: VecDeque::new() })
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<TopicOutput> {
        loop {
            if let Some((event, payload)) = self.pushes.pop_front() {
                return Poll::Ready(TopicOutput::Push(event, Payload::Text(payload)));
            }
            match ready!(self.live.poll(cx)) {
                Ok(notice) => self.pushes.extend(pushes(self.kind, &notice)),
                Err(_) if self.is_joined => return Poll::Ready(TopicOutput::Failed),
                Err(refusal) => return Poll::Ready(TopicOutput::Refused(refusal.code.name())),
            }
            if !std::mem::replace(&mut self.is_joined, true) {
                return Poll::Ready(TopicOutput::Joined);
            }
        }
    }
}

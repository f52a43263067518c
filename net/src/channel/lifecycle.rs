//! The topic `lifecycle`: changes of sessions, on all nodes, from the join on.

use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use model::api::{Activity, SessionChange, SessionRow};
use model::error::Code;
use model::ids::Micros;
use model::limits::CHANNEL_JOIN_SECONDS;
use serde_json::Value;

use crate::auth::{Caller, Scope};
use crate::channel::changes::{Audience, ChangeMessage, Heard, Listener};
use crate::channel::{Payload, TopicOutput, reason};
use crate::http::Shared;
use crate::http::link::Link;

/// The subscription of one client.
pub(super) struct LifecycleTopic {
    link: Rc<Link>,
    listener: Listener,
    /// The deadline for answering the join; `None` once it is answered.
    answer_by: Option<Instant>,
}

impl LifecycleTopic {
    /// Subscribes to the changes; with `"activity": true` in the payload also to the activity of those
    /// sessions that lists show to the caller.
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
        let payload: Value = serde_json::from_str(payload).unwrap_or_default();
        let with_activity = match payload.get("activity") {
            None | Some(Value::Null) => false,
            Some(value) => value.as_bool().ok_or(Code::InvalidParameter.name())?,
        };
        let listener = if with_activity {
            caller.may(Scope::Read, None).map_err(|problem| reason(&problem))?;
            shared.activity.listen(&shared.gateway, caller.audience())
        } else {
            caller.may_follow_tenant().map_err(|problem| reason(&problem))?;
            let tenant = Some(caller.identity.principal.tenant_id.clone());
            let audience = Audience { tenant, ..Audience::default() };
            shared.changes.listen(&shared.gateway, audience)
        };
        Ok(LifecycleTopic {
            link: Rc::clone(link),
            listener,
            answer_by: Some(link.now() + Duration::from_secs(CHANNEL_JOIN_SECONDS)),
        })
    }

    /// The topic's next output.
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

/// A change as clients receive it, in order. A new session is reported as activated, which means
/// that it accepts events, before it is reported as created.
pub(super) fn payloads(change: &SessionChange) -> Vec<ChangeMessage> {
    let text = |text: &str| Value::from(text).to_string();
    let message = |kind: &'static str, more: &str| {
        let (session, tenant) = (change.session().as_str(), &change.creator().tenant_id);
        let (session, tenant) = (text(session), text(tenant));
        let payload = format!(
            "{{\"event\":{{\"kind\":\"{kind}\",\"session_id\":{session},\"tenant_id\":{tenant}{more}}}}}"
        );
        ChangeMessage { kind, payload: payload.into() }
    };
    let described = |row: &SessionRow, name: &str, at: Micros| {
        let title = row.title.as_deref().map_or_else(|| "null".to_owned(), text);
        let (metadata, version) = (&row.metadata, row.version);
        format!(
            ",\"title\":{title},\"metadata\":{metadata},\"{name}\":\"{at}\",\"version\":{version}"
        )
    };
    match change {
        SessionChange::Created(row) => {
            let created = described(row, "created_at", row.created_at);
            vec![message("session.activated", ""), message("session.created", &created)]
        }
        SessionChange::Updated(row) => {
            vec![message("session.updated", &described(row, "updated_at", row.updated_at))]
        }
        SessionChange::Hidden(row) if row.hidden => {
            vec![message("session.archived", ",\"archived\":true")]
        }
        SessionChange::Hidden(_) => vec![message("session.unarchived", ",\"archived\":false")],
        SessionChange::Active(Activity { last_seq, last_event_at, .. }) => {
            let newest = format!(",\"last_seq\":{last_seq},\"last_event_at\":\"{last_event_at}\"");
            vec![message("session.activity", &newest)]
        }
        SessionChange::Closed(Activity { last_seq, .. }) => {
            vec![message("session.closed", &format!(",\"last_seq\":{last_seq}"))]
        }
        SessionChange::Deleted(_) => vec![message("session.deleted", "")],
    }
}

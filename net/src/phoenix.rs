//! Phoenix channels: many topics on one WebSocket. A client joins a topic, receives its events, and
//! leaves it. Each type of topic has a file of its own.

mod context_topic;
mod event;
mod inbox;
mod lifecycle_topic;
pub(crate) mod message;
pub(crate) mod routes;
mod subject;
mod tail_topic;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use bytes::Bytes;
use context_topic::MessageTopic;
use http::ws::{Allowance, CloseReason, End, Frame, Service};
use http::{Link, TailClosed};
use lifecycle_topic::LifecycleTopic;
use message::{Format, Message};
use model::context::Kind;
use model::error::Code;
use model::ids::SessionId;
use model::intent::is_private;
use model::limits::{
    CHANNEL_INBOUND_BYTES_PER_PING, CHANNEL_INBOUND_MESSAGES_PER_PING, CHANNEL_REPLY_BYTES_MAX,
    CHANNEL_TOPICS_MAX,
};
use sessions::audit::{Action, Actor, Entry};
use sessions::changes::ready::{Ready, TopicWaker};
use sessions::{Caller, Scope, Shared, audit};
use subject::Subject;
use tail_topic::{Params, SessionTopic};

use crate::contexts::Permit;

const UNREADABLE: CloseReason = CloseReason { code: 1003, reason: "unreadable_message" };
const EXPIRED: &str = "token_expired";
const OK: &str = r#"{"status":"ok","response":{}}"#;

/// The limits on what a client may send on this socket.
pub(crate) const ALLOWANCE: Allowance = Allowance {
    messages: CHANNEL_INBOUND_MESSAGES_PER_PING,
    bytes: CHANNEL_INBOUND_BYTES_PER_PING,
};

#[derive(Debug)]
enum TopicOutput {
    Joined,
    /// The join is refused, for this reason.
    Refused(&'static str),
    /// An event for the client: its name and payload.
    Push(&'static str, Payload),
    /// The topic cannot go on; the client rejoins by itself.
    Failed,
    /// The session has ended, and so has the topic: the event's name and payload.
    Ended(&'static str, String),
}

#[derive(Debug)]
enum Payload {
    Events(event::Batch),
    /// Any other payload, as JSON.
    Text(Bytes),
}

/// A topic that a client has joined or is joining.
struct Topic {
    name: Box<str>,
    /// The client's id of the join, as JSON.
    join_ref: Box<str>,
    /// The client's id of the join message, as JSON.
    reference: Box<str>,
    bell: Arc<TopicWaker>,
    waker: Waker,
    subject: Subject,
    /// Bytes of its events that were encoded and not yet written.
    owed: u64,
}

/// The socket of one client, with its topics.
pub(crate) struct Socket {
    shared: Rc<Shared>,
    link: Rc<Link>,
    caller: Rc<Caller>,
    /// When the client's token expires, and all topics end.
    expires_at: Option<Instant>,
    /// Its slot in the number of sockets that are counted.
    _permit: Option<Permit>,
    format: Format,
    topics: BTreeMap<u64, Topic>,
    names: BTreeMap<Box<str>, u64>,
    next: u64,
    ready: Ready,
    /// Topics that have woken themselves, to pause between two slices. Each turn resumes one.
    paused: VecDeque<u64>,
    resumed: Option<u64>,
    /// Replies, in the order of the requests.
    replies: VecDeque<Bytes>,
    reply_bytes: usize,
    /// The topic of the frame in progress.
    speaker: Option<u64>,
    /// Its subject if the topic has ended since. That keeps the frame's events charged.
    former_speaker: Option<Box<Subject>>,
    /// Topics with events that are encoded and not yet written.
    owed: BTreeSet<u64>,
    /// Topics that wait for a node that serves the session.
    waiting: BTreeSet<u64>,
    /// Whether the client sent an invalid message.
    is_broken: bool,
}

impl Socket {
    pub(crate) fn new(
        shared: Rc<Shared>,
        link: Rc<Link>,
        caller: Rc<Caller>,
        format: Format,
        permit: Option<Permit>,
    ) -> Socket {
        Socket {
            shared,
            link,
            expires_at: caller.deadline(),
            caller,
            _permit: permit,
            format,
            topics: BTreeMap::new(),
            names: BTreeMap::new(),
            next: 0,
            ready: Ready::default(),
            paused: VecDeque::new(),
            resumed: None,
            replies: VecDeque::new(),
            reply_bytes: 0,
            speaker: None,
            former_speaker: None,
            owed: BTreeSet::new(),
            waiting: BTreeSet::new(),
            is_broken: false,
        }
    }

    fn say(&mut self, names: (&str, &str), topic: &str, event: &str, payload: &str) {
        let text = self.format.write(names, topic, event, payload);
        self.reply_bytes += text.len();
        self.replies.push_back(text.into());
    }

    fn refuse(&mut self, names: (&str, &str), topic: &str, reason: &str) {
        let payload = format!("{{\"status\":\"error\",\"response\":{{\"reason\":\"{reason}\"}}}}");
        self.say(names, topic, "phx_reply", &payload);
    }

    fn join(&mut self, message: &Message<'_>) {
        let names = (message.join_ref, message.reference);
        // A client that joins a topic again leaves it first. The message that closes the earlier
        // join carries that join's id.
        if let Some(id) = self.names.get(&*message.topic).copied() {
            self.end(id, "phx_close", TailClosed::Client);
        }
        let opened = match message.topic.split_once(':') {
            _ if self.link.denial().is_some() => Err(EXPIRED),
            _ if self.caller.time_left().is_some_and(|left| left.is_zero()) => Err(EXPIRED),
            Some(("tail", id)) => self.tail(id, message.payload).map(Subject::Session),
            Some(("context", id)) => self.messages(Kind::Context, id),
            Some(("conversation", id)) => self.messages(Kind::Conversation, id),
            None if message.topic == "lifecycle" => {
                LifecycleTopic::new(&self.shared, &self.link, &self.caller, message.payload)
                    .map(Subject::Lifecycle)
            }
            _ => Err("unmatched topic"),
        };
        let subject = match opened {
            Ok(_) if CHANNEL_TOPICS_MAX <= self.topics.len() => {
                return self.refuse(names, &message.topic, "too_many_topics");
            }
            Ok(subject) => subject,
            Err(reason) => {
                self.audit_join(&message.topic, Err(reason));
                return self.refuse(names, &message.topic, reason);
            }
        };
        let id = self.next;
        self.next += 1;
        let bell = self.ready.bell(id);
        let topic = Topic {
            name: (&*message.topic).into(),
            join_ref: message.join_ref.into(),
            reference: message.reference.into(),
            waker: Waker::from(Arc::clone(&bell)),
            bell,
            subject,
            owed: 0,
        };
        self.names.insert(topic.name.clone(), id);
        self.topics.insert(id, topic);
    }

    /// Writes the audit line of a join, which was accepted or refused for a reason.
    fn audit_join(&self, topic: &str, joined: Result<(), &str>) {
        let outcome = joined.map_err(|reason| match reason {
            EXPIRED => Code::Unauthorized,
            _ => *Code::ALL.iter().find(|code| code.name() == reason).unwrap_or(&Code::NotFound),
        });
        audit::answered(outcome, || {
            (Actor::caller(&self.shared, &self.link, &self.caller), audit_entry(topic))
        });
    }

    fn messages(&self, kind: Kind, id: &str) -> Result<Subject, &'static str> {
        MessageTopic::new(&self.shared, &self.link, &self.caller, kind, id).map(Subject::Messages)
    }

    fn tail(&self, id: &str, payload: &str) -> Result<SessionTopic, &'static str> {
        if id.is_empty() {
            return Err(Code::Unauthorized.name());
        }
        let session = SessionId::new(id).filter(|session| !is_private(session.as_str()));
        let session = session.ok_or(Code::InvalidSessionId.name())?;
        let params = Params::read(payload).map_err(Code::name)?;
        self.caller.may(Scope::Read, Some(&session)).map_err(|problem| problem.code().name())?;
        let (shared, link) = (Rc::clone(&self.shared), Rc::clone(&self.link));
        Ok(SessionTopic::new(shared, link, Rc::clone(&self.caller), session, params))
    }

    /// Ends a topic with `phx_close`, which clients take as final, or with `phx_error`, after which
    /// they rejoin.
    fn end(&mut self, id: u64, event: &str, why: TailClosed) {
        let topic = self.topics.remove(&id).expect("a topic ends once");
        self.paused.retain(|paused| *paused != id);
        self.names.remove(&topic.name);
        self.waiting.remove(&id);
        self.owed.remove(&id);
        self.say((&topic.join_ref, &topic.join_ref), &topic.name, event, "{}");
        if topic.subject.is_open_tail() {
            self.shared.meters.of(&self.caller).tail_closed(why);
        }
        if self.speaker == Some(id) {
            self.former_speaker = Some(Box::new(topic.subject));
        }
    }

    /// The client's token has expired: ends all topics, each with a message. The socket stays open.
    fn expire(&mut self) {
        self.expires_at = None;
        let topics: Vec<u64> = self.topics.keys().copied().collect();
        for id in topics {
            let Topic { name, join_ref, .. } = &self.topics[&id];
            let (name, join_ref) = (name.clone(), join_ref.clone());
            let payload = format!("{{\"reason\":\"{EXPIRED}\"}}");
            self.say((&join_ref, "null"), &name, EXPIRED, &payload);
            self.end(id, "phx_close", TailClosed::Expired);
        }
    }

    /// Puts a topic's output into a frame, or among the replies.
    fn spoke(&mut self, id: u64, said: TopicOutput, frame: &mut Frame) {
        let topic = self.topics.get_mut(&id).expect("the topic spoke");
        match said {
            TopicOutput::Joined => {
                let (join_ref, reference) = (topic.join_ref.clone(), topic.reference.clone());
                let name = topic.name.clone();
                self.audit_join(&name, Ok(()));
                self.say((&join_ref, &reference), &name, "phx_reply", OK);
            }
            TopicOutput::Refused(reason) => {
                let topic = self.topics.remove(&id).expect("it is there");
                self.names.remove(&topic.name);
                self.waiting.remove(&id);
                self.audit_join(&topic.name, Err(reason));
                self.refuse((&topic.join_ref, &topic.reference), &topic.name, reason);
            }
            TopicOutput::Push(event, payload) => {
                let envelope = self.format.envelope(&topic.join_ref, "null", &topic.name, event);
                frame.push(Bytes::from(envelope.before));
                match payload {
                    Payload::Events(batch) => {
                        topic.owed += batch.replaced_bytes;
                        batch.write(frame);
                        self.owed.insert(id);
                    }
                    Payload::Text(json) => frame.push(json),
                }
                frame.push(Bytes::from_static(envelope.after.as_bytes()));
                self.speaker = Some(id);
            }
            TopicOutput::Failed => self.end(id, "phx_error", TailClosed::Unreadable),
            TopicOutput::Ended(event, payload) => {
                let (name, join_ref) = (topic.name.clone(), topic.join_ref.clone());
                self.say((&join_ref, "null"), &name, event, &payload);
                self.end(id, "phx_close", TailClosed::Ended);
            }
        }
    }
}

impl Service for Socket {
    fn receive(&mut self, text: &str) {
        let Some(message) = self.format.read(text) else {
            self.is_broken = true;
            return;
        };
        let names = (message.join_ref, message.reference);
        let joined = self.names.get(&*message.topic).copied();
        match (&*message.topic, &*message.event) {
            ("phoenix", "heartbeat") => self.say(names, "phoenix", "phx_reply", OK),
            (_, "phx_join") => self.join(&message),
            (topic, "phx_leave") => {
                self.say(names, topic, "phx_reply", OK);
                // A leave for an earlier join does not end the current one.
                let is_this = |id: &u64| {
                    message.join_ref == "null" || *self.topics[id].join_ref == *message.join_ref
                };
                if let Some(id) = joined.filter(is_this) {
                    self.end(id, "phx_close", TailClosed::Client);
                }
            }
            (topic, _) if joined.is_none() => self.refuse(names, topic, "unmatched topic"),
            // Messages from a client on a topic have no meaning. Only clients of the older APIs get
            // an error for them.
            (topic, _) if joined.is_some_and(|id| self.topics[&id].subject.is_messages()) => {
                self.refuse(names, topic, "unsupported event");
            }
            _ => {}
        }
    }

    fn has_room(&self) -> bool {
        self.reply_bytes < CHANNEL_REPLY_BYTES_MAX
    }

    fn begin_turn(&mut self) {
        self.resumed = self.resumed.or_else(|| self.paused.pop_front());
    }

    fn poll_frame(&mut self, cx: &mut Context<'_>, frame: &mut Frame) -> Poll<Result<(), End>> {
        self.speaker = None;
        self.former_speaker = None;
        let now = self.link.now();
        if self.expires_at.is_some_and(|end| end <= now || self.link.denial().is_some()) {
            self.expire();
        }
        if self.next_look().is_some_and(|due| due <= now) {
            self.waiting.iter().for_each(|id| self.topics[id].waker.wake_by_ref());
        }
        while frame.is_empty() {
            if let Some(reply) = self.replies.pop_front() {
                self.reply_bytes -= reply.len();
                frame.push(reply);
                break;
            }
            if self.is_broken {
                let end = End { why: TailClosed::Protocol, close_reason: UNREADABLE };
                return Poll::Ready(Err(end));
            }
            let Some(id) = self.resumed.take().or_else(|| self.ready.next(cx.waker())) else {
                if !self.paused.is_empty() {
                    cx.waker().wake_by_ref();
                }
                return Poll::Pending;
            };
            let Some(topic) = self.topics.get_mut(&id) else { continue };
            topic.bell.reset();
            let waker = topic.waker.clone();
            let said = topic.subject.poll(&mut Context::from_waker(&waker));
            match topic.subject.next_look() {
                Some(_) => self.waiting.insert(id),
                None => self.waiting.remove(&id),
            };
            if let Poll::Ready(said) = said {
                // The topic may have more output; the others come first.
                waker.wake();
                self.spoke(id, said, frame);
            } else if topic.bell.withdraw() {
                self.paused.push_back(id);
            }
        }
        Poll::Ready(Ok(()))
    }

    fn encoded(&mut self, bytes: u64) {
        if let Some(topic) = self.speaker.and_then(|id| self.topics.get_mut(&id)) {
            topic.owed += bytes;
        }
    }

    fn written(&mut self) {
        for id in std::mem::take(&mut self.owed) {
            if let Some(topic) = self.topics.get_mut(&id) {
                topic.subject.written(std::mem::take(&mut topic.owed));
            }
        }
        // The rest of the topic's frame is not written yet.
        self.owed.extend(self.speaker);
    }

    fn next_look(&self) -> Option<Instant> {
        let waiting = self.waiting.iter().filter_map(|id| self.topics[id].subject.next_look());
        waiting.chain(self.expires_at).min()
    }

    fn ended(&self, why: TailClosed) {
        let tails = self.topics.values().filter(|topic| topic.subject.is_open_tail());
        tails.for_each(|_| self.shared.meters.of(&self.caller).tail_closed(why));
    }
}

/// The entry for a join of a Phoenix topic.
pub(crate) fn audit_entry(topic: &str) -> Entry {
    match topic.split_once(':') {
        Some(("tail", id)) => Entry::new(Action::SessionRead, Some(id)),
        Some(("context" | "conversation", id)) => Entry::new(Action::ContextRead, Some(id)),
        None if topic == "lifecycle" => Entry::new(Action::ChangesFollow, None),
        Some(_) | None => Entry::default(),
    }
}

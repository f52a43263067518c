//! A client of Phoenix channels that sends and returns whole messages.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::{Value, json};
use tungstenite::Message;

use crate::harness::TIMEOUT;
use crate::harness::ws::{Frame, Tail};

/// One socket with its topics, in version 2 of the format.
#[derive(Debug)]
pub(crate) struct Phoenix(Tail);

impl Phoenix {
    pub(crate) fn connect(address: SocketAddr) -> Phoenix {
        Phoenix::with(address, "vsn=2.0.0")
    }

    /// Connects with this query string.
    pub(crate) fn with(address: SocketAddr, query: &str) -> Phoenix {
        Phoenix::at(address, &format!("/v1/socket/websocket?{query}"))
    }

    /// Connects to this target.
    pub(crate) fn at(address: SocketAddr, target: &str) -> Phoenix {
        let stream = TcpStream::connect_timeout(&address, TIMEOUT).expect("the server listens");
        Phoenix(Tail::at(stream, target).expect("the socket opens"))
    }

    pub(crate) fn say(&mut self, message: &Value) {
        self.0.send(Message::text(message.to_string())).expect("the socket is open");
    }

    /// Sends a message as binary, which some clients do by default.
    pub(crate) fn say_in_binary(&mut self, message: &Value) {
        self.0.send(Message::binary(message.to_string())).expect("the socket is open");
    }

    pub(crate) fn hear(&mut self) -> Value {
        self.0.json()
    }

    pub(crate) fn hear_text(&mut self) -> String {
        self.0.text()
    }

    /// Whether no message arrives for a moment.
    pub(crate) fn is_quiet(&mut self) -> bool {
        self.0.set_timeout(Duration::from_millis(200));
        let is_quiet = self.0.next() == Frame::Silence;
        self.0.set_timeout(TIMEOUT);
        is_quiet
    }

    /// Joins a topic and returns the payload of the reply.
    pub(crate) fn join(&mut self, name: &str, topic: &str, params: &Value) -> Value {
        self.say(&json!([name, name, topic, "phx_join", params]));
        self.reply(name, name, topic)
    }

    /// The payload of the next message, which must be this reply.
    pub(crate) fn reply(&mut self, join: &str, reference: &str, topic: &str) -> Value {
        let reply = self.hear();
        head(&reply, &json!([join, reference, topic, "phx_reply"]));
        reply[4].clone()
    }

    /// The events of the next message, which must be a push of this join.
    pub(crate) fn events(&mut self, join: &str, topic: &str) -> Vec<Value> {
        let push = self.hear();
        head(&push, &json!([join, null, topic, "events"]));
        push[4]["events"].as_array().expect("a list").clone()
    }

    /// Waits until the topic `lifecycle` has reported each of these new sessions once, in any
    /// order. Returns false if the topic ends first; clients then join again.
    pub(crate) fn hears_of_all(&mut self, sessions: &[String]) -> bool {
        let mut heard: BTreeMap<&str, Vec<Value>> =
            sessions.iter().map(|id| (id.as_str(), Vec::new())).collect();
        while heard.values().any(|kinds| kinds.len() < 2) {
            let push = self.hear();
            if push[3] == "phx_error" {
                return false;
            }
            let change = &push[4]["event"];
            let id = change["session_id"].as_str().expect("an id");
            if let Some(kinds) = heard.get_mut(id) {
                kinds.push(change["kind"].clone());
            }
        }
        let made = ["session.activated", "session.created"];
        assert!(heard.values().all(|kinds| *kinds == made), "{heard:?}");
        true
    }

    /// The close frame; other frames before it are skipped.
    pub(crate) fn closed(&mut self) -> (u16, String) {
        self.0.closed()
    }
}

/// Compares all members of a message except its payload.
fn head(message: &Value, expected: &Value) {
    let parts = message.as_array().expect("a message is an array");
    assert_eq!(parts.len(), 5, "{message}");
    assert_eq!(&parts[..4], expected.as_array().expect("an array"), "{message}");
}

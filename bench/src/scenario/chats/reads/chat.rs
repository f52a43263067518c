//! The content of the chats, and the checks of their reads.

use histories::dice::{Dice, Digest};
use serde_json::{Value, json};

use crate::scenario::model_output::words;
use crate::scenario::product::store::Result;

/// The messages of an opening, and the chats of a sidebar.
pub(super) const SHOWN: usize = 20;

#[derive(Debug, Clone, Copy)]
pub(super) struct Chat {
    pub(super) user: usize,
    pub(super) number: usize,
    pub(super) style: Style,
    pub(super) turns: usize,
}

/// How Starcite stores answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    Messages,
    Tokens,
    /// As tokens that arrive one by one, each with its own time.
    StreamedTokens,
    /// As messages and as tokens.
    UseChat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Read {
    Opening,
    History,
    Sidebar,
    /// A sidebar with each chat's last message.
    Previews,
}

impl Chat {
    pub(super) fn id(self) -> String {
        format!("chat-{}-{:024}", self.user, self.number)
    }

    pub(super) fn owner(self) -> String {
        format!("user:{}", self.user)
    }

    pub(super) fn session(self) -> Value {
        json!({"id": self.id(), "title": self.text(0)[..30], "metadata": {"model": "large"}})
    }

    /// A message as `useChat` stores it. Questions have the even positions.
    pub(super) fn message(self, position: usize) -> Value {
        let parts = json!([{"type": "text", "text": self.text(position)}]);
        let message = json!({"id": format!("{position:016}"), "role": "user", "parts": parts});
        let mut stored = json!({"position": position, "message": message});
        if !position.is_multiple_of(2) {
            stored["message"]["role"] = "assistant".into();
            stored["status"] = "done".into();
            stored["usage"] =
                json!({"inputTokens": 1200, "outputTokens": 500, "totalTokens": 1700});
        }
        stored
    }

    /// The type and the payload of each event of a turn.
    pub(super) fn events(self, turn: usize) -> Vec<(&'static str, Value)> {
        let question = 2 * turn;
        let answer = question + 1;
        if matches!(self.style, Style::Tokens | Style::StreamedTokens) {
            let mut events = vec![("message", json!({"text": self.text(question)}))];
            events.extend(self.tokens(answer).map(|text| ("token", json!({"text": text}))));
            return events;
        }

        let mut events = vec![("ai.message", self.message(question))];
        if self.style == Style::UseChat {
            let empty = json!({"id": format!("{answer:016}"), "role": "assistant", "parts": []});
            let mark = |kind| ("ai.chunk", json!({"type": kind}));
            let delta = |it| ("ai.chunk", json!({"type": "text-delta", "id": "0", "delta": it}));
            events.push((
                "ai.message",
                json!({"position": answer, "message": empty, "partial": true}),
            ));
            events.extend(["start", "start-step", "text-start"].map(mark));
            events.extend(self.tokens(answer).map(delta));
            events.extend(["text-end", "finish-step", "finish"].map(mark));
        }
        events.push(("ai.message", self.message(answer)));
        events
    }

    pub(super) fn check(self, read: Read, response: &str) -> Result<()> {
        let has_last = |count| {
            let mut positions = (0..2 * self.turns).rev().take(count);
            positions.all(|position| response.contains(&format!("\"{}\"", self.text(position))))
        };
        let chats = response.matches(&format!("chat-{}-", self.user)).count();
        let texts = response.matches("\"text\":\"").count();
        let is_complete = match read {
            Read::Opening => has_last(SHOWN),
            Read::History => has_last(usize::MAX),
            Read::Sidebar => SHOWN <= chats && texts == 0,
            Read::Previews => SHOWN <= chats && texts == SHOWN,
        };
        if is_complete {
            return Ok(());
        }
        Err(format!("a read of {} is incomplete: {response:.300}", self.id()).into())
    }

    fn text(self, position: usize) -> String {
        self.tokens(position).collect()
    }

    fn tokens(self, position: usize) -> impl Iterator<Item = String> {
        let seed = Digest::of(format!("{} {position}", self.id()).as_bytes());
        words(seed).take(match self.style {
            _ if position.is_multiple_of(2) => 25,
            Style::Messages => 60,
            Style::Tokens | Style::StreamedTokens | Style::UseChat => {
                400 + Dice::unsalted(seed).index(200)
            }
        })
    }
}

//! A context's window: the messages that a model is to be shown, oldest first. Messages in the log
//! are referred to, not copied. Messages that clients put into the window are stored here.
//!
//! The window is bounded whatever the policy is. Beyond `WINDOW_ENTRIES_MAX` messages,
//! `WINDOW_BYTES_MAX` bytes of text or `WINDOW_OWN_BYTES_MAX` bytes stored here, the oldest
//! messages leave it. Those that came from the log stay there.

use std::collections::VecDeque;

use model::context::{
    Compacted, Config, Message, MessagePlace, PartTypes, Policy, Replaced, Replacement, ViewEntry,
};
use model::history::{ImportedWindow, WindowEntry};
use model::ids::{Micros, Seq};
use model::limits::{WINDOW_BYTES_MAX, WINDOW_ENTRIES_MAX, WINDOW_OWN_BYTES_MAX};
use model::redaction::Ranges;

/// The messages in order, and the sums over them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Window {
    entries: VecDeque<WindowMessage>,
    tokens: u64,
    /// Bytes of the messages, wherever they are stored.
    text_bytes: u64,
    /// Of those, bytes that are stored here.
    own_bytes: u64,
    /// The result of the last policy that compacted the window.
    pub(super) compacted: Option<Compacted>,
    /// Messages that the last compaction removed, until the context takes them.
    pub(super) left: Option<Left>,
}

/// Messages of the log that have left a window, by the first and the last of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Left {
    pub(crate) first: u64,
    pub(crate) last: u64,
}

impl Left {
    /// Adds one more message.
    fn and(left: Option<Left>, entry: &WindowMessage) -> Option<Left> {
        match (left, entry.seq) {
            // The message was never in the log.
            (left, 0) => left,
            (None, seq) => Some(Left { first: seq, last: seq }),
            (Some(Left { first, last }), seq) => {
                Some(Left { first: first.min(seq), last: last.max(seq) })
            }
        }
    }
}

/// One message. Most are in the log and have only text, so the fields that few need are in
/// [`More`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WindowMessage {
    pub(crate) tokens: u32,
    /// Bytes of its text and of its parts' types.
    pub(crate) bytes: u32,
    /// Its `seq` in the log; 0 if it is not there.
    pub(crate) seq: u64,
    pub(crate) more: Option<Box<More>>,
}

/// Fields that few messages need.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct More {
    pub(crate) part_types: PartTypes,
    /// The message itself, if it is not in the log.
    pub(crate) replaced: Option<Replaced>,
}

impl WindowMessage {
    fn logged(seq: u64, message: &Message) -> WindowMessage {
        let more = match &message.part_types {
            PartTypes::Text => None,
            listed @ PartTypes::Listed(_) => {
                Some(Box::new(More { part_types: listed.clone(), replaced: None }))
            }
        };
        WindowMessage { tokens: message.tokens, bytes: size(message.bytes()), seq, more }
    }

    fn replaced(replacement: &Replacement, at: Micros) -> WindowMessage {
        let Replacement { seq, fragment, is_dated, tokens, part_types } = replacement;
        let json = if *is_dated {
            format!("{{{fragment}}}")
        } else {
            format!("{{{fragment},\"inserted_at\":\"{at}\"}}")
        };
        let bytes = size(json.len() + part_types.bytes());
        let replaced = Some(Replaced { seq: *seq, json: json.into() });
        let more = More { part_types: part_types.clone(), replaced };
        WindowMessage { tokens: *tokens, bytes, seq: 0, more: Some(Box::new(more)) }
    }

    /// Whether a part's type begins with one of these texts.
    pub(crate) fn has_part_of(&self, prefixes: &[Box<str>]) -> bool {
        match &self.more {
            Some(more) => more.part_types.begin_with(prefixes),
            None => PartTypes::Text.begin_with(prefixes),
        }
    }

    /// Bytes that are stored here. They are the same on every replica, as [`size`] is.
    fn own_bytes(&self) -> u64 {
        self.more.as_ref().map_or(0, |more| {
            let json = more.replaced.as_ref().map_or(0, |replaced| replaced.json.len());
            (more.part_types.bytes() + json) as u64
        })
    }
}

/// Bytes that a message adds to its window. They must be the same on every replica, so they may not
/// include the size of a Rust type.
fn size(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a message is bounded by its request")
}

impl Window {
    pub(crate) fn tokens(&self) -> u64 {
        self.tokens
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Bytes of memory that it uses, at most.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.own_bytes + (self.len() * (size_of::<WindowMessage>() + size_of::<More>())) as u64
    }

    /// All messages, oldest first.
    pub(crate) fn entries(&self) -> impl ExactSizeIterator<Item = &WindowMessage> {
        self.entries.iter()
    }

    /// The oldest message of the log that it shows.
    pub(crate) fn first_logged(&self) -> Option<u64> {
        self.entries.iter().map(|entry| entry.seq).find(|seq| *seq != 0)
    }

    /// Appends a message of the log.
    pub(crate) fn push(&mut self, seq: u64, message: &Message) {
        assert!(1 <= seq);
        self.add(WindowMessage::logged(seq, message));
    }

    /// Appends a message.
    pub(crate) fn add(&mut self, entry: WindowMessage) {
        self.tokens += u64::from(entry.tokens);
        self.text_bytes += u64::from(entry.bytes);
        self.own_bytes += entry.own_bytes();
        self.entries.push_back(entry);
    }

    /// Runs the policy if the tokens exceed the trigger, and enforces the window's own bounds.
    /// Returns whether either compacted the window.
    pub(crate) fn compact_if_due(&mut self, config: &Config) -> bool {
        self.left = None;
        let by_policy = config.trigger < self.tokens && self.run_policy(&config.policy);
        let is_over = self.is_over();
        if is_over {
            while self.is_over() {
                self.drop_oldest();
            }
            let limit = u32::try_from(self.len()).expect("it is within its bounds");
            self.compacted = Some(Compacted { limit, skipped: None });
        }
        by_policy || is_over
    }

    /// A single message may exceed the bound on bytes: the newest message always stays.
    fn is_over(&self) -> bool {
        WINDOW_ENTRIES_MAX < self.len()
            || (1 < self.len()
                && (WINDOW_BYTES_MAX < self.text_bytes || WINDOW_OWN_BYTES_MAX < self.own_bytes))
    }

    fn drop_oldest(&mut self) {
        let entry = self.entries.pop_front().expect("it is not empty");
        self.forget(&entry);
        self.left = Left::and(self.left, &entry);
    }

    fn forget(&mut self, entry: &WindowMessage) {
        self.tokens -= u64::from(entry.tokens);
        self.text_bytes -= u64::from(entry.bytes);
        self.own_bytes -= entry.own_bytes();
    }

    /// Runs a policy once for an append, so the rest may still exceed the budget. Returns whether
    /// the policy compacts at all, even if no message had to leave.
    fn run_policy(&mut self, policy: &Policy) -> bool {
        let (limit, skipped) = match policy {
            Policy::Manual => return false,
            Policy::LastN(limit) => (*limit, None),
            Policy::SkipParts(skip) => {
                let gone = self.remove(|entry| entry.has_part_of(&skip.prefixes));
                self.left = gone.iter().fold(self.left, Left::and);
                (skip.limit, Some(gone.len() as u64))
            }
        };
        while (limit as usize) < self.len() {
            self.drop_oldest();
        }
        self.compacted = Some(Compacted { limit, skipped });
        true
    }

    fn remove(&mut self, is_gone: impl Fn(&WindowMessage) -> bool) -> VecDeque<WindowMessage> {
        let entries = std::mem::take(&mut self.entries).into_iter();
        let (gone, kept): (VecDeque<_>, _) = entries.partition(is_gone);
        self.entries = kept;
        gone.iter().for_each(|entry| self.forget(entry));
        gone
    }

    /// Removes redacted messages, and replacements with their seqs. Returns whether it had any.
    pub(crate) fn redact(&mut self, ranges: &Ranges) -> bool {
        let is_redacted = |entry: &WindowMessage| {
            let replaced = entry.more.as_ref().and_then(|more| more.replaced.as_ref()?.seq);
            ranges.contains(Seq(replaced.unwrap_or(entry.seq)))
        };
        !self.remove(is_redacted).is_empty()
    }

    /// Replaces all messages. The result of the last policy is kept.
    pub(crate) fn replace(&mut self, replacements: &[Replacement], at: Micros) {
        *self = Window { compacted: self.compacted, ..Window::default() };
        replacements
            .iter()
            .for_each(|replacement| self.add(WindowMessage::replaced(replacement, at)));
    }

    /// Takes imported messages, in place of all from their first position on.
    pub(crate) fn import(&mut self, window: &ImportedWindow) {
        while (window.place as usize) < self.len() {
            let entry = self.entries.pop_back().expect("it is not empty");
            self.forget(&entry);
        }
        for WindowEntry { tokens, bytes, seq, part_types, replaced } in &window.entries {
            let more = More { part_types: part_types.clone(), replaced: replaced.clone() };
            let has_more = more.part_types != PartTypes::Text || more.replaced.is_some();
            let more = has_more.then(|| Box::new(more));
            self.add(WindowMessage { tokens: *tokens, bytes: *bytes, seq: *seq, more });
        }
    }

    /// All messages, for an export.
    pub(crate) fn export(&self) -> Vec<WindowEntry> {
        let export = |WindowMessage { tokens, bytes, seq, more }: &WindowMessage| {
            let part_types = more.as_ref().map_or(PartTypes::Text, |more| more.part_types.clone());
            let replaced = more.as_ref().and_then(|more| more.replaced.clone());
            WindowEntry { tokens: *tokens, bytes: *bytes, seq: *seq, part_types, replaced }
        };
        self.entries.iter().map(export).collect()
    }

    /// The messages as the HTTP layer reads them.
    pub(crate) fn view(&self) -> Vec<ViewEntry> {
        let view = |entry: &WindowMessage| {
            let replaced = entry.more.as_ref().and_then(|more| more.replaced.clone());
            let place =
                replaced.map_or(MessagePlace::Logged(Seq(entry.seq)), MessagePlace::Replaced);
            ViewEntry { tokens: entry.tokens, place }
        };
        self.entries.iter().map(view).collect()
    }
}

//! Formats changes of a context or conversation for WebSockets. There are three formats, one for
//! each API.

use bytes::Bytes;
use model::context::{Kind, Notice, Progress};

use super::log::{Payload, Stored};

/// The events of the topic of a context or conversation: names and payloads.
pub(crate) fn pushes(kind: Kind, notice: &Notice) -> Vec<(&'static str, Bytes)> {
    match (kind, notice) {
        (_, Notice::Added(seq, json)) => {
            let Ok(Stored { seq, payload, metadata, inserted_at, .. }) =
                Stored::read(*seq, json.as_bytes())
            else {
                return Vec::new();
            };
            let Payload { role, parts, token_count, version, window_tokens, .. } = payload;
            let (role, parts, metadata) = (role.text(), parts.text(), metadata.text());
            if kind == Kind::Conversation {
                let message = format!(
                    "{{\"type\":\"message\",\"seq\":{seq},\"version\":{version},\
                     \"message\":{{\"role\":{role},\"parts\":{parts},\
                     \"metadata\":{metadata},\"token_count\":{token_count}}}}}"
                );
                return vec![("message", message.into())];
            }
            let message = format!(
                "{{\"seq\":{seq},\"role\":{role},\"parts\":{parts},\"metadata\":{metadata},\
                 \"token_count\":{token_count},\"inserted_at\":\"{inserted_at}\",\"version\":{version}}}"
            );
            let mut pushes = vec![("message", message.into())];
            if payload.compacted_to.is_some() {
                pushes.push(compaction(version, window_tokens));
            }
            pushes
        }
        (Kind::Context, Notice::Compacted(Progress { version, tokens, .. })) => {
            vec![compaction(*version, *tokens)]
        }
        (Kind::Conversation, Notice::Tombstoned(_)) => {
            vec![("tombstone", Bytes::from_static(b"{\"type\":\"tombstone\"}"))]
        }
        (_, Notice::Began(_))
        | (Kind::Context, Notice::Tombstoned(_))
        | (Kind::Conversation, Notice::Compacted(_)) => Vec::new(),
    }
}

fn compaction(version: u64, tokens: u64) -> (&'static str, Bytes) {
    ("compaction", format!("{{\"version\":{version},\"token_count\":{tokens}}}").into())
}

/// The state that a client of a context's own stream knows.
///
/// Each message, and each replacement of the window by a client, increases the version by one. The
/// log has the versions of messages. So a gap between the versions of two messages shows that the
/// window was replaced there.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClientView {
    /// The version up to which the client is up to date; at first the one in its request.
    version: u64,
    /// Whether the client wants messages, too.
    has_messages: bool,
    /// The version of the last message that was read, even if the client knows it; 0 before the
    /// first.
    read: u64,
    /// The oldest message of the log that was in the window then, or an earlier one; `None` if
    /// there was none.
    oldest: Option<u64>,
    /// The window's version and oldest message when the stream began.
    began: (u64, Option<u64>),
}

impl ClientView {
    /// `version` is the client's version, `began` the state of the window now.
    pub(super) fn new(version: u64, has_messages: bool, began: (u64, Option<u64>)) -> ClientView {
        let oldest = if version < began.0 { Some(1) } else { began.1 };
        ClientView { version, has_messages, read: 0, oldest, began }
    }

    /// Whether the client has no version yet.
    pub(super) fn is_from_start(&self) -> bool {
        self.version == 0
    }

    /// The next frames of the stream.
    pub(super) fn frames(&mut self, notice: &Notice) -> Vec<Bytes> {
        let frames = match notice {
            Notice::Began(Progress { version, .. }) if *version < self.version => {
                self.version = *version;
                vec![format!("{{\"type\":\"reset\",\"version\":{version}}}")]
            }
            Notice::Began(_) => Vec::new(),
            Notice::Added(seq, json) => Stored::read(*seq, json.as_bytes())
                .map(|added| self.added(&added))
                .unwrap_or_default(),
            // The messages after it have reported it already.
            Notice::Compacted(Progress { version, .. }) if *version <= self.version => Vec::new(),
            Notice::Compacted(Progress { last_seq, version, tokens, needs_compaction, .. }) => {
                self.version = *version;
                let compaction = compacted(*version, self.replaced(last_seq.0));
                vec![compaction, window(*version, *needs_compaction, *tokens)]
            }
            Notice::Tombstoned(Progress { version, .. }) => {
                vec![format!("{{\"type\":\"tombstoned\",\"version\":{version}}}")]
            }
        };
        frames.into_iter().map(Bytes::from).collect()
    }

    fn added(&mut self, added: &Stored<'_>) -> Vec<String> {
        let Stored { seq, payload, inserted_at, .. } = added;
        let Payload { role, parts, version, window_tokens, needs_compaction, .. } = payload;
        let (role, parts) = (role.text(), parts.text());
        // An imported message may have any version.
        let next = self.read.saturating_add(1);
        let version = &if added.is_redacted { next.max(*version) } else { *version };
        let is_missed = *version > self.version.saturating_add(1);
        let missed = is_missed.then(|| compacted(version - 1, self.replaced(seq - 1)));
        if self.read > 0 && *version > next {
            self.oldest = None;
        }
        self.read = *version;
        self.oldest = payload.window_from.or(self.oldest).or(Some(*seq));
        if *version == self.began.0 {
            self.oldest = self.began.1;
        }
        if *version <= self.version {
            return Vec::new();
        }
        self.version = *version;
        let message = self.has_messages.then(|| {
            format!(
                "{{\"type\":\"message\",\"version\":{version},\"seq\":{seq},\"message\":{{\"role\":{role},\
                 \"parts\":{parts},\"inserted_at\":\"{inserted_at}\"}}}}"
            )
        });
        // An event that was stored without `compacted_from` began at the first message.
        let left = payload.compacted_to.map(|to| (payload.compacted_from.unwrap_or(1), to));
        let compaction = left.map(|left| compacted(*version, left));
        let window =
            (!added.is_redacted).then(|| window(*version, *needs_compaction, *window_tokens));
        missed.into_iter().chain(message).chain(compaction).chain(window).collect()
    }

    /// A client has replaced the window after this message. Returns the range of messages that left
    /// it.
    fn replaced(&mut self, last_seq: u64) -> (u64, u64) {
        (self.oldest.take().unwrap_or(last_seq + 1), last_seq)
    }
}

fn window(version: u64, needs_compaction: bool, tokens: u64) -> String {
    format!(
        "{{\"type\":\"context\",\"version\":{version},\"needs_compaction\":{needs_compaction},\
         \"used_tokens\":{tokens}}}"
    )
}

fn compacted(version: u64, (from, to): (u64, u64)) -> String {
    format!(
        "{{\"type\":\"compaction\",\"version\":{version},\"range\":{{\"from_seq\":{from},\"to_seq\":{to}}}}}"
    )
}

//! Applies changes to contexts and conversations. Like all of the state machine it depends only on
//! replicated state, and every change has an outcome.

use std::fmt::Write as _;

use model::context::{Action, Appended, Change, Compact, ContextReply, Kind, Message, Put};
use model::error::{Code, Refusal};
use model::ids::{GroupId, Micros, Seq, SessionId};

use crate::state::context::{Compaction, Context, Left, Outlook, Pushed, record};
use crate::state::machine::{Applied, Machine, later};
use crate::state::session::Session;
use crate::state::sessions::Slot;

impl Machine {
    pub(crate) fn apply_change(&mut self, group: GroupId, change: &Change) -> Applied {
        let Change { kind, session, at, action } = change;
        if let Action::Put(put) = action {
            return self.put_context(group, change, put);
        }
        let Some(slot) = self.find(session.as_str(), Some(*kind)) else {
            return not_found(*kind).into();
        };
        if self.sessions.get(slot).is_importing() {
            return Code::SessionImporting.into();
        }
        match action {
            Action::Put(_) => unreachable!("it is done"),
            Action::SetMetadata(metadata) => {
                let changed = self.change(session.as_str(), slot);
                changed.set_metadata(metadata);
                changed.updated_at = later(changed.updated_at, *at);
                self.note_row(session.as_str(), slot);
                self.record_of(session, slot)
            }
            Action::Tombstone => {
                let changed = self.change(session.as_str(), slot);
                context_of(changed).tombstoned = true;
                changed.updated_at = later(changed.updated_at, *at);
                self.note_row(session.as_str(), slot);
                self.record_of(session, slot)
            }
            Action::Append(message) => self.append_message(slot, change, message),
            Action::Compact(compact) => self.compact_window(slot, change, compact),
        }
    }

    fn put_context(&mut self, group: GroupId, change: &Change, put: &Put) -> Applied {
        let Change { kind, session: id, at, .. } = change;
        if put.config.is_some() != (*kind == Kind::Context) {
            return Code::InvalidContextConfig.into();
        }
        let Some(slot) = self.sessions.find(id.as_str()) else {
            let mut session = Session::new(group, Micros(*at));
            let context = Context::new(*kind, put);
            session.set_context(context);
            session.set_metadata(&put.metadata);
            let slot = self.insert_new(id.clone(), session);
            self.note_row_to_archive(id.as_str(), slot);
            return self.record_of(id, slot);
        };
        if self.find(id.as_str(), Some(*kind)).is_none() {
            return Code::IdInUse.into();
        }
        if self.sessions.get(slot).is_importing() {
            return Code::SessionImporting.into();
        }
        let session = self.change(id.as_str(), slot);
        session.set_metadata(&put.metadata);
        session.updated_at = later(session.updated_at, *at);
        self.change_context(slot, |context| context.put(put));
        self.note_row(id.as_str(), slot);
        self.record_of(id, slot)
    }

    fn append_message(&mut self, slot: Slot, change: &Change, message: &Message) -> Applied {
        let session = self.sessions.get(slot);
        let context = session.context().expect("it was found by its kind");
        if let Err(refusal) = context.decide_append(message.expected_version) {
            return Applied::Refused(Box::new(refusal));
        }
        let at = later(session.last_at, change.at);
        let seq = self.change(change.session.as_str(), slot).last_seq.next();
        let pushed = self.change_context(slot, |context| context.push(seq.0, message));
        let session = self.sessions.get_mut(slot);
        session.updated_at = session.updated_at.max(at);
        session.push_unnamed(at, &message_fragment(message, pushed));
        self.note_events(change.session.as_str(), slot);
        Applied::Context(
            slot,
            Box::new(ContextReply::Appended(Appended { seq, version: pushed.version })),
        )
    }

    fn compact_window(&mut self, slot: Slot, change: &Change, compact: &Compact) -> Applied {
        let session = self.sessions.get(slot);
        let context = session.context().expect("it was found by its kind");
        if context.kind != Kind::Context {
            return Code::InvalidReplacement.into();
        }
        if let Err(refusal) = context.decide_version(compact.expected_version) {
            return Applied::Refused(Box::new(refusal));
        }
        // A client may have read the window before a redaction. The log then has the text again.
        let mut seqs = compact.replacements.iter().filter_map(|it| it.seq.map(Seq));
        if let Some(seq) = seqs.find(|seq| session.redacted().contains(*seq)) {
            self.note_retry(slot, seq, seq);
            let why = format!("message {seq} was redacted; read the window again");
            return Applied::Refused(Box::new(Refusal::because(
                Code::InvalidReplacementMessage,
                &why,
            )));
        }
        let session = self.change(change.session.as_str(), slot);
        session.updated_at = later(session.updated_at, change.at);
        let at = session.updated_at;
        let version = self.change_context(slot, |context| context.compact(compact, at));
        self.note_row(change.session.as_str(), slot);
        Applied::Context(slot, Box::new(ContextReply::Compacted(version)))
    }

    /// Changes the context of a session after [`Machine::change`], and counts its bytes again.
    fn change_context<T>(&mut self, slot: Slot, change: impl FnOnce(&mut Context) -> T) -> T {
        let context = context_of(self.sessions.get_mut(slot));
        let before = context.bytes();
        let result = change(context);
        let after = context.bytes();
        self.recount_context(before, after);
        result
    }

    fn record_of(&self, id: &SessionId, slot: Slot) -> Applied {
        let session = self.sessions.get(slot);
        let context = session.context().expect("it is one");
        Applied::Context(
            slot,
            Box::new(ContextReply::Record(record(id.as_str(), session, context))),
        )
    }
}

/// The error code for a context or conversation that does not exist.
pub(crate) fn not_found(kind: Kind) -> Code {
    match kind {
        Kind::Context => Code::ContextNotFound,
        Kind::Conversation => Code::ConversationNotFound,
    }
}

fn context_of(session: &mut Session) -> &mut Context {
    session.context_mut().expect("it was found by its kind")
}

/// The message as an event: the JSON from the HTTP layer, the version, and the new state of the
/// window.
fn message_fragment(message: &Message, pushed: Pushed) -> String {
    const AROUND: usize = 256;
    let Message { payload, metadata, .. } = message;
    let mut json = String::with_capacity(payload.len() + metadata.len() + AROUND);
    let Pushed { version, window } = pushed;
    let mut written = write!(json, r#""type":"message","payload":{{{payload},"version":{version}"#);
    if let Some(window) = window {
        let Outlook { tokens, needs_compaction, compaction } = window;
        let state =
            format_args!(r#","window_tokens":{tokens},"needs_compaction":{needs_compaction}"#);
        written = written.and(json.write_fmt(state));
        if let Some(Compaction { left: Left { first, last }, oldest }) = compaction {
            let range = format_args!(
                r#","compacted_from":{first},"compacted_to":{last},"window_from":{oldest}"#
            );
            written = written.and(json.write_fmt(range));
        }
    }
    written = written.and(write!(json, r#"}},"metadata":{metadata},"refs":{{}}"#));
    assert!(written.is_ok(), "a string takes every write");
    json
}

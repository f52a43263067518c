//! Replays the messages of a context, for a caller that has its state at one message and all
//! messages after it.

use model::context::Message;
use model::history::{ContextState, ImportedWindow};
use model::ids::Seq;

use crate::state::context::Context;

/// A context or conversation that is rebuilt message by message.
#[derive(Debug)]
pub struct ContextReplay(Context);

impl ContextReplay {
    /// Begins with a known state.
    pub fn new(state: ContextState) -> ContextReplay {
        let ContextState { kind, context, window: entries } = state;
        let mut context = Context::imported(kind, &context);
        context.window.import(&ImportedWindow { place: 0, entries });
        ContextReplay(context)
    }

    /// Adds the next message. `version` is the version after it.
    pub fn push(&mut self, seq: Seq, message: &Message, version: u64) {
        self.0.push(seq.0, message);
        self.0.version = version;
    }

    /// Passes a redacted message. The window does not show it.
    pub fn skip_redacted(&mut self) {
        self.0.version += 1;
    }

    /// The state after the last message.
    pub fn state(&self) -> ContextState {
        self.0.state()
    }
}

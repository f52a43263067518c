//! Contexts and conversations: the state that a session has beside its log if one of the two older
//! APIs created it.
//!
//! Its messages are the session's events. A context's window lists the messages that a model is to
//! be shown. It changes with every append, and a policy shortens it when its tokens exceed the
//! trigger.

mod apply;
mod codec;
mod replay;
mod window;

use model::context::{Compact, Config, Kind, Message, Policy, Put, Record, WindowView};
use model::error::{Code, Refusal};
use model::history::{ContextState, ImportedContext};
use model::ids::{Micros, SessionId};

use crate::state::session::Session;

pub(crate) use apply::not_found;
pub(crate) use codec::{put_context, take_context};
pub use replay::ContextReplay;
pub(crate) use window::{Left, Window};

/// The state that such a session has beside its log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Context {
    /// The API that created it.
    pub(crate) kind: Kind,
    /// Whether it is closed and accepts no messages.
    pub(crate) tombstoned: bool,
    /// Counts appends, and compactions that clients ask for.
    pub(crate) version: u64,
    /// A context's budget and policy; conversations have none.
    pub(crate) config: Option<Config>,
    /// The messages that a model is shown; empty for conversations.
    pub(crate) window: Window,
}

/// What an append adds to its event: the version, and for contexts the new state of the window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pushed {
    pub(crate) version: u64,
    pub(crate) window: Option<Outlook>,
}

/// The state of a window after an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Outlook {
    pub(crate) tokens: u64,
    /// Whether its tokens exceed the trigger.
    pub(crate) needs_compaction: bool,
    /// The result of a compaction, if there was one.
    pub(crate) compaction: Option<Compaction>,
}

/// What a compaction did to the messages of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Compaction {
    /// Messages that left the window. `last` is below `first` if there are none.
    pub(crate) left: Left,
    /// The oldest message that the window still shows, or the next one to be appended.
    pub(crate) oldest: u64,
}

impl Context {
    /// One without messages.
    pub(crate) fn new(kind: Kind, put: &Put) -> Context {
        let mut context = Context {
            kind,
            tombstoned: false,
            version: 0,
            config: None,
            window: Window::default(),
        };
        context.put(put);
        context
    }

    /// An imported one. Its window follows.
    pub(crate) fn imported(kind: Kind, context: &ImportedContext) -> Context {
        let ImportedContext { tombstoned, version, config, compacted } = context;
        let mut window = Window::default();
        window.compacted = *compacted;
        let config = config.clone();
        Context { kind, tombstoned: *tombstoned, version: *version, config, window }
    }

    /// Its state for an export.
    pub(crate) fn exported(&self) -> ImportedContext {
        let Context { tombstoned, version, config, window, .. } = self;
        let (config, compacted) = (config.clone(), window.compacted);
        ImportedContext { tombstoned: *tombstoned, version: *version, config, compacted }
    }

    /// Its complete state, for an archive.
    pub(crate) fn state(&self) -> ContextState {
        ContextState { kind: self.kind, context: self.exported(), window: self.window.export() }
    }

    /// Replaces the settings. The window stays as it is until the new policy compacts it.
    pub(crate) fn put(&mut self, put: &Put) {
        let has_config = put.config.is_some();
        assert_eq!(has_config, self.kind == Kind::Context, "contexts have a budget, and only they");
        self.config.clone_from(&put.config);
        self.tombstoned = put.tombstoned;
    }

    /// Checks that a message may be appended.
    ///
    /// # Errors
    /// It accepts no messages, or has another version.
    pub(crate) fn decide_append(&self, expected_version: Option<u64>) -> Result<(), Refusal> {
        if self.tombstoned {
            return Err(match self.kind {
                Kind::Context => Code::ContextTombstoned.into(),
                Kind::Conversation => Code::ConversationTombstoned.into(),
            });
        }
        self.decide_version(expected_version)
    }

    /// Checks that it has the version that a client requires.
    ///
    /// # Errors
    /// It has another version.
    pub(crate) fn decide_version(&self, expected: Option<u64>) -> Result<(), Refusal> {
        match expected {
            Some(expected) if expected != self.version => {
                let version = self.version;
                let message = match self.kind {
                    Kind::Context => format!("Context version changed (found {version})"),
                    Kind::Conversation => format!("Version mismatch (current: {version})"),
                };
                Err(Refusal {
                    message: message.into(),
                    current_version: Some(version),
                    ..Code::Conflict.into()
                })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Adds a message with this `seq`, and compacts the window if necessary.
    pub(crate) fn push(&mut self, seq: u64, message: &Message) -> Pushed {
        self.version += 1;
        let window = self.config.as_ref().map(|config| {
            self.window.push(seq, message);
            let is_compacted = self.window.compact_if_due(config);
            let left = self.window.left.take();
            let tokens = self.window.tokens();
            Outlook {
                tokens,
                needs_compaction: config.trigger < tokens,
                compaction: is_compacted.then(|| {
                    let oldest = self.window.first_logged().unwrap_or(seq + 1);
                    let nothing = Left { first: oldest, last: oldest - 1 };
                    Compaction { left: left.unwrap_or(nothing), oldest }
                }),
            }
        });
        Pushed { version: self.version, window }
    }

    /// Returns the new version.
    pub(crate) fn compact(&mut self, compact: &Compact, at: Micros) -> u64 {
        assert_eq!(self.kind, Kind::Context, "conversations have no window");
        self.version += 1;
        self.window.replace(&compact.replacements, at);
        self.version
    }

    /// The window as the HTTP layer reads it.
    pub(crate) fn view(&self) -> WindowView {
        let config = self.config.as_ref().expect("only contexts are asked for a window");
        WindowView {
            version: self.version,
            tokens: self.window.tokens(),
            trigger_ratio: config.trigger_ratio.clone(),
            trigger: config.trigger,
            compacted: self.window.compacted,
            entries: self.window.view(),
        }
    }

    /// Bytes of the window that its policy may search at each append.
    pub(crate) fn searched_bytes(&self) -> usize {
        match self.config.as_ref().map(|config| &config.policy) {
            Some(Policy::SkipParts(_)) => self.window.held_bytes().try_into().unwrap_or(usize::MAX),
            Some(Policy::LastN(_) | Policy::Manual) | None => 0,
        }
    }

    /// About how many bytes of memory it uses.
    pub(crate) fn bytes(&self) -> u64 {
        let config = self.config.as_ref().map_or(0, Config::bytes);
        (size_of::<Context>() + config) as u64 + self.window.held_bytes()
    }
}

/// The record that clients see.
pub(crate) fn record(id: &str, session: &Session, context: &Context) -> Record {
    Record {
        id: SessionId::new(id).expect("a stored id is not empty"),
        config: context.config.clone(),
        tombstoned: context.tombstoned,
        version: context.version,
        last_seq: session.last_seq,
        archived_seq: session.archived_seq,
        metadata: session.metadata().into(),
        created_at: session.created_at,
        updated_at: session.updated_at,
    }
}

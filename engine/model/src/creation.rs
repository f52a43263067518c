//! The command that creates a session. Its optional fields have tags, so a new field needs no new
//! command.

mod tagged;

use rkyv::{Archive, Deserialize, Serialize};

use crate::command::Create;
use crate::expiry::Expiry;
use crate::fork::ForkOrigin;
use crate::history::{Import, OptionalFields};
use crate::ids::{ArchivedSessionId, SessionId};
use crate::json::may_be_object;

use tagged::ArchivedField;
pub use tagged::Tagged;

/// Creates a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct CreateSession {
    pub start: Start,
    #[rkyv(with = Tagged)]
    pub fields: OptionalFields,
}

/// What a session begins with.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// No events of its own. With `forked_from` it shares those of a session of the same hash slot.
    /// If it cannot, the command is refused with `InvalidParameter`, and its sender copies them.
    Empty(Create),
    /// A part of its events, and the time. The first part creates the session, and each part sets
    /// the fields.
    Part(Import, u64),
}

impl CreateSession {
    /// A session that has no events of its own.
    pub fn empty(create: Create, expiry: Option<Expiry>, forked_from: Option<ForkOrigin>) -> Self {
        let fields = OptionalFields { expiry, forked_from, ..OptionalFields::default() };
        CreateSession { start: Start::Empty(create), fields }
    }

    pub(crate) fn session(&self) -> &SessionId {
        match &self.start {
            Start::Empty(Create { session, .. }) | Start::Part(Import { session, .. }, _) => {
                session
            }
        }
    }

    pub(crate) fn at_mut(&mut self) -> &mut u64 {
        let (Start::Empty(Create { at, .. }) | Start::Part(_, at)) = &mut self.start;
        at
    }

    pub(crate) fn makes_session(&self) -> bool {
        !matches!(&self.start, Start::Part(part, _) if part.made.is_none())
    }

    pub(crate) fn chosen_bytes(&self) -> usize {
        match &self.start {
            Start::Empty(create) => create.chosen_bytes() + self.fields.bytes(),
            Start::Part(part, _) => part.bytes() + self.fields.bytes(),
        }
    }

    pub(crate) fn text_bytes(&self) -> usize {
        match &self.start {
            Start::Empty(create) => create.text_bytes() + self.fields.text_bytes(),
            Start::Part(part, _) => part.text_bytes() + self.fields.text_bytes(),
        }
    }

    pub(crate) fn is_sound(&self) -> bool {
        match &self.start {
            Start::Empty(create) => may_be_object(&create.metadata) && self.fields.is_sound(),
            Start::Part(part, _) => part.check().is_ok() && self.fields.is_sound(),
        }
    }

    pub(crate) fn verb(&self) -> &'static str {
        match &self.start {
            Start::Empty(_) if self.fields.forked_from.is_some() => "fork",
            Start::Empty(_) => "create",
            Start::Part(..) => "import",
        }
    }
}

impl ArchivedCreateSession {
    pub(crate) fn session(&self) -> &ArchivedSessionId {
        match &self.start {
            ArchivedStart::Empty(create) => &create.session,
            ArchivedStart::Part(part, _) => &part.session,
        }
    }

    pub(crate) fn makes_session(&self) -> bool {
        !matches!(&self.start, ArchivedStart::Part(part, _) if part.made.is_none())
    }

    /// Whether it brings a part of the session's events.
    pub(crate) fn has_events(&self) -> bool {
        matches!(self.start, ArchivedStart::Part(..))
    }

    pub(crate) fn origin(&self) -> Option<&str> {
        self.fields.iter().find_map(|field| match field {
            ArchivedField::ForkedFrom(origin) => Some(origin.session.as_str()),
            _ => None,
        })
    }

    pub(crate) fn is_plain(&self) -> bool {
        matches!(self.start, ArchivedStart::Empty(_)) && self.fields.is_empty()
    }

    /// Watches learn of a copied fork or a stream with its last part.
    pub(crate) fn is_announced(&self) -> bool {
        use ArchivedField::{ForkedFrom, Stream};
        let ArchivedStart::Part(part, _) = &self.start else { return true };
        part.is_last && self.fields.iter().any(|field| matches!(field, ForkedFrom(_) | Stream(_)))
    }
}

//! The older forms of commands. rkyv freezes a payload's layout, so each set of fields has its own
//! command. Admission and apply read their content through this module, in today's form. An
//! [`Import`] is not converted: unlike [`CreateSession`], it keeps the session's optional fields.
//!
//! An entry is never rewritten, because its format decides when its group
//! [numbers lives](super::Decoded::numbers_lives). Patches are proposed in the oldest form that has
//! their effect, because 0.7.0 rejects a [`PatchRemoving`] without keys. 0.7.0 also forwards an
//! [`Import`] or an [`ImportWith`] to learn whether a session's import is complete.
//!
//! `Create`, `CreateExpiring`, `Fork` and `ImportWith` are read as `CreateSession`, every patch as
//! `PatchRemoving`, and `MarkArchived` as `MarkLives`.

use std::borrow::Cow;

use rkyv::{Archive, Deserialize, Serialize};

use super::{
    ArchivedCommand, ArchivedPatch, Command, Create, Patch, PatchRemoving, Principal, owned,
};
use crate::context::{ArchivedChange, Change};
use crate::creation::{CreateSession, Start};
use crate::ending::{LifeMark, MarkLives};
use crate::expiry::Expiry;
use crate::fork::ForkOrigin;
use crate::history::{Import, ImportWith};
use crate::ids::SessionId;

/// The pattern of all forms of creations, patches and marks of lives. It keeps a match on the other
/// commands exhaustive. `C` must name [`ArchivedCommand`].
#[macro_export]
#[rustfmt::skip]
macro_rules! converted_commands {
    () => {
        C::CreateSession(_) | C::Create(_) | C::CreateExpiring(_) | C::Fork(_) | C::ImportWith(_)
            | C::PatchRemoving(_) | C::Patch(_) | C::PatchExpiry(_)
            | C::MarkLives(_) | C::MarkArchived(_)
    };
}

/// A [`PatchRemoving`] that borrows its texts from a patch of any form.
#[derive(Debug)]
pub struct PatchView<'a, P> {
    pub patch: &'a P,
    pub keys: Cow<'a, [Box<str>]>,
    pub expiry: Option<Option<Expiry>>,
}

/// Creates a session that expires.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct CreateExpiring {
    /// The session.
    pub create: Create,
    /// When it expires.
    pub expiry: Expiry,
}

/// Creates a fork that shares events; see [`Start::Empty`].
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Fork {
    pub create: Create,
    pub origin: ForkOrigin,
    pub expiry: Option<Expiry>,
}

/// Changes when a session expires, beside title and metadata.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct PatchExpiry {
    /// The other changes; there may be none.
    pub patch: Patch,
    /// When it expires; `None` for never.
    pub expiry: Option<Expiry>,
}

/// Records how far sessions of one group are archived.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct MarkArchived {
    /// The archive's random id. The marks do not apply to another archive.
    pub archive: u64,
    /// The sessions; at least one.
    pub marks: Vec<ArchivedMark>,
}

/// How far one session is archived.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ArchivedMark {
    pub session: SessionId,
    /// The archive has all events up to this seq.
    pub seq: u64,
}

impl Command {
    /// The creator of its new session. A context has none.
    pub fn creator(&self) -> Option<&Principal> {
        let part = match self {
            Command::CreateSession(creation) => match &creation.start {
                Start::Empty(create) => return Some(&create.creator),
                Start::Part(part, _) => part,
            },
            Command::Restore(restore) => &restore.part()?.part,
            _ => return None,
        };
        part.made.as_ref().map(|made| &made.creator)
    }

    /// Replaces the generation that a part of an import wants. The older forms have no place for
    /// one, so they stay only if it is 0.
    #[must_use]
    pub fn with_generation(self, choose: impl Fn(&Import, u64) -> u64) -> Command {
        let mut new = match self {
            Command::CreateSession(new) => new,
            Command::Import(part) if choose(&part, 0) != 0 => {
                Box::new(CreateSession::from(ImportWith::from(*part)))
            }
            Command::ImportWith(with) if choose(&with.part, with.extras.generation) != 0 => {
                Box::new(CreateSession::from(*with))
            }
            other => return other,
        };
        if let Start::Part(part, _) = &new.start {
            new.fields.generation = choose(part, new.fields.generation);
        }
        Command::CreateSession(new)
    }

    pub fn patch(&self) -> Option<PatchView<'_, Patch>> {
        let (patch, keys, expiry) = match self {
            Command::Patch(patch) => (patch, Cow::default(), None),
            Command::PatchExpiry(it) => (&it.patch, Cow::default(), Some(it.expiry)),
            Command::PatchRemoving(it) => (&it.patch, Cow::Borrowed(&it.keys[..]), it.expiry),
            _ => return None,
        };
        Some(PatchView { patch, keys, expiry })
    }

    /// The change to a context or a conversation, if it is one.
    #[inline]
    pub fn context_change(&self) -> Option<&Change> {
        match self {
            Command::Context(change) => Some(change),
            Command::NumberedContext(numbered) => Some(&numbered.change),
            _ => None,
        }
    }
}

impl ArchivedCommand {
    pub fn creation(&self) -> Option<CreateSession> {
        Some(match self {
            Self::CreateSession(new) => owned::<CreateSession>(&**new),
            Self::Create(old) => owned::<Create>(old).into(),
            Self::CreateExpiring(old) => owned::<CreateExpiring>(&**old).into(),
            Self::Fork(old) => owned::<Fork>(&**old).into(),
            Self::ImportWith(old) => owned::<ImportWith>(&**old).into(),
            _ => return None,
        })
    }

    /// The session whose events a new fork may share.
    pub fn origin(&self) -> Option<&str> {
        match self {
            Self::CreateSession(new) => new.origin(),
            Self::Fork(old) => Some(old.origin.session.as_str()),
            _ => None,
        }
    }

    pub fn patch(&self) -> Option<PatchView<'_, ArchivedPatch>> {
        let (patch, keys, expiry): (_, Vec<Box<str>>, Option<Option<Expiry>>) = match self {
            Self::Patch(patch) => (patch, Vec::new(), None),
            Self::PatchExpiry(it) => (&it.patch, Vec::new(), Some(owned(&it.expiry))),
            Self::PatchRemoving(it) => (&it.patch, owned(&it.keys), owned(&it.expiry)),
            _ => return None,
        };
        Some(PatchView { patch, keys: keys.into(), expiry })
    }

    pub fn life_marks(&self) -> Option<MarkLives> {
        let MarkArchived { archive, marks } = match self {
            Self::MarkLives(new) => return Some(owned::<MarkLives>(&**new)),
            Self::MarkArchived(old) => owned::<MarkArchived>(&**old),
            _ => return None,
        };
        let first = |ArchivedMark { session, seq }| LifeMark { session, life: 0, seq };
        Some(MarkLives { archive, marks: marks.into_iter().map(first).collect() })
    }

    /// See [`Command::context_change`].
    pub fn context_change(&self) -> Option<&ArchivedChange> {
        match self {
            Self::Context(change) => Some(change),
            Self::NumberedContext(numbered) => Some(&numbered.change),
            _ => None,
        }
    }
}

impl From<Create> for CreateSession {
    fn from(create: Create) -> CreateSession {
        CreateSession::empty(create, None, None)
    }
}

impl From<CreateExpiring> for CreateSession {
    fn from(CreateExpiring { create, expiry }: CreateExpiring) -> CreateSession {
        CreateSession::empty(create, Some(expiry), None)
    }
}

impl From<Fork> for CreateSession {
    fn from(Fork { create, origin, expiry }: Fork) -> CreateSession {
        CreateSession::empty(create, expiry, Some(origin))
    }
}

impl From<ImportWith> for CreateSession {
    fn from(ImportWith { part, extras, at }: ImportWith) -> CreateSession {
        CreateSession { start: Start::Part(part, at), fields: extras }
    }
}

impl PatchRemoving {
    /// The oldest command that has its effect.
    pub fn into_command(self) -> Command {
        if !self.keys.is_empty() {
            return Command::PatchRemoving(Box::new(self));
        }
        let PatchRemoving { patch, expiry, .. } = self;
        match expiry {
            Some(expiry) => Command::PatchExpiry(Box::new(PatchExpiry { patch, expiry })),
            None => Command::Patch(patch),
        }
    }
}

//! The patch that removes keys of metadata, and what all kinds of patches have in common.

use rkyv::{Archive, Deserialize, Serialize};

use super::{Command, Patch};
use crate::expiry::{Expiry, PatchExpiry};
use crate::limits::REMOVED_KEYS_MAX;

/// Removes top-level keys of a session's metadata, together with other changes: all or none.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct PatchRemoving {
    /// The other changes; there may be none.
    pub patch: Patch,
    /// The session need not have them.
    pub keys: Vec<Box<str>>,
    /// `None` keeps the expiry, and `Some(None)` removes it.
    pub expiry: Option<Option<Expiry>>,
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

    pub(crate) fn chosen_bytes(&self) -> usize {
        let keys = self.keys.iter().map(|key| size_of_val(key) + key.len());
        self.patch.session.as_str().len() + self.patch.text_bytes() + keys.sum::<usize>()
    }

    pub(crate) fn is_sound(&self) -> bool {
        self.patch.is_sound() && (1..=REMOVED_KEYS_MAX).contains(&self.keys.len())
    }
}

impl Command {
    /// The change of title and metadata, if it is a patch of any kind.
    pub fn patch(&self) -> Option<&Patch> {
        match self {
            Command::Patch(patch) => Some(patch),
            Command::PatchExpiry(change) => Some(&change.patch),
            Command::PatchRemoving(change) => Some(&change.patch),
            _ => None,
        }
    }

    /// See [`Command::patch`].
    pub fn patch_mut(&mut self) -> Option<&mut Patch> {
        match self {
            Command::Patch(patch) => Some(patch),
            Command::PatchExpiry(change) => Some(&mut change.patch),
            Command::PatchRemoving(change) => Some(&mut change.patch),
            _ => None,
        }
    }

    /// The expiry that a patch gives to its session.
    #[inline]
    pub fn patched_expiry(&self) -> Option<Expiry> {
        match self {
            Command::PatchExpiry(change) => change.expiry,
            Command::PatchRemoving(change) => change.expiry.flatten(),
            _ => None,
        }
    }

    /// The keys of metadata that a patch removes.
    pub fn removed_keys(&self) -> &[Box<str>] {
        if let Command::PatchRemoving(change) = self { &change.keys } else { &[] }
    }
}

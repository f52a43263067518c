//! Changes of a session's title, metadata and expiry.

use model::command::legacy::PatchView;
use model::command::{ArchivedCommand, ArchivedPatch, ArchivedTitleChange};
use model::error::{Code, Refusal};
use model::ids::GroupId;
use model::json;
use model::json::sliced_merge::SlicedMerge;
use model::limits::BODY_BYTES_MAX;
use raft::Index;

use crate::state::machine::{Applied, Machine, later};

/// Bytes of metadata that one turn merges.
const MERGED_BYTES_PER_TURN: usize = 128 << 10;

/// The merge of large metadata, which runs before its entry is applied. The group applies nothing
/// else meanwhile, so the metadata stays the same.
#[derive(Debug, Default)]
pub(crate) struct PendingMerge {
    entry: Index,
    merge: SlicedMerge,
    merged: Option<String>,
}

impl Machine {
    /// Takes a step of the merge that a group's next command needs. Returns `false` if there is
    /// none left, so that the command can be applied.
    pub(crate) fn merge_ahead(
        &mut self,
        group: GroupId,
        entry: Index,
        command: &ArchivedCommand,
    ) -> bool {
        let Some(PatchView { patch, keys: removed, .. }) = command.patch() else { return false };
        let session = self.find(patch.session.as_str(), None).map(|slot| self.sessions.get(slot));
        let old = session.filter(|it| it.group == group).map_or("", |it| it.metadata());
        if old.len() <= MERGED_BYTES_PER_TURN || (patch.metadata.is_none() && removed.is_empty()) {
            return false;
        }
        let pending = self.merges.entry(group).or_default();
        if pending.entry != entry {
            *pending = PendingMerge { entry, ..PendingMerge::default() };
        }
        if pending.merged.is_some() {
            return false;
        }
        let new = patch.metadata.as_ref().map_or("{}", |metadata| &**metadata);
        pending.merged = pending.merge.step((old, new, &removed[..]), MERGED_BYTES_PER_TURN);
        true
    }

    pub(crate) fn patch(&mut self, change: &PatchView<'_, ArchivedPatch>) -> Applied {
        let patch = change.patch;
        let id = patch.session.as_str();
        let Some(slot) = self.find(id, None) else {
            return Code::SessionNotFound.into();
        };
        let version = self.sessions.get(slot).version;
        if let Some(expected) = patch.expected_version.as_ref()
            && expected.to_native() != version
        {
            let refusal = Refusal::expected_version(expected.to_native(), version);
            return Applied::Refused(Box::new(refusal));
        }
        let metadata = patch.metadata.as_ref().map(|metadata| &**metadata);
        let old = self.sessions.get(slot);
        let prepared = self.merges.remove(&old.group).filter(|it| it.entry == self.entry);
        let merged = prepared.and_then(|it| it.merged);
        let merged = merged.or_else(|| json::patched(old.metadata(), metadata, &change.keys));
        // Without a bound, merging could let metadata grow with every patch.
        if merged.as_ref().is_some_and(|merged| BODY_BYTES_MAX < merged.len()) {
            return Code::InvalidMetadata.into();
        }
        let session = self.change(id, slot);
        match &patch.title {
            ArchivedTitleChange::Keep => {}
            ArchivedTitleChange::Clear => session.title = None,
            ArchivedTitleChange::Set(title) => session.title = Some((**title).into()),
        }
        if let Some(merged) = merged {
            session.set_metadata(&merged);
        }
        session.version += 1;
        session.updated_at = later(session.updated_at, patch.at.to_native());
        self.note_row(id, slot);
        if let Some(rule) = change.expiry {
            self.set_expiry(id, slot, rule, patch.at.to_native());
        }
        Applied::Session(slot)
    }
}

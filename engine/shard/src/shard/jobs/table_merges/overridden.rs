//! Frees the earlier versions of large records in place, on a disk that has no room for merges.
//! Otherwise each watermark and each eviction would add a copy of its record for good.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Next, Parts};
use crate::effect::{EraseBlocks, FileName};
use crate::files::file_set::FileSet;
use crate::tables::Unread;
use crate::tables::keys::KeyRange;

/// Each needs a large page of several tables.
const KEYS_PER_TURN: usize = 4;

/// The values that were found, by table.
#[derive(Debug, Default)]
pub(super) struct Overridden(BTreeMap<FileName, Vec<Range<u64>>>);

impl Overridden {
    pub(super) fn has_work(&self, files: &FileSet) -> bool {
        !self.0.is_empty() || !files.rewritten_records.is_empty()
    }

    pub(super) fn work(&mut self, parts: &mut Parts) -> Next {
        if !parts.files.rewritten_records.is_empty() {
            return self.find_some(parts);
        }
        if parts.files.is_erasing() || parts.files.locks.is_rewriting_tables() {
            return Next::Idle;
        }
        let Some((file, values)) = self.0.pop_first() else { return Next::Idle };
        // A merge may have replaced the table since.
        if parts.residency.tables.files.iter().any(|table| table.file() == file) {
            parts.files.free(EraseBlocks::at_places(file, values, parts.options.placement));
        }
        Next::Again
    }

    fn find_some(&mut self, parts: &mut Parts) -> Next {
        let keys = &mut parts.files.rewritten_records;
        let mut next = Next::Idle;
        for key in keys.iter().take(KEYS_PER_TURN).cloned().collect::<Vec<_>>() {
            let range = KeyRange::only(key.clone());
            match parts.residency.tables.overridden(&mut parts.pages.on_disk(), &range) {
                Ok(part) => {
                    for (file, value) in part.items {
                        self.0.entry(file).or_default().push(value);
                    }
                }
                Err(Unread::Pending) => continue,
                Err(Unread::Damaged(_)) => {}
            }
            keys.remove(&key);
            next = Next::Again;
        }
        next
    }
}

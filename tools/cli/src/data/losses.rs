//! Names what a command that reads a data directory leaves out because of damage.
//!
//! | damaged part | an export |
//! | --- | --- |
//! | a chunk's header or trailer | has everything |
//! | a block | ends each session and fork before it, or continues from the archive |
//! | the log | ends each session at the first lost entry that may concern it |
//! | a record in a table | skips that session |
//! | a checkpoint or snapshot file | skips that shard |
//!
//! A lost entry does not show its session, so all sessions of its group may be incomplete, even
//! later ones: the entry may have created the same id. If its group is unknown too, this holds for
//! each group of the shard that no later entry proves complete. The entry may also be an erasure.

use std::collections::BTreeSet;

use model::ids::ShardId;
use node::storage::offline::{OfflineDir, OfflineShard};
use node::storage::open::OpenError;
use shard::Loss;
use shard::offline::StoredSessions;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::text::escaped;

#[derive(Debug, Default)]
pub(crate) struct Losses {
    /// The losses that were named.
    pub(crate) count: u64,
    /// Those of them whose extent is unknown.
    pub(crate) places: Vec<String>,
    /// Damage that may concern any session. [`Losses::note_unassigned`] names it.
    unassigned: BTreeSet<String>,
    /// Damage that by itself costs nothing.
    harmless: BTreeSet<String>,
    lacks_entries: bool,
    is_damaged: bool,
}

impl Losses {
    /// Visits the sessions of a directory in parts, and skips the shards that damage keeps closed.
    pub(crate) fn read(
        &mut self,
        dir: &OfflineDir,
        mut visit: impl FnMut(&mut Losses, &mut OfflineShard, &StoredSessions) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        for number in 0..dir.manifest().placement.shards() {
            let mut shard = dir.shard(ShardId(number));
            for groups in self.unless_damaged(shard.parts())?.unwrap_or_default() {
                let Some(sessions) = self.unless_damaged(shard.sessions(groups))? else { continue };
                for damage in sessions.file_damage() {
                    self.lacks_entries |= damage.loses_entries;
                    let list = if damage.loses_entries {
                        &mut self.unassigned
                    } else {
                        &mut self.harmless
                    };
                    list.insert(damage.text.clone());
                }
                let pages = sessions.losses().filter(|loss| loss.session.is_none());
                self.unassigned.extend(pages.map(|loss| shard.describe(&loss)));
                visit(self, &mut shard, &sessions)?;
            }
        }
        Ok(())
    }

    fn unless_damaged<T>(&mut self, read: Result<T, OpenError>) -> Result<Option<T>, Failure> {
        match read {
            Err(error) if error.is_damage => {
                self.unassigned.insert(format!("{error}; the sessions of this shard are skipped"));
                Ok(None)
            }
            read => Ok(Some(read?)),
        }
    }

    fn note(&mut self, place: &str) {
        self.note_known(place);
        self.places.push(place.to_owned());
    }

    /// Names a loss whose session and events are known.
    pub(crate) fn note_known(&mut self, place: &str) {
        output::note(&escaped(place));
        self.count += 1;
    }

    /// Names the wanted sessions whose records or first entries are damaged.
    pub(crate) fn note_sessions(
        &mut self,
        shard: &OfflineShard,
        sessions: &StoredSessions,
        mut is_wanted: impl FnMut(&str) -> bool,
    ) {
        let is_missed =
            |loss: &Loss| loss.session.as_ref().is_some_and(|id| is_wanted(id.as_str()));
        sessions.losses().filter(is_missed).for_each(|loss| self.note(&shard.describe(&loss)));
        for id in sessions.without_beginning().filter(|id| is_wanted(id.as_str())) {
            self.note(&format!("session {id} is skipped: the log has lost its beginning"));
        }
    }

    /// Names the damage that belongs to no known session.
    pub(crate) fn note_unassigned(&mut self) {
        self.is_damaged = !self.harmless.is_empty();
        self.harmless.iter().for_each(|place| output::note(&escaped(place)));
        std::mem::take(&mut self.unassigned).iter().for_each(|place| self.note(place));
        if self.lacks_entries {
            output::note(
                "readable deletions and redactions are applied, but others may be missing with \
                 the skipped records, and so may whole sessions",
            );
        }
    }

    /// Fails if any damage was named.
    pub(crate) fn finish(self) -> Result<(), Failure> {
        match self.count {
            0 if self.is_damaged => Err(Failure::failed(
                "the directory is damaged, but the damage does not affect the output",
            )),
            0 => Ok(()),
            count => Err(Failure::failed(format!(
                "the output is incomplete: the directory is damaged in {count} places"
            ))),
        }
    }
}

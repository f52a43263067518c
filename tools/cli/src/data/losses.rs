//! Names what a command that reads a data directory leaves out because of damage.

use node::storage::offline::OfflineShard;
use shard::Loss;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::text::escaped;

#[derive(Debug, Default)]
pub(crate) struct Losses {
    pub(crate) count: u64,
}

impl Losses {
    pub(crate) fn note(&mut self, place: &str) {
        output::note(&escaped(place));
        self.count += 1;
    }

    pub(crate) fn note_records(
        &mut self,
        shard: &OfflineShard,
        losses: impl Iterator<Item = Loss>,
    ) {
        losses.for_each(|loss| self.note(&shard.describe(&loss)));
    }

    /// Fails if anything was left out.
    pub(crate) fn finish(self) -> Result<(), Failure> {
        match self.count {
            0 => Ok(()),
            count => Err(Failure::failed(format!(
                "the output is incomplete: the directory is damaged in {count} places"
            ))),
        }
    }
}

//! What a bucket holds of sessions. Names say most of it, so few events are read.

use model::ending::NumberedLife;
use model::redaction::Ranges;

use super::{Objects, listing, reading};
use crate::bucket::Bucket;
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::keys;
use crate::packed::folder::Folder;
use crate::store::Layout;
use crate::store::evidence::Holding;

impl<B: Bucket> Objects<B> {
    pub(super) async fn read_holding(&self, life: &NumberedLife) -> ArchiveResult<Holding> {
        self.forget(life);
        self.folders.lock().retain(|known| known.0 != *life);
        let (layout, bucket) = (self.known_layout(), self.bucket());
        // `repack` moves events from `v1` to `packed`, so this order misses none.
        let mut holding = match layout {
            Some(Layout::Packed) => Holding::default(),
            _ => self.holding_in_v1(life).await?,
        };
        if layout == Some(Layout::V1) {
            return Ok(holding);
        }
        let folder = Folder::of_life(bucket, life).await?;
        let Some(newest) = folder.newest() else {
            // A node may have written `v1` in the seconds after the switch.
            return if holding.row.is_some() {
                Ok(holding)
            } else {
                self.holding_in_v1(life).await
            };
        };
        folder.must_have_one_history(bucket).await?;
        let (_, state) = folder.get(bucket, newest).await?;
        holding.row = Some(state.document.row(newest.end.seq).map_err(ArchiveError::BadData)?);
        holding.record = state.record;
        holding.names = folder.names().to_vec();
        holding.events.extend(holding.names.iter().map(|name| (name.first, name.end.seq)));
        Ok(holding)
    }

    async fn holding_in_v1(&self, life: &NumberedLife) -> ArchiveResult<Holding> {
        let holding = Holding::of_documents(self, life).await?;
        if holding.row.is_none() {
            return Ok(holding);
        }
        let (bucket, folder) = (self.bucket(), keys::folder(life.session()));
        let starts = listing::starts(bucket, &folder).await?;
        let complete = match starts.len() {
            0 | 1 => Vec::new(),
            _ => listing::checksum_starts(bucket, life.session()).await?,
        };
        let mut events = Ranges::default();
        for (place, start) in starts.iter().copied().enumerate().filter(|(_, it)| 0 < it.0) {
            let end = keys::object_end(start);
            if starts.get(place + 1) == Some(&end.next()) && complete.binary_search(&start).is_ok()
            {
                events.add(start, end);
            } else {
                let lines = reading::object(bucket, &folder, start).await?;
                events.extend(lines.iter().map(|line| (line.seq, line.seq)));
            }
        }
        Ok(Holding { events, ..holding })
    }
}

//! What the layout `v1` holds of a session. Names say most of it, so few events are read.

use model::ending::NumberedLife;
use model::redaction::Ranges;

use super::{V1Layout, listing, reading};
use crate::bucket::Bucket;
use crate::error::ArchiveResult;
use crate::formats::keys;
use crate::store::evidence::Holding;

impl<B: Bucket> V1Layout<B> {
    pub(crate) async fn holding(&self, incarnation: &NumberedLife) -> ArchiveResult<Holding> {
        let holding = Holding::of_documents(self, incarnation).await?;
        if holding.row.is_none() {
            return Ok(holding);
        }
        let (bucket, folder) = (&self.bucket, keys::folder(incarnation.session()));
        let starts = listing::starts(bucket, &folder).await?;
        let complete = match starts.len() {
            0 | 1 => Vec::new(),
            _ => listing::checksum_starts(bucket, incarnation.session()).await?,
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

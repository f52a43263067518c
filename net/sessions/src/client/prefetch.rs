//! Blocks that come with the first step of a read, at a node without a replica. Each further step
//! at another node would take a round trip.

use futures_util::future::try_join;
use http::Problem;
use model::api::{BlocksPage, Place, SessionRow};
use model::ids::{Seq, SessionId};
use model::limits::BLOCKS_PER_REPLY;
use model::packed::Block;

use super::{AsksShards, Reading};

/// Blocks in the first reply to a scan. Each further reply doubles the scan's blocks.
pub(crate) const FIRST_BLOCKS: u32 = 2;
/// The messages that a block of long answers has.
const SHOWN_PER_BLOCK: u32 = 6;

/// Consecutive blocks of a session, whose log ended at `last_seq` during the read.
#[derive(Debug)]
pub struct Prefetched {
    pub(crate) blocks: Vec<Block>,
    pub(crate) last_seq: Seq,
}

/// The request for the blocks that probably have a number of messages.
fn request(session: &SessionId, place: Place, messages: u32) -> BlocksPage {
    let limit = messages.div_ceil(SHOWN_PER_BLOCK).clamp(FIRST_BLOCKS, BLOCKS_PER_REPLY);
    BlocksPage { session: session.clone(), place, limit }
}

impl Prefetched {
    /// The blocks at a place, if they have `count` events, or all that exist there.
    pub(crate) fn at(&self, place: Place, count: u32) -> Option<(Vec<Block>, Seq)> {
        let border = match place {
            Place::After(cursor) => cursor.0,
            Place::Before(seq) => seq.0.saturating_sub(1),
            Place::Newest => self.last_seq.0,
        };
        // A later step may have seen a longer log.
        let later = self.last_seq.0.checked_sub(border)?;
        let (seqs, needed) = match place {
            Place::After(_) => {
                (Seq(border + 1)..=self.last_seq, [border + 1, border + later.min(count.into())])
            }
            _ => (Seq(1)..=Seq(border), [border.saturating_sub(count.into()) + 1, border]),
        };
        let has = |seq| self.blocks.iter().any(|block| block.seqs().contains(&Seq(seq)));
        let blocks = self.blocks.iter().filter_map(|block| block.clone().within(seqs.clone()));
        (seqs.is_empty() || needed.into_iter().all(has)).then(|| (blocks.collect(), self.last_seq))
    }

    /// The blocks with the events of `(cursor, last]`, if none of them is missing.
    pub(crate) fn between(&self, cursor: Seq, last: Seq) -> Option<Vec<Block>> {
        let blocks = self.blocks.iter().filter_map(|it| it.clone().within(cursor.next()..=last));
        let blocks: Vec<Block> = blocks.collect();
        (blocks.first()?.first() == cursor.next() && blocks.last()?.last() == last)
            .then_some(blocks)
    }
}

impl<C: AsksShards> Reading<'_, C> {
    /// Awaits the read's first step, and meanwhile fetches the blocks at `place` for later steps.
    ///
    /// # Errors
    /// The refusal of the first step. If only the blocks are refused, a later step retries.
    pub async fn row_with_blocks(
        &self,
        row: impl Future<Output = Result<Box<SessionRow>, Problem>>,
        place: Option<Place>,
        messages: u32,
    ) -> Result<Box<SessionRow>, Problem> {
        let session = self.confirmation.session();
        let Some(place) = place.filter(|_| !self.has_replica(session)) else { return row.await };
        let page = self.shards.ask(request(session, place, messages));
        let (row, page) = Box::pin(try_join(row, async { Ok(page.await) })).await?;
        // Either reply may be the older one. Within one life, only a redaction changes an event.
        if let Ok(page) = page
            && page.created_at == Some(row.created_at)
            && !page.blocks.iter().any(|it| row.redacted.overlaps(it.first(), it.last()))
        {
            self.prefetched
                .get_or_init(|| Prefetched { blocks: page.blocks, last_seq: row.last_seq });
        }
        Ok(row)
    }
}

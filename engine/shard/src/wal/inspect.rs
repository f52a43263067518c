//! Shows the content of a segment for inspection: its batches, and every valid header at any place.
//! To decide whether a log is intact takes all its segments and [`crate::wal::Recovery`].

use model::limits::BLOCK_BYTES;

use crate::effect::SegmentNumber;
use crate::wal::format::{Batch, Damage, Header, LogIdentity};
use crate::wal::recover::LogDamage;

/// The batches of one segment from its start, each with its offset. The last item is the place
/// where no further batch follows, unless the segment is completely full. Any bytes are accepted.
pub fn batches(
    identity: LogIdentity,
    segment: SegmentNumber,
    image: &[u8],
) -> impl Iterator<Item = Result<(usize, Batch<'_>), LogDamage>> {
    let (mut next, mut newest) = (0, None);
    std::iter::from_fn(move || {
        let offset = next;
        if image.len() <= offset {
            return None;
        }
        let batch = Batch::read(identity, segment, image, offset).and_then(|it| after(newest, it));
        newest = batch.ok();
        next = batch.map_or(image.len(), |batch| offset + batch.bytes);
        Some(batch.map(|it| (offset, it)).map_err(|found| LogDamage { segment, offset, found }))
    })
}

/// The batch, if it follows the one before it.
fn after<'a>(newest: Option<Batch<'a>>, batch: Batch<'a>) -> Result<Batch<'a>, Damage> {
    let Some(newest) = newest else { return Ok(batch) };
    if newest.header.batch.0.checked_add(1) != Some(batch.header.batch.0) {
        return Err(Damage::Number(batch.header.batch));
    }
    if newest.chain != batch.header.previous {
        return Err(Damage::Chain);
    }
    Ok(batch)
}

/// Every header with a correct checksum at a multiple of `BLOCK_BYTES` of `image`, with its offset,
/// from `from` on. The headers may be of any log and any segment, so they include the earlier
/// content of a recycled file.
pub fn headers(image: &[u8], from: usize) -> impl Iterator<Item = (usize, Header)> + '_ {
    let blocks = (from.next_multiple_of(BLOCK_BYTES)..image.len()).step_by(BLOCK_BYTES);
    blocks.filter_map(|offset| Some((offset, Header::decode(&image[offset..]).ok()?)))
}

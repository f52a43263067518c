//! Packs that their writer has not removed: it was restarted or removed, or its cluster was lost.
//! Any node covers them from the archive alone, so it does not matter whether its cluster has their
//! sessions.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::{Micros, Seq};
use model::limits::{ARCHIVE_ORPHAN_BYTES, ARCHIVE_PART_BYTES};

use super::folder::{self, Folder};
use super::history::History;
use super::jobs::Adopted;
use super::part::{Frame, Part};
use super::{packs, replacing};
use crate::bucket::{Bucket, REQUESTS_AT_ONCE, delete_all};
use crate::store::Trouble;
use crate::{chunk, digest, marks};

/// Covers and removes the oldest packs that were written more than `age` microseconds from `now`.
/// Adopting a pack early is safe, so a wrong clock costs only requests.
pub(super) async fn adopt(bucket: &impl Bucket, now: Micros, age: u64) -> Result<Adopted, Trouble> {
    let is_old =
        |key: &String| packs::parse_key(key).is_some_and(|(at, _)| age < at.0.abs_diff(now.0));
    let mut old = packs::list(bucket).await?.into_iter().filter(is_old).peekable();
    let (mut keys, mut bytes, mut adopted) = (Vec::new(), 0, Adopted::default());
    let mut parts: BTreeMap<NumberedLife, Vec<Frame>> = BTreeMap::new();
    while let Some(key) = old.next_if(|_| bytes < ARCHIVE_ORPHAN_BYTES) {
        let pack = packs::get(bucket, &key).await?;
        for frame in pack.frames {
            bytes += frame.bytes.len();
            parts.entry(frame.life.clone()).or_default().push(frame);
        }
        adopted.damage.extend(pack.damage);
        keys.push(key);
    }
    let parts: Vec<(NumberedLife, Vec<Frame>)> = parts.into_iter().collect();
    for some in parts.chunks(REQUESTS_AT_ONCE) {
        let covered = join_all(some.iter().map(|(life, parts)| cover(bucket, life, parts)));
        covered.await.into_iter().collect::<Result<(), Trouble>>()?;
    }
    delete_all(bucket, &keys).await?;
    adopted.lives = parts.into_iter().map(|(life, _)| life).collect();
    adopted.has_more = old.peek().is_some();
    Ok(adopted)
}

/// Writes what a life's objects lack of these parts.
async fn cover(bucket: &impl Bucket, life: &NumberedLife, parts: &[Frame]) -> Result<(), Trouble> {
    let folder = Folder::of_life(bucket, life).await?;
    let newest = parts.iter().map(|part| part.name).max_by_key(|name| name.recency());
    let newest = newest.expect("a life has a part");
    let is_covered = folder
        .newest()
        .is_some_and(|head| head.end == newest.end && newest.recency() <= head.recency());
    if is_covered || marks::is_erasable(bucket, life).await? {
        return Ok(());
    }
    let joined = async {
        let history = History::read(bucket, folder, parts).await?.expect("it has a part");
        Ok(history.agrees_with(bucket, &newest).await?.then_some(history))
    };
    match joined.await {
        Ok(Some(history)) if history.is_stored() => return Ok(()),
        Ok(Some(history)) => put_tail(bucket, history).await?,
        // The parts are another history, or do not follow the objects. They stay as they are.
        Ok(None) | Err(Trouble::Broken(_)) => {
            for part in parts {
                folder::put(bucket, part).await?;
            }
        }
        Err(trouble) => return Err(trouble),
    }
    // A redaction or a deletion may have missed the new objects.
    match replacing::replace(bucket, life).await {
        Ok(()) | Err(Trouble::Broken(_)) => {}
        Err(trouble) => return Err(trouble),
    }
    if marks::is_erasable(bucket, life).await? {
        folder::erase(bucket, life).await?;
    }
    Ok(())
}

async fn put_tail(bucket: &impl Bucket, history: History) -> Result<(), Trouble> {
    let seq = history.tail.first().map_or(history.last(), |line| Seq(line.seq.0 - 1));
    let (mut base, mut rest) = (Point { seq, ..history.stored }, &history.tail[..]);
    loop {
        let count = chunk::within(rest, ARCHIVE_PART_BYTES);
        let (lines, later) = rest.split_at(count);
        let state = &history.state;
        let state = if later.is_empty() { state.clone() } else { state.without_record() };
        let (life, captured_at) = (history.life.clone(), history.newest.captured_at);
        // The events may be from before a redaction that the state has.
        let part = Part { life, state, captured_at, base, lines: lines.to_vec(), marks: Some(0) };
        folder::put(bucket, &part.encode()).await?;
        if later.is_empty() {
            return Ok(());
        }
        (base, rest) = (digest::after(base, lines), later);
    }
}

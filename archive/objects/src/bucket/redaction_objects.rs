//! The objects that hold redaction tombstones. A name says all, so a listing reads a thousand
//! tombstones.

use model::ending::NumberedLife;
use model::ids::{Micros, Seq, SessionId};
use model::redaction::Redaction;

use crate::bucket::{Bucket, Only, delete_all, list_all};
use crate::error::ArchiveResult;
use crate::formats::{RedactionTombstone, Redactions, TombstonePage, keys};

pub(crate) async fn write(
    bucket: &impl Bucket,
    tombstone: &RedactionTombstone,
) -> ArchiveResult<()> {
    let Redaction { from, to, at } = tombstone.redaction;
    let key = format!("{}{from}-{to}-{}.json", keys::redactions(&tombstone.incarnation), at.0);
    // Some stores throttle an object that is written again.
    if bucket.get(&key).await?.is_some() {
        return Ok(());
    }
    bucket.put(&key, tombstone.json().into(), &Only::Always).await.map(drop)
}

pub(crate) async fn of_incarnation(
    bucket: &impl Bucket,
    incarnation: &NumberedLife,
) -> ArchiveResult<Redactions> {
    let keys = list_all(bucket, &keys::redactions(incarnation)).await?;
    Ok(Redactions(keys.iter().filter_map(|key| Some(parse_key(key)?.2)).collect()))
}

pub(crate) async fn of_id(
    bucket: &impl Bucket,
    session: &SessionId,
) -> ArchiveResult<Vec<RedactionTombstone>> {
    let keys = list_all(bucket, &keys::redactions_of_id(session)).await?;
    let tombstones = keys.iter().filter_map(|key| parse_key(key));
    Ok(tombstones
        .map(|(_, incarnation, redaction)| tombstone(session.clone(), incarnation, redaction))
        .collect())
}

/// A page of all tombstones, and where the next page begins.
pub(crate) async fn page(
    bucket: &impl Bucket,
    after: Option<&str>,
) -> ArchiveResult<TombstonePage<RedactionTombstone>> {
    let (mut page, mut tombstones) = (bucket.list(keys::REDACTIONS, after).await?, Vec::new());
    for key in &page.keys {
        let Some((name, incarnation, redaction)) = parse_key(key) else { continue };
        if let Some(session) = keys::session_named(name) {
            tombstones.push(tombstone(session, incarnation, redaction));
        } else if let Some(object) = bucket.get(key).await? {
            // The name of a damaged tombstone still applies to each read of its session.
            tombstones.extend(RedactionTombstone::parse(&object.body).ok());
        }
    }
    Ok((tombstones, page.keys.pop().filter(|_| page.more)))
}

pub(crate) async fn remove(bucket: &impl Bucket, incarnation: &NumberedLife) -> ArchiveResult<()> {
    delete_all(bucket, &list_all(bucket, &keys::redactions(incarnation)).await?).await
}

fn tombstone(
    session: SessionId,
    incarnation: (Micros, u64),
    redaction: Redaction,
) -> RedactionTombstone {
    RedactionTombstone {
        incarnation: NumberedLife::new(session, incarnation.0, 0).with_generation(incarnation.1),
        redaction,
    }
}

/// The session's name, the incarnation's `created_at` and generation, and the redaction.
pub(crate) fn parse_key(key: &str) -> Option<(&str, (Micros, u64), Redaction)> {
    let key = key.strip_prefix(keys::REDACTIONS)?.strip_suffix(".json")?;
    let (name, numbers) = key.split_once('/')?;
    let mut fields = numbers.split('-');
    let mut next = |radix| u64::from_str_radix(fields.next()?, radix).ok();
    let incarnation = (Micros(next(10)?), next(16)?);
    let redaction = Redaction { from: Seq(next(10)?), to: Seq(next(10)?), at: Micros(next(10)?) };
    Some((name, incarnation, redaction))
}

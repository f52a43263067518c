//! The objects that hold redaction marks. A name says all, so a listing reads a thousand marks.

use model::ending::NumberedLife;
use model::ids::{Micros, Seq, SessionId};
use model::redaction::Redaction;

use crate::bucket::{Bucket, Only, delete_all, list_all};
use crate::error::ArchiveResult;
use crate::formats::{MarkPage, RedactionMark, Redactions, keys};

pub(crate) async fn write(bucket: &impl Bucket, mark: &RedactionMark) -> ArchiveResult<()> {
    let Redaction { from, to, at } = mark.redaction;
    let key = format!("{}{from}-{to}-{}.json", keys::redactions(&mark.life), at.0);
    // Some stores throttle an object that is written again.
    if bucket.get(&key).await?.is_some() {
        return Ok(());
    }
    bucket.put(&key, mark.json().into(), &Only::Always).await.map(drop)
}

pub(crate) async fn of_life(
    bucket: &impl Bucket,
    life: &NumberedLife,
) -> ArchiveResult<Redactions> {
    let keys = list_all(bucket, &keys::redactions(life)).await?;
    Ok(Redactions(keys.iter().filter_map(|key| Some(parse_key(key)?.2)).collect()))
}

pub(crate) async fn of_id(
    bucket: &impl Bucket,
    session: &SessionId,
) -> ArchiveResult<Vec<RedactionMark>> {
    let keys = list_all(bucket, &keys::redactions_of_id(session)).await?;
    let marks = keys.iter().filter_map(|key| parse_key(key));
    Ok(marks.map(|(_, life, redaction)| mark(session.clone(), life, redaction)).collect())
}

/// A page of all marks, and where the next page begins.
pub(crate) async fn page(
    bucket: &impl Bucket,
    after: Option<&str>,
) -> ArchiveResult<MarkPage<RedactionMark>> {
    let (mut page, mut marks) = (bucket.list(keys::REDACTIONS, after).await?, Vec::new());
    for key in &page.keys {
        let Some((name, life, redaction)) = parse_key(key) else { continue };
        if let Some(session) = keys::session_named(name) {
            marks.push(mark(session, life, redaction));
        } else if let Some(object) = bucket.get(key).await? {
            // The name of a damaged mark still applies to each read of its session.
            marks.extend(RedactionMark::parse(&object.body).ok());
        }
    }
    Ok((marks, page.keys.pop().filter(|_| page.more)))
}

pub(crate) async fn remove(bucket: &impl Bucket, life: &NumberedLife) -> ArchiveResult<()> {
    delete_all(bucket, &list_all(bucket, &keys::redactions(life)).await?).await
}

fn mark(session: SessionId, life: (Micros, u64), redaction: Redaction) -> RedactionMark {
    RedactionMark { life: NumberedLife::new(session, life.0, 0).with_generation(life.1), redaction }
}

/// The session's name, the life's `created_at` and generation, and the redaction.
pub(crate) fn parse_key(key: &str) -> Option<(&str, (Micros, u64), Redaction)> {
    let key = key.strip_prefix(keys::REDACTIONS)?.strip_suffix(".json")?;
    let (name, numbers) = key.split_once('/')?;
    let mut fields = numbers.split('-');
    let mut next = |radix| u64::from_str_radix(fields.next()?, radix).ok();
    let life = (Micros(next(10)?), next(16)?);
    let redaction = Redaction { from: Seq(next(10)?), to: Seq(next(10)?), at: Micros(next(10)?) };
    Some((name, life, redaction))
}

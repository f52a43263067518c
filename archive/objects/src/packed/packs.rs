//! Packs: the parts that a copier has collected in one flush interval, in one object.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use model::ids::Micros;

use super::name::EXTENSION;
use super::part::Frame;
use crate::bucket::{Bucket, Only, list_all};
use crate::error::{ArchiveError, ArchiveResult, Malformed};
use crate::formats::{digest, keys};

/// The beginning of each zstd frame.
const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// The parts of a pack.
#[derive(Debug, Default)]
pub struct Pack {
    pub frames: Vec<Frame>,
    /// If the pack is damaged, `frames` has the parts that are intact.
    pub damage: Option<String>,
}

/// Stores parts as a pack, and returns its key. No parts make no pack, since an empty object is not
/// a zstd file.
pub(crate) async fn put(
    bucket: &impl Bucket,
    frames: &[Frame],
    now: Micros,
) -> ArchiveResult<Option<String>> {
    if frames.is_empty() {
        return Ok(None);
    }
    let body = frames.iter().map(|frame| &frame.bytes[..]).collect::<Vec<_>>().concat();
    let key = format!("{}{:016}-{:016x}{EXTENSION}", keys::PACKS, now.0, digest::of_bytes(&body));
    bucket.put(&key, body.into(), &Only::Always).await.map(|_| Some(key))
}

/// The time and the hash in a pack's key.
pub(crate) fn parse_key(key: &str) -> Option<(Micros, u64)> {
    let (time, hash) = key.strip_prefix(keys::PACKS)?.strip_suffix(EXTENSION)?.split_once('-')?;
    Some((Micros(time.parse().ok()?), u64::from_str_radix(hash, 16).ok()?))
}

/// The keys of all packs, the oldest first.
pub async fn list(bucket: &impl Bucket) -> ArchiveResult<Vec<String>> {
    let mut keys = list_all(bucket, keys::PACKS).await?;
    keys.retain(|key| parse_key(key).is_some());
    Ok(keys)
}

/// Reads a pack. One that has gone is empty: sessions' own objects cover it.
pub async fn get(bucket: &impl Bucket, key: &str) -> ArchiveResult<Pack> {
    Ok(bucket.get(key).await?.map(|object| Pack::parse(key, &object.body)).unwrap_or_default())
}

impl Pack {
    pub fn parse(key: &str, body: &Bytes) -> Pack {
        let is_intact = parse_key(key).is_some_and(|(_, hash)| hash == digest::of_bytes(body));
        let mut why =
            (!is_intact).then(|| "its content does not match the hash in its name".into());
        let (mut frames, mut start) = (Vec::new(), 0);
        while start < body.len() {
            let read = || {
                let size = zstd::zstd_safe::find_frame_compressed_size(&body[start..]);
                let size = size.map_err(|_| format!("no part begins at byte {start}"))?;
                let (frame, _) = Frame::open(body.slice(start..start + size))?;
                // Only unpacking a whole part checks the checksum of its frame.
                if is_intact { Ok(frame) } else { frame.lines().map(|_| frame) }
            };
            match read() {
                Ok(frame) => {
                    start += frame.bytes.len();
                    frames.push(frame);
                }
                Err(error) => {
                    why.get_or_insert(error);
                    let next = memchr::memmem::find(&body[start + 1..], &MAGIC);
                    start = next.map_or(body.len(), |next| start + 1 + next);
                }
            }
        }
        Pack {
            frames,
            damage: why.map(|why: Malformed| ArchiveError::damaged(key, &why).to_string()),
        }
    }
}

/// Finds out when the packs of some moment are gone, without comparing the clocks of nodes. Erasure
/// waits for that, since any of those packs may hold events of a deleted session.
#[derive(Debug, Default)]
pub struct PackWatch {
    /// When the last listing began, by the bucket's clock.
    listed: Option<Duration>,
    /// The packs of that listing, each with the beginning of the last listing that lacked it.
    absent_at: BTreeMap<String, Option<Duration>>,
}

impl PackWatch {
    /// Whether all packs that existed at `moment` are gone. It lists them again if the last listing
    /// is older than that, or than `pause`.
    pub async fn are_gone(
        &mut self,
        bucket: &impl Bucket,
        moment: Duration,
        pause: Duration,
    ) -> ArchiveResult<bool> {
        let now = bucket.clock();
        let is_due = self.listed.is_none_or(|listed| listed < moment || listed + pause <= now);
        if is_due && !self.is_clear(moment) {
            let known = |key: String| {
                let absent_at = self.absent_at.get(&key).copied().unwrap_or(self.listed);
                (key, absent_at)
            };
            self.absent_at = list(bucket).await?.into_iter().map(known).collect();
            self.listed = Some(now);
        }
        Ok(self.is_clear(moment))
    }

    fn is_clear(&self, moment: Duration) -> bool {
        self.absent_at.values().chain([&self.listed]).all(|at| Some(moment) <= *at)
    }
}

//! Digests of events. They detect damage and diverged histories, not forgery.
//!
//! The digest of several events is the sum of their digests. Each event contains its seq, so the
//! sum depends on the order. A reader can subtract events to get the digest of a shorter history.
//!
//! The digest of a history covers only the seq and the time of each event. So a redaction leaves it
//! as it is, and no digest confirms a guess of a redacted text.
//!
//! Two imports of one session can give different events the same times, and so the same digests. A
//! restore compares the text of the newest such objects, but a read of evicted events does not.

use model::archived::Point;

use crate::formats::event::Line;

/// The first eight bytes of the BLAKE3 hash, little-endian.
pub fn of_bytes(bytes: &[u8]) -> u64 {
    let hash = blake3::hash(bytes);
    u64::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

/// The digest of the whole text of events.
pub(crate) fn of_lines(lines: &[Line]) -> u64 {
    lines.iter().fold(0, |sum, line| sum.wrapping_add(of_bytes(&line.json)))
}

/// The digest of events as a part of their history.
pub(crate) fn of_history(lines: &[Line]) -> u64 {
    let of_line = |line: &Line| {
        let hash =
            blake3::Hasher::new().update(&line.seq.0.to_le_bytes()).update(line.time()).finalize();
        u64::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
    };
    lines.iter().fold(0, |sum, line| sum.wrapping_add(of_line(line)))
}

/// The end of a history that continues with these events.
pub(crate) fn after(point: Point, lines: &[Line]) -> Point {
    let seq = lines.last().map_or(point.seq, |line| line.seq);
    Point { seq, digest: point.digest.wrapping_add(of_history(lines)) }
}

/// Numbers of 64 bits in documents, as hexadecimal text: `jq` would round them.
pub(crate) mod hex {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(number: &u64, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&format_args!("{number:016x}"))
    }

    pub(crate) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<u64, D::Error> {
        u64::from_str_radix(&String::deserialize(from)?, 16).map_err(D::Error::custom)
    }

    pub(crate) fn is_zero(number: &u64) -> bool {
        *number == 0
    }
}

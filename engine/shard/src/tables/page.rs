//! A page of a table: one frame of keys, and then their values.
//!
//! ```text
//!  frame (table u64 | page u32 | (key | value length + 1 u32) x many) | value | value | ...
//! ```
//!
//! The length 0 marks a tombstone. The values have checksums of their own, so erasure can overwrite
//! one and leave its neighbours readable.

use std::ops::Range;

use super::keys::is_valid;
use crate::base::codec::{FRAME_HEAD_BYTES, Take};

#[derive(Debug)]
pub(crate) struct Page {
    bytes: Box<[u8]>,
    /// Its first byte in the file.
    offset: u64,
    places: Vec<Place>,
}

#[derive(Debug)]
struct Place {
    key: Range<usize>,
    value: Option<Range<usize>>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub(crate) key: &'a [u8],
    /// `None` for a tombstone.
    pub(crate) value: Option<&'a [u8]>,
    /// The value's first byte in the file.
    pub(crate) offset: u64,
}

impl Page {
    /// `None` if the keys are damaged, or belong to another place.
    pub(super) fn decode(bytes: &[u8], (table, page): (u64, usize), offset: u64) -> Option<Page> {
        let mut keys = Take(Take(bytes).frame()?);
        let keys_end = FRAME_HEAD_BYTES + keys.0.len();
        if (keys.u64()?, keys.u32()? as usize) != (table, page) {
            return None;
        }
        let (mut places, mut end) = (Vec::new(), keys_end);
        let mut previous: &[u8] = &[];
        while !keys.0.is_empty() {
            let key = keys.bytes().filter(|key| is_valid(key) && *key > previous)?;
            previous = key;
            let length = key.len();
            let key = keys_end - keys.0.len() - length..keys_end - keys.0.len();
            let value = keys.u32()?.checked_sub(1).map(|length| end..end + length as usize);
            end = value.as_ref().map_or(end, |value| value.end);
            places.push(Place { key, value });
        }
        (end == bytes.len()).then(|| Page { bytes: bytes.into(), offset, places })
    }

    /// Whether it has keys, and all are at least `start` and less than `end`.
    pub(super) fn is_between(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        let key = |place: &Place| &self.bytes[place.key.clone()];
        self.places.first().is_some_and(|first| key(first) >= start)
            && self.places.last().zip(end).is_none_or(|(last, end)| key(last) < end)
    }

    /// The length of the page whose frame of keys begins the bytes.
    pub(super) fn length(bytes: &[u8]) -> Option<usize> {
        let mut keys = Take(Take(bytes).frame()?);
        let mut length = FRAME_HEAD_BYTES + keys.0.len();
        keys.u64().zip(keys.u32())?;
        while !keys.0.is_empty() {
            keys.bytes()?;
            length += keys.u32()?.saturating_sub(1) as usize;
        }
        Some(length)
    }

    pub(crate) fn entry(&self, place: usize) -> Option<Entry<'_>> {
        let Place { key, value } = self.places.get(place)?;
        Some(Entry {
            key: &self.bytes[key.clone()],
            value: value.clone().map(|value| &self.bytes[value]),
            offset: self.offset + value.as_ref().map_or(0, |value| value.start as u64),
        })
    }

    /// The entries from a key on.
    pub(crate) fn from(&self, key: &[u8]) -> impl Iterator<Item = Entry<'_>> + use<'_> {
        (self.place_of(key)..).map_while(|place| self.entry(place))
    }

    /// The key that follows so many entries from a key on.
    pub(super) fn key_after(&self, key: &[u8], entries: usize) -> Option<&[u8]> {
        Some(self.entry(self.place_of(key).saturating_add(entries))?.key)
    }

    /// Whether all values pass their checksums. Each is a sequence of frames.
    pub(crate) fn has_intact_values(&self) -> bool {
        self.from(&[]).filter_map(|entry| entry.value).all(|value| {
            let mut frames = Take(value);
            std::iter::from_fn(|| (!frames.0.is_empty()).then(|| frames.frame()))
                .all(|it| it.is_some())
        })
    }

    fn place_of(&self, key: &[u8]) -> usize {
        self.places.partition_point(|place| self.bytes[place.key.clone()] < *key)
    }

    pub(super) fn held_bytes(&self) -> u64 {
        (self.bytes.len() + self.places.capacity() * size_of::<Place>()) as u64
    }
}

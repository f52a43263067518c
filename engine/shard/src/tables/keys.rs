//! The keys of tables. They compare as bytes, so numbers are big-endian. The first byte is the
//! section. A key holds ids, times and hashes, and no other text.
//!
//! Erasure leaves keys in place until a merge drops them. Until then, the 32-bit hash of a text in
//! the metadata can confirm a guess.
#![expect(clippy::big_endian_bytes, reason = "keys compare as bytes")]

use model::doubling::HashRange;
use model::ids::{Micros, Placement, SessionId};
use model::reconcile::RecordCursor;

pub(crate) type Key = Box<[u8]>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Section {
    /// Position and id. The only section with values: an id's session and receipts.
    Records = 1,
    /// Position and id of the records that must be in memory.
    Pinned = 2,
    /// Position and id of the sessions of which the archive may lack something.
    Unarchived = 3,
    /// The length of a base's id, that id, and the id of a fork.
    Forks = 4,
    /// The time at which a session or a receipt expires, and its id.
    Due = 5,
    /// A list's key, and an id.
    ById = 6,
    /// A list's key, the inverted time of activity, and an id.
    Recent = 7,
}

impl Section {
    /// Whether the keys of a section begin with a list's key.
    pub(crate) fn is_of_lists(section: u8) -> bool {
        section == Section::ById as u8 || section == Section::Recent as u8
    }
}

/// Keys of one section, from `start` and before `end`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyRange {
    pub(crate) start: Key,
    pub(crate) end: Key,
    /// The hash under which filters have all of them, if there is one.
    pub(crate) hash: Option<u64>,
}

impl KeyRange {
    /// The keys that begin with a prefix.
    pub(crate) fn under(prefix: Key) -> KeyRange {
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX).expect("a section is small");
        let end = [&prefix[..last], &[prefix[last] + 1]].concat().into();
        KeyRange { start: prefix, end, hash: None }
    }

    pub(crate) fn section(section: Section) -> KeyRange {
        KeyRange::under(Box::new([section as u8]))
    }

    pub(crate) fn only(key: Key) -> KeyRange {
        KeyRange { end: after(&key), hash: filter_hash(&key), start: key }
    }

    /// The records of a group's sessions.
    pub(crate) fn records(placement: Placement, range: HashRange) -> KeyRange {
        let first = position(placement, range.group.0);
        let bound = |at: u32| [&[Section::Records as u8][..], &at.to_be_bytes()].concat().into();
        let width = 1 << (placement.doublings_max() - range.doublings);
        KeyRange { start: bound(first), end: bound(first + width), hash: None }
    }

    /// The pinned keys of an id's hash slot.
    pub(crate) fn pinned_beside(placement: Placement, id: &str) -> KeyRange {
        KeyRange::under(Head::moved(&record(placement, id), Section::Pinned).key(""))
    }

    /// The forks of a base.
    pub(crate) fn forks(base: &str) -> KeyRange {
        let prefix = fork(base, "");
        KeyRange { hash: filter_hash(&prefix), ..KeyRange::under(prefix) }
    }

    /// The sessions under a list's key, in the order of a section.
    pub(crate) fn list(section: Section, list: u32) -> KeyRange {
        let prefix = [&[section as u8][..], &list.to_be_bytes()].concat().into();
        KeyRange { hash: Some(list_hash(list)), ..KeyRange::under(prefix) }
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && *key < *self.end
    }
}

/// The bytes of a key before its id, as the first bytes of a number. Numbers sort many times faster
/// than keys. The last three bytes are zero. The head of a fork's key is only its section.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Head(pub(crate) u128);

impl Head {
    pub(crate) const FORK: Head = Head::of(Section::Forks, 0, 0);

    const fn of(section: Section, first: u32, rest: u64) -> Head {
        Head((section as u128) << 120 | (first as u128) << 88 | (rest as u128) << 24)
    }

    /// That of a record's key in another section whose keys are a position and an id.
    pub(crate) fn moved(record: &[u8], section: Section) -> Head {
        Head::of(section, u32::from_be_bytes([record[1], record[2], record[3], record[4]]), 0)
    }

    pub(crate) fn due(at: Micros) -> Head {
        Head(Head::of(Section::Due, 0, 0).0 | u128::from(at.0) << 56)
    }

    pub(crate) fn by_id(list: u32) -> Head {
        Head::of(Section::ById, list, 0)
    }

    pub(crate) fn recent(list: u32, at: Micros) -> Head {
        Head::of(Section::Recent, list, !at.0)
    }

    /// Appends its key with an id.
    pub(crate) fn put_key(self, id: &[u8], out: &mut Vec<u8>) {
        let bytes = self.0.to_be_bytes();
        out.extend_from_slice(&bytes[..head_bytes(&bytes)]);
        out.extend_from_slice(id);
    }

    fn key(self, id: &str) -> Key {
        let mut key = Vec::new();
        self.put_key(id.as_bytes(), &mut key);
        key.into()
    }
}

/// Orders hash slots so that a group is one range, and so is each half of it.
fn position(placement: Placement, hash_slot: u32) -> u32 {
    let bits = u32::from(placement.doublings_max());
    let halves = (hash_slot / placement.groups()).reverse_bits().checked_shr(u32::BITS - bits);
    (hash_slot % placement.groups()) << bits | halves.unwrap_or(0)
}

pub(crate) fn record(placement: Placement, id: &str) -> Key {
    let position = position(placement, placement.hash_slot(id)).to_be_bytes();
    [&[Section::Records as u8][..], &position, id.as_bytes()].concat().into()
}

pub(crate) fn record_at(RecordCursor { position, id }: &RecordCursor) -> Key {
    [&[Section::Records as u8][..], &position.to_be_bytes(), id].concat().into()
}

/// The cursor of the first record from a key on. A key that separates pages can end within the
/// position, and zeros complete it without passing a record.
pub(crate) fn cursor_of(key: &[u8]) -> RecordCursor {
    let position: [u8; 4] = std::array::from_fn(|index| key.get(1 + index).copied().unwrap_or(0));
    let id = key.get(1 + position.len()..).unwrap_or_default().to_vec();
    RecordCursor { position: u32::from_be_bytes(position), id }
}

pub(crate) fn fork(base: &str, fork: &str) -> Key {
    let length = u32::try_from(base.len()).expect("an id is short").to_be_bytes();
    [&[Section::Forks as u8][..], &length, base.as_bytes(), fork.as_bytes()].concat().into()
}

pub(crate) fn due(at: Micros, id: &str) -> Key {
    Head::due(at).key(id)
}

pub(crate) fn by_id(list: u32, id: &str) -> Key {
    Head::by_id(list).key(id)
}

pub(crate) fn recent(list: u32, at: Micros, id: &str) -> Key {
    Head::recent(list, at).key(id)
}

/// The time of activity in a list's key; zero in a list by id.
pub(crate) fn time_of(key: &[u8]) -> Micros {
    let inverted = key[5..].first_chunk().filter(|_| key[0] == Section::Recent as u8);
    Micros(inverted.map_or(0, |bytes| !u64::from_be_bytes(*bytes)))
}

/// The list's key with which a key begins, if any.
pub(crate) fn list_of(key: &[u8]) -> Option<u32> {
    Section::is_of_lists(key[0]).then(|| u32::from_be_bytes([key[1], key[2], key[3], key[4]]))
}

/// The key that has the place of a list's key in another list.
pub(crate) fn in_list(key: &[u8], list: u32) -> Key {
    [&key[..1], &list.to_be_bytes(), &key[5..]].concat().into()
}

/// The least key that is greater.
pub(crate) fn after(key: &[u8]) -> Key {
    [key, &[0]].concat().into()
}

/// The bytes before the id with which a key ends.
fn head_bytes(key: &[u8]) -> usize {
    match key[0] {
        section if section == Section::Forks as u8 => {
            5 + u32::from_be_bytes([key[1], key[2], key[3], key[4]]) as usize
        }
        section if section == Section::Due as u8 => 9,
        section if section == Section::Recent as u8 => 13,
        _ => 5,
    }
}

/// Whether stored bytes have a known section, its whole head, and an id. The other functions here
/// rely on that.
pub(super) fn is_valid(key: &[u8]) -> bool {
    let [section, _, _, _, _, _, ..] = key else { return false };
    (Section::Records as u8..=Section::Recent as u8).contains(section)
        && key.get(head_bytes(key)..).is_some_and(|id| !id.is_empty() && str::from_utf8(id).is_ok())
}

/// The id with which a key ends.
pub(crate) fn id_of(key: &[u8]) -> SessionId {
    SessionId::new(id_text_of(key)).expect("the key's page has checked it")
}

pub(crate) fn id_text_of(key: &[u8]) -> &str {
    std::str::from_utf8(&key[head_bytes(key)..]).expect("the key's page has checked it")
}

/// The hash under which every table's filter has a record, or the forks of a base.
pub(crate) fn filter_hash(key: &[u8]) -> Option<u64> {
    let hashed = match key[0] {
        section if section == Section::Records as u8 => key,
        section if section == Section::Forks as u8 => &key[..head_bytes(key)],
        _ => return None,
    };
    Some(hash_of(hashed))
}

/// The hash under which a filter has all keys and tombstones of a list, in both orders.
pub(crate) fn list_hash(list: u32) -> u64 {
    let mut bytes = [Section::ById as u8; 5];
    bytes[1..].copy_from_slice(&list.to_be_bytes());
    hash_of(&bytes)
}

pub(crate) fn hash_of(bytes: &[u8]) -> u64 {
    let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    let hash = bytes.iter().fold(0xcbf2_9ce4_8422_2325, mix);
    let hash = (hash ^ hash >> 33).wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash ^ hash >> 33
}

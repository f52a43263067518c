//! A byte string as the key of a large ordered collection. Its first bytes lie in the key itself.
//! With boxed keys, a search of a tree misses the CPU's cache in each of dozens of comparisons.

use crate::base::allocation::allocated;

const WORDS: usize = 5;
/// Enough for an id that is a UUID. The last byte of the words is the number of bytes in use.
const INLINE_BYTES: usize = 8 * WORDS - 1;

/// Compares as its bytes do.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SortKey {
    words: [u64; WORDS],
    rest: Option<Box<[u8]>>,
}

#[expect(clippy::big_endian_bytes, reason = "only such words compare as their bytes do")]
impl SortKey {
    pub(crate) fn new(bytes: impl AsRef<[u8]>) -> SortKey {
        let bytes = bytes.as_ref();
        let (first, rest) = bytes.split_at(bytes.len().min(INLINE_BYTES));
        let mut words = [[0; 8]; WORDS];
        let inline = words.as_flattened_mut();
        inline[..first.len()].copy_from_slice(first);
        inline[INLINE_BYTES] = u8::try_from(first.len()).expect("the words are few");
        SortKey {
            words: words.map(u64::from_be_bytes),
            rest: (!rest.is_empty()).then(|| rest.into()),
        }
    }

    pub(crate) fn to_bytes(&self) -> Box<[u8]> {
        let mut bytes = Vec::new();
        self.put(&mut bytes);
        bytes.into()
    }

    /// Appends its bytes.
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        let words = self.words.map(u64::to_be_bytes);
        let inline = words.as_flattened();
        let first = &inline[..usize::from(inline[INLINE_BYTES])];
        let rest = self.rest.as_deref().unwrap_or_default();
        out.reserve(first.len() + rest.len());
        out.extend_from_slice(first);
        out.extend_from_slice(rest);
    }

    /// The first four bytes as a number. Two keys with different heads compare as those do.
    pub(crate) fn head(&self) -> u32 {
        u32::try_from(self.words[0] >> 32).expect("half of the bits are left")
    }

    /// Bytes that a key of this length allocates.
    pub(crate) fn allocated_bytes(length: usize) -> usize {
        allocated(length.saturating_sub(INLINE_BYTES))
    }
}

//! A blocked Bloom filter: a probe reads one cache line. It errs in about 0.1 % of probes.

pub(crate) const FILTER_BLOCK_BYTES: usize = 64;
const KEYS_PER_BLOCK: u64 = 32;
const PROBES: u32 = 7;
/// Hashes spread evenly, so these bytes show the load of a whole filter to about one percent.
const SAMPLE_BYTES: usize = 256 * FILTER_BLOCK_BYTES;

#[derive(Debug, Clone)]
pub(crate) struct Filter(pub(crate) Vec<u8>);

impl Filter {
    pub(crate) fn for_keys(keys: u64) -> Filter {
        Filter(vec![0; bytes_for(keys)])
    }

    pub(crate) fn insert(&mut self, hash: u64) {
        bits(hash, self.0.len()).for_each(|(byte, bit)| self.0[byte] |= bit);
    }

    pub(crate) fn may_have(&self, hash: u64) -> bool {
        // A branch on each bit would often be mispredicted.
        let bits = bits(hash, self.0.len());
        bits.fold(0, |missing, (byte, bit)| missing | bit & !self.0[byte]) == 0
    }

    /// About how many distinct keys it has. No file has that number.
    pub(crate) fn estimate_keys(&self) -> u64 {
        let sample = &self.0[..self.0.len().min(SAMPLE_BYTES)];
        let bits = 8 * sample.len() as u64;
        let ones: u64 = sample.iter().map(|byte| u64::from(byte.count_ones())).sum();

        // Probes that hit a set bit leave no trace. This approximates -bits * ln(1 - ones / bits).
        let probes = 2 * ones * bits / (2 * bits - ones);
        probes * self.0.len() as u64 / (sample.len() as u64 * u64::from(PROBES))
    }

    /// Brings a hash's block into the CPU's cache. Nothing waits for it, so the misses of several
    /// calls overlap.
    pub(crate) fn prefetch(&self, hash: u64) {
        std::hint::black_box(self.0[block(hash, self.0.len()) * FILTER_BLOCK_BYTES]);
    }
}

/// The size of a filter.
pub(crate) fn bytes_for(keys: u64) -> usize {
    let blocks = usize::try_from(keys / KEYS_PER_BLOCK + 1).expect("the keys were in memory");
    blocks * FILTER_BLOCK_BYTES
}

/// The bits of a hash in a filter of some size, each as a byte's place and a mask.
pub(crate) fn bits(hash: u64, filter_bytes: usize) -> impl Iterator<Item = (usize, u8)> {
    let block = block(hash, filter_bytes);
    let spread = hash.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (0..PROBES).map(move |probe| {
        let bit = (spread >> (1 + 9 * probe) & 511) as usize;
        (block * FILTER_BLOCK_BYTES + bit / 8, 1 << (bit % 8))
    })
}

fn block(hash: u64, filter_bytes: usize) -> usize {
    let blocks = (filter_bytes / FILTER_BLOCK_BYTES) as u64;
    usize::try_from(((hash >> 32) * blocks) >> 32).expect("it is below a length")
}

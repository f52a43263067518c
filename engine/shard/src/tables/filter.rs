//! A blocked Bloom filter: a probe reads one cache line. It errs in about 0.1 % of probes.

pub(super) const FILTER_BLOCK_BYTES: usize = 64;
const KEYS_PER_BLOCK: u64 = 32;
const PROBES: u32 = 7;
/// Hashes spread evenly, so these bytes show the load of a whole filter to about one percent.
const SAMPLE_BYTES: usize = 256 * FILTER_BLOCK_BYTES;

#[derive(Debug)]
pub(super) struct Filter(pub(super) Vec<u8>);

impl Filter {
    pub(super) fn for_keys(keys: u64) -> Filter {
        let blocks = usize::try_from(keys / KEYS_PER_BLOCK + 1).expect("the keys were in memory");
        Filter(vec![0; blocks * FILTER_BLOCK_BYTES])
    }

    pub(super) fn insert(&mut self, hash: u64) {
        self.bits(hash).for_each(|(byte, bit)| self.0[byte] |= bit);
    }

    pub(super) fn may_have(&self, hash: u64) -> bool {
        // A branch on each bit would often be mispredicted.
        self.bits(hash).fold(0, |missing, (byte, bit)| missing | bit & !self.0[byte]) == 0
    }

    /// About how many distinct keys it has. No file has that number.
    pub(super) fn estimate_keys(&self) -> u64 {
        let sample = &self.0[..self.0.len().min(SAMPLE_BYTES)];
        let bits = 8 * sample.len() as u64;
        let ones: u64 = sample.iter().map(|byte| u64::from(byte.count_ones())).sum();

        // Probes that hit a set bit leave no trace. This approximates -bits * ln(1 - ones / bits).
        let probes = 2 * ones * bits / (2 * bits - ones);
        probes * self.0.len() as u64 / (sample.len() as u64 * u64::from(PROBES))
    }

    /// Brings a hash's block into the CPU's cache. Nothing waits for it, so the misses of several
    /// calls overlap.
    pub(super) fn prefetch(&self, hash: u64) {
        std::hint::black_box(self.0[self.block(hash) * FILTER_BLOCK_BYTES]);
    }

    fn block(&self, hash: u64) -> usize {
        let blocks = (self.0.len() / FILTER_BLOCK_BYTES) as u64;
        usize::try_from(((hash >> 32) * blocks) >> 32).expect("it is below a length")
    }

    fn bits(&self, hash: u64) -> impl Iterator<Item = (usize, u8)> + use<> {
        let block = self.block(hash);
        let spread = hash.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (0..PROBES).map(move |probe| {
            let bit = (spread >> (1 + 9 * probe) & 511) as usize;
            (block * FILTER_BLOCK_BYTES + bit / 8, 1 << (bit % 8))
        })
    }
}

//! Seeded random numbers, with a separate stream for each concern: another draw for one concern
//! does not affect the others.

/// Separates the streams of one seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Salt(pub u64);

/// A stream of random numbers: splitmix64.
#[derive(Debug, Clone)]
pub struct Dice(u64);

impl Dice {
    /// The stream of a concern for a seed.
    pub fn new(seed: u64, concern: impl Into<Salt>) -> Dice {
        Dice(mix(seed ^ mix(concern.into().0)))
    }

    /// The only stream of a seed, for a caller with one concern.
    pub fn unsalted(seed: u64) -> Dice {
        Dice(seed)
    }

    /// The next 64 bits.
    pub fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0)
    }

    /// A number in `[0, end)`.
    pub fn below(&mut self, end: u64) -> u64 {
        assert!(0 < end, "the range is not empty");
        self.bits() % end
    }

    /// A number in `[first, last]`.
    pub fn between(&mut self, first: u64, last: u64) -> u64 {
        assert!(first <= last, "the range is not reversed");
        first + self.below(last - first + 1)
    }

    /// A number in `[first, last]`, with all orders of magnitude equally likely.
    pub fn spread(&mut self, first: u64, last: u64) -> u64 {
        assert!(1 <= first && first <= last, "the range is not reversed");
        let doublings = (last / first).ilog2();
        let low = first << self.below(u64::from(doublings) + 1);
        self.between(low, last.min(2 * low))
    }

    /// An index of a list of `len`.
    pub fn index(&mut self, len: usize) -> usize {
        let drawn = self.below(len as u64);
        usize::try_from(drawn).expect("below a usize")
    }

    /// True with a probability of `chance` in a thousand.
    pub fn permille(&mut self, chance: u32) -> bool {
        self.below(1000) < u64::from(chance)
    }

    /// A random element.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())]
    }

    /// Letters and digits. Unlike a repeated character, they take space when they are packed.
    pub fn text(&mut self, bytes: usize) -> String {
        const LETTERS: &[u8; 64] =
            b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789et";
        let mut text = Vec::with_capacity(bytes + 8);
        while text.len() < bytes {
            text.extend(self.bits().to_le_bytes().map(|byte| LETTERS[usize::from(byte % 64)]));
        }
        text.truncate(bytes);
        String::from_utf8(text).expect("the letters are ASCII")
    }
}

/// A [text](Dice::text) that depends only on the seed.
pub fn noise(seed: u64, bytes: usize) -> String {
    Dice::new(seed, Salt(0)).text(bytes)
}

fn mix(bits: u64) -> u64 {
    let mut mixed = bits;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// A running digest of all events of a run: two runs of a seed must have the same one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest(u64);

impl Default for Digest {
    fn default() -> Digest {
        Digest::new()
    }
}

impl Digest {
    /// The digest of no data.
    pub fn new() -> Digest {
        Digest(0xcbf2_9ce4_8422_2325)
    }

    pub fn add(&mut self, word: u64) {
        self.0 = mix(self.0.wrapping_add(0x9e37_79b9_7f4a_7c15) ^ word);
    }

    pub fn add_bytes(&mut self, bytes: &[u8]) {
        self.add(bytes.len() as u64);
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.add(u64::from_le_bytes(word));
        }
    }

    /// The digest of the data so far.
    pub fn value(self) -> u64 {
        self.0
    }

    pub fn of(bytes: &[u8]) -> u64 {
        let mut digest = Digest::new();
        digest.add_bytes(bytes);
        digest.value()
    }
}

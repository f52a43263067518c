//! Seeded random choices. The seed is printed, so that a failing run can be repeated.

use histories::dice::{Dice, Salt};

/// A generator with the seed in the variable `IT_SEED`, else with the gate's; prints the seed.
pub(crate) fn announced(what: &str) -> Dice {
    let seed = std::env::var("IT_SEED").map_or(1, |it| it.parse().expect("IT_SEED is a number"));
    println!("{what}: IT_SEED={seed}");
    seeded(seed)
}

pub(crate) fn seeded(seed: u64) -> Dice {
    Dice::new(seed, Salt(0))
}

/// Lower-case letters.
pub(crate) fn text(dice: &mut Dice, length: u64) -> String {
    (0..length).map(|_| char::from(dice.pick(b"abcdefghijklmnopqrstuvwxyz"))).collect()
}

pub(crate) fn bytes(dice: &mut Dice, length: u64) -> Vec<u8> {
    (0..length).map(|_| dice.bits().to_le_bytes()[0]).collect()
}

/// Text that fills memory and disks: it differs for each seed, and hardly compresses. JSON needs no
/// escape for it.
pub(crate) fn noise(seed: u64, length: usize) -> String {
    let (mut dice, mut text) = (seeded(seed), Vec::with_capacity(length + 8));
    while text.len() < length {
        // Six random bits in each byte, from `0` to `o`.
        let bytes = (dice.bits() & 0x3f3f_3f3f_3f3f_3f3f) + 0x3030_3030_3030_3030;
        text.extend_from_slice(&bytes.to_le_bytes());
    }
    text.truncate(length);
    String::from_utf8(text).expect("it is ASCII").replace('\\', "~")
}

//! Keys and sorters give the order of the standard library.

use proptest::collection::vec;
use proptest::prelude::*;

use crate::base::sort_key::SortKey;
use crate::base::sorter::Sorter;

#[test]
fn sort_keys_compare_as_their_bytes() {
    let endings: [&[u8]; 6] = [&[], &[0], &[0, 0], &[0, 1], &[1], &[255]];
    let of_length = |(byte, length)| endings.map(|end| [&vec![byte; length][..], end].concat());
    let beginnings = (0..45).flat_map(|length| [(0_u8, length), (b'a', length)]);
    let all: Vec<Vec<u8>> = beginnings.flat_map(of_length).collect();
    for one in &all {
        assert_eq!(*SortKey::new(one).to_bytes(), **one);
        for other in &all {
            assert_eq!(SortKey::new(one).cmp(&SortKey::new(other)), one.cmp(other));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    #[test]
    fn a_sorter_returns_each_batch_in_order(batches in vec(vec(any::<u16>(), 0..7_000), 2)) {
        let mut sorter = Sorter::new();
        for mut values in batches {
            values.iter().for_each(|value| sorter.push(*value));
            prop_assert_eq!(sorter.len(), values.len());
            values.sort_unstable();
            prop_assert_eq!(std::iter::from_fn(|| sorter.pop_first()).collect::<Vec<_>>(), values);
        }
    }
}

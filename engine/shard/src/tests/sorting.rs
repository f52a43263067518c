//! Keys and sorters give the order of the standard library.

use std::collections::BTreeMap;
use std::ops::Bound;

use model::ids::{Micros, Placement};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;

use crate::base::sort_key::SortKey;
use crate::base::sorter::Sorter;
use crate::files::flush::other_keys::{OtherKeys, Step};
use crate::state::residency::filing::Filing;
use crate::state::residency::former_filings::{Former, FormerFilings};
use crate::state::sessions::Slot;
use crate::tables::keys;
use crate::tests::world::id;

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

#[test]
fn dirty_records_are_taken_in_order_from_small_and_large_parts() {
    let (mut dirty, mut expected) = (FormerFilings::default(), BTreeMap::new());
    // Half of the keys begin with the same bytes, as those of one session's forks do.
    let key = |n: usize| SortKey::new(format!("{:04}-{n}", n % 2 * (n * 7 % 1_000)));
    for n in 0..20_000 {
        dirty.add_new(key(n), Slot::at(n));
        expected.insert(key(n), Some(Slot::at(n)));
        if n % 5_001 == 5_000 {
            assert!(dirty.touch(&key(n / 2)) && dirty.has(&key(n)) && !dirty.touch(&key(n + 2)));
            expected.insert(key(n / 2), None);
        }
    }
    assert_eq!(dirty.len(), expected.len());
    let mut taken: Vec<(SortKey, Option<Slot>)> = Vec::new();
    while taken.len() < expected.len() {
        let start = taken.last().map_or(Bound::Unbounded, |(key, _)| Bound::Excluded(key));
        let next = dirty.first_from(start, 64);
        assert!(!next.is_empty());
        taken.extend(next.into_iter().map(|(key, former)| match former {
            Former::New(slot) => (key, Some(slot)),
            Former::Touched(_) => (key, None),
        }));
    }
    assert!(taken.into_iter().eq(expected));
    let steps = (1..).find(|_| dirty.remove_some(1_000)).unwrap();
    assert!((10..=20).contains(&steps), "{steps}");
}

fn filings() -> impl Strategy<Value = Filing> {
    let time = || prop::sample::select(vec![0, 1, 1 << 40, u64::MAX]).prop_map(Micros);
    let lists = btree_set(prop::sample::select(vec![0, 1, 1 << 24, u32::MAX]), 0..4);
    (any::<(bool, bool)>(), option::of(time()), option::of("[ab]{1,2}"), lists, time()).prop_map(
        |((is_pinned, is_unarchived), due, base, lists, last_at)| Filing {
            is_pinned,
            is_unarchived,
            due,
            base: base.as_deref().map(id),
            lists: lists.into_iter().collect(),
            last_at,
            ..Filing::default()
        },
    )
}

/// The keys of a filing, as the manual describes them.
#[expect(clippy::big_endian_bytes, reason = "keys compare as bytes")]
fn keys_of(filing: &Filing, record: &[u8], id: &str) -> Vec<Vec<u8>> {
    let key = |section: u8, head: &[u8]| [&[section], head, id.as_bytes()].concat();
    let mut all = Vec::from_iter(filing.is_pinned.then(|| key(2, &record[1..5])));
    all.extend(filing.is_unarchived.then(|| key(3, &record[1..5])));
    all.extend(filing.base.as_ref().map(|base| {
        let length = u32::try_from(base.as_str().len()).unwrap().to_be_bytes();
        key(4, &[&length, base.as_str().as_bytes()].concat())
    }));
    all.extend(filing.due.map(|at| key(5, &at.0.to_be_bytes())));
    for list in filing.lists.iter().map(|list| list.to_be_bytes()) {
        all.push(key(6, &list));
        all.push(key(7, &[&list[..], &(!filing.last_at.0).to_be_bytes()].concat()));
    }
    all
}

proptest! {
    #[test]
    fn a_table_gets_the_changed_keys_in_order(
        tables in vec(btree_map("(a{38})?[ab\\x00]{1,3}", (filings(), filings()), 0..30), 2),
    ) {
        let mut others = OtherKeys::default();
        for records in tables {
            let mut expected = BTreeMap::new();
            for (name, (before, after)) in &records {
                let record = keys::record(Placement::new(4, 1), name);
                others.add(&record, &id(name), before, after);
                expected.extend(keys_of(before, &record, name).into_iter().map(|key| (key, false)));
                for key in keys_of(after, &record, name) {
                    if expected.remove(&key).is_none() {
                        expected.insert(key, true);
                    }
                }
            }
            let mut found = Vec::new();
            loop {
                match others.step() {
                    Step::Ranked(_) => {}
                    Step::Key(key, is_set) => found.push((key.to_vec(), is_set)),
                    Step::End => break,
                }
            }
            prop_assert_eq!(found, Vec::from_iter(expected));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    #[test]
    fn a_sorter_returns_each_batch_in_order(batches in vec(vec(any::<(u16, [u64; 7])>(), 0..7_000), 2)) {
        let mut sorter = Sorter::default();
        for mut values in batches {
            values.iter().for_each(|value| sorter.push(*value));
            values.sort_unstable();
            prop_assert_eq!(std::iter::from_fn(|| sorter.pop_first()).collect::<Vec<_>>(), values);
        }
    }
}

//! The trial of conditional writes, while something else happens to the store.

use std::cell::Cell;

use model::ids::ArchiveId;

use super::disturbed::Disturbed;
use super::memory::{Memory, done};
use crate::Objects;
use crate::formats::keys;
use crate::store::{Identity, Store};

/// The store's content is replaced by an archive with the next id, just before the second of a
/// trial's competing writes.
fn check(replacements: u64, keeps_conditions: bool) {
    let replacements_left = Cell::new(replacements);
    let before = |memory: &Memory, body: Option<&[u8]>| {
        if let id @ 1.. = replacements_left.get()
            && body == Some(br#"{"writer":1}"#)
        {
            replacements_left.set(id - 1);
            let label = format!(r#"{{"format":1,"id":"{}"}}"#, ArchiveId(id));
            memory.objects.replace([(keys::ARCHIVE.to_owned(), label.into())].into());
        }
    };
    let objects =
        Objects::new(Disturbed { memory: Memory::default(), keeps_conditions, before }, 4);
    let Identity { id, capabilities, .. } = done(objects.identify(None)).unwrap();
    assert_eq!((id, capabilities.has_conditional_writes), (ArchiveId(1), keeps_conditions));
}

#[test]
fn a_trial_during_an_exchange_of_archives_proves_nothing() {
    check(1, true);
    check(4, true);
}

#[test]
fn a_slow_node_keeps_the_id_that_another_has_written_to_a_store_without_conditions() {
    check(1, false);
}

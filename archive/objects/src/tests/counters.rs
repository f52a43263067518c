//! A node's counter shows a rollback, whichever of its requests the rollback precedes.

use std::cell::Cell;

use super::disturbed::Disturbed;
use super::memory::{Memory, done};
use crate::Objects;
use crate::store::evidence::Counter;
use crate::store::{Store, WriteOutcome};

#[test]
fn a_rollback_during_a_raise_is_noticed() {
    for (requests, keeps_conditions) in (0..5).flat_map(|n| [(n, false), (n, true)]) {
        // The store returns to this past after so many further requests.
        let rollback = Cell::new(None);
        let before = |memory: &Memory, _: Option<&[u8]>| match rollback.take() {
            Some((0, past)) => drop(memory.objects.replace(past)),
            later => rollback.set(later.map(|(left, past)| (left - 1, past))),
        };
        let objects =
            Objects::new(Disturbed { memory: Memory::default(), keeps_conditions, before }, 4);
        done(objects.identify(None)).unwrap();
        let read = || done(objects.counter("a")).unwrap().unwrap().count;
        let raise = |found, count| {
            let new = Counter { count, archive: 1, owner: None, written_at: count };
            done(objects.replace_counter("a", found, &new)).unwrap() == WriteOutcome::Written
        };
        assert!(raise(0, 1));
        let past = objects.bucket().memory.objects.borrow().clone();
        assert!(raise(1, 2) && read() == 2);
        rollback.set(Some((requests, past)));
        raise(2, 3);
        let found = (0..5).map(|_| read()).min().unwrap();
        assert_eq!(found, 1, "after {requests} requests, with conditions: {keeps_conditions}");
        assert!(raise(found, 4) && read() == 4);
    }
}

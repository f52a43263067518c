//! The search for unreadable events.

use std::cell::Cell;

use model::ids::Seq;
use model::limits::ARCHIVE_OBJECT_EVENTS;
use model::redaction::Ranges;

use super::memory::done;
use crate::archiver::losses::find_losses;

#[test]
fn the_end_of_a_long_loss_is_found_with_few_failed_reads() {
    let end_of = |object| Seq(object * ARCHIVE_OBJECT_EVENTS);
    for objects in [1, 7, 400, 3_333] {
        let (lost, failed) = (Ranges::of(end_of(2).next(), end_of(2 + objects)), Cell::new(0));
        let is_readable = async |first, last| {
            let is_lost = lost.overlaps(first, last);
            failed.update(|count| count + u64::from(is_lost));
            !is_lost
        };
        assert_eq!(done(find_losses(&Ranges::of(Seq(1), end_of(5_000)), is_readable)), lost);
        assert!(failed.get() <= objects.min(100), "{failed:?}");
    }
}

//! Finds the events that cannot be read. A failed read can take seconds, so the search skips more
//! objects the longer a loss is. It may miss readable objects between two lost ones.

use model::ids::Seq;
use model::redaction::Ranges;

use crate::formats::keys;

/// `is_readable` gets the first and the last event of a range within one object.
pub(crate) async fn find_losses(
    events: &Ranges,
    is_readable: impl AsyncFn(Seq, Seq) -> bool,
) -> Ranges {
    let mut lost = Ranges::default();
    for (mut first, to) in events.iter() {
        let mut lost_from = first;
        while first <= to {
            let last = to.min(keys::object_end(Seq(first.0 + (first.0 - lost_from.0) / 4)));
            let probed = first.max(keys::object_start(last));
            if is_readable(probed, last).await {
                // After skipped objects, small steps search for the end of the loss.
                first = if probed == first { last.next() } else { first };
                lost_from = first;
            } else {
                lost.add(first, last);
                first = last.next();
            }
        }
    }
    lost
}

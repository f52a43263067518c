//! Removes what a session's state has of redacted events: fingerprints and the names of workers.
//! Producer ids and idempotency keys stay, since they identify retries.

use model::ids::Seq;
use model::limits::BATCH_EVENTS_MAX;
use model::redaction::Ranges;

use crate::state::session::{DedupeTable, Session};

impl Session {
    pub(super) fn forget_content(&mut self) {
        let Some(extras) = self.extras.as_deref_mut() else { return };
        let Some(ranges) = extras.redactions.as_ref().map(|it| &it.ranges) else { return };
        self.keys.admit_any(|_, entry| ranges.contains(entry.seq));
        forget_fingerprints(&mut self.producers, &mut extras.batches, ranges);
        let runs = extras.runs.iter_mut().flat_map(|runs| [&mut runs.active, &mut runs.ended]);
        for run in runs.flatten() {
            forget_fingerprints(&mut run.producers, &mut run.batches, ranges);
            run.worker.take_if(|_| ranges.contains(run.first));
        }
    }
}

fn forget_fingerprints(producers: &mut DedupeTable, batches: &mut DedupeTable, ranges: &Ranges) {
    // The last line of a piped stream has the digest of all lines, as the stream's batch has.
    producers.admit_any(|name, last| {
        let lines = batches.get(name).filter(|batch| batch.fingerprint == last.fingerprint);
        ranges.overlaps(lines.map_or(last.seq, |batch| batch.seq.min(last.seq)), last.seq)
    });
    batches.admit_any(|name, batch| {
        let last = producers.get(name).map(|last| last.seq);
        let last = last.unwrap_or(Seq(batch.seq.0 + BATCH_EVENTS_MAX as u64));
        ranges.overlaps(batch.seq, last)
    });
}

//! Reads during which the archive goes back in time.

use std::cell::Cell;

use model::ids::Seq;

use super::disturbed::Disturbed;
use super::memory::{Memory, done, lines, session};
use crate::Objects;
use crate::formats::RecordDocument;
use crate::store::Store;

/// An archive in the layout `v1` with one incarnation of the id `a`.
fn archive(created_at: u64, events: u64, text: &str, has_record: bool) -> Memory {
    let bucket = Memory::default();
    let (node, (incarnation, row)) = (bucket.node(), session("a", created_at));
    done(node.write(&incarnation, &row, &lines(&incarnation, 1, events, text))).unwrap();
    if has_record {
        done(node.write_record(&RecordDocument::new(incarnation, &row, [1].into()))).unwrap();
    }
    bucket
}

#[test]
fn an_earlier_incarnation_gets_no_events_of_a_later_one_at_any_moment_of_a_rollback() {
    let (incarnation, _) = session("a", 10);
    for (events, has_record) in [(5, false), (5, true), (256, false), (256, true)] {
        let own = lines(&incarnation, 1, events, "earlier");
        let mut whole_reads = 0;
        for moment in 0..10 {
            let past = archive(10, events, "earlier", has_record);
            let requests = Cell::new(0);
            let before = |memory: &Memory, _: Option<&[u8]>| {
                if requests.replace(requests.get() + 1) == moment {
                    memory.objects.replace(past.objects.take());
                }
            };
            let memory = archive(30, events, "later", has_record);
            let reader = Objects::new(Disturbed { memory, keeps_conditions: true, before }, 4);
            let read =
                done(reader.read(&incarnation, None, Seq(1), Seq(events))).unwrap_or_default();
            assert!(read.is_empty() || read == own, "{events} events, {has_record}, {moment}");
            whole_reads += u32::from(read == own);
        }
        assert!(0 < whole_reads, "{events} events, {has_record}");
    }
}

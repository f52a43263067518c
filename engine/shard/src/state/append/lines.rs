//! Appends lines of a stream. A client that sends its stream again after a broken connection begins
//! with the first line: the session skips what it has. It remembers the last line of each producer,
//! with a digest of all lines up to it.

use model::command::view::{AppendView, DedupeRef, EventView, LinesHead, With};
use model::error::{Code, Refusal};
use model::ids::Seq;
use model::redaction::ANY_CONTENT;
use model::run::{LinesReply, RunId};

use crate::state::machine::{Applied, Machine, later};
use crate::state::session::{Attempt, DedupeEntry, Session};
use crate::state::sessions::Slot;

/// What a session has of a stream.
#[derive(Debug, Clone, Copy, Default)]
struct Known {
    count: u64,
    first: Seq,
    last: Seq,
    fingerprint: [u8; 16],
}

impl Known {
    fn of(session: &Session, producer: Option<&str>, run: Option<RunId>) -> Known {
        let find = |producer| {
            let last = session.producers_of(run)?.get(producer)?;
            let first = session.batches_of(run).and_then(|batches| batches.get(producer));
            let first = first.filter(|first| first.counter == last.counter);
            let DedupeEntry { counter: count, seq: last, fingerprint } = last;
            Some(Known { count, first: first.map_or(last, |first| first.seq), last, fingerprint })
        };
        producer.and_then(find).unwrap_or_default()
    }
}

impl Machine {
    /// Appends the lines that are not there yet. `closes` is set if they are to be the last ones of
    /// the session.
    pub(crate) fn append_lines(
        &mut self,
        slot: Slot,
        append: &AppendView<'_>,
        lines: &LinesHead<'_>,
        With { run, closes, .. }: With,
    ) -> Applied {
        let (id, producer, session) = (append.session, lines.producer, self.sessions.get(slot));
        let mut known = Known::of(session, producer, run);
        let new = match new_lines(lines, &append.events, &known) {
            Ok(new) => new,
            Err(refusal) => return Applied::Refused(Box::new(refusal)),
        };
        let is_over = run.is_some_and(|run| session.active_run().is_none_or(|it| it.id != run));
        if session.closed && !new.is_empty() {
            return Code::SessionClosed.into();
        }
        // The end of a stream that has closed the session may be sent again.
        let is_repeated =
            closes && session.closed && run.is_some_and(|run| session.run(run).is_some());
        if is_over && (!new.is_empty() || (append.events.is_empty() && !is_repeated)) {
            return Code::RunEnded.into();
        }
        let at = later(session.last_at, append.at);
        let begins = session.last_seq.next();
        let is_new = !new.is_empty();
        if new.len() < append.events.len() {
            self.note_retry(slot, known.first, known.last);
        }
        if is_new {
            if producer.is_some() && known.count == 0 {
                // Where the session has forgotten the lines before, their number still counts.
                known.count = lines.first - 1;
            }
            let session = self.change(id, slot);
            for line in new {
                let seq = session.last_seq.next();
                known.count += 1;
                let dedupe = match producer {
                    Some(producer) => DedupeRef::Producer(producer, known.count),
                    None => DedupeRef::Nothing,
                };
                // A line's digest covers the redacted lines before it.
                let is_redacted = known.fingerprint == ANY_CONTENT;
                let fingerprint = if is_redacted { ANY_CONTENT } else { line.fingerprint };
                let attempt = Attempt { expected_seq: None, dedupe, epoch: 0, fingerprint, run };
                session.push(&attempt, at, line.fragment);
                (known.last, known.fingerprint) = (seq, fingerprint);
            }
            if known.first == Seq(0) {
                known.first = begins;
            }
            let Known { count: counter, first: seq, fingerprint, .. } = known;
            match producer {
                Some(producer) => {
                    session.note_batch(run, producer, DedupeEntry { counter, seq, fingerprint });
                }
                None => {
                    let group = session.group;
                    self.note_appended(group, lines.number, begins);
                }
            }
            self.note_events(id, slot);
        }
        let active = self.sessions.get(slot).active_run();
        let stops = active.is_some_and(|active| Some(active.id) == run && active.stops);
        let Known { count, first, last, .. } = known;
        Applied::Lines { slot, is_new, reply: LinesReply { count, first, last, stops } }
    }
}

/// The lines behind those that are known.
fn new_lines<'a>(
    lines: &LinesHead<'_>,
    events: &'a [EventView<'a>],
    known: &Known,
) -> Result<&'a [EventView<'a>], Refusal> {
    let first = lines.first;
    let Some(producer) = lines.producer else { return Ok(events) };
    // A session that has forgotten the producer takes the stream where it is.
    if 0 < known.count && known.count + 1 < first {
        return Err(Refusal::producer_seq(producer, known.count + 1, first));
    }
    let skipped = (known.count + 1).saturating_sub(first);
    let Some(last) = skipped.checked_sub(1) else { return Ok(events) };
    let Some(last) = usize::try_from(last).ok().and_then(|last| events.get(last)) else {
        return Ok(&[]);
    };
    if ![last.fingerprint, ANY_CONTENT].contains(&known.fingerprint) {
        return Err(Code::ProducerReplayConflict.into());
    }
    let skipped = usize::try_from(skipped).expect("the line before it is there");
    Ok(&events[skipped..])
}

//! Atomic appends of several events: all or none.

use std::collections::BTreeMap;

use model::api::Appended;
use model::command::view::{AppendView, BatchHead, DedupeRef, With};
use model::error::{Code, Refusal};

use crate::state::machine::{Applied, Machine, later};
use crate::state::session::{Attempt, Decision, DedupeEntry, Session};
use crate::state::sessions::Slot;

impl Machine {
    /// Appends a batch, recognizes a retry, or refuses the whole batch.
    pub(crate) fn append_batch(
        &mut self,
        slot: Slot,
        append: &AppendView<'_>,
        batch: &BatchHead,
        with: With,
    ) -> Applied {
        let (id, session) = (append.session, self.sessions.get(slot));
        if let Some(expected) = batch.expected_seq
            && expected != session.last_seq.0
        {
            return Applied::Refused(Box::new(Refusal::expected_seq(expected, session.last_seq.0)));
        }
        let attempts = attempts_of(append, with);
        if let Some(receipts) = repeated(session, &attempts, batch.fingerprint) {
            self.note_retry(slot, receipts[0].seq, receipts[receipts.len() - 1].seq);
            return Applied::AppendedBatch(slot, receipts);
        }
        let decisions = match decide(session, &attempts) {
            Ok(decisions) => decisions,
            Err(refusal) => return Applied::Refused(Box::new(refusal)),
        };
        let first = session.last_seq.next();
        let at = later(session.last_at, append.at);
        let session = self.change(id, slot);
        for ((event, attempt), decision) in append.events.iter().zip(&attempts).zip(&decisions) {
            if let Decision::Append(_) = decision {
                session.push(attempt, at, event.fragment);
            }
        }
        let all_new = decisions.iter().all(|decision| matches!(decision, Decision::Append(_)));
        let is_named = match attempts.last().map(|attempt| attempt.dedupe) {
            Some(DedupeRef::Producer(producer, counter)) => {
                if all_new {
                    let entry = DedupeEntry { counter, seq: first, fingerprint: batch.fingerprint };
                    session.note_batch(with.run, producer, entry);
                }
                true
            }
            _ => false,
        };
        let receipt = |decision: &Decision| match decision {
            Decision::Append(seq) => session.appended(*seq, false),
            Decision::Deduped(seq) => session.appended(*seq, true),
        };
        let receipts = decisions.iter().map(receipt).collect();
        let group = session.group;
        if all_new && !is_named {
            self.note_appended(group, batch.fingerprint, first);
        }
        for decision in decisions.iter().filter(|_| !all_new) {
            if let Decision::Deduped(seq) = *decision {
                self.note_retry(slot, seq, seq);
            }
        }
        self.note_events(id, slot);
        Applied::AppendedBatch(slot, receipts)
    }
}

/// The receipts of a batch, if the session recognizes every event as a retry.
pub(super) fn stored(
    session: &Session,
    append: &AppendView<'_>,
    batch: &BatchHead,
    with: With,
) -> Option<Vec<Appended>> {
    let attempts = attempts_of(append, with);
    let receipt = |decision| match decision {
        Decision::Append(_) => None,
        Decision::Deduped(seq) => Some(session.appended(seq, true)),
    };
    repeated(session, &attempts, batch.fingerprint)
        .or_else(|| decide(session, &attempts).ok()?.into_iter().map(receipt).collect())
}

#[inline(always)]
fn attempts_of<'a>(append: &AppendView<'a>, with: With) -> Vec<Attempt<'a>> {
    append.events.iter().map(|event| Attempt::of(event, None, with)).collect()
}

/// The receipts of a batch, if it is a retry of the latest batch of its last event's producer.
#[inline(always)]
fn repeated(
    session: &Session,
    attempts: &[Attempt<'_>],
    fingerprint: [u8; 16],
) -> Option<Vec<Appended>> {
    let &Attempt { dedupe: DedupeRef::Producer(producer, counter), run, .. } = attempts.last()?
    else {
        return None;
    };
    if run.is_none() && attempts.last()?.epoch != session.epoch_of(producer) {
        return None;
    }
    let known = session.batches_of(run)?.get(producer)?;
    let latest = session.producers_of(run)?.get(producer)?;
    let is_it = known.counter == counter
        && known.admits(fingerprint)
        && latest.counter == counter
        && latest.seq.0 + 1 == known.seq.0 + attempts.len() as u64;
    let seqs = known.seq.0..known.seq.0 + attempts.len() as u64;
    is_it.then(|| seqs.map(|seq| session.appended(model::ids::Seq(seq), true)).collect())
}

/// Decides about each event as if those before it were appended.
#[inline(always)]
fn decide(session: &Session, attempts: &[Attempt<'_>]) -> Result<Vec<Decision>, Refusal> {
    let mut next = session.last_seq.next();
    let mut counters: BTreeMap<&str, u64> = BTreeMap::new();
    let mut keys: BTreeMap<&str, ()> = BTreeMap::new();
    let mut decisions = Vec::with_capacity(attempts.len());
    for attempt in attempts {
        let decision = match attempt.dedupe {
            DedupeRef::Producer(id, counter) => match counters.insert(id, counter) {
                None => session.decide(attempt)?,
                Some(before) if counter == before.saturating_add(1) => {
                    // The one before may be there already, and the session or the run may have
                    // ended since.
                    session.takes_events(attempt.run)?;
                    Decision::Append(next)
                }
                Some(before) => {
                    return Err(Refusal::producer_seq(id, before.saturating_add(1), counter));
                }
            },
            DedupeRef::Key(key) if keys.insert(key, ()).is_some() => {
                return Err(Code::IdempotencyConflict.into());
            }
            DedupeRef::Key(_) | DedupeRef::Nothing => session.decide(attempt)?,
        };
        decisions.push(match decision {
            Decision::Append(_) => {
                let seq = next;
                next = next.next();
                Decision::Append(seq)
            }
            deduped @ Decision::Deduped(_) => deduped,
        });
    }
    Ok(decisions)
}

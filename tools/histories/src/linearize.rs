//! A small general linearizability checker, after Wing and Gong: it tries every order that real
//! time allows, and remembers those that failed. It is exponential, so it is only for short
//! histories. It shares no code with the linear-time checker, which it tests.

use std::collections::BTreeSet;

use crate::history::{Append, AttemptOutcome, History, Op, Read, Stored};
use crate::time::Time;

/// An operation and its result.
#[derive(Debug, Clone, Copy)]
struct Call {
    start: Time,
    /// `None` if there was no response: it may take effect at any time, or never.
    end: Option<Time>,
    what: What,
}

#[derive(Debug, Clone, Copy)]
enum What {
    Append { op: Op, expected: Option<u64>, outcome: AttemptOutcome },
    Read { last_seq: u64 },
}

/// The most operations of a history.
const CALLS_MAX: usize = 64;

/// Whether the appends and reads of one session have an order, each at a moment between its start
/// and its end, that explains every response and ends in `log`.
///
/// # Panics
/// If the history has more than 64 operations.
pub fn is_linearizable(history: &History, log: &[Stored]) -> bool {
    let mut calls: Vec<Call> = history.appends.iter().flat_map(calls).collect();
    calls.extend(history.reads.iter().filter_map(|read| {
        let Read { start, end, last_seq } = *read;
        Some(Call { start, end: Some(end), what: What::Read { last_seq: last_seq? } })
    }));
    assert!(calls.len() <= CALLS_MAX, "a short history");
    let log: Vec<Option<Op>> = log.iter().map(|event| event.op).collect();
    Search { calls, log, failed: BTreeSet::new() }.from(0, &mut Vec::new())
}

/// A refused attempt has no effect and gives no information.
fn calls(append: &Append) -> impl Iterator<Item = Call> + '_ {
    let has_effect =
        |attempt: &&crate::history::Attempt| !matches!(attempt.outcome, AttemptOutcome::Refused);
    append.attempts.iter().filter(has_effect).map(|attempt| {
        let outcome = attempt.outcome;
        let end = (outcome != AttemptOutcome::Unknown).then_some(attempt.end);
        let what = What::Append { op: append.op, expected: append.expected, outcome };
        Call { start: attempt.start, end, what }
    })
}

struct Search {
    calls: Vec<Call>,
    log: Vec<Option<Op>>,
    /// Sets of completed operations, with their state, that cannot be continued.
    failed: BTreeSet<(u64, Vec<Op>)>,
}

impl Search {
    fn from(&mut self, done: u64, state: &mut Vec<Op>) -> bool {
        let open = |place: usize| done & (1 << place) == 0;
        let answered = |place: &usize| open(*place) && self.calls[*place].end.is_some();
        let all = 0..self.calls.len();
        if all.clone().filter(answered).count() == 0 && self.ends_in(state) {
            return true;
        }
        if self.failed.contains(&(done, state.clone())) {
            return false;
        }
        // The next operation must begin before the first of the others ended.
        let horizon = all.clone().filter(answered).filter_map(|place| self.calls[place].end).min();
        for place in all.filter(|place| open(*place)) {
            let call = self.calls[place];
            if horizon.is_some_and(|horizon| horizon < call.start) {
                continue;
            }
            let before = state.len();
            if take(&call.what, state) && self.from(done | 1 << place, state) {
                return true;
            }
            state.truncate(before);
        }
        self.failed.insert((done, state.clone()));
        false
    }

    fn ends_in(&self, state: &[Op]) -> bool {
        let same = |(here, there): (&Op, &Option<Op>)| Some(*here) == *there;
        state.len() == self.log.len() && state.iter().zip(&self.log).all(same)
    }
}

/// Applies an operation to the state, a list of the appends in the log. Returns whether its
/// response is right.
fn take(what: &What, state: &mut Vec<Op>) -> bool {
    let head = state.len() as u64;
    match *what {
        What::Read { last_seq } => last_seq == head,
        What::Append { op, expected, outcome: AttemptOutcome::Conflict { current } } => {
            current == head && conflicts(op, expected, state)
        }
        What::Append { op, expected, outcome } => {
            if conflicts(op, expected, state) {
                // It was refused, and the response was lost.
                return outcome == AttemptOutcome::Unknown;
            }
            let known = state.iter().position(|known| *known == op);
            let seq = match known {
                Some(place) => place as u64 + 1,
                None => {
                    state.push(op);
                    head + 1
                }
            };
            match outcome {
                AttemptOutcome::Acked { seq: answered, last_seq, deduped } => {
                    let head = state.len() as u64;
                    (answered, last_seq, deduped) == (seq, head, known.is_some())
                }
                AttemptOutcome::Unknown => true,
                AttemptOutcome::Refused | AttemptOutcome::Conflict { .. } => false,
            }
        }
    }
}

/// An append conflicts if another than itself follows the seq that it expects, or if that seq is
/// yet to come.
fn conflicts(op: Op, expected: Option<u64>, state: &[Op]) -> bool {
    expected.is_some_and(|expected| {
        let next = usize::try_from(expected).ok().and_then(|index| state.get(index));
        expected != state.len() as u64 && next != Some(&op)
    })
}

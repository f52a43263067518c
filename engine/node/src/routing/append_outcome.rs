//! Finds out whether an append was carried out when its answer was lost; the same for changes of
//! contexts and conversations. The gateway asks the current leader, until the client's timeout.

use std::cell::Cell;
use std::time::{Duration, Instant};

use model::api::{Appended, Reply, SentAppend};
use model::command::{Append, AppendBatch, Command, Dedupe};
use model::context::NumberedChange;
use model::error::Code;
use model::ids::Seq;
use model::limits::{ANSWER_SECONDS, FATE_PAUSE_MS_MAX, FATE_PAUSE_MS_MIN};
use model::request::{Query, Request, RetrySafety, What};
use model::run::{Appends, LinesReply};
use model::stream::{StreamOutcome, StreamReply};
use runtime::rt;

use crate::routing::gateway::Gateway;

/// Gives each append of a core a unique number.
#[derive(Debug)]
pub(crate) struct AppendNumbers {
    /// Random, so that the number differs from those of other cores, nodes and processes.
    core: u64,
    next: Cell<u64>,
}

impl AppendNumbers {
    /// `core` is that random number.
    pub(crate) fn new(core: u64) -> AppendNumbers {
        AppendNumbers { core, next: Cell::new(0) }
    }

    /// Numbers a command that could not be recognized otherwise.
    pub(crate) fn number(&self, mut request: Request) -> Request {
        match &mut request.what {
            What::Do(Command::Append(append)) if append.dedupe == Dedupe::Nothing => {
                append.fingerprint = self.draw();
            }
            What::Do(Command::AppendBatch(batch)) if last_producer(batch) == Dedupe::Nothing => {
                batch.fingerprint = self.draw();
            }
            What::Do(Command::AppendWith(with)) => match &mut with.events {
                Appends::One(append) if append.dedupe == Dedupe::Nothing => {
                    append.fingerprint = self.draw();
                }
                Appends::Batch(batch) if last_producer(batch) == Dedupe::Nothing => {
                    batch.fingerprint = self.draw();
                }
                Appends::Lines(lines) if lines.producer.is_none() => lines.number = self.draw(),
                Appends::Stream(append) if append.producer.is_none() => append.number = self.draw(),
                Appends::One(_) | Appends::Batch(_) => {}
                Appends::Lines(_) | Appends::Stream(_) => {}
            },
            What::Do(_) | What::See(_) => {}
        }
        let what = match request.what {
            What::Do(Command::Context(change)) => {
                let numbered = NumberedChange { number: self.draw(), change: *change };
                What::Do(Command::NumberedContext(Box::new(numbered)))
            }
            what => what,
        };
        Request { what, ..request }
    }

    /// The number of an [attempt](model::request::Attempt).
    pub(crate) fn draw_short(&self) -> u64 {
        self.core.wrapping_add(self.next.replace(self.next.get() + 1))
    }

    fn draw(&self) -> [u8; 16] {
        let next = self.next.get();
        self.next.set(next + 1);
        let mut number = [0; 16];
        number[..8].copy_from_slice(&self.core.to_le_bytes());
        number[8..].copy_from_slice(&next.to_le_bytes());
        number
    }
}

/// The producer by which a session recognizes a batch, if there is one.
fn last_producer(batch: &AppendBatch) -> Dedupe {
    match batch.events.last().map(|event| &event.dedupe) {
        Some(Dedupe::Producer(producer)) => Dedupe::Producer(producer.clone()),
        _ => Dedupe::Nothing,
    }
}

/// Whether a leader can find out if a request was carried out.
pub(crate) fn has_outcome(request: &Request) -> bool {
    use Command as C;
    let What::Do(command) = &request.what else { return false };
    matches!(command, C::Append(_) | C::AppendBatch(_) | C::NumberedContext(_) | C::AppendWith(_))
}

/// What a leader needs to find a request.
fn sent(request: &Request) -> Option<SentAppend> {
    let one = |append: &Append| (append.session.clone(), append.dedupe.clone(), append.fingerprint);
    let several =
        |batch: &AppendBatch| (batch.session.clone(), last_producer(batch), batch.fingerprint);
    let (session, dedupe, fingerprint) = match &request.what {
        What::Do(Command::Append(append)) => one(append),
        What::Do(Command::AppendBatch(batch)) => several(batch),
        What::Do(Command::AppendWith(with)) => match &with.events {
            Appends::One(append) => one(append),
            Appends::Batch(batch) => several(batch),
            Appends::Lines(lines) => (lines.session.clone(), Dedupe::Nothing, lines.number),
            Appends::Stream(append) => (append.session.clone(), Dedupe::Nothing, append.number),
        },
        What::Do(Command::NumberedContext(sent)) => {
            (sent.change.session.clone(), Dedupe::Nothing, sent.number)
        }
        What::Do(_) | What::See(_) => return None,
    };
    Some(SentAppend { session, dedupe, fingerprint })
}

/// The receipt of the first of so many events, as the lost answer had it. Other clients may have
/// appended since.
fn as_answered(first: Appended, events: usize) -> Appended {
    let last_seq = Seq(first.seq.0 + events.max(1) as u64 - 1);
    Appended { last_seq, archived_seq: first.archived_seq.min(last_seq), ..first }
}

/// The answer to a request, made from what a leader has found; `None` if it has found nothing.
fn answer(request: &Request, found: Reply) -> Option<Reply> {
    let Reply::Appended(first) = found else {
        return matches!(found, Reply::Context(_)).then_some(found);
    };
    let of_batch = |batch: &AppendBatch| {
        let first = as_answered(first, batch.events.len());
        let seqs = (first.seq.0..).take(batch.events.len());
        Reply::AppendedBatch(seqs.map(|seq| Appended { seq: Seq(seq), ..first }).collect())
    };
    let with = match &request.what {
        What::Do(Command::AppendWith(with)) => with,
        What::Do(Command::AppendBatch(batch)) => return Some(of_batch(batch)),
        What::Do(_) | What::See(_) => return Some(Reply::Appended(as_answered(first, 1))),
    };
    Some(match &with.events {
        Appends::One(_) => Reply::Appended(as_answered(first, 1)),
        Appends::Batch(batch) => of_batch(batch),
        Appends::Lines(lines) => {
            let count = lines.lines.len() as u64;
            let last = as_answered(first, lines.lines.len()).last_seq;
            Reply::Lines(LinesReply { count, first: first.seq, last, stops: false })
        }
        Appends::Stream(append) => Reply::Stream(StreamReply {
            outcome: StreamOutcome::Taken,
            created_at: request.created_at,
            last_seq: as_answered(first, append.messages.len()).last_seq,
            closed: with.closes,
            epoch: 0,
            number: None,
        }),
    })
}

impl Gateway {
    /// Resolves a reply that leaves it unknown whether the request was carried out. If a leader
    /// finds the request's effect, the client gets the regular answer.
    pub(crate) async fn settle(&self, request: &Request, reply: Reply, began: Instant) -> Reply {
        let is_lost =
            matches!(&reply, Reply::Refused(refusal) if refusal.code == Code::RaftTimeout);
        // Requests that sessions recognize were already retried until the timeout.
        let is_unsafe = request.retry_safety() == RetrySafety::Unsafe;
        if !(is_lost && is_unsafe && has_outcome(request)) {
            return reply;
        }
        let mut pause = FATE_PAUSE_MS_MIN;
        while began.elapsed() < Duration::from_secs(ANSWER_SECONDS) {
            rt::sleep(Duration::from_millis(pause)).await;
            pause = FATE_PAUSE_MS_MAX.min(2 * pause);
            if let Some(answer) = self.find_append(request).await {
                return answer;
            }
        }
        reply
    }

    /// The regular answer to a request, if a member finds its effect. `None` proves nothing.
    pub(crate) async fn find_append(&self, request: &Request) -> Option<Reply> {
        let sent = Box::new(sent(request)?);
        let run = match &request.what {
            What::Do(Command::AppendWith(with)) => with.run,
            What::Do(_) | What::See(_) => None,
        };
        let outcome = Request::from(match run {
            Some(run) => Query::RunAppendOutcome(run, sent),
            None => Query::AppendOutcome(sent),
        });
        let outcome = Request { created_at: request.created_at, ..outcome };
        answer(request, self.carry(&outcome, None).await)
    }
}

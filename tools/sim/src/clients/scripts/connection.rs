//! What a script uses: requests with their retries, random numbers, and counts.

use std::cell::RefCell;
use std::fmt::Debug;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use model::api::{Event, EventsPage, Reply, SessionRow};
use model::context::Kind;
use model::ending::Delete;
use model::error::{CarriedOut, Code};
use model::ids::{Micros, Seq, SessionId};
use model::limits::PAGE_LIMIT_MAX;
use model::request::{ContextQuery, Query, Request};

use crate::base::count::Reached;
use crate::base::dice::Dice;
use crate::base::queue::MILLI;
use crate::clients::ground::Ground;

/// The error describes a response that no correct server gives.
pub(super) type Checked<T = ()> = Result<T, String>;
/// A reply, or the code of a refusal that a retry would not change.
pub(super) type Outcome = Result<Reply, Code>;

/// The outcome of a request that was retried until it had one.
#[derive(Debug)]
pub(super) struct Response {
    pub(super) outcome: Outcome,
    /// Whether an earlier attempt may have been carried out.
    pub(super) is_retry: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Connection(Rc<RefCell<State>>);

#[derive(Debug)]
struct State {
    dice: Dice,
    /// The next request, and the microseconds before it is sent.
    request: Option<(u64, Request)>,
    /// The same for a request whose response is lost.
    unanswered: Option<(u64, Request)>,
    /// The inner `None` is a lost connection.
    response: Option<Option<Reply>>,
    is_ending: bool,
    reached: Vec<Reached>,
    /// The reads since the run began to end, which the audit repeats at every replica.
    last_reads: Vec<(Request, Reply)>,
}

impl Connection {
    pub(super) fn new(dice: Dice) -> Connection {
        Connection(Rc::new(RefCell::new(State {
            dice,
            request: None,
            unanswered: None,
            response: None,
            is_ending: false,
            reached: Vec::new(),
            last_reads: Vec::new(),
        })))
    }

    /// Runs a step of the script, and passes its counts on.
    pub(super) fn enter<T>(&self, ground: &mut Ground, step: impl FnOnce() -> T) -> T {
        self.0.borrow_mut().is_ending = ground.stopped;
        let outcome = step();
        self.0.borrow_mut().reached.drain(..).for_each(|place| ground.counters.reach(place));
        outcome
    }

    pub(super) fn take_request(&self) -> (u64, Request) {
        self.0.borrow_mut().request.take().expect("a script waits only for responses")
    }

    /// Sends a request to the node that has just responded. It arrives after so many microseconds,
    /// while the script continues.
    pub(super) fn send_without_response(&self, after: u64, request: Request) {
        self.0.borrow_mut().unanswered = Some((after, request));
    }

    pub(super) fn take_unanswered(&self) -> Option<(u64, Request)> {
        self.0.borrow_mut().unanswered.take()
    }

    pub(super) fn put_response(&self, reply: Option<Reply>) {
        self.0.borrow_mut().response = Some(reply);
    }

    pub(super) fn take_last_reads(&self) -> Vec<(Request, Reply)> {
        std::mem::take(&mut self.0.borrow_mut().last_reads)
    }

    /// Whether clients are to start no new work.
    pub(super) fn is_ending(&self) -> bool {
        self.0.borrow().is_ending
    }

    pub(super) fn reach(&self, place: Reached) {
        self.0.borrow_mut().reached.push(place);
    }

    pub(super) fn reach_if(&self, is_reached: bool, place: Reached) {
        self.0.borrow_mut().reached.extend(is_reached.then_some(place));
    }

    pub(super) fn below(&self, end: u64) -> u64 {
        self.0.borrow_mut().dice.below(end)
    }

    pub(super) fn index(&self, len: usize) -> usize {
        self.0.borrow_mut().dice.index(len)
    }

    pub(super) fn pick<T: Copy>(&self, choices: &[T]) -> T {
        self.0.borrow_mut().dice.pick(choices)
    }

    /// Sends a request until it may have been carried out. `None` if its outcome is unknown.
    pub(super) async fn attempt(&self, request: &Request) -> Option<Outcome> {
        loop {
            let after = 1 + self.below(40 * MILLI);
            self.0.borrow_mut().request = Some((after, request.clone()));
            let response = || self.0.borrow_mut().response.take();
            let code = match poll_fn(|_| response().map_or(Poll::Pending, Poll::Ready)).await? {
                Reply::Refused(refusal) => refusal.code,
                reply => return Some(Ok(reply)),
            };
            match code {
                _ if code.carried_out() == CarriedOut::Unknown => return None,
                Code::EventStoreBackpressure
                | Code::RaftUnavailable
                | Code::ArchiveReadUnavailable => {}
                _ => return Some(Err(code)),
            }
        }
    }

    /// Sends a request until its outcome is known.
    pub(super) async fn request(&self, request: impl Into<Request>) -> Response {
        let (request, mut is_retry) = (request.into(), false);
        loop {
            match self.attempt(&request).await {
                Some(outcome) => return Response { outcome, is_retry },
                None => is_retry = true,
            }
        }
    }

    /// Checks that a request is refused with this code.
    pub(super) async fn is_refused(&self, request: impl Into<Request>, code: Code) -> Checked {
        let request = request.into();
        let outcome = self.request(request.clone()).await.outcome;
        same(&format!("{request:?}"), &outcome, &Err(code))
    }

    /// Reads something that exists.
    pub(super) async fn read(&self, request: impl Into<Request>) -> Checked<Reply> {
        let request = request.into();
        let outcome = self.request(request.clone()).await.outcome;
        let reply = outcome.map_err(|code| format!("{request:?} is refused with {code:?}"))?;
        if self.is_ending() {
            self.0.borrow_mut().last_reads.push((request, reply.clone()));
        }
        Ok(reply)
    }

    /// Forgets the last reads, since their sessions have changed.
    pub(super) fn forget_reads(&self) {
        self.0.borrow_mut().last_reads.clear();
    }

    pub(super) async fn row(&self, session: &SessionId) -> Checked<Box<SessionRow>> {
        match self.read(Query::Session(session.clone())).await? {
            Reply::Session(row) => Ok(row),
            reply => unexpected("a read of a row", &reply),
        }
    }

    /// Reads all events after a cursor.
    pub(super) async fn events(
        &self,
        kind: Option<Kind>,
        session: &SessionId,
        mut cursor: Seq,
    ) -> Checked<Vec<Event>> {
        let mut all = Vec::new();
        loop {
            let page = EventsPage { session: session.clone(), cursor, limit: PAGE_LIMIT_MAX };
            let query = match kind {
                Some(kind) => Query::Context(ContextQuery::Messages(kind, page)),
                None => Query::Events(page),
            };
            let reply = self.read(query).await?;
            let Reply::Events { events, last_seq } = reply else {
                return unexpected("a read of events", &reply);
            };
            for event in &events {
                cursor = cursor.next();
                same("the next seq", &event.seq, &cursor)?;
            }
            if events.is_empty() {
                same("the end of an empty page", &last_seq, &cursor)?;
            }
            all.extend(events);
            if last_seq <= cursor {
                return Ok(all);
            }
        }
    }

    /// Deletes one life of an id.
    pub(super) async fn delete(&self, session: &SessionId, created_at: Micros) -> Checked {
        let (session, created_at) = (session.clone(), Some(created_at.0));
        match self.request(Delete { session, created_at, life: 0, at: 0 }).await.outcome {
            Ok(Reply::Deletion(_)) => self.reach(Reached::SessionDeleted),
            outcome => return unexpected("a deletion", &outcome),
        }
        Ok(())
    }
}

pub(super) fn same<T: PartialEq + Debug>(what: &str, found: &T, wanted: &T) -> Checked {
    if found == wanted { Ok(()) } else { Err(format!("{found:?} for {wanted:?}: {what}")) }
}

pub(super) fn unexpected<T>(what: &str, found: &impl Debug) -> Checked<T> {
    Err(format!("{what} got {found:?}"))
}

/// Checks that an event has a text.
pub(super) fn has(event: &Event, text: &str) -> Checked {
    let json = String::from_utf8_lossy(&event.json);
    if json.contains(text) { Ok(()) } else { Err(format!("`{text}` is not in {json}")) }
}

//! Metrics of one core about appends and tails. The handles are created once.

pub mod tenants;

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use http::meters::core_cells::CoreCells;
use http::meters::exposition::Exposition;
use http::meters::milliseconds;
use http::{Problem, TailClosed};
use hyper::{Method, StatusCode};
use metrics::{Counter, Histogram, counter};
use model::command::Principal;
use model::error::Code;
use model::metric::Metric;

use crate::auth::Caller;
use crate::meters::tenants::{TenantMeters, Tenants};

/// A write operation, as the metrics name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    CreateSession,
    /// Changes the title, the metadata or the visibility of a session.
    UpdateSession,
    AppendEvent,
}

impl Operation {
    pub fn name(self) -> &'static str {
        match self {
            Operation::CreateSession => "create_session",
            Operation::UpdateSession => "update_session",
            Operation::AppendEvent => "append_event",
        }
    }
}

/// Roles of messages with a series of their own; the last one stands for all others.
const ROLES: [&str; 5] = ["user", "assistant", "system", "tool", "other"];

/// For each role of a message's author and each source of the token count: how many messages, and
/// how many tokens.
type Messages = BTreeMap<(&'static str, &'static str), (Counter, Histogram)>;

/// Metric handles of one core.
#[derive(Debug)]
pub struct Meters {
    cells: CoreCells,
    tenants: Tenants,
    /// The handles of the tenant that requests without a token belong to.
    service: Rc<TenantMeters>,
    appends: RefCell<BTreeMap<&'static str, (Counter, Histogram)>>,
    /// The handles of successes in `appends`.
    appends_ok: OnceCell<(Counter, Histogram)>,
    messages: RefCell<Messages>,
    catchup: Counter,
    live: Counter,
}

impl Meters {
    pub fn new(exposition: &Exposition) -> Meters {
        let cells = exposition.cells().clone();
        let read = |operation: &'static str| {
            cells
                .counter(counter!(Metric::Read.name(), "operation" => operation, "outcome" => "ok"))
        };
        let closed =
            |why: &TailClosed| counter!(Metric::TailsClosed.name(), "reason" => why.name());
        let tenants = Tenants::new(exposition, TailClosed::ALL.iter().map(closed).collect());
        Meters {
            appends: RefCell::default(),
            appends_ok: OnceCell::new(),
            messages: RefCell::default(),
            catchup: read("tail_catchup"),
            live: read("tail_live"),
            service: tenants.at(tenants.place(&Principal::service().tenant_id)),
            tenants,
            cells,
        }
    }

    #[inline]
    pub fn of(&self, caller: &Caller) -> Rc<TenantMeters> {
        let find = || self.tenants.place(&caller.identity.principal.tenant_id);
        self.tenants.at(*caller.meters_place.get_or_init(find))
    }

    /// Counts a shard's reply to an append.
    pub fn append_answered<T>(&self, outcome: &Result<T, Problem>, took: Duration) {
        let find = || self.append_handles(reason(outcome.as_ref().err()));
        let (counter, ms) =
            if outcome.is_ok() { self.appends_ok.get_or_init(find) } else { &find() };
        counter.increment(1);
        ms.record(milliseconds(took));
    }

    fn append_handles(&self, reason: &'static str) -> (Counter, Histogram) {
        let mut appends = self.appends.borrow_mut();
        let handles = appends.entry(reason).or_insert_with(|| {
            let outcome = match reason {
                "none" => "ok",
                "timeout" => "timeout",
                _ => "error",
            };
            let labels = [
                ("operation", Operation::AppendEvent.name()),
                ("phase", "total"),
                ("outcome", outcome),
            ];
            let histogram = self.cells.histogram(Metric::RequestDuration, &labels.map(|it| it.1));
            let labels = [labels[0], labels[1], labels[2], ("error_reason", reason)];
            let counter = counter!(Metric::Request.name(), &labels);
            (self.cells.counter(counter), histogram)
        });
        handles.clone()
    }

    /// Counts a message that was appended to a context or a conversation. `source` says who counted
    /// its tokens.
    pub fn message_appended(&self, role: &str, source: &'static str, tokens: u32) {
        let role = ROLES.into_iter().find(|known| *known == role).unwrap_or("other");
        let mut messages = self.messages.borrow_mut();
        let (count, sizes) = messages.entry((role, source)).or_insert_with(|| {
            let labels = [("role", role), ("source", source)];
            let count = counter!(Metric::MessagesAppend.name(), &labels);
            let sizes = self.cells.histogram(Metric::MessagesTokens, &[role, source]);
            (self.cells.counter(count), sizes)
        });
        count.increment(1);
        sizes.record(tokens);
    }

    /// Counts events that a tail received, replayed or new.
    #[inline]
    pub(crate) fn tail_received(&self, replay: bool) {
        if replay { &self.catchup } else { &self.live }.increment(1);
    }

    /// Counts a new stream of a context or a conversation, from its start or from a later version.
    pub fn tail_opened(&self, from_start: bool) {
        self.service.tail_opened(from_start);
    }

    /// Counts the end of such a stream.
    pub fn tail_closed(&self, why: TailClosed) {
        self.service.tail_closed(why);
    }
}

/// The metrics that a core counts for each append, for a benchmark that has no connections.
#[derive(Debug)]
pub struct AppendMeters(Meters, http::meters::Meters);

impl AppendMeters {
    pub fn new(core: usize, exposition: &Exposition) -> AppendMeters {
        AppendMeters(Meters::new(exposition), http::meters::Meters::new(core, exposition))
    }

    /// Counts an append that has succeeded.
    pub fn count(&self, payload_bytes: usize, took: Duration) {
        self.0.append_answered(&Ok(()), took);
        self.0.service.appended(payload_bytes);
        self.0.service.ingested(Operation::AppendEvent, &Ok(()));
        self.1.answered(&Method::POST, StatusCode::CREATED, took);
    }
}

/// Why a write was refused, as the metrics name it.
pub(crate) fn reason(problem: Option<&Problem>) -> &'static str {
    let code = match problem {
        None => return "none",
        Some(problem) => problem.code(),
    };
    match code {
        Code::ExpectedSeqConflict | Code::ProducerSeqConflict | Code::ProducerReplayConflict => {
            "seq_conflict"
        }
        Code::RaftTimeout => "timeout",
        Code::RaftUnavailable => "unavailable",
        Code::NotFound
        | Code::NotAcceptable
        | Code::RequestTimeout
        | Code::PayloadTooLarge
        | Code::UnsupportedMediaType => "invalid_request",
        code if code.status() == 400 => "invalid_request",
        code => code.name(),
    }
}

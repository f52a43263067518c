//! Metrics of the listeners of one core. The handles are made once, so that counting costs
//! nanoseconds. Those that count each request or event have [cells of this core](crate::core_cells).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use hyper::{Method, StatusCode};
use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};
use model::command::Principal;
use model::error::Code;
use model::metric::Metric;

use crate::auth::Caller;
use crate::core_cells::CoreCells;
use crate::exposition::Exposition;
use crate::http::link::Overdue;
use crate::problem::Problem;
use crate::tenant_meters::{TenantMeters, Tenants};

/// Methods with a series of their own; the last one stands for all others.
const METHODS: [&str; 6] = ["GET", "POST", "PATCH", "HEAD", "OPTIONS", "other"];
/// Classes of status codes, from 1xx.
const STATUS_CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

/// A write operation, as the metrics name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operation {
    CreateSession,
    /// Changes the title, the metadata or the visibility of a session.
    UpdateSession,
    AppendEvent,
}

impl Operation {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Operation::CreateSession => "create_session",
            Operation::UpdateSession => "update_session",
            Operation::AppendEvent => "append_event",
        }
    }
}

/// Roles of messages with a series of their own; the last one stands for all others.
const ROLES: [&str; 5] = ["user", "assistant", "system", "tool", "other"];

macro_rules! tail_closed {
    ($(#[doc = $meaning:literal] $reason:ident $name:literal,)*) => {
        /// Why a tail ended.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum TailClosed {
            $(#[doc = $meaning] $reason,)*
        }

        impl TailClosed {
            /// Every reason, in the order of their numbers.
            const ALL: &[TailClosed] = &[$(TailClosed::$reason),*];

            fn name(self) -> &'static str {
                match self {
                    $(TailClosed::$reason => $name,)*
                }
            }
        }
    };
}

tail_closed! {
    /// The client closed it or disconnected.
    Client "client",
    /// The client sent nothing for too long.
    Idle "idle",
    /// The client violated the protocol or sent too much.
    Protocol "protocol",
    /// The client read too slowly.
    TooSlow "too_slow",
    /// Events could not be read.
    Unreadable "unreadable",
    /// The events after the client's cursor do not exist.
    Gap "gap",
    /// The client's token expired.
    Expired "expired",
    /// The server stops.
    Stopping "stopping",
    /// The session was closed or deleted.
    Ended "ended",
}

/// For each role of a message's author and each source of the token count: how many messages, and
/// how many tokens.
type Messages = BTreeMap<(&'static str, &'static str), (Counter, Histogram)>;

/// Metric handles of one core.
#[derive(Debug)]
pub(crate) struct Meters {
    cells: CoreCells,
    tenants: Tenants,
    /// The handles of the tenant that requests without a token belong to.
    service: Rc<TenantMeters>,
    http: Vec<[Counter; STATUS_CLASSES.len()]>,
    http_ms: Vec<Histogram>,
    appends: RefCell<BTreeMap<&'static str, (Counter, Histogram)>>,
    messages: RefCell<Messages>,
    catchup: Counter,
    live: Counter,
    pub(crate) tail_bytes: Counter,
    pub(crate) connections: Gauge,
    pub(crate) refused: Counter,
    pub(crate) handshakes_failed: Counter,
    timed_out: [Counter; 4],
    pub(crate) bodies_refused: Counter,
}

impl Meters {
    pub(crate) fn new(core: usize, exposition: &Exposition) -> Meters {
        let (core, cells) = (core.to_string(), exposition.cells().clone());
        let http = METHODS.map(|method| {
            STATUS_CLASSES.map(|class| {
                let labels = [("method", method), ("status_class", class)];
                cells.counter(counter!(Metric::EdgeHttp.name(), &labels))
            })
        });
        let http_ms = METHODS.map(|method| {
            cells.histogram(histogram!(Metric::EdgeHttpDuration.name(), "method" => method))
        });
        let read = |operation: &'static str| {
            cells
                .counter(counter!(Metric::Read.name(), "operation" => operation, "outcome" => "ok"))
        };
        let timed_out =
            |reason: &'static str| counter!(Metric::ConnectionsTimedOut.name(), "reason" => reason);
        let closed =
            |why: &TailClosed| counter!(Metric::TailsClosed.name(), "reason" => why.name());
        let tenants = Tenants::new(exposition, TailClosed::ALL.iter().map(closed).collect());
        Meters {
            http: http.into(),
            http_ms: http_ms.into(),
            appends: RefCell::default(),
            messages: RefCell::default(),
            catchup: read("tail_catchup"),
            live: read("tail_live"),
            tail_bytes: cells.counter(counter!(Metric::TailWriteBytes.name())),
            connections: gauge!(Metric::Connections.name(), "core" => core.clone()),
            refused: counter!(Metric::ConnectionsRefused.name(), "core" => core.clone()),
            handshakes_failed: counter!(Metric::TlsHandshakesFailed.name()),
            timed_out: ["idle", "head", "body", "write"].map(timed_out),
            bodies_refused: counter!(Metric::QueueRefusals.name(), "core" => core, "queue" => "bodies"),
            service: tenants.of(&Principal::service().tenant_id),
            tenants,
            cells,
        }
    }

    /// Counts an answered request.
    pub(crate) fn answered(&self, method: &Method, status: StatusCode, took: Duration) {
        let place = METHODS.iter().position(|name| *name == method.as_str());
        let method = place.unwrap_or(METHODS.len() - 1);
        let class = usize::from(status.as_u16() / 100).clamp(1, STATUS_CLASSES.len()) - 1;
        self.http[method][class].increment(1);
        self.http_ms[method].record(milliseconds(took));
    }

    /// The handles of a caller's tenant.
    pub(crate) fn of(&self, caller: &Caller) -> Rc<TenantMeters> {
        self.tenants.of(&caller.identity.principal.tenant_id)
    }

    /// Counts a shard's reply to an append.
    pub(crate) fn append_answered<T>(&self, outcome: &Result<T, Problem>, took: Duration) {
        let reason = reason(outcome.as_ref().err());
        let mut appends = self.appends.borrow_mut();
        let (counter, ms) = appends.entry(reason).or_insert_with(|| {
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
            let histogram = histogram!(Metric::RequestDuration.name(), &labels);
            let labels = [labels[0], labels[1], labels[2], ("error_reason", reason)];
            let counter = counter!(Metric::Request.name(), &labels);
            (self.cells.counter(counter), self.cells.histogram(histogram))
        });
        counter.increment(1);
        ms.record(milliseconds(took));
    }

    /// Counts a message that was appended to a context or a conversation. `source` says who counted
    /// its tokens.
    pub(crate) fn message_appended(&self, role: &str, source: &'static str, tokens: u32) {
        let role = ROLES.into_iter().find(|known| *known == role).unwrap_or("other");
        let mut messages = self.messages.borrow_mut();
        let (count, sizes) = messages.entry((role, source)).or_insert_with(|| {
            let labels = [("role", role), ("source", source)];
            let count = counter!(Metric::MessagesAppend.name(), &labels);
            let sizes = histogram!(Metric::MessagesTokens.name(), &labels);
            (self.cells.counter(count), self.cells.histogram(sizes))
        });
        count.increment(1);
        sizes.record(tokens);
    }

    /// Counts events that a tail received, replayed or new.
    pub(crate) fn tail_received(&self, replay: bool) {
        if replay { &self.catchup } else { &self.live }.increment(1);
    }

    /// Counts a new stream of a context or a conversation, from its start or from a later version.
    pub(crate) fn tail_opened(&self, from_start: bool) {
        self.service.tail_opened(from_start);
    }

    /// Counts the end of such a stream.
    pub(crate) fn tail_closed(&self, why: TailClosed) {
        self.service.tail_closed(why);
    }

    /// Counts a connection that was closed because of a timeout.
    pub(crate) fn timed_out(&self, overdue: Overdue) {
        let place = match overdue {
            Overdue::Idle => 0,
            Overdue::Head => 1,
            Overdue::Handler => 2,
            Overdue::Write => 3,
        };
        self.timed_out[place].increment(1);
    }
}

/// The metrics that a core counts for each append, for a benchmark that has no connections.
#[derive(Debug)]
pub struct AppendMeters(Meters);

impl AppendMeters {
    pub fn new(core: usize, exposition: &Exposition) -> AppendMeters {
        AppendMeters(Meters::new(core, exposition))
    }

    /// Counts an append that has succeeded.
    pub fn count(&self, payload_bytes: usize, took: Duration) {
        self.0.append_answered(&Ok(()), took);
        self.0.service.appended(payload_bytes);
        self.0.service.ingested(Operation::AppendEvent, &Ok(()));
        self.0.answered(&Method::POST, StatusCode::CREATED, took);
    }
}

fn milliseconds(took: Duration) -> f64 {
    took.as_secs_f64() * 1e3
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

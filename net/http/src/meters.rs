//! Metrics of the connections of one core. The handles are created once, so that counting costs
//! nanoseconds. Those that count each request or event have [cells of this core](core_cells).

mod buckets;
pub mod core_cells;
pub mod exposition;
pub mod last_hour;
pub mod tenant_labels;

use std::time::Duration;

use hyper::{Method, StatusCode};
use metrics::{Counter, Gauge, Histogram, counter, gauge};
use model::metric::Metric;

use crate::link::Overdue;
use crate::meters::exposition::Exposition;

/// Methods with a series of their own; the last one stands for all others.
const METHODS: [&str; 6] = ["GET", "POST", "PATCH", "HEAD", "OPTIONS", "other"];
/// Classes of status codes, from 1xx.
const STATUS_CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

macro_rules! tail_closed {
    ($($(#[doc = $meaning:literal])+ $reason:ident $name:literal,)*) => {
        /// Why a tail ended.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum TailClosed {
            $($(#[doc = $meaning])+ $reason,)*
        }

        impl TailClosed {
            /// Every reason, in the order of their numbers.
            pub const ALL: &[TailClosed] = &[$(TailClosed::$reason),*];

            pub fn name(self) -> &'static str {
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
    /// The client read too slowly, or its events exceeded the budget for responses.
    TooSlow "too_slow",
    /// Events could not be read.
    Unreadable "unreadable",
    /// The events after the client's cursor do not exist.
    Gap "gap",
    /// The client's token expired.
    Expired "expired",
    /// An operator suspended its caller.
    Suspended "suspended",
    /// The server stops.
    Stopping "stopping",
    /// The session was closed or deleted.
    Ended "ended",
}

/// Metric handles of one core.
#[derive(Debug)]
pub struct Meters {
    http: Vec<[Counter; STATUS_CLASSES.len()]>,
    http_ms: Vec<Histogram>,
    pub tail_bytes: Counter,
    pub connections: Gauge,
    pub refused: Counter,
    pub handshakes_failed: Counter,
    timed_out: [Counter; 4],
    pub bodies_refused: Counter,
    pub(crate) responses_refused: Counter,
    pub(crate) response_bytes: Gauge,
}

impl Meters {
    pub fn new(core: usize, exposition: &Exposition) -> Meters {
        let (core, cells) = (core.to_string(), exposition.cells());
        let http = METHODS.map(|method| {
            STATUS_CLASSES.map(|class| {
                let labels = [("method", method), ("status_class", class)];
                cells.counter(counter!(Metric::EdgeHttp.name(), &labels))
            })
        });
        let http_ms = METHODS.map(|method| cells.histogram(Metric::EdgeHttpDuration, &[method]));
        let timed_out =
            |reason: &'static str| counter!(Metric::ConnectionsTimedOut.name(), "reason" => reason);
        Meters {
            http: http.into(),
            http_ms: http_ms.into(),
            tail_bytes: cells.counter(counter!(Metric::TailWriteBytes.name())),
            connections: gauge!(Metric::Connections.name(), "core" => core.clone()),
            refused: counter!(Metric::ConnectionsRefused.name(), "core" => core.clone()),
            handshakes_failed: counter!(Metric::TlsHandshakesFailed.name()),
            timed_out: ["idle", "head", "body", "write"].map(timed_out),
            response_bytes: gauge!(Metric::ResponseBytes.name(), "core" => core.clone()),
            responses_refused: counter!(Metric::QueueRefusals.name(), "core" => core.clone(), "queue" => "responses"),
            bodies_refused: counter!(Metric::QueueRefusals.name(), "core" => core, "queue" => "bodies"),
        }
    }

    /// Counts an answered request.
    #[inline]
    pub fn answered(&self, method: &Method, status: StatusCode, took: Duration) {
        let method = match *method {
            Method::GET => 0,
            Method::POST => 1,
            Method::PATCH => 2,
            Method::HEAD => 3,
            Method::OPTIONS => 4,
            _ => METHODS.len() - 1,
        };
        let class = usize::from(status.as_u16() / 100).clamp(1, STATUS_CLASSES.len()) - 1;
        self.http[method][class].increment(1);
        self.http_ms[method].record(milliseconds(took));
    }

    /// Counts a connection that was closed because of a timeout.
    pub fn timed_out(&self, overdue: Overdue) {
        let place = match overdue {
            Overdue::Idle => 0,
            Overdue::Head => 1,
            Overdue::Handler => 2,
            Overdue::Write => 3,
        };
        self.timed_out[place].increment(1);
    }
}

#[inline]
pub fn milliseconds(took: Duration) -> f64 {
    took.as_secs_f64() * 1e3
}

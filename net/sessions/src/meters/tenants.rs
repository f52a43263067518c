//! Metrics of one core for each tenant label. The handles are made once.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use http::meters::core_cells::CoreCells;
use http::meters::exposition::Exposition;
use http::meters::tenant_labels::TenantLabels;
use http::{Problem, TailClosed};
use metrics::{Counter, Histogram, counter};
use model::metric::Metric;

use crate::meters::{Operation, reason};

/// Handles by tenant label.
#[derive(Debug)]
pub(crate) struct Tenants {
    labels: TenantLabels,
    cells: CoreCells,
    tails_closed: Rc<[Counter]>,
    meters: RefCell<Vec<Rc<TenantMeters>>>,
    places: RefCell<BTreeMap<Box<str>, usize>>,
}

/// Metric handles of one tenant, or of all that share a label.
#[derive(Debug)]
pub struct TenantMeters {
    label: String,
    cells: CoreCells,
    ingest: RefCell<BTreeMap<(Operation, &'static str), Counter>>,
    /// The counter of successful appends in `ingest`.
    ingest_ok: OnceCell<Counter>,
    events: Counter,
    payload_bytes: Histogram,
    sessions_created: Counter,
    tails_opened: [Counter; 3],
    tails_closed: Rc<[Counter]>,
}

impl Tenants {
    /// `tails_closed` is shared: ends of tails are counted for all tenants together.
    pub(crate) fn new(exposition: &Exposition, tails_closed: Rc<[Counter]>) -> Tenants {
        let (labels, cells) = (exposition.tenants().clone(), exposition.cells().clone());
        Tenants {
            labels,
            cells,
            tails_closed,
            meters: RefCell::default(),
            places: RefCell::default(),
        }
    }

    /// The place of a tenant's handles, which never changes. This may lock the labels of all cores.
    pub(crate) fn place(&self, tenant: &str) -> usize {
        let label = self.labels.of(tenant);
        *self.places.borrow_mut().entry(label.into()).or_insert_with(|| {
            let (mut meters, closed) = (self.meters.borrow_mut(), Rc::clone(&self.tails_closed));
            meters.push(Rc::new(TenantMeters::new(label, &self.cells, closed)));
            meters.len() - 1
        })
    }

    #[inline]
    pub(crate) fn at(&self, place: usize) -> Rc<TenantMeters> {
        Rc::clone(&self.meters.borrow()[place])
    }
}

impl TenantMeters {
    fn new(label: &str, cells: &CoreCells, tails_closed: Rc<[Counter]>) -> TenantMeters {
        let label = label.to_owned();
        let lookup = |(source, result): (&'static str, &'static str)| {
            let name = Metric::TailCursorLookup.name();
            counter!(name, "source" => source, "result" => result, "tenant_id" => label.clone())
        };
        let events = counter!(Metric::EventsAppend.name(), "tenant_id" => label.clone());
        TenantMeters {
            cells: cells.clone(),
            ingest: RefCell::default(),
            ingest_ok: OnceCell::new(),
            events: cells.counter(events),
            payload_bytes: cells.histogram(Metric::EventsPayloadBytes, &[&label]),
            sessions_created: counter!(Metric::SessionCreate.name(), "tenant_id" => label.clone()),
            tails_opened: [("live", "hit"), ("replay", "hit"), ("replay", "error")].map(lookup),
            tails_closed,
            label,
        }
    }

    /// Counts a write, by its outcome.
    pub fn ingested<T>(&self, operation: Operation, outcome: &Result<T, Problem>) {
        let find = || self.ingest_counter(operation, reason(outcome.as_ref().err()));
        if operation == Operation::AppendEvent && outcome.is_ok() {
            self.ingest_ok.get_or_init(find).increment(1);
        } else {
            find().increment(1);
        }
    }

    fn ingest_counter(&self, operation: Operation, reason: &'static str) -> Counter {
        let mut ingest = self.ingest.borrow_mut();
        let counter = ingest.entry((operation, reason)).or_insert_with(|| {
            self.cells.counter(counter!(
                Metric::IngestEdge.name(),
                "operation" => operation.name(),
                "outcome" => if reason == "none" { "ok" } else { "error" },
                "error_reason" => reason,
                "tenant_id" => self.label.clone(),
            ))
        });
        counter.clone()
    }

    /// Counts an event that was appended and is not a retry.
    pub fn appended(&self, payload_bytes: usize) {
        self.events.increment(1);
        self.payload_bytes.record(payload_bytes as f64);
    }

    /// Counts a new session.
    pub fn created(&self) {
        self.sessions_created.increment(1);
    }

    /// Counts a new tail, from cursor 0 or from a later one.
    pub fn tail_opened(&self, from_start: bool) {
        self.tails_opened[usize::from(from_start)].increment(1);
    }

    pub fn tail_closed(&self, why: TailClosed) {
        if why == TailClosed::Unreadable {
            self.tails_opened[2].increment(1);
        }
        self.tails_closed[why as usize].increment(1);
    }
}

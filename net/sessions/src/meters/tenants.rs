//! Metrics of one core for each tenant label. The handles are made once.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use http::meters::core_cells::CoreCells;
use http::meters::exposition::Exposition;
use http::meters::tenant_labels::TenantLabels;
use http::{Problem, TailClosed};
use metrics::{Counter, Histogram, counter, histogram};
use model::metric::Metric;

use crate::meters::{Operation, reason};

/// Handles by tenant label.
#[derive(Debug)]
pub(crate) struct Tenants {
    labels: TenantLabels,
    cells: CoreCells,
    tails_closed: Rc<[Counter]>,
    by_label: RefCell<BTreeMap<Box<str>, Rc<TenantMeters>>>,
}

/// Metric handles of one tenant, or of all that share a label.
#[derive(Debug)]
pub struct TenantMeters {
    label: String,
    cells: CoreCells,
    ingest: RefCell<BTreeMap<(Operation, &'static str), Counter>>,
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
        Tenants { labels, cells, tails_closed, by_label: RefCell::default() }
    }

    pub(crate) fn of(&self, tenant: &str) -> Rc<TenantMeters> {
        let mut by_label = self.by_label.borrow_mut();
        // A tenant keeps its label, so for one found here the labels that all cores share need not
        // be read.
        if let Some(meters) = by_label.get(tenant) {
            return Rc::clone(meters);
        }
        let label = self.labels.of(tenant);
        if let Some(meters) = by_label.get(label) {
            return Rc::clone(meters);
        }
        let meters = Rc::new(TenantMeters::new(label, &self.cells, Rc::clone(&self.tails_closed)));
        by_label.insert(label.into(), Rc::clone(&meters));
        meters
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
        let sizes = histogram!(Metric::EventsPayloadBytes.name(), "tenant_id" => label.clone());
        TenantMeters {
            cells: cells.clone(),
            ingest: RefCell::default(),
            events: cells.counter(events),
            payload_bytes: cells.histogram(sizes),
            sessions_created: counter!(Metric::SessionCreate.name(), "tenant_id" => label.clone()),
            tails_opened: [("live", "hit"), ("replay", "hit"), ("replay", "error")].map(lookup),
            tails_closed,
            label,
        }
    }

    /// Counts a write, by its outcome.
    pub fn ingested<T>(&self, operation: Operation, outcome: &Result<T, Problem>) {
        let reason = reason(outcome.as_ref().err());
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
        counter.increment(1);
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

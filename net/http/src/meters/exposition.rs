//! The recorder of all metrics, and the thread that renders them: sorting thousands of samples
//! would block an executor for too long.

use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use model::metric::{Kind, Metric, OLDER_NAMES, Unit};
use runtime::rt;

use crate::meters::core_cells::CoreCells;
use crate::meters::last_hour::{History, STEP};
use crate::meters::tenant_labels::{TenantLabels, TenantRecorder};

/// Interval between drains of the histograms, which keep every sample until then.
const UPKEEP: Duration = Duration::from_secs(2);
/// The most requests that wait for a rendering; more are refused.
const WAITING_MAX: usize = 16;
/// How often an executor checks whether its page is rendered.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The number of checks before it gives up: ten seconds.
const POLLS_MAX: u32 = 5_000;

/// One rendering: requested by an executor, filled in by the thread.
type Page = Arc<OnceLock<String>>;

/// Renders the metrics of the process. Cheap to clone; may be used from any thread.
#[derive(Debug, Clone)]
pub struct Exposition {
    /// Requests a page; `None` if no metrics are collected.
    asks: Option<SyncSender<Page>>,
    tenants: TenantLabels,
    cells: CoreCells,
    history: History,
}

impl Exposition {
    /// Installs the recorder of the process and starts its thread. Must be called before the first
    /// metric handle is made: earlier handles count nothing.
    ///
    /// # Errors
    /// If there is a recorder already, or no thread can be started.
    pub fn install() -> Result<Exposition, String> {
        let recorder = builder()?.build_recorder();
        let handle = recorder.handle();
        let tenants = TenantLabels::default();
        metrics::set_global_recorder(TenantRecorder { recorder, labels: tenants.clone() })
            .map_err(|_| "a metrics recorder is installed already".to_owned())?;
        describe();
        let (asks, pages) = sync_channel(WAITING_MAX);
        let (history, cells) = (History::default(), CoreCells::new());
        let (kept, collected) = (history.clone(), cells.clone());
        std::thread::Builder::new()
            .name("metrics".to_owned())
            .spawn(move || serve(&handle, &collected, &pages, &kept))
            .map_err(|error| format!("start the metrics thread: {error}"))?;
        Ok(Exposition { asks: Some(asks), tenants, cells, history })
    }

    /// For a process that collects no metrics: the page is empty.
    pub fn off() -> Exposition {
        let (tenants, history) = Default::default();
        Exposition { asks: None, tenants, cells: CoreCells::off(), history }
    }

    pub fn tenants(&self) -> &TenantLabels {
        &self.tenants
    }

    pub fn cells(&self) -> &CoreCells {
        &self.cells
    }

    /// What the last hour was like.
    pub fn history(&self) -> History {
        self.history.clone()
    }

    /// The page with all series; `None` if too many requests wait.
    pub async fn render(&self) -> Option<String> {
        let Some(asks) = &self.asks else { return Some(String::new()) };
        let page = Page::default();
        asks.try_send(Arc::clone(&page)).ok()?;
        for _ in 0..POLLS_MAX {
            if let Some(text) = page.get() {
                return Some(text.clone());
            }
            rt::sleep(POLL_INTERVAL).await;
        }
        None
    }
}

/// A recorder that is configured with the buckets of every histogram.
fn builder() -> Result<PrometheusBuilder, String> {
    let mut builder = PrometheusBuilder::new();
    for metric in Metric::ALL {
        if let Kind::Histogram(edges) = metric.kind() {
            builder = builder
                .set_buckets_for_metric(Matcher::Full(metric.name().to_owned()), edges)
                .map_err(|error| format!("{}: {error}", metric.name()))?;
        }
    }
    Ok(builder)
}

fn describe() {
    for metric in Metric::ALL {
        let unit = match metric.unit() {
            Unit::Count => metrics::Unit::Count,
            Unit::Bytes => metrics::Unit::Bytes,
            Unit::Seconds => metrics::Unit::Seconds,
            Unit::Milliseconds => metrics::Unit::Milliseconds,
        };
        let (name, help) = (metric.name(), metric.help());
        match metric.kind() {
            Kind::Counter => metrics::describe_counter!(name, unit, help),
            Kind::Gauge => metrics::describe_gauge!(name, unit, help),
            Kind::Histogram(_) => metrics::describe_histogram!(name, unit, help),
        }
    }
}

/// Adds series that were renamed under their old names: dashboards and alerts still use them.
fn with_older_names(text: &str) -> String {
    let mut all = text.to_owned();
    let mut metric = "";
    for line in text.lines() {
        if let Some(described) = line.strip_prefix("# HELP ") {
            metric = described.split(' ').next().unwrap_or_default();
        }
        let renamed = OLDER_NAMES.iter().filter(|(newer, _)| newer.name() == metric);
        for (_, older) in renamed {
            all.push_str(&line.replacen(metric, older, 1));
            all.push('\n');
        }
    }
    all
}

/// Renders pages until every [`Exposition`] is dropped.
// Inlined, this periodic work would have no name in a profile.
#[inline(never)]
fn serve(handle: &PrometheusHandle, cells: &CoreCells, pages: &Receiver<Page>, history: &History) {
    let mut kept_at = Instant::now();
    loop {
        if STEP <= kept_at.elapsed() {
            kept_at = Instant::now();
            history.add(&cells.with_histograms(handle.render()));
        }
        // A step that ended late would overstate its rate.
        let asked = pages.recv_timeout(UPKEEP.min(STEP.saturating_sub(kept_at.elapsed())));
        cells.collect();
        match asked {
            Ok(page) => {
                let text = page.set(with_older_names(&cells.with_histograms(handle.render())));
                assert!(text.is_ok(), "a page is rendered once");
            }
            Err(RecvTimeoutError::Timeout) => handle.run_upkeep(),
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

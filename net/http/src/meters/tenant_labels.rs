//! Labels of tenants in metrics. If clients can read the metrics, at the public listener, all
//! tenants share one label. At the operators' listener each tenant has its own, up to a limit, so
//! that the number of series stays bounded however many tenants there are.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use metrics::{
    Counter, Gauge, Histogram, Key, KeyName, Label, Metadata, Recorder, SharedString, Unit,
};
use model::limits::{TENANT_LABEL_BYTES_MAX, TENANTS_IN_METRICS};

/// The name of the label.
const LABEL: &str = "tenant_id";
/// The label that all tenants share, and that of the only tenant of a server without tokens.
const ALL: &str = "service";
/// The label that tenants beyond the limit share.
const OTHERS: &str = "_other";

/// The labels of tenants, for the whole process. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct TenantLabels(Arc<Known>);

#[derive(Debug, Default)]
struct Known {
    is_apart: AtomicBool,
    tenants: Mutex<BTreeSet<Box<str>>>,
}

impl TenantLabels {
    /// From now on each tenant gets its own label.
    pub fn tell_apart(&self) {
        self.0.is_apart.store(true, Ordering::Release);
    }

    /// The label of a tenant. The first tenants up to the limit have their own.
    pub fn of<'a>(&self, tenant: &'a str) -> &'a str {
        if !self.0.is_apart.load(Ordering::Acquire) {
            return ALL;
        }
        if [ALL, OTHERS].contains(&tenant) {
            return tenant;
        }
        let mut tenants = self.0.tenants.lock().unwrap_or_else(PoisonError::into_inner);
        if tenants.contains(tenant) {
            return tenant;
        }
        if TENANTS_IN_METRICS <= tenants.len() || TENANT_LABEL_BYTES_MAX < tenant.len() {
            return OTHERS;
        }
        tenants.insert(tenant.into());
        tenant
    }

    /// The key with the tenant's label; `None` if it needs no change.
    fn bound(&self, key: &Key) -> Option<Key> {
        let tenant = key.labels().find(|label| label.key() == LABEL)?.value();
        let called = self.of(tenant);
        if called == tenant {
            return None;
        }
        let rename = |label: &Label| match label.key() {
            LABEL => Label::new(LABEL, called.to_owned()),
            _ => label.clone(),
        };
        Some(Key::from_parts(key.name_shared(), key.labels().map(rename).collect::<Vec<Label>>()))
    }
}

/// A recorder that replaces tenants by their labels, in every metric.
#[derive(Debug)]
pub(crate) struct TenantRecorder<R> {
    pub(crate) recorder: R,
    pub(crate) labels: TenantLabels,
}

impl<R: Recorder> Recorder for TenantRecorder<R> {
    fn describe_counter(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        self.recorder.describe_counter(key, unit, description);
    }

    fn describe_gauge(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        self.recorder.describe_gauge(key, unit, description);
    }

    fn describe_histogram(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        self.recorder.describe_histogram(key, unit, description);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.recorder.register_counter(self.labels.bound(key).as_ref().unwrap_or(key), metadata)
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.recorder.register_gauge(self.labels.bound(key).as_ref().unwrap_or(key), metadata)
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        self.recorder.register_histogram(self.labels.bound(key).as_ref().unwrap_or(key), metadata)
    }
}

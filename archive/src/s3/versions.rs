//! Whether a bucket keeps the old versions of objects, and so the text that the server erases.
//!
//! Such a bucket names versions in its responses. Some stores do that without keeping any, so the
//! bucket's configuration decides. If that cannot be read, the bucket counts as keeping them.

use std::sync::Arc;
use std::time::Duration;

use objects::locked::Locked;

use super::response::{S3Response, element};

/// The time between two reads of the configuration, while responses name versions.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// What a node knows of its bucket's versioning. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Versioning(Arc<Locked<State>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// No response has named a version.
    Unseen,
    /// One has, and the read of the configuration that began at this time has no result.
    Presumed(Duration),
    /// The configuration had no versioning at this time.
    Off(Duration),
    /// This is final: a bucket whose versioning is suspended keeps the earlier versions.
    On,
}

impl Versioning {
    pub(super) fn new() -> Versioning {
        Versioning(Arc::new(Locked::new(State::Unseen)))
    }

    pub(crate) fn keeps_old_versions(&self) -> bool {
        matches!(self.0.get(), State::Presumed(_) | State::On)
    }

    /// Records that a response has named a version. Returns whether to read the configuration.
    pub(super) fn on_version(&self, now: Duration) -> bool {
        let mut state = self.0.lock();
        *state = match *state {
            State::Unseen => State::Presumed(now),
            State::Presumed(at) if now >= at + CHECK_INTERVAL => State::Presumed(now),
            State::Off(at) if now >= at + CHECK_INTERVAL => State::Off(now),
            State::Presumed(_) | State::Off(_) | State::On => return false,
        };
        true
    }

    /// Takes the response to `GetBucketVersioning`.
    pub(super) fn on_configuration(&self, response: &S3Response, now: Duration) {
        let xml = String::from_utf8_lossy(&response.body);
        if response.status == 200 && xml.contains("<VersioningConfiguration") {
            let is_on = matches!(element(&xml, "Status"), Some("Enabled" | "Suspended"));
            self.0.set(if is_on { State::On } else { State::Off(now) });
        } else if response.is_denied() {
            // Further requests would only fill the store's audit log.
            self.0.set(State::On);
        }
    }
}

//! The metrics of the process that Prometheus clients usually export.

use std::fs;
use std::sync::OnceLock;

use metrics::{counter, gauge};
use model::metric::Metric;

use super::resources::resident_bytes;

/// The unit of times in `/proc`. It does not depend on the kernel's timer.
const TICKS_PER_SECOND: u64 = 100;
/// The numbers of fields in `/proc/PID/stat`, as in proc(5).
const STATE: usize = 3;
const USER_TICKS: usize = 14;
const SYSTEM_TICKS: usize = 15;
const START_TICKS: usize = 22;

/// Updates the metrics of the process for a scrape. Without `/proc` they have no series.
pub fn update_process_metrics() {
    // The boot time moves when the clock is set, and alerts would take that for a restart.
    static BOOT_SECONDS: OnceLock<Option<u64>> = OnceLock::new();

    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    if let Some(boot_seconds) = *BOOT_SECONDS.get_or_init(boot_seconds)
        && let Some(ticks) = field(&stat, START_TICKS)
    {
        let seconds = boot_seconds as f64 + ticks as f64 / TICKS_PER_SECOND as f64;
        gauge!(Metric::ProcessStartTime.name()).set(seconds);
    }
    if let Some((user, system)) = field(&stat, USER_TICKS).zip(field(&stat, SYSTEM_TICKS)) {
        counter!(Metric::ProcessCpu.name()).absolute((user + system) / TICKS_PER_SECOND);
    }
    if let Some(bytes) = resident_bytes() {
        gauge!(Metric::ProcessResidentMemory.name()).set(bytes as f64);
    }
}

fn field(stat: &str, number: usize) -> Option<u64> {
    // The program's name comes before the state, and may contain spaces and parentheses.
    let (_, fields) = stat.rsplit_once(") ")?;
    fields.split(' ').nth(number - STATE)?.parse().ok()
}

/// When the machine booted, in seconds since 1970.
fn boot_seconds() -> Option<u64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    stat.lines().find_map(|line| line.strip_prefix("btime "))?.parse().ok()
}

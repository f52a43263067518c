//! Memory budgets: their defaults, and warnings for values that are probably mistakes.

use super::variables::{EVENT_STORE_MAX_SIZE, SESSION_STORE_MAX_SIZE, Variable};
use super::{Problem, Reader, parse};
use crate::limits::{
    EVENT_STORE_BYTES_DEFAULT, EVENT_STORE_MEMORY_SHARE, SESSION_STORE_BYTES_DEFAULT,
    SESSION_STORE_MEMORY_SHARE,
};

/// The default for bytes of events in memory, on a machine or in a container with this much memory.
pub fn event_store_default(memory: Option<u64>) -> u64 {
    let share = memory.map_or(u64::MAX, |memory| memory / EVENT_STORE_MEMORY_SHARE);
    share.clamp(1, EVENT_STORE_BYTES_DEFAULT)
}

impl Reader<'_> {
    pub(super) fn event_store_bytes(&self, memory: Option<u64>) -> Result<u64, Problem> {
        Ok(self.parsed(&EVENT_STORE_MAX_SIZE, parse::size)?.unwrap_or(event_store_default(memory)))
    }

    /// Bytes that sessions may hold in memory beside their events.
    pub(super) fn session_store_bytes(&self, memory: Option<u64>) -> Result<u64, Problem> {
        if let Some(value) = self.get(&SESSION_STORE_MAX_SIZE) {
            return parse::size(&SESSION_STORE_MAX_SIZE, value);
        }
        Ok(memory.map_or(SESSION_STORE_BYTES_DEFAULT, |memory| memory / SESSION_STORE_MEMORY_SHARE))
    }

    /// Warnings for budgets that exceed the available memory, one line each: most often the unit is
    /// missing.
    pub(super) fn memory_warnings(&self, memory: Option<u64>) -> Vec<String> {
        let warning = |variable: &Variable| {
            let (value, memory) = (self.get(variable)?, memory?);
            let bytes = parse::size(variable, value).ok().filter(|bytes| memory < *bytes)?;
            Some(format!(
                "{} is {:?}, which means {}: more than the {} of available memory. A size without a \
                 unit counts megabytes.",
                variable.name,
                value.trim(),
                spelled(bytes),
                spelled(memory)
            ))
        };
        [EVENT_STORE_MAX_SIZE, SESSION_STORE_MAX_SIZE].iter().filter_map(warning).collect()
    }
}

/// Formats a number of bytes for people: rounded down to a tenth of the largest unit that fits.
fn spelled(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let fills = (1_u32..).zip(UNITS).take_while(|(power, _)| 1 <= bytes >> (10 * power));
    let Some((power, unit)) = fills.last() else { return format!("{bytes} bytes") };
    let tenths = (u128::from(bytes) * 10) >> (10 * power);
    match tenths % 10 {
        0 => format!("{} {unit}", tenths / 10),
        tenth => format!("{}.{tenth} {unit}", tenths / 10),
    }
}

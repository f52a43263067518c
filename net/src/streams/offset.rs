//! Offsets and cursors as texts. An offset is the seq of the last message that a client has; texts sort as numbers do.

use std::time::{SystemTime, UNIX_EPOCH};

use model::error::Code;
use model::ids::Seq;

use crate::problem::Problem;

const DIGITS: usize = 16;
/// The protocol counts periods of twenty seconds from this time, in seconds since 1970.
const EPOCH_SECONDS: u64 = 1_728_432_000;
const PERIOD_SECONDS: u64 = 20;
/// The most periods by which a repeated cursor is moved on.
const STEP_MAX: u64 = 180;

/// Where a read begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Offset {
    After(Seq),
    Now,
}

pub(super) fn text(last: Seq) -> String {
    const ZEROS: &str = "0000000000000000";
    let mut digits = itoa::Buffer::new();
    let digits = digits.format(last.0);
    [ZEROS, "_", &ZEROS[digits.len().min(DIGITS)..], digits].concat()
}

/// # Errors
/// `InvalidCursor`.
pub(super) fn parse(text: &str) -> Result<Offset, Problem> {
    let part = |part: &str| {
        let is_number = part.len() == DIGITS && part.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| part.parse::<u64>().ok()).flatten()
    };
    let seq = text.split_once('_').and_then(|(high, low)| Some((part(high)?, part(low)?)));
    match (text, seq) {
        ("-1", _) => Ok(Offset::After(Seq(0))),
        ("now", _) => Ok(Offset::Now),
        (_, Some((0, seq))) => Ok(Offset::After(Seq(seq))),
        // Two numbers, but beyond every stream.
        (_, Some(_)) => Ok(Offset::After(Seq(u64::MAX / 4))),
        _ => {
            let rule = "`-1`, `now`, or an offset of this server";
            Err(Problem::field(Code::InvalidCursor, "offset", Some(text), rule))
        }
    }
}

/// The cursor that lets caches answer clients together which wait for the same. It is later than the client's own.
pub(super) fn next_cursor(given: Option<&str>) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let now = now.saturating_sub(EPOCH_SECONDS) / PERIOD_SECONDS;
    match given.and_then(|given| given.parse::<u64>().ok()) {
        Some(given) if now <= given => {
            let mut random = [0; 1];
            // Without random bytes clients go on, and caches join fewer of them.
            let _ = getrandom::fill(&mut random);
            given.saturating_add(1 + u64::from(random[0]) % STEP_MAX)
        }
        _ => now,
    }
}

//! Detects that this node's network or disk is too slow for a leader. A time counts only if it
//! endangers elections and most other nodes are much faster. So neither a distant zone nor a load
//! that slows all nodes is a sickness.
//!
//! A node compares its median round trip, so one slow link moves no leader. A node whose links lose
//! packets regains its leaderships after a wait and a trial, even if the loss continues.

use std::fmt;

use model::ids::{Duration, Instant};

use crate::cluster::quarantine::Quarantine;
use crate::cluster::timing::Timing;
use crate::cluster::vitals::Vitals;

/// How many times slower than most other nodes a sick node is.
const SLOWER_MIN: u64 = 3;
/// Election timeouts for which a symptom must last. If all nodes have it, they say so meanwhile.
const LASTING_TIMEOUTS: u64 = 4;

/// Why a node leaves leading to others. Its text follows the node's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sickness {
    SlowNetwork { round_trip: Duration },
    SlowDisk { sync: Duration },
    StalledDisk,
    FailingArchive,
}

impl Sickness {
    /// Compares this node's times with those of the other live data nodes.
    pub(crate) fn of(
        round_trip: Duration,
        sync: Duration,
        others: &[Vitals],
        timing: Timing,
    ) -> Option<Sickness> {
        let is_most = |count: usize| others.len() < 2 * count;
        let faster = others.iter().filter(|it| is_slow_trip(round_trip, it.round_trip, timing));
        if is_most(faster.count()) {
            return Some(Sickness::SlowNetwork { round_trip });
        }
        let faster = others.iter().filter(|it| is_slow_sync(sync, it.sync, timing));
        is_most(faster.count()).then_some(Sickness::SlowDisk { sync })
    }
}

/// Whether a round trip is too slow for a leader, and much slower than another one. A new leader
/// must be heard within an election timeout of the vote for it.
pub(crate) fn is_slow_trip(time: Duration, other: Duration, timing: Timing) -> bool {
    timing.election_timeout() * 5 / 6 <= time && other < time / SLOWER_MIN
}

pub(crate) fn is_slow_sync(time: Duration, other: Duration, timing: Timing) -> bool {
    timing.election_timeout() / 3 <= time && other < time / SLOWER_MIN
}

impl fmt::Display for Sickness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Sickness::SlowNetwork { round_trip } => {
                write!(f, "has a slow network (a round trip took {} ms)", round_trip.as_millis())
            }
            Sickness::SlowDisk { sync } => {
                write!(f, "has a slow disk (a log write took {} ms)", sync.as_millis())
            }
            Sickness::StalledDisk => f.write_str("has a disk that does not respond"),
            Sickness::FailingArchive => f.write_str("cannot write to the archive"),
        }
    }
}

/// Turns lasting symptoms into a sickness, which outlasts them by a quarantine.
#[derive(Debug, Default)]
pub(crate) struct Diagnosis {
    symptom_since: Option<Instant>,
    quarantine: Quarantine,
    sickness: Option<Sickness>,
}

impl Diagnosis {
    pub(crate) fn observe(&mut self, symptom: Option<Sickness>, timing: Timing, now: Instant) {
        let since = self.symptom_since.unwrap_or(now);
        self.symptom_since = symptom.map(|_| since);
        let is_lasting = since + timing.election_timeout() * LASTING_TIMEOUTS <= now;
        // An idle disk shows its relapse only with the first group that the node gets back.
        let is_relapse =
            matches!(symptom, Some(Sickness::SlowDisk { .. })) && self.quarantine.is_recent(now);
        if is_relapse || (symptom.is_some() && is_lasting) {
            self.sickness = symptom;
            self.quarantine.extend(now);
        } else if self.quarantine.end_if_due(now) {
            self.sickness = None;
        }
    }

    pub(crate) fn sickness(&self) -> Option<Sickness> {
        self.sickness
    }
}
